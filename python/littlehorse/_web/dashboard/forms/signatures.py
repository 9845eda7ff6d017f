"""Describes what a signer must know besides the form: earlier signatures, and changed values (06/E-5748, E-5749)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple, TypedDict

from littlehorse._connection.admin.admin_pb2 import InboxTask
from littlehorse._connection.admin.signed_forms_pb2 import ForcedChange
from littlehorse._runs.signatures import author_text, circumstance
from littlehorse._text.json_numbers import write_json
from littlehorse._values.files.descriptions import without_blob_names
from littlehorse._values.readers.json_text import read_json
from littlehorse._web.dashboard.forms.display import describe_fields
from littlehorse._web.dashboard.forms.files import size_text
from littlehorse._web.dashboard.forms.markdown import plain_text
from littlehorse._web.dashboard.forms.sources import answer_form
from littlehorse._web.dashboard.json_view import LIST_TEXT_MAX, to_json_value, to_milliseconds, truncate, value_text
from littlehorse.model import UserTaskRun, VariableValue

_HOW = {
    ForcedChange.CORRECTION: "changed",
    ForcedChange.RERUN: "repeated the process and changed",
    ForcedChange.SUPPLIED_RESULT: "set the result of",
    ForcedChange.MIGRATION: "changed the version of",
}
_HOW_BY_CAUSE = {
    ForcedChange.CONTINUATION: "let the process continue with the changed",
    ForcedChange.REPETITION: "repeated",
}


class Comment(TypedDict):
    """A comment as it is now."""

    by: str
    text: str
    time: int
    isEdited: bool


class EarlierSignature(TypedDict):
    """A related form with its answers. `hint` has its notes if it is the same kind of form with other notes."""

    user: str
    actor: str
    time: int
    title: str
    group: str
    hint: str
    fields: list[Mapping[str, Any]]
    comments: list[Comment]


class ShownFile(TypedDict):
    """A file of `shows=`. Only a `File` has a name."""

    name: str
    size: int
    sha256: str


class ShownRow(NamedTuple):
    """A value that a signed form shows, with a path such as `invoice.lines.1.amount`."""

    path: str
    text: str
    file: ShownFile | None = None


class ValueChange(TypedDict):
    """The texts of a value before and after a change. Either is None if it is unknown or hidden from the user."""

    name: str
    before: str | None
    after: str | None


class ForcedValueChange(ValueChange):
    """A change by an operator, a deployment, an event or the workflow."""

    by: str
    how: str
    circumstance: str
    isEarly: bool
    isUncovered: bool
    isDeployment: bool
    time: int


def comments_of(task: UserTaskRun) -> list[Comment]:
    """Returns the present comments. The server stores only the events that changed them (06/U-45)."""
    comments: dict[int, Comment] = {}
    for event in task.events:
        case = event.WhichOneof("event")
        if case == "comment_deleted":
            comments.pop(event.comment_deleted.user_comment_id, None)
        elif case in ("comment_added", "comment_edited"):
            comment = getattr(event, case)
            comments[comment.user_comment_id] = Comment(
                by=comment.user_id,
                text=to_json_value(comment.comment),
                time=to_milliseconds(event.time),
                isEdited=case == "comment_edited",
            )
    return list(comments.values())


def earlier_signatures(found: InboxTask) -> Iterator[EarlierSignature]:
    """Yields the signatures that came before this form, the oldest first."""
    for earlier in found.preceding_forms:
        task, signature = earlier.task, earlier.signature
        is_same_form = task.user_task_def_id.name == found.task.user_task_def_id.name
        has_other_notes = is_same_form and not found.task.notes.startswith(task.notes)
        fields = describe_fields(answer_form(earlier), task.results, has_files=True)
        yield EarlierSignature(
            user=signature.user,
            actor=signature.actor,
            time=signature.time_ms,
            title=task.user_task_def_id.name,
            group=task.user_group,
            hint=truncate(plain_text(task.notes), LIST_TEXT_MAX) if has_other_notes else "",
            fields=[field for field in fields if field["value"]],
            comments=comments_of(task),
        )


def shown_rows(found: InboxTask) -> Iterator[ShownRow]:
    """Yields the values of a signed form in full, and a record field by field. A card has only the beginning."""
    for title in found.title_values:
        text = without_blob_names(title.value.json_obj or title.value.json_arr)
        yield from rows_of(title.name, read_json(text) if text else _text(title.value))


def rows_of(path: str, content: object) -> Iterator[ShownRow]:
    """Yields a row for each field of a record and for each file, or one row for any other value."""
    if (file := _file_in(content)) is not None:
        yield ShownRow(path, f"{file['name'] or 'File'}, {size_text(file['size'])}", file)
    elif isinstance(content, dict) and content:
        for field, inner in content.items():
            yield from rows_of(f"{path}.{field}", inner)
    elif isinstance(content, list) and any(isinstance(item, dict) for item in content):
        for number, item in enumerate(content, 1):
            yield from rows_of(f"{path}.{number}", item)
    elif content is None:
        yield ShownRow(path, "nothing")
    else:
        yield ShownRow(path, content if isinstance(content, str) else write_json(content))


def _file_in(content: object) -> ShownFile | None:
    """Returns the file that JSON data stand for: its size and its hash, alone or as the content of a `File`."""
    match content:
        case {"size": int(size), "sha256": str(sha256), **others} if not others:
            return ShownFile(name="", size=size, sha256=sha256)
        case {"name": str(name), "content": {"size": int(size), "sha256": str(sha256)}, **others} if not others:
            return ShownFile(name=name, size=size, sha256=sha256)
    return None


def has_file(value: VariableValue) -> bool:
    """Returns whether a value of a signed form is a file, or contains one."""
    text = value.json_obj or value.json_arr
    return value.HasField("bytes") or ('"sha256"' in text and any(row.file for row in rows_of("", read_json(text))))


def signed_values(found: InboxTask) -> Iterator[dict[str, object]]:
    """Yields the values of a signed form for its page."""
    for row in shown_rows(found):
        shown: dict[str, object] = {"name": row.path, "value": {"type": "str", "text": row.text}}
        if row.file:
            shown["file"] = row.file
        yield shown


def changed_values(found: InboxTask) -> Iterator[ValueChange]:
    """Yields the values shown with a form that the run has changed since the form opened."""
    shown = {title.name: title.value for title in found.title_values}
    return (_change(title.name, shown.get(title.name), title.value) for title in found.changed_values)


def forced_changes(found: InboxTask) -> Iterator[ForcedValueChange]:
    """Yields the recorded changes, the oldest first."""
    for forced in found.forced_changes:
        before = forced.before if forced.HasField("before") else None
        change = _change(forced.name, before, forced.value if forced.HasField("value") else None)
        yield ForcedValueChange(
            **change,
            by="A deployment" if forced.is_deployment else author_text(forced),
            how=_HOW_BY_CAUSE.get(forced.cause) or _HOW.get(forced.kind, "changed"),
            circumstance=circumstance(forced),
            isEarly=forced.is_early,
            isUncovered=forced.is_uncovered,
            isDeployment=forced.is_deployment,
            time=forced.time_ms,
        )


def _change(name: str, before: VariableValue | None, after: VariableValue | None) -> ValueChange:
    """Describes a change. Records are shown whole, because the part that has changed may not be in their titles."""
    return ValueChange(name=name, before=_text(before), after=_text(after))


def _text(value: VariableValue | None) -> str | None:
    if value is None:
        return None
    if value.WhichOneof("value") in (None, "bytes"):
        return "a file" if value.HasField("bytes") else "nothing"
    return " ".join(value_text(value).split())
