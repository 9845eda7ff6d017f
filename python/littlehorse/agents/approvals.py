"""Describes tool calls to approvers, and reads their decisions (11/E-5620 to E-5622)."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, NoReturn, NotRequired, TypedDict

from pydantic import ValidationError

from littlehorse._text.agent_notes import format_call
from littlehorse.utils import sendable

_JSON_TYPES = {
    str: "text",
    int: "a number",
    float: "a number",
    bool: "true or false",
    list: "a list",
    dict: "an object",
}


class FormAnswers(TypedDict, total=False):
    """The fields of an approval, or of a question."""

    approved: bool
    reason: str | None
    arguments: str | None
    answer: str


class Review(TypedDict):
    """What the workflow needs for a user task. It returns the review with `decision`, and without `text`.

    `turn` is the number of the model request that has asked for the call, or 0 if `id` is unique in the whole run.
    """

    turn: int
    id: str
    text: str
    tool: NotRequired[str]
    """The name of the tool. The review of a question has no tool."""
    digest: NotRequired[str]
    """A hash of the call, so that an approval counts only for the arguments that the approver has seen."""
    parameters: NotRequired[list[str]]
    """The parameters that the tool had, so that an approved argument is not lost if a release renames it."""
    decision: NotRequired[FormAnswers]
    edited_turn: NotRequired[int]
    """Replaces `turn` in an edited review, in the WfSpecs that 0.4.0 and 0.5.0 have deployed."""


@dataclass(frozen=True)
class Decision:
    """What an approver has decided about a tool call. It is true if the call was approved."""

    approved: bool
    """Whether the tool may be called."""

    arguments: Mapping[str, Any]
    """All arguments of the call, with the approver's changes."""

    is_edited: bool = False
    """Whether the approver has changed an argument."""

    reason: str = ""
    """Why the call was refused, if the approver has said so."""

    def __bool__(self) -> bool:
        """Returns `approved`."""
        return self.approved


class InvalidAnswer(ValueError):
    """An answer cannot be used, so the form opens again with this text."""


def latest_reviews(completed: Iterable[Review]) -> dict[tuple[int, str], Review]:
    """Returns the last review of each call or question, by its turn and id."""
    return {(each["edited_turn"] if "edited_turn" in each else each["turn"], each["id"]): each for each in completed}


def approval_notes(tool: str, arguments: Mapping[str, object], *remarks: str) -> str:
    """Returns the text that an approver sees."""
    return sendable("\n\n".join(filter(None, [format_call(tool, arguments), *remarks])))


def refusal_text(problem: object) -> str:
    """Returns the remark on a form that has opened again."""
    return f"The previous answer was not accepted: {problem}"


def read_decision(answers: FormAnswers, arguments: Mapping[str, object]) -> Decision:
    """Applies the answers to a call. Raises InvalidAnswer."""
    if answers.get("approved") is not True:
        return Decision(False, arguments, reason=answers.get("reason") or "")
    changes = read_json((answers.get("arguments") or "").strip() or "{}")
    if not isinstance(changes, dict):
        raise InvalidAnswer('the changed arguments must be a JSON object, such as {"amount": 5}')
    if unknown := sorted(changes.keys() - arguments.keys()):
        raise InvalidAnswer(f"the call has no argument {unknown[0][:100]!r}; it has: {', '.join(arguments) or 'none'}")
    edited = {**arguments, **changes}
    return Decision(True, edited, is_edited=json.dumps(edited) != json.dumps(dict(arguments)))


def changed_names(decision: Decision, original: Mapping[str, object]) -> list[str]:
    """Returns the names of the arguments that an approver has changed."""
    return [name for name, value in decision.arguments.items() if json.dumps(value) != json.dumps(original[name])]


def refuse_invalid_edit(error: ValidationError, changed: Collection[str]) -> None:
    """Raises InvalidAnswer if a tool refuses a changed argument. The model's own mistakes go back to the model."""
    for problem in error.errors():
        if not problem["loc"] or problem["loc"][0] in changed:
            raise InvalidAnswer(f"{'.'.join(map(str, problem['loc'])) or 'arguments'}: {problem['msg']}")


def require_same_types(decision: Decision, original: Mapping[str, object]) -> None:
    """Raises InvalidAnswer if an edit has changed the JSON type of an argument. It serves tools without a schema."""
    for name in changed_names(decision, original):
        old, new = original[name], decision.arguments[name]
        if old is not None and new is not None and _JSON_TYPES[type(old)] != _JSON_TYPES[type(new)]:
            raise InvalidAnswer(f"{name} must be {_JSON_TYPES[type(old)]}")


def read_json(text: str) -> object:
    """Parses what a person has typed. Raises InvalidAnswer."""
    try:
        return json.loads(text.removeprefix("\ufeff"), parse_constant=_refuse_constant)
    except (ValueError, RecursionError) as error:
        raise InvalidAnswer(f"{text[:100]!r} is not JSON ({error}). Text needs double quotes") from error


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not a number")
