"""A library for which the SDK has no integration. The test installs it beside the application."""

from typing import Any


class Identifier:
    def __init__(self, text: str) -> None:
        self.text = text

    def __str__(self) -> str:
        return self.text


class Account:
    def __init__(self, key: str) -> None:
        self._header = key
        self.api_key = key
        self.number = 7

    @property
    def is_blocked(self) -> bool:
        return True


class Folded(dict[str, int]):
    def get(self, key: str, default: Any = None) -> Any:
        return super().get(key.lower(), default)


class Html(str):
    def __add__(self, other: str) -> str:
        return "".join([self, other.replace("<", "&lt;")])
