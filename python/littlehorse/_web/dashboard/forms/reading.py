"""Converts the texts of a form to values with the rules of `lh` (08/K-7), and says at which fields they are wrong.

The page sends only the changed fields. `Reading` walks through all fields of the form, and takes the JSON of each from
its new text, else from its parts if it is a container, else from the saved value. ABSENT stands for a field without a
value, and None for JSON's null.

A field has two addresses. Its `path`, such as `order/lines/3/price`, has the names that the page gives to the parts.
Its `field_path`, such as `("order", "lines", "1", "price")`, is its place in the resulting JSON, by which the server
names a refused value. `_field_paths` maps the latter to the former, and to the field's title.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, time, timedelta
from typing import Any
from zoneinfo import ZoneInfo

import grpc

from littlehorse._runs.fallback.refusals import is_missing_file, refused_value
from littlehorse._text.json_numbers import write_json
from littlehorse._text.typed_text import plain, trimmed
from littlehorse._values.converter import ValueMismatch
from littlehorse._values.converter.json_values import duration_of, duration_text
from littlehorse._values.files.name import PREFIX, blob_named
from littlehorse._values.readers.durations import read_seconds
from littlehorse._values.readers.json_text import read_json
from littlehorse._values.readers.numbers import read_decimal, read_double
from littlehorse._values.readers.schema_values import typed_content
from littlehorse._values.readers.timestamps import date_order, local_zone, parse_date
from littlehorse._values.readers.variables import read_value
from littlehorse._web.dashboard.forms.fields import ABSENT, FormField
from littlehorse._web.dashboard.forms.files import is_named_file
from littlehorse._web.dashboard.forms.sources import Form
from littlehorse._web.dashboard.response import RequestError
from littlehorse.client.catalog.expected import aware_time_json, naive_time_json, written_time_json
from littlehorse.client.catalog.schemas import to_json
from littlehorse.model import TypeDefinition, VariableValue

_NEEDED = "this is needed"
_TEXTS = ("STR", "LINE", "LINES")
_CLOCK = re.compile(r"[0-9]{1,2}:[0-9]{2}")
_PATH_LENGTH_MAX = 2000
_UNFINISHED_UPLOAD = "uploading:"
"""Begins the text of a file until the page has read or uploaded it (web/src/forms/uploads.ts)."""
_EXPIRED = "An upload is kept for a day, and one in this form has expired: choose the file again."

FieldPath = tuple[str, ...]
"""The names and positions that lead to a value inside JSON."""


@dataclass(frozen=True, slots=True)
class FormInput:
    """The changed fields of a form.

    `texts` has the text of each field by its path, such as `order/lines/0/price`, or None for a field without a value.
    A container that is edited as JSON has that JSON as its text. If it is edited as fields, its path with a final slash
    has the names of its parts, joined by commas, or None for null: `order/lines/` may have `0,1`.

    `zone` and `mark` are the time zone and the decimal mark of the page. `like` is the id of a run that the form was
    made from. `since` is the time in ms at which its user task or its wait was opened, or 0. `first_in_date` is "day"
    or "month" if the language of the browser begins a date with that part.

    `basis` has the saved answers that the page has shown, and `replaces` is the digest of those that it may overwrite;
    see `answers.py`. Without a basis, the changes apply to whatever is saved. `attempt` is the same when the page
    repeats a request whose response was lost.
    """

    texts: Mapping[str, str | None]
    zone: str = "UTC"
    like: str = ""
    mark: str = "."
    since: int = 0
    first_in_date: str = ""
    basis: Mapping[str, str] | None = None
    replaces: str = ""
    attempt: str = ""

    @classmethod
    def from_json(cls, content: Mapping[str, Any]) -> FormInput:
        """Reads the fields of a request. Raises RequestError."""
        texts: Any = content.get("texts")
        zone, like, mark = content.get("zone", "UTC"), content.get("like", ""), content.get("mark", ".")
        is_valid = isinstance(zone, str) and isinstance(like, str) and mark in (".", ",") and isinstance(texts, dict)
        if not (
            is_valid and all(isinstance(it, str | None) and len(at) < _PATH_LENGTH_MAX for at, it in texts.items())
        ):
            raise RequestError(400, "bad request", "This is not a form: texts must have the text of each field.")
        basis: Any = content.get("basis")
        if basis is not None and not (isinstance(basis, dict) and all(isinstance(it, str) for it in basis.values())):
            raise RequestError(400, "bad request", "This is not a form: basis must have the text of each saved value.")
        return cls(
            texts,
            zone,
            like,
            mark,
            since=content.get("since") or 0,
            first_in_date=str(content.get("firstInDate", "")),
            basis=basis,
            replaces=str(content.get("replaces", "")),
        )


class Reading:
    """The `values` of a form: the saved ones with the user's changes. Raises RequestError with all invalid fields.

    A draft is not `is_complete`, and may lack required fields.
    """

    def __init__(
        self, form: Form, given: FormInput, saved: Mapping[str, VariableValue], is_complete: bool = True
    ) -> None:
        self._given, self._is_complete = given, is_complete
        # The paths of the changed fields and of all containers around them.
        self._changed = {path[:at] for path in given.texts for at, it in enumerate(f"{path}/") if it == "/"}
        self._problems: dict[str, tuple[str, str]] = {}
        self._field_paths: dict[FieldPath, tuple[str, str]] = {}
        self.values: dict[str, VariableValue] = {}
        self.contents: dict[str, Any] = {}
        """The JSON from which the values were made."""
        for path in given.texts:
            if path not in form.fields and path.partition("/")[0] not in form.fields:
                raise RequestError(409, "no field", f"There is no field “{path[:100]}” any more: reload the page.")
        with date_order(given.first_in_date):
            for name, field in form.fields.items():
                self._read_value(form, field, saved.get(name))
        if self._problems:
            raise self._error()

    @contextmanager
    def refusals(self) -> Iterator[None]:
        """Raises the server's refusal of a value as a RequestError at its field."""
        try:
            yield
        except grpc.RpcError as error:
            uploads = [path for path, text in self._given.texts.items() if PREFIX in (text or "")]
            if uploads and is_missing_file(error.details() or ""):
                raise RequestError(400, "INVALID_ARGUMENT", _EXPIRED, dict.fromkeys(uploads, _EXPIRED)) from error
            mismatch = refused_value(error)
            if mismatch is None or mismatch.path[:1] not in self._field_paths:
                raise
            self._refuse(mismatch)
            raise self._error() from error

    def _read_value(self, form: Form, field: FormField, saved: VariableValue | None) -> None:
        name, count = field.name, len(self._problems)
        saved = saved if saved is not None and (saved.WhichOneof("value") or field.is_nullable) else None
        before = ABSENT if saved is None else form.content_of(name, saved)
        content = self._read(field, name, (name,), before)
        if content is ABSENT or len(self._problems) > count:
            return
        self.contents[name] = content
        try:
            kept = None if name in self._changed else saved
            # JSON for a type of the contract may have times as people write them.
            with local_zone(self._time_zone(UTC)):
                self.values[name] = form.value_of(name, content) if kept is None else kept
        except ValueMismatch as mismatch:
            self._refuse(mismatch.inside(name))
        except ValueError as error:
            self._problems[name] = field.title, _reason_of(error)

    def _read(self, field: FormField, path: str, field_path: FieldPath, saved: Any) -> Any:
        """Returns the JSON of a field, or ABSENT. Records its problems."""
        self._field_paths[field_path] = path, field.title
        try:
            content = self._content(field, path, field_path, saved)
        except (ValueError, OverflowError) as error:
            self._problems[path] = field.title, _reason_of(error)
            return ABSENT
        if field.is_needed and (content is None or (isinstance(content, str) and content and not trimmed(content))):
            content = ABSENT
        if content is ABSENT and field.is_needed and self._is_complete:
            self._problems.setdefault(path, (field.title, _NEEDED))
        return None if content is ABSENT and field.is_required and field.is_nullable else content

    def _content(self, field: FormField, path: str, field_path: FieldPath, saved: Any) -> Any:
        texts = self._given.texts
        if field.type == "TAG":
            return next(iter(field.choices.values()))
        if path in texts:
            return self._parse(field, texts[path])
        # The shape lists the parts of a container. It is ABSENT if the page has not sent it, and None for null.
        shape = texts.get(f"{path}/", ABSENT)
        if shape is None:
            return None if field.is_nullable else ABSENT
        start = field.default if saved is ABSENT else saved
        # The page shows a file as one field, so its parts are never missing on their own.
        if is_named_file(field) and start is ABSENT and not texts.get(f"{path}/content"):
            return ABSENT
        parts = None if field.parts is None or start in (ABSENT, None) else field.split(start)
        # A record that must be there shows its fields at once. An empty list needs a decision of the user.
        is_open = field.type in ("RECORD", "ROW") and field.is_needed and saved is ABSENT
        if field.parts is None or not (path in self._changed or is_open or (parts is not None and saved is not ABSENT)):
            return saved
        parts = parts or {}
        names = list(parts) if shape is ABSENT else list(dict.fromkeys(filter(None, str(shape).split(","))))
        return self._container(field, path, field_path, parts, names)

    def _container(
        self, field: FormField, path: str, field_path: FieldPath, saved: dict[str, Any], names: list[str]
    ) -> Any:
        """Returns the JSON of a container. `names` has the items of a list or map, or the chosen member of a union."""

        def read(name: str, at: FieldPath) -> Any:
            if (part := field.part(name)) is None:
                raise ValueError("its type has changed: reload the page")
            return self._read(part, f"{path}/{name}", at, saved.get(name, ABSENT))

        if field.type == "UNION":
            return _as_member(field, names[0], read(names[0], field_path)) if names else ABSENT
        if field.type == "MAP":
            return self._entries([read(name, (*field_path, "", name)) for name in names], path, field_path, names)
        if field.type != "LIST":
            names = [each.name for each in field.parts or ()]
        contents = {
            it: read(it, (*field_path, it if field.type == "RECORD" else str(at))) for at, it in enumerate(names)
        }
        if field.type == "RECORD":
            return {name: it for name, it in contents.items() if it is not ABSENT}
        items = list(contents.values())
        while items and items[-1] is ABSENT:
            items.pop()
        return [None if it is ABSENT else it for it in items]

    def _entries(self, rows: list[Any], path: str, field_path: FieldPath, names: list[str]) -> dict[str, Any]:
        entries: dict[str, Any] = {}
        for name, row in zip(names, rows, strict=True):
            if isinstance(row, list) and row and row[0] is not None:
                key = row[0] if isinstance(row[0], str) else write_json(row[0])
                if key in entries:
                    self._problems[f"{path}/{name}/0"] = "Key", "an earlier entry has the same key"
                entries[key] = row[1] if len(row) > 1 else None
                self._field_paths[*field_path, key] = f"{path}/{name}/1", "Value"
        return entries

    def _parse(self, field: FormField, text: str | None) -> Any:
        """Returns the JSON of a text. Raises ValueError that contains only the reason."""
        if text is None or (field.type not in _TEXTS and text not in field.choices and not trimmed(text)):
            return ABSENT
        text.encode()  # raises UnicodeEncodeError for half of a surrogate pair
        if field.parts is not None or field.type.startswith("JSON"):
            return _json(text, field)
        if field.choices:
            if text not in field.choices:
                raise ValueError(f"choose one of {', '.join(field.choices)}")
            return field.choices[text]
        match field.type:
            case "STR" | "LINE" | "LINES":
                # Enter after a single line does not begin another one.
                line = text.rstrip("\r\n")
                return line if line and field.type != "LINES" and "\n" not in line else text
            case "DOUBLE":
                return read_double(text, self._given.mark)
            case "DECIMAL":
                return str(read_decimal(text, self._given.mark))
            case "DATE":
                return parse_date(text).isoformat()
            case "TIMESTAMP":
                with local_zone(self._time_zone()):
                    return aware_time_json(text)
            case "LOCAL_TIME":
                return naive_time_json(text)
            case "WRITTEN_TIME":
                return written_time_json(text)
            case "TIME":
                return _time_of_day(plain(text))
            case "DURATION":
                is_iso = plain(text).lstrip("-").startswith("P")
                return duration_text(duration_of(plain(text)) if is_iso else timedelta(seconds=read_seconds(text)))
            case "ID":
                return trimmed(text)
            case "BYTES" if field.is_streamed and blob_named(text):
                return text
            case "BYTES" if text.startswith(_UNFINISHED_UPLOAD):
                raise ValueError("the upload has not finished: wait for it, or choose the file again")
        return to_json(read_value(text, TypeDefinition(primitive_type=field.type)))

    def _time_zone(self, otherwise: Any = None) -> Any:
        try:
            return ZoneInfo(self._given.zone)
        except (KeyError, ValueError, OSError) as error:
            if otherwise is not None:
                return otherwise
            advice = "set Times to UTC, and write the time in UTC"
            raise ValueError(f"the server does not know the time zone {self._given.zone[:50]}: {advice}") from error

    def _refuse(self, mismatch: ValueMismatch) -> None:
        """Records a problem at the innermost field that contains its place."""
        length = next(at for at in range(len(mismatch.path), 0, -1) if mismatch.path[:at] in self._field_paths)
        path, title = self._field_paths[mismatch.path[:length]]
        self._problems[path] = title, f"{'.'.join(mismatch.path[length:]) or 'it'} {mismatch.reason}"

    def _error(self) -> RequestError:
        problems = self._problems.values()
        missing = [f"“{title}”" for title, reason in problems if reason == _NEEDED]
        sentences = [f"“{title}”: {reason}." for title, reason in problems if reason != _NEEDED]
        if missing:
            *others, last = missing
            sentences.append(f"{', '.join(others)} and {last} are needed." if others else f"{last} is needed.")
        fields = {path: f"{_capitalized(reason)}." for path, (_, reason) in self._problems.items()}
        return RequestError(400, "INVALID_ARGUMENT", " ".join(sentences), fields)


