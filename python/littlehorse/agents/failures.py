"""Decides what follows an exception that the agent has not handled: which steps are repeated, and when."""

from __future__ import annotations

import re
import traceback
from collections.abc import Iterable, Iterator, Mapping

import littlehorse.worker.settings as settings
from littlehorse._text.truncation import truncate_text
from littlehorse.agents.agent_workflow import AgentOptions, StepOptions
from littlehorse.agents.dependencies import InvalidDeps
from littlehorse.agents.journal import ConversationTooLarge, Entry, Journal
from littlehorse.agents.paths import is_inner, is_inside
from littlehorse.agents.renamed_fields import Renamed
from littlehorse.agents.schemas import UnfitOutput
from littlehorse.agents.steps import Step
from littlehorse.utils import sendable
from littlehorse.worker.calling.exception_details import describe

RETRY_AFTER_SECONDS_MAX = 3600
"""The longest delay that a provider can request."""

PERMANENT_STATUSES = (400, 413, 422)
"""The HTTP statuses that fault the request itself. Others may pass, such as a 401 while a key is being replaced."""


class Diverged(Exception):
    """A replay has left the recorded path, so a new step could repeat an effect."""

    def __init__(self, difference: str) -> None:
        super().__init__(
            f"The agent has taken another path than before: {difference}. Restore the earlier code and rescue the "
            "run. Read times, random values and changing data only inside tools that run no other agent"
        )


class Unsupported(ValueError):
    """An agent uses a feature that cannot be made durable."""


class PromptChanged(Exception):
    """A rerun or a correction has replaced the prompt to which the recorded steps belong."""


class RetryDue(Exception):
    """Ends a pass, so that the next one tries a step again. Its cause is the exception of that step."""


NEVER_RETRIED = (ConversationTooLarge, InvalidDeps, UnfitOutput, Diverged, Unsupported, PromptChanged, Renamed)


async def after_crash(journal: Journal, options: AgentOptions) -> None:
    """Counts a failed attempt for each tool that was called, but has no outcome. The run fails if it has no retry."""
    # In the key of a tool call, the third part is the name of the tool.
    if tools := {key: key.split("/")[2] for key in sorted(journal.begun)}:
        text = (
            f"The worker has stopped responding during a call of {', '.join(sorted(set(tools.values())))}, which may "
            "have had its effect"
        )
        if any(map(is_inner, journal.records)):
            text += ". Give retries to a tool that only runs another agent: its finished inner steps are not repeated"
        failed = [Step(key, name, options.of_tool(name), is_tool=True) for key, name in tools.items()]
        await repeat(journal, failed, [], TimeoutError(text), is_final=False)


def is_permanent(step: Step, error: BaseException | None) -> bool:
    """Returns whether a provider has refused a request for a reason that no retry changes (11/E-5605)."""
    if isinstance(error, BaseExceptionGroup):  # the errors of a model and its fallbacks
        return all(is_permanent(step, each) for each in error.exceptions)
    if error is None or step.is_tool:
        return False
    status = getattr(error, "status_code", None) or getattr(getattr(error, "response", None), "status_code", None)
    return status in PERMANENT_STATUSES if isinstance(status, int) else is_permanent(step, error.__cause__)


def failure_of(error: BaseException) -> dict[str, str]:
    """Returns the traceback of an exception, and the details by which a workflow can catch it."""
    text = truncate_text(sendable("".join(traceback.format_exception(error))), settings.ERROR_MAX_BYTES)
    return {"traceback": text, "details": describe(error).hex()}


async def repeat(journal: Journal, failed: list[Step], others: list[str], error: Exception, *, is_final: bool) -> int:
    """Forgets steps, so that the next pass through the loop executes them again. Returns the delay in ms.

    Each step in `failed` uses up an attempt, and the steps in `others` do not. If the error `is_final`, or a step has
    no retry left, the failure of the run is recorded, and the result is 0. The retries of a failed tool also serve
    its inner steps.
    """
    inner = [step for step in failed if any(is_inside(step.key, outer.key) for outer in failed)]
    failed = [step for step in failed if step not in inner]
    # The end of a tool has already forgotten its failed inner steps, unless its worker has crashed.
    entries = forgetting(journal, [*failed, *(step for step in inner if step.key in journal.begun)], others)
    attempts = {step.key: journal.failed_attempts[step.attempts_key] + 1 for step in failed}
    journal.discard_notes()  # they may be what is too large, and the next pass makes them again
    summary = traceback.format_exception_only(error)[0].partition("\n")[0]
    if is_final or any(attempts[step.key] > step.options.retries for step in failed):
        await journal.write(f"failure: {summary}", *entries, {"failure": failure_of(error)})
        return 0
    await journal.write(f"retry after {summary}", *entries)
    return max(retry_delay_ms(step, attempts[step.key], error) for step in failed)


def forgetting(journal: Journal, failed: list[Step], others: Iterable[str] = ()) -> list[Entry]:
    """Returns the entries that make steps new again. Only those in `failed` use up an attempt."""
    # A tool that has failed right after an inner response may be unable to use it, so that request is repeated too.
    responses = filter(None, (journal.records.get(step.key, {}).get("last_response") for step in failed))
    attempts = {key: journal.failed_attempts[key] for key in (*others, *responses, *(step.key for step in failed))}
    attempts |= {step.attempts_key: journal.failed_attempts[step.attempts_key] + 1 for step in failed}
    return [{"forget": key, "attempt": attempt} for key, attempt in attempts.items()]


def retry_delay_ms(step: Step, failed_attempts: int, error: Exception) -> int:
    """Returns the backoff of a step, or the longer delay that a provider has requested."""
    return max(_delay_ms(step.options, failed_attempts), *map(_requested_delay_ms, causes_of(error)))


def _requested_delay_ms(error: BaseException) -> int:
    """Returns the `Retry-After` of the HTTP response in an exception, or 0 (11/E-5605)."""
    headers = getattr(getattr(error, "response", None), "headers", None)
    seconds = str(headers.get("retry-after")) if isinstance(headers, Mapping) else ""
    if not re.fullmatch(r"[0-9]+(\.[0-9]+)?", seconds):
        return 0
    return int(min(float(seconds), RETRY_AFTER_SECONDS_MAX) * 1000)


def _delay_ms(options: StepOptions, failed_attempts: int) -> int:
    """Returns the delay that the server would give a task (04/TW-56b)."""
    policy = options.exponential_backoff
    delay = float(policy.base_interval_ms)
    for _ in range(failed_attempts - 1):
        delay *= policy.multiplier
    return int(min(delay, policy.max_delay_ms))


def causes_of(error: BaseException | None) -> Iterator[BaseException]:
    """Yields an exception, those that led to it, and the members of groups."""
    pending, seen = [error], set()
    while pending:
        each = pending.pop()
        if each is not None and id(each) not in seen:
            seen.add(id(each))
            yield each
            pending += [each.__cause__, each.__context__]
            pending += each.exceptions if isinstance(each, BaseExceptionGroup) else ()
