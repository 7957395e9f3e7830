"""Converts settings to the text that the engine reads."""

from collections.abc import Mapping

from ..errors import ConfigError


def to_pairs(settings: Mapping[str, object] | None) -> list[tuple[str, str]]:
    """Return each name and value as text. YAML readers turn an unquoted `on` or `off` into a `bool`."""

    def text(name: str, value: object) -> str:
        match value:
            case bool():
                return "on" if value else "off"
            case None:
                raise ConfigError(f"the setting {name} has no value: give it one, or leave it out")
            case _:
                return str(value)

    return [(name, text(name, value)) for name, value in (settings or {}).items()]
