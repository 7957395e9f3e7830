"""The encoding of a call's arguments: an array in parameter order."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from typing import Any

from ...errors import Rejected
from .codec import Encoded, Format, decode_plain
from .nesting import is_shallow, too_deep
from .shape import Packing, encode

_SIMPLE = (str, bytes, int, bool)


class Arguments:
    """Validates and encodes the arguments of a method.

    Attributes:
        count: The number of parameters.
        keywords: The names of the keyword-only parameters, which come last.
        versions: The versions that added attributes to the classes in the annotations.
    """

    def __init__(self, name: str, function: Callable[..., Any], hints: dict[str, Any], packing: Packing) -> None:
        """Raise TypeError if a parameter is not supported."""
        self._place = f"{name}()"
        self._packing = packing
        self._formats: list[Format] = []
        self._defaults: list[Any] = []  # Plain data, or `Parameter.empty`.

        parameters = list(inspect.signature(function).parameters.values())[1:]
        for parameter in parameters:
            self._add(parameter, hints)

        self._parameters = parameters
        self.count = len(parameters)
        # If every parameter has a simple type, comparing the classes of the values is all the validation they need.
        classes = [hints[parameter.name] for parameter in parameters]
        self._simple_classes = classes if all(kind in _SIMPLE for kind in classes) else None
        self._is_recursive = any(each.is_recursive for each in self._formats)
        self.keywords = [parameter.name for parameter in parameters if parameter.kind is parameter.KEYWORD_ONLY]
        self.versions = {version for each in self._formats for version in each.versions}
        self._has_later_attributes = any(version > packing.version for version in self.versions)

    def _add(self, parameter: inspect.Parameter, hints: dict[str, Any]) -> None:
        name = parameter.name
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            raise TypeError(f"{self._place}: the variadic parameter *{name} is not supported: use a tuple")
        if name == "timeout":
            raise TypeError(f"{self._place}: `timeout` is reserved for the call's timeout: rename the parameter")
        if name not in hints:
            raise TypeError(f"{self._place}: `{name}` needs a type annotation")

        each = Format(hints[name], f"{self._place}: `{name}`")
        self._formats.append(each)
        self._defaults.append(parameter.empty if parameter.default is parameter.empty else each.pack(parameter.default))

    def encode(self, args: Any, kwargs: Any) -> bytes:
        """Raise TypeError if the arguments do not fit the parameters, and `Rejected` if they are nested too deeply."""
        if kwargs or self.keywords or len(args) != len(self._formats):
            args = self._bind(args, kwargs)

        if list(map(type, args)) == self._simple_classes:
            try:
                return encode(args)
            except OverflowError, UnicodeError:
                pass  # The general path reports which argument is wrong.

        try:
            encoded = encode([each.pack(value, self._packing) for each, value in zip(self._formats, args)])
        except Rejected as rejected:
            if isinstance(rejected.__cause__, OverflowError):  # Unlike in the state, this is the caller's mistake.
                raise TypeError(rejected.reason) from None
            raise

        if self._is_recursive and not is_shallow(memoryview(encoded)):
            raise too_deep(self._place)
        return encoded

    def _bind(self, args: Any, kwargs: Any) -> list[Any]:
        """Return a value for each parameter. This is several times faster than `inspect.Signature.bind`."""
        positional = len(self._parameters) - len(self.keywords)
        if len(args) > positional:
            raise TypeError(f"{self._place}: expected at most {positional} positional arguments, got {len(args)}")

        values, unused = list(args), dict(kwargs)
        for parameter in self._parameters[len(args) :]:
            values.append(unused.pop(parameter.name, parameter.default))
            if values[-1] is parameter.empty:
                raise TypeError(f"{self._place}: the argument `{parameter.name}` is missing")

        if unused:
            raise TypeError(f"{self._place}: the argument `{min(unused)}` is unknown, or was passed twice")
        return values

    def decode(self, encoded: Encoded) -> list[Any]:
        """Return a value for each parameter. Raises the same errors as `encode`."""
        plain = decode_plain(encoded, self._place, self._is_recursive)
        if type(plain) is not list:
            raise TypeError(f"{self._place}: the data is malformed: expected an array")

        if list(map(type, plain)) == self._simple_classes:
            return plain

        if len(plain) != len(self._formats):
            defaults = self._defaults[len(plain) :]
            if not defaults or inspect.Parameter.empty in defaults:
                raise TypeError(f"{self._place}: expected {len(self._formats)} arguments, got {len(plain)}")
            plain += defaults

        values = [each.unpack(item) for each, item in zip(self._formats, plain)]
        if self._has_later_attributes:
            for each, value in zip(self._formats, values):
                each.pack(value, self._packing)  # Raises if an attribute is set that this version does not have.
        return values
