"""Reads the messages of failures: groups those without a class, and finds the runs that have a pasted one.

The cause of an error is its text without the parts that differ between runs. Both `HTTP 503 for order 17` and `HTTP 503
for order 18` have the cause `HTTP 503 for order …`, so they are counted together. Status codes are kept.

To select runs for a repair, an operator may paste an error from a page, a table or JSON output, where it may have been
shortened or prefixed with its step. `pasted_cause` normalises such a text, and `has_pasted_cause` compares it with
every form in which the error of a run can be shown.

A pasted cause that is only the beginning of an error ends with ` [...]`, and matches as a prefix. An ellipsis inside a
cause stands for a part that differs between runs. At the end of a pasted text, it may also mark where the text was cut.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Iterable
from http import HTTPStatus

from littlehorse._connection.admin.run_outcome_pb2 import RunOutcome
from littlehorse._runs.fallback.names import with_titles, without_edges
from littlehorse._runs.fallback.tracebacks import whole_reason_of
from littlehorse.model import EXCEPTION, WfRun

OF_CHILD = "Child WfRun failed: "
"""How the server begins the error of a run whose child run has failed (03/E-491)."""
_OF_TASK_GROUP = "unhandled errors in a TaskGroup"
# Starts of other messages of the server (03/E-710, 04/L-7).
_CANCELLED = "The WfRun was cancelled"
_REPLACED = "A newer run has taken the place of this one: "
_OF_EDGE = "Failed evaluating edge"

_CAUSE_ID = re.compile(r"c-[0-9a-f]{8}")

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
# Maximum length of the prefixes that parent runs add before a cause. An acknowledgement takes 1,000 characters.
_PARENTS_LENGTH_MAX = 800
# Maximum length of the cause of a repair, which is stored with each of its steps.
_PASTED_LENGTH_MAX = 2000
# Ends a cause that is only the beginning of an error.
_CONTINUES = " [...]"
# Maximum number of characters that are dropped as the last word of such a cause. Some languages have no spaces.
_WORD_LENGTH_MAX = 80
# The beginning of a quoted value without an end. Quotes that are followed by a digit belong to a code.
_OPEN_QUOTE = re.compile(r"""(?<!\w)b?['"](?![^'"]{0,40}\d)""")
# The beginning of a quoted value in which a table has cut the text.
_OPEN_END = re.compile(r"""(?<!\w)b?['"](?=[^'"]{0,160}$)""")
_CUT_IN_WORD = re.compile(r"[^\s=/#-]…$")
# A generated node name, such as `3-charge-TASK`, after its number has become an ellipsis.
_NODE_IN_CAUSE = re.compile(r"…-([\w.…-]{1,160}?)-[A-Z][A-Z_]{2,30}(?![\w-])")
# What precedes an error in the reason of a run, and in the error of each thread that passes it on (03/E-454).
_PLACE = re.compile(r"(?:Reason {1,20})?it failed at (?P<step>[\w.-]{1,300})(?:, line \d{1,9})?: ")
_OF_THREAD = re.compile(r"Child thread \d{1,10} failed with [\w.-]{1,300}: ")
# What precedes the error of a task in a parent run (03/E-491). In a cause, the number of a thread is an ellipsis.
_OF_RUN_OR_THREAD = re.compile(rf"{OF_CHILD}|Child thread (?:\d{{1,10}}|…) failed with [\w.…-]{{1,300}}: ")
_PASSED_ON = re.compile(rf"{_OF_RUN_OR_THREAD.pattern}|Task execution failed: ")


def kind_of(run: WfRun) -> RunOutcome.Kind:
    """Returns whether a run in ERROR or EXCEPTION has failed, or was cancelled or replaced."""
    message = run.thread_runs[0].error_message if run.status == EXCEPTION and run.thread_runs else ""
    if message.startswith(_CANCELLED):
        return RunOutcome.CANCELLED
    return RunOutcome.REPLACED if message.startswith(_REPLACED) else RunOutcome.FAILED


def cancellation_details(run: WfRun) -> str:
    """Returns who has cancelled or replaced a run and why, as the rest of a sentence."""
    return details_in_cancellation(run.thread_runs[0].error_message)


