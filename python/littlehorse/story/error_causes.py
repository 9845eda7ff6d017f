"""Groups errors by cause: removes from their text what differs between runs."""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Iterable
from http import HTTPStatus

from littlehorse.story.generated_names import without_edges
from littlehorse.story.tracebacks import reason_of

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
_CAUSE_LENGTH_MAX = 160
# The name that the SDK gives a node: a number, the purpose, the kind.
_NODE_NAME = re.compile(r"\d+-(?P<name>.+)-[A-Z_]+")
_NODE_IN_CAUSE = re.compile(r"…-([\w.…-]{1,160}?)-[A-Z][A-Z_]{2,30}(?![\w-])")
# What precedes an error in the reason of a run, and in the error of each thread that passes it on (03/E-454).
_PLACE = re.compile(r"(?:Reason {1,20})?it failed at (?P<step>[\w.-]{1,300})(?:, line \d{1,9})?: ")
_OF_THREAD = re.compile(r"Child thread \d{1,10} failed with [\w.-]{1,300}: ")


def node_title(name: str) -> str:
    """Returns the purpose of a node from the name that the SDK gives it."""
    match = _NODE_NAME.fullmatch(name)
    return name if match is None else match["name"]


def cause_of(text: str) -> str:
    """Returns the text of an error without the parts that differ between runs with the same cause."""
    return _PARTS.sub(lambda part: part["code"] or "…", text)[:_CAUSE_LENGTH_MAX]


def has_cause(text: str, cause: str) -> bool:
    """Returns whether an error has this cause; a cause may leave out the class of the error.

    Repairs that were created by a release before this one have causes without codes, with addresses, and with the
    whole names of nodes.
    """
    cause = _NODE_IN_CAUSE.sub(r"\1", cause) if _NODE_IN_CAUSE.search(cause_of(text)) is None else cause
    causes = (cause_of(text), re.sub(_VARIABLE_PARTS, "…", text)[:_CAUSE_LENGTH_MAX])
    return cause in causes or any(one.endswith(f": {cause}") for one in causes)


def pasted_cause(text: str) -> str:
    """Returns the cause of an error in any form in which it is shown, after its step if that form names one."""
    text = reason_of(_without_json_escapes(text.strip()))
    place = _PLACE.match(text)
    error = text if place is None else text[place.end() :]
    if place is None or _OF_THREAD.match(error):  # such a step has only waited
        return cause_of(_original(error))
    return cause_of(f"{place['step']}: {error}")


def has_pasted_cause(text: str, steps: Iterable[str], cause: str) -> bool:
    """Returns whether an error, which has occurred at these steps, has a cause that `pasted_cause` has returned."""
    errors = {text, _original(text)}
    at_steps = (cause_of(f"{step}: {error}") for step in steps for error in errors)
    return any(has_cause(error, cause) for error in errors) or cause in at_steps


def _original(error: str) -> str:
    """Removes what the server says about the threads and edges that an error has passed."""
    while prefix := _OF_THREAD.match(error):
        error = error[prefix.end() :]
    return reason_of(without_edges(error))


def _without_json_escapes(text: str) -> str:
    """Decodes a string that was copied from JSON. Without its quotes, only escaped quotes or a traceback show that."""
    is_quoted = text.startswith('"')
    if is_quoted or "call last):\\n" in text or '\\"' in text:
        with contextlib.suppress(ValueError):  # it is no JSON
            return str(json.loads(text if is_quoted else f'"{text}"'))
    return text