def _capitalized(reason: str) -> str:
    """Capitalizes a reason, unless it may begin with the name of a field."""
    first = reason.partition(" ")[0]
    is_word = first in ("it", "its", "this", "write", "choose", "an", "a", "the")
    return reason[0].upper() + reason[1:] if is_word else reason


def _reason_of(error: Exception) -> str:
    if isinstance(error, UnicodeEncodeError):
        return "it contains a damaged character: type it again"
    return "it is too large" if isinstance(error, OverflowError) else str(error).rstrip(".")


def _json(text: str, field: FormField) -> Any:
    """Parses JSON. Where any value is allowed, text needs no quotes."""
    if "any" in field.json_types and trimmed(text)[:1] not in '{["':
        return typed_content(text, {}, {})
    return read_json(text, is_file=True)


def _time_of_day(text: str) -> str:
    try:
        if _CLOCK.match(text):
            return time.fromisoformat(text if text[2] == ":" else f"0{text}").isoformat()
    except ValueError:
        pass  # such as 25:00
    raise ValueError("write hours from 0 to 23 and minutes, e.g. 14:30")


def _as_member(union: FormField, name: str, content: Any) -> Any:
    """Returns a record with its defaults if it would otherwise be read as another member than the chosen one."""
    member = union.part(name)
    if (
        member is None
        or member.type != "RECORD"
        or not isinstance(content, dict)
        or name in (union.split(content) or ())
    ):
        return content
    return {each.name: each.default for each in member.parts or () if each.default is not ABSENT} | content
