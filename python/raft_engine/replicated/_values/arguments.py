"""The encoding of a call's arguments: an array of values, and an array with the name of each one's parameter."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Sequence
from typing import Any

from ...errors import Rejected
from .codec import Encoded, Format, decode_plain, split
from .nesting import is_shallow, too_deep
from .shape import Packing, encode

_SIMPLE = (str, bytes, int, bool)
_DEFAULT = "?"
"""Precedes the name of a value that the caller has not passed."""


class Arguments:
    """Validates and encodes the arguments of a method.

    Attributes:
        names: The names of the parameters.
        keywords: The names of the keyword-only parameters, which come last.
        formats: The format of each parameter.
        defaults: The plain data of the parameters' defaults.
        versions: The versions that added attributes to the classes in the annotations.
        simple_classes: The annotations, if comparing the classes of the values is all the validation that they need.
    """

    def __init__(self, name: str, function: Callable[..., Any], hints: dict[str, Any]) -> None:
        """Raise TypeError if a parameter is not supported."""
        self._place = f"{name}()"
        self.formats: dict[str, Format] = {}
        self.defaults: dict[str, Any] = {}

        parameters = list(inspect.signature(function).parameters.values())[1:]
        for parameter in parameters:
            self._add(parameter, hints)

        self.names = list(self.formats)
        self.keywords = [parameter.name for parameter in parameters if parameter.kind is parameter.KEYWORD_ONLY]
        self.versions = {version for each in self.formats.values() for version in each.versions}
        classes = [hints[name] for name in self.names]
        self.simple_classes = classes if all(kind in _SIMPLE for kind in classes) and not self.keywords else None
        self._is_recursive = any(each.is_recursive for each in self.formats.values())

    def _add(self, parameter: inspect.Parameter, hints: dict[str, Any]) -> None:
        name = parameter.name
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            raise TypeError(f"{self._place}: the variadic parameter *{name} is not supported: use a tuple")
        if name == "timeout":
            raise TypeError(f"{self._place}: `timeout` is reserved for the call's timeout: rename the parameter")
        if name not in hints:
            raise TypeError(f"{self._place}: `{name}` needs a type annotation")

        self.formats[name] = Format(hints[name], f"{self._place}: `{name}`")
        if parameter.default is not parameter.empty:
            self.defaults[name] = self.formats[name].pack(parameter.default)

    def encode(self, args: Any, kwargs: Any, packing: Packing = Packing()) -> tuple[bytes, list[str]]:
        """Return the encoded values and their names. Defaults are left out, because an older leader may lack them.

        Raises TypeError if the arguments do not fit the parameters, and `Rejected` if they are nested too deeply.
        """
        names = self.names
        if kwargs or self.keywords or len(args) != len(names):
            passed = self._bind(args, kwargs)
            args, names = list(passed.values()), list(passed)

        try:
            encoded = encode([self.formats[name].pack(value, packing) for name, value in zip(names, args)])
        except Rejected as rejected:
            if isinstance(rejected.__cause__, OverflowError):  # Unlike in the state, this is the caller's mistake.
                raise TypeError(rejected.reason) from None
            raise

        if self._is_recursive and not is_shallow(memoryview(encoded)):
            raise too_deep(self._place)
        return encoded, names

    def encode_with_defaults(self, args: Any, kwargs: Any) -> tuple[bytes, list[str]]:
        """Like `encode`, for a call that is stored. It keeps today's defaults, which a release may ignore."""
        encoded, names = self.encode(args, kwargs)
        defaults = {_DEFAULT + name: plain for name, plain in self.defaults.items() if name not in names}
        return encode([*split(encoded), *defaults.values()]), [*names, *defaults]

    def _bind(self, args: Any, kwargs: Any) -> dict[str, Any]:
        """Return the arguments by name, in order. This is several times faster than `inspect.Signature.bind`."""
        positional = len(self.names) - len(self.keywords)
        if len(args) > positional:
            raise TypeError(f"{self._place}: expected at most {positional} positional arguments, got {len(args)}")

        passed, unused = dict(zip(self.names, args)), dict(kwargs)
        for name in self.names[len(args) :]:
            if name in unused:
                passed[name] = unused.pop(name)
            elif name not in self.defaults:
                raise TypeError(f"{self._place}: the argument `{name}` is missing")

        if unused:
            raise TypeError(f"{self._place}: the argument `{min(unused)}` is unknown, or was passed twice")
        return passed

    def decode(self, encoded: Encoded, names: Sequence[str]) -> list[Any]:
        """Return a value for each parameter. There may be more names than values. Raises like `encode`."""
        plain = decode_plain(encoded, self._place, self._is_recursive)
        if type(plain) is not list:
            raise TypeError(f"{self._place}: the data is malformed: expected an array")

        passed = dict(zip(names, plain))
        if len(passed) != len(plain):
            raise TypeError(f"{self._place}: expected at most {len(names)} arguments, got {len(plain)}")
        for name in [name for name in passed if name.startswith(_DEFAULT)]:
            default = passed.pop(name)
            if name[1:] in self.formats:
                passed[name[1:]] = default
        if unknown := passed.keys() - self.formats.keys():
            raise TypeError(f"{self._place}: the argument {min(unknown)!r:.100} is unknown")

        passed = self.defaults | passed
        if missing := self.formats.keys() - passed.keys():
            raise TypeError(f"{self._place}: the argument `{min(missing)}` is missing")
        return [each.unpack(passed[name]) for name, each in self.formats.items()]
