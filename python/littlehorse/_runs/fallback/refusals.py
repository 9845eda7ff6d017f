"""Finds the reason of a refusal in its message, if the server or the workflow gives only that."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection

from littlehorse._connection.event_ids import OTHER_CONTENT, SENT_BEFORE
from littlehorse._connection.refusals import Reason, reason_of
from littlehorse._values.converter.codec import ValueMismatch

_MESSAGES = {
    "NOT_FOUND": re.compile(
        r"^Couldn't find (?:specified |provided )?(?P<kind>\w{1,40}) "
        r"(?P<id>'(?P<name>[^']{1,300})'(?: in the version given)?|.{1,1000})\.$"
    ),
    "MISSING_INPUT": re.compile("Missing required variable"),
    "FROZEN_VARIABLE": re.compile("frozen Variable"),
    "INVALID_CRON": re.compile("^The cron expression"),
    "SENT_BEFORE": re.compile(f"^{SENT_BEFORE}$"),
    "OTHER_CONTENT": re.compile(f"^{OTHER_CONTENT}$"),
    "QUOTA_EXCEEDED": re.compile("^Quota exceeded"),
    "NO_TOKEN": re.compile("^Token is empty"),
    "INVALID_TOKEN": re.compile("^Token"),
    "UNKNOWN_TENANT": re.compile("^Tenant not allowed$"),
    "MISSING_PERMISSION": re.compile(r"\b(?P<action>[A-Z_]{1,20}) over (?P<resource>ACL_[A-Z_]{1,30}) is needed"),
}
_STATUS = re.compile(r"(?<=\bis )(?:STARTING|RUNNING|COMPLETED|HALTING|HALTED|ERROR)\b")
_ANSWER_LEAD = re.compile(
    r"^The previous answer (?:is not valid|is not a valid [^:]{1,200}|was refused|was not accepted): ",
)
_MASKED_ANSWER = re.compile(r"The previous answer was refused(?: at (?P<names>[^:]{1,1000}))?: \*{5}")
_CHECK_LEAD = re.compile(r"^(?:not a valid [\w.<>]{1,200}: |(?:Value error|Assertion failed), )")
_RAISED = re.compile(r"""(?:its check has raised )?\w{1,100}\((['"])(?P<text>[^\\]{1,2000})\1\)""")
_NO_REASON = "it is not valid"


def refusal_reason(error: BaseException | None) -> Reason:
    """Returns the reason of a gRPC error, from its details or else from its message."""
    if (reason := reason_of(error)).code:
        return reason
    message = (getattr(error, "details", str)() or "").strip()
    for code, pattern in _MESSAGES.items():
        if found := pattern.search(message):
            return Reason(code, {name: value for name, value in found.groupdict().items() if value})
    return reason


def refused_value(error: BaseException | None) -> ValueMismatch | None:
    """Returns the path and the reason in the server's refusal of a value; None for any other error."""
    code, given = reason_of(error)
    # The message has what the details lack, such as a long parameter.
    message = getattr(error, "details", str)() or ""
    path, is_found, allowed = message.partition("Invalid value of ")[2].partition(": it ")
    if code != "INVALID_VALUE" and (code or not is_found):
        return None
    names = json.loads(given["path"]) if "path" in given else path.split(".")
    return ValueMismatch(given.get("allowed", allowed.removesuffix(".")), tuple(names))


def problems_of_answer(remark: str, fields: Collection[str]) -> list[ValueMismatch]:
    """Returns what validators have said about an answer, from the remark in the notes of the form that repeats it.

    The reasons lack the words that Pydantic and the workflow add. A path is empty, or begins with one of the `fields`.
    """
    if masked := _MASKED_ANSWER.fullmatch(remark):
        names = [name for name in (masked["names"] or "").split(", ") if name in fields]
        return [ValueMismatch(_NO_REASON, (name,)) for name in names] or [ValueMismatch(_NO_REASON)]
    texts: list[str] = []
    for part in _ANSWER_LEAD.sub("", remark).split("; "):
        if not texts or _leading_path(part, fields):
            texts.append(part)
        else:  # the semicolon is the validator's own
            texts[-1] += f"; {part}"
    return [_problem(text, fields) for text in texts]


def _leading_path(text: str, fields: Collection[str]) -> tuple[str, ...]:
    place, colon, _ = text.partition(": ")
    path = tuple(place.split("."))
    return path if colon and path[0] in fields else ()


def _problem(text: str, fields: Collection[str]) -> ValueMismatch:
    path = _leading_path(text, fields)
    reason = text.partition(": ")[2] if path else text
    while lead := _CHECK_LEAD.match(reason):
        reason = reason[lead.end() :]
    raised = _RAISED.fullmatch(reason)
    return ValueMismatch(raised["text"] if raised else reason or _NO_REASON, path)


def in_current_words(message: str, status_word: Callable[[str], str]) -> str:
    """Replaces the contract's words for runs and their statuses in a refusal by those of `lh`."""
    message = re.sub(r"^WfRun ", "Run ", message.replace("a thread in ERROR", "a failed thread"))
    return _STATUS.sub(lambda status: status_word(status[0]), message)


def is_missing_file(details: str) -> bool:
    """Returns whether the server has refused a request because a blob that it names is gone (03/E-9404)."""
    return "The server does not have this file" in details


def is_full_disk(details: str) -> bool:
    """Returns whether the text of RESOURCE_EXHAUSTED names a full disk, rather than a value that is too large."""
    return details.startswith("the disk of the server is ")
