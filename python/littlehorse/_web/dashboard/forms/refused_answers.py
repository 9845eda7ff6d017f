"""Says why a workflow has refused an answer, in the words of its form (06/E-8281)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from littlehorse._runs.fallback.refusals import problems_of_answer
from littlehorse._web.dashboard.forms.fields import FormField

_NAMED_PARTS = ("RECORD", "ROW", "LIST")
"""The containers whose parts the page addresses as a validator does."""


class AnswerRefusal(NamedTuple):
    """What validators have said about an answer."""

    text: str
    """All of it, with the titles of the fields."""
    problems: dict[str, str]
    """The sentences for single fields, by their paths in the page."""


def refusal_of_answer(remark: str, fields: Mapping[str, FormField]) -> AnswerRefusal:
    """Reads the remark that the workflow has added to the notes of a form. An empty one gives an empty refusal."""
    lines: list[str] = []
    problems: dict[str, str] = {}
    for problem in problems_of_answer(remark, fields) if remark else ():
        reason = _with_full_stop(problem.reason)
        sentence = _capitalized(reason)
        if not problem.path:
            lines.append(sentence)
            continue
        path, title = _place(fields[problem.path[0]], problem.path[1:])
        lines.append(f"“{title}”: {reason}")
        problems[path] = f"{problems.get(path, '')} {sentence}".lstrip()
    return AnswerRefusal("\n".join(lines), problems)


def _with_full_stop(text: str) -> str:
    return text if text.endswith((".", "!", "?")) else f"{text}."


def _capitalized(text: str) -> str:
    """A first word such as `needed_by` or `iPhone` keeps its letters."""
    first = text.partition(" ")[0]
    return text[0].upper() + text[1:] if first.isalpha() and first.islower() else text


def _place(field: FormField, names: tuple[str, ...]) -> tuple[str, str]:
    """Returns the path and the title of the innermost field on the way of these names."""
    path = field.name
    for name in names:
        part = field.part(name) if field.type in _NAMED_PARTS else None
        if part is None or (field.type == "LIST" and not name.isdigit()):
            break
        field, path = part, f"{path}/{name}"
    return path, field.title