def details_in_cancellation(message: str) -> str:
    """Returns who has cancelled or replaced a run and why, given the message with which that was done."""
    if message.startswith(_REPLACED):
        return f" by a newer run: {message.removeprefix(_REPLACED).removesuffix('.')}"
    details = message.removeprefix(_CANCELLED)
    return details if ": " in details else details.removesuffix(".")


def titled(failure_name: str, message: str) -> str:
    """Replaces the names of nodes in an error of the server by their titles. Other errors stay as they are."""
    is_of_server = failure_name.startswith("VAR_") or own_error(message, _OF_RUN_OR_THREAD).startswith(_OF_EDGE)
    return with_titles(message) if is_of_server else message


def cause_of(text: str) -> str:
    """Returns the beginning of an error without the parts that differ between runs with the same cause."""
    whole = _general(text)
    # The words about parent runs do not count, as far as the cause can still be acknowledged.
    return whole[: min(len(whole) - len(own_error(whole)), _PARENTS_LENGTH_MAX) + _CAUSE_LENGTH_MAX]


def earlier_cause(cause: str) -> str:
    """Returns a cause as earlier releases cut it, which counted the words about parent runs."""
    return cause[:_CAUSE_LENGTH_MAX]


def own_error(text: str, words: re.Pattern[str] = _PASSED_ON) -> str:
    """Returns an error without the words that the server adds for each parent run and thread."""
    while prefix := words.match(text):
        text = text[prefix.end() :]
    return text


def is_of_task_group(error: str) -> bool:
    """Returns whether an error says that it comes from a TaskGroup."""
    return _OF_TASK_GROUP in error


def is_repeated(failure: str, attempt: str) -> bool:
    """Returns whether the message of a step's failure only repeats the end of the error of its last attempt."""
    return attempt.endswith(failure.partition(": ")[2] or failure)


def in_own_words(text: str) -> str:
    """Returns the error of a step without the server's words before that of a child run or thread."""
    return re.sub("^The WfRun ", "The run ", own_error(text) if _OF_RUN_OR_THREAD.match(text) else text)


def awaited_worker(reason: str) -> str:
    """Returns what a task waits for, from the reason with which a worker has handed it back."""
    needed = reason.removeprefix("The task needs ").replace(", and one does not:", ":", 1)
    return f"another worker: {reason}" if needed == reason else needed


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

    If the error was shortened for display or is too long to be stored, the cause ends with ` [...]`. The id of a cause
    stays as it is.
    """
    if _CAUSE_ID.fullmatch(text.strip()):
        return text.strip()
    text = with_titles(whole_reason_of(_without_json_escapes(text.strip())))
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
    if _CUT_IN_WORD.search(error) and " " in cause:  # a table has cut the error inside a word
        start, _, word = cause.removesuffix("…").rpartition(" ")
        is_plain = error[:-1].rpartition(" ")[2].isalpha()
        return _OPEN_END.split(f"{start} {word}" if is_plain else start)[0].rstrip() + _CONTINUES
    return cause


def has_pasted_cause(text: str, labels: Iterable[str], cause: str) -> bool:
    """Returns whether an error has a cause that `pasted_cause` has returned, also in an earlier release.

    `labels` may precede the error: the steps at which it has occurred, and the names of its failures.
    """
    text = with_titles(text)
    errors = {text, _original(text), own_error(text), whole_reason_of(_without_json_escapes(text))}
    if any(has_cause(error, cause) for error in errors):
        return True
    starts = ["", *(f"{_general(label)}: " for label in labels)]
    wholes = [start + whole for whole in map(_general, errors | {OF_CHILD + text}) for start in starts]
    if cause.endswith(_CONTINUES):
        # The last word may be the beginning of an id or an address.
        start = cause.removesuffix(_CONTINUES)
        return any(whole.startswith((start, f"{start.rpartition(' ')[0]} …")) for whole in wholes)
    # Lists of causes show them cut, and earlier releases have cut them together with their step.
    listed = [_general(start + cause_of(error)).strip() for error in errors for start in starts]
    return cause in (*wholes, *listed, *(whole[:_CAUSE_LENGTH_MAX] for whole in wholes))


def _general(text: str) -> str:
    """Replaces ids, numbers, addresses and quoted values by an ellipsis, but keeps status and error codes."""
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
    return with_titles(whole_reason_of(without_edges(error)))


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
