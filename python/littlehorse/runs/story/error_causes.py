"""Groups errors by cause: removes from their text what differs between runs."""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Iterable
from http import HTTPStatus

from littlehorse.runs.story.generated_names import without_edges
from littlehorse.runs.story.tracebacks import whole_reason_of

OF_CHILD = "Child WfRun failed: "
"""How the server begins the error of a run whose child run has failed (03/E-491)."""
OF_TASK_GROUP = "unhandled errors in a TaskGroup"
"""Part of the error of a run whose TaskGroup has failed."""

# Status and error codes, which name a cause: `HTTP 503`, `status code 404`, `[Errno 111]`, `503 Service Unavailable`.
_PHRASES = "|".join(f"{status.value} {re.escape(status.phrase)}" for status in HTTPStatus if status >= 400)
_CODES = (
    r"\b(?:HTTP(?:/\d(?:\.\d)?)?|errno|SQLSTATE|status|(?:status|error|exit|return|response)[ _-]?code)"
    r"[ :=(\['\"]{1,3}\d{1,5}\b(?![.:-]\d)"
    r"|\berror \d{1,3}\b(?![.:-]\d)"
    rf"|\b(?:{_PHRASES}|[45]\d\d (?:Client|Server) Error)\b"
)
# Parts of an error text that differ between runs with the same cause: ids, numbers, quoted values.
_VARIABLE_PARTS = r"[0-9a-fA-F]{8}[0-9a-fA-F-]*|\d+(?:[.,:]\d+)*|'[^']*'|\"[^\"]*\""
# An e-mail address identifies a customer, as an id does.
_ADDRESS = r"(?<![\w.+%/-])[\w.+%-]{1,64}@[\w-]{1,63}(?:\.[\w-]{1,63})+"
_PARTS = re.compile(rf"(?P<code>['\"]?(?i:{_CODES})['\"]?)|{_ADDRESS}|{_VARIABLE_PARTS}")
# Maximum number of characters of a cause by which failures are counted and acknowledged.
_CAUSE_LENGTH_MAX = 160
# The same for the words about parent runs before it. An acknowledgement takes 1,000 characters.
_PARENTS_LENGTH_MAX = 800
# The same for the cause of a repair, which is stored with each of its steps.
_PASTED_LENGTH_MAX = 2000
# Ends a cause that is only the beginning of an error.
_CONTINUES = " [...]"
# Maximum number of characters that are dropped as the last word of such a cause. Some languages have no spaces.
_WORD_LENGTH_MAX = 80
# The beginning of a quoted value without an end. Quotes that are followed by a digit belong to a code.
_OPEN_QUOTE = re.compile(r"""(?<!\w)b?['"](?![^'"]{0,40}\d)""")
# The name that the SDK gives a node: a number, the purpose, the kind.
_NODE_NAME = re.compile(r"\d+-(?P<name>.+)-[A-Z_]+")
_NODE_IN_CAUSE = re.compile(r"…-([\w.…-]{1,160}?)-[A-Z][A-Z_]{2,30}(?![\w-])")
# What precedes an error in the reason of a run, and in the error of each thread that passes it on (03/E-454).
_PLACE = re.compile(r"(?:Reason {1,20})?it failed at (?P<step>[\w.-]{1,300})(?:, line \d{1,9})?: ")
_OF_THREAD = re.compile(r"Child thread \d{1,10} failed with [\w.-]{1,300}: ")
# What precedes the error of a task in a parent run (03/E-491). In a cause, the number of a thread is an ellipsis.
_PASSED_ON = re.compile(
    rf"{OF_CHILD}|Child thread (?:\d{{1,10}}|…) failed with [\w.…-]{{1,300}}: |Task execution failed: "
)


def node_title(name: str, workflow: str = "code") -> str:
    """Returns the purpose of a node from the name that the SDK gives it; `workflow` for its own code."""
    match = _NODE_NAME.fullmatch(name)
    if match is None:
        return workflow if name.startswith("@") else name
    return match["name"]


def cause_of(text: str) -> str:
    """Returns the beginning of an error without the parts that differ between runs with the same cause."""
    whole = _general(text)
    # The words about parent runs do not count, as far as the cause can still be acknowledged.
    return whole[: min(len(whole) - len(own_error(whole)), _PARENTS_LENGTH_MAX) + _CAUSE_LENGTH_MAX]


