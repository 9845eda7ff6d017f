"""Groups errors by cause: removes from their text what differs between runs."""

from __future__ import annotations

import re
from http import HTTPStatus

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
