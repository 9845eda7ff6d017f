"""Finds the reason of a refusal in its message, if the server has only the contract and gives none."""

from __future__ import annotations

import json
import re
from collections.abc import Callable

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


def in_current_words(message: str, status_word: Callable[[str], str]) -> str:
    """Replaces the contract's words for runs and their statuses in a refusal by those of `lh`."""
    message = re.sub(r"^WfRun ", "Run ", message.replace("a thread in ERROR", "a failed thread"))
    return _STATUS.sub(lambda status: status_word(status[0]), message)


def is_full_disk(details: str) -> bool:
    """Returns whether the text of RESOURCE_EXHAUSTED names a full disk, rather than a value that is too large."""
    return details.startswith("the disk of the server is ")