def earlier_cause(cause: str) -> str:
    """Returns a cause as earlier releases cut it, which counted the words about parent runs."""
    return cause[:_CAUSE_LENGTH_MAX]


def is_cause_cut(text: str) -> bool:
    """Returns whether `cause_of` leaves out the end of an error."""
    return cause_of(text) != _general(text)


def own_error(text: str) -> str:
    """Returns an error without the words that the server adds for each parent run and thread."""
    while prefix := _PASSED_ON.match(text):
        text = text[prefix.end() :]
    return text


def has_cause(text: str, cause: str) -> bool:
    """Returns whether an error has this cause, whole or as `cause_of` cuts it; a cause may leave out the error's class.

    Repairs that were created by a release before this one have causes without codes, with addresses, and with the
    whole names of nodes.
    """
    whole = _general(text)
    cut = whole[:_CAUSE_LENGTH_MAX]
    cause = _NODE_IN_CAUSE.sub(r"\1", cause) if _NODE_IN_CAUSE.search(cut) is None else cause
    causes = (whole, cut, re.sub(_VARIABLE_PARTS, "…", text)[:_CAUSE_LENGTH_MAX])
    return cause in causes or any(one.endswith(f": {cause}") for one in causes)


def pasted_cause(text: str) -> str:
    """Returns the whole cause of an error in any form in which it is shown, after its step if that form names one.

    If the error was shortened for display or is too long to be stored, the cause ends with ` [...]`.
    """
    text = whole_reason_of(_without_json_escapes(text.strip()))
    place = _PLACE.match(text)
    error = text if place is None else text[place.end() :]
    if place is None or _OF_THREAD.match(error):  # such a step has only waited
        cause = _general(_original(error))
    else:
        cause = _general(f"{place['step']}: {error}")
    # A cause that `cause_of` has returned may also end with an ellipsis, and follow a step, but it is shorter.
    is_shortened = error.endswith("…") and len(own_error(error.split(": ", 1)[-1])) > _CAUSE_LENGTH_MAX
    if is_shortened or len(cause) > _PASTED_LENGTH_MAX:
        return _without_incomplete_end(cause[:_PASTED_LENGTH_MAX]) + _CONTINUES
    return cause


def has_pasted_cause(text: str, labels: Iterable[str], cause: str) -> bool:
    """Returns whether an error has a cause that `pasted_cause` has returned, also in an earlier release.

    `labels` may precede the error: the steps at which it has occurred, and the names of its failures.
    """
    errors = {text, _original(text), own_error(text), whole_reason_of(_without_json_escapes(text))}
    if any(has_cause(error, cause) for error in errors):
        return True
    starts = ["", *(f"{_general(label)}: " for label in labels)]
    wholes = [start + whole for whole in map(_general, errors) for start in starts]
    if cause.endswith(_CONTINUES):
        return any(whole.startswith(cause.removesuffix(_CONTINUES)) for whole in wholes)
    # Lists of causes show them cut, and earlier releases have cut them together with their step.
    listed = [_general(start + cause_of(error)).strip() for error in errors for start in starts]
    return cause in (*wholes, *listed, *(whole[:_CAUSE_LENGTH_MAX] for whole in wholes))


def _general(text: str) -> str:
    return _PARTS.sub(lambda part: part["code"] or "…", text)


def _without_incomplete_end(cause: str) -> str:
    """Removes the word or the quoted value in which a cause was cut."""
    if quote := _OPEN_QUOTE.search(cause, len(cause) - len(own_error(cause)) + _CAUSE_LENGTH_MAX):
        return cause[: quote.start()].rstrip()
    return cause[: cause.rfind(" ", -_WORD_LENGTH_MAX)]


def _original(error: str) -> str:
    """Removes what the server says about the threads and edges that an error has passed."""
    while prefix := _OF_THREAD.match(error):
        error = error[prefix.end() :]
    return whole_reason_of(without_edges(error))


def _without_json_escapes(text: str) -> str:
    """Decodes a string that was copied from JSON, with or without its quotes.

    An error with backslashes of its own may look the same, so `has_pasted_cause` also decodes the error of a run.
    """
    is_quoted = text.startswith('"')
    if is_quoted or "\\" in text:
        with contextlib.suppress(ValueError):  # it is no JSON
            decoded = str(json.loads(text if is_quoted else f'"{text}"'))
            return decoded.encode().decode()  # half of a surrogate pair is not valid text
    return text
