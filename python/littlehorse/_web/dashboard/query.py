"""Parses and checks the query of a request."""

from __future__ import annotations

from littlehorse._text.run_ids import is_run_name, run_id_of
from littlehorse._web.dashboard.response import RequestError
from littlehorse.model import WfRunId

_TEXT_MAX = 2000


class Query:
    """The fields of a query by name. Invalid values raise RequestError with status 400."""

    def __init__(self, fields: dict[str, list[str]]) -> None:
        self._fields = fields

    def all(self, name: str) -> list[str]:
        """Returns all values that are not empty."""
        values = [value for value in self._fields.get(name, []) if value]
        if any(len(value) > _TEXT_MAX for value in values):
            raise RequestError(400, "too long", f"{name} is longer than {_TEXT_MAX} characters.")
        return values

    def text(self, name: str) -> str:
        """Returns the value, or an empty text."""
        return "".join(self.all(name)[:1])

    def required_text(self, name: str) -> str:
        """Returns the value. Raises RequestError if it is missing."""
        value = self.text(name)
        if not value:
            raise RequestError(400, "missing", f"{name} is missing.")
        return value

    def names(self, name: str) -> list[str]:
        """Returns names that are separated by commas."""
        return [part for part in self.text(name).split(",") if part]

    def number(self, name: str, default: int | None = None) -> int | None:
        """Returns a whole number of 0 or more."""
        text = self.text(name)
        if not text:
            return default
        if not (text.isascii() and text.isdecimal()) or int(text) >= 1 << 53:
            raise RequestError(400, "no number", f"{name} is not a number.")
        return int(text)

    def with_prefix(self, prefix: str) -> dict[str, str]:
        """Returns the values of the fields `prefix.NAME`, by NAME."""
        start = f"{prefix}."
        return {
            name.removeprefix(start): self.text(name)
            for name in self._fields
            if name.startswith(start) and self.text(name)
        }

    def run_id(self, name: str = "id") -> WfRunId:
        """Returns the id of a run. The id of a child run is joined with `_`, from the root on (08/K-3)."""
        text = self.required_text(name).strip()
        if not is_run_name(text):
            raise RequestError(400, "no id", f"{text[:100]!r} is not an id of a run.")
        return run_id_of(text)
