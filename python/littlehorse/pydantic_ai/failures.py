"""Decides what follows an exception that the agent has not handled: which steps are repeated, and when."""

from __future__ import annotations

import traceback
from collections.abc import Iterator, Mapping

from pydantic_ai import RunCancelled, UnexpectedModelBehavior, UsageLimitExceeded, UserError

import littlehorse.worker.settings as settings
from littlehorse.pydantic_ai.agent_workflow import AgentOptions, StepOptions
from littlehorse.pydantic_ai.dependencies import InvalidDeps
from littlehorse.pydantic_ai.journal import ConversationTooLarge, Entry, Journal
from littlehorse.pydantic_ai.recorded_calls import UnrecordableResult
from littlehorse.pydantic_ai.steps import ANSWERS, StepError, Steps
from littlehorse.utils import sendable
from littlehorse.worker.calling.exception_details import describe
from littlehorse.worker.reports import truncate_text

DECISIONS_OF_THE_LOOP = (UsageLimitExceeded, UnexpectedModelBehavior, UserError, RunCancelled)
"""Exceptions that a replay would raise again, unless a step itself has raised them."""

NEVER_RETRIED = (ConversationTooLarge, UnrecordableResult, InvalidDeps)


async def after_crash(journal: Journal, options: AgentOptions) -> None:
    """Counts a failed attempt for each tool that was called, but has no outcome. The run fails if it has no retry."""
    if tools := {key: key.split("/")[2] for key in sorted(journal.begun)}:
        error = TimeoutError(
            f"The worker has stopped responding during a call of {', '.join(sorted(set(tools.values())))}, which may "
            "have had its effect"
        )
        await _repeat(journal, {key: options.of_tool(name) for key, name in tools.items()}, [], error, is_final=False)


async def after_error(steps: Steps, error: Exception, options: AgentOptions) -> int:
    """Forgets the steps that have failed, so that a retry or a rescue executes them again.

    Returns the delay before the retry in milliseconds. If there is none, sets the failure of the journal.
    """
    causes = list(_causes(error))
    unhandled = [each for each in steps.errors if _is_unhandled(each, causes)]
    failed = {each.step.key: each.step.options for each in unhandled if _is_attempt(each, steps.journal)}
    cancelled = [each.step.key for each in unhandled if each.step.key not in failed]
    is_of_step = any(each.error is error for each in unhandled)
    is_final = isinstance(error, NEVER_RETRIED) or (isinstance(error, DECISIONS_OF_THE_LOOP) and not is_of_step)
    cancelled += _useless_responses(steps, are_rejected=isinstance(error, UnexpectedModelBehavior))
    if isinstance(error, ConversationTooLarge):
        cancelled += steps.journal.begun
    if isinstance(error, RunCancelled):
        cancelled += [key for key, record in steps.journal.records.items() if record.get("cancels")]
    # An exception of a hook or of the dependencies has the retries of a request.
    failed = failed or {f"{steps.turn}/loop": options.model}
    return await _repeat(steps.journal, failed, cancelled, error, is_final=is_final)


def failure_of(error: BaseException) -> dict[str, str]:
    """Returns the traceback of an exception, and the details by which a workflow can catch it."""
    text = truncate_text(sendable("".join(traceback.format_exception(error))), settings.ERROR_MAX_BYTES)
    return {"traceback": text, "details": describe(error).hex()}


async def _repeat(
    journal: Journal, failed: Mapping[str, StepOptions], others: list[str], error: Exception, *, is_final: bool
) -> int:
    attempts = {key: journal.failed_attempts[key] for key in others}
    attempts |= {key: journal.failed_attempts[key] + 1 for key in failed}
    entries: list[Entry] = [{"forget": key, "attempt": attempt} for key, attempt in attempts.items()]
    journal.discard_notes()  # they may be what is too large, and the next pass makes them again
    summary = traceback.format_exception_only(error)[0].partition("\n")[0]
    if is_final or any(attempts[key] > options.retries for key, options in failed.items()):
        await journal.write(f"failure: {summary}", *entries, {"failure": failure_of(error)})
        return 0
    await journal.write(f"retry after {summary}", *entries)
    return max(_delay_ms(options, attempts[key]) for key, options in failed.items())


def _delay_ms(options: StepOptions, failed_attempts: int) -> int:
    """Returns the delay that the server would give a task (04/TW-56b)."""
    policy = options.exponential_backoff
    delay = float(policy.base_interval_ms)
    for _ in range(failed_attempts - 1):
        delay *= policy.multiplier
    return int(min(delay, policy.max_delay_ms))


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    """Yields an exception, those that led to it, and the members of groups."""
    pending, seen = [error], set()
    while pending:
        each = pending.pop()
        if each is not None and id(each) not in seen:
            seen.add(id(each))
            yield each
            pending += [each.__cause__, each.__context__]
            pending += each.exceptions if isinstance(each, BaseExceptionGroup) else ()


def _is_unhandled(raised: StepError, causes: list[BaseException]) -> bool:
    """Each tool call has its own asyncio task. If several fail at once, the loop raises only one exception."""
    task = raised.receiver
    if raised.step.is_tool and not isinstance(raised.error, ANSWERS) and task is not None and task.done():
        return task.cancelled() or task.exception() is not None
    return any(raised.error is cause for cause in causes)


def _is_attempt(raised: StepError, journal: Journal) -> bool:
    """A cancelled tool may have had its effect, so it is repeated only if it has a retry."""
    return isinstance(raised.error, Exception) or "tool" in journal.records.get(raised.step.key, {})


def _useless_responses(steps: Steps, are_rejected: bool) -> list[str]:
    """Returns the steps of a turn whose responses are all incomplete or rejected, so that the model is asked again."""
    records = {key: each for key, each in steps.journal.records.items() if key.startswith(f"{steps.turn}/")}
    kinds = {key: key.split("/")[1] for key in records}
    has_response = any(kind == "model" and "result" in records[key] for key, kind in kinds.items())
    if steps.is_past or "tool" in kinds.values() or (has_response and not are_rejected):
        return []
    return [key for key, kind in kinds.items() if kind in ("model", "output")]
