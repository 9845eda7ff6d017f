"""Decides which steps are repeated after an exception that Pydantic AI has not handled."""

from __future__ import annotations

from pydantic_ai import RunCancelled, UnexpectedModelBehavior, UsageLimitExceeded, UserError

from littlehorse.agents.agent_workflow import AgentOptions
from littlehorse.agents.failures import NEVER_RETRIED, causes_of, is_permanent, repeat
from littlehorse.agents.journal import Journal
from littlehorse.agents.steps import Step, StepError
from littlehorse.pydantic_ai.recorded_calls import UnrecordableResult
from littlehorse.pydantic_ai.steps import TurnSteps

DECISIONS_OF_THE_LOOP = (UsageLimitExceeded, UnexpectedModelBehavior, UserError, RunCancelled)
"""Exceptions that a replay would raise again, unless a step itself has raised them."""


async def after_error(steps: TurnSteps, error: Exception, options: AgentOptions) -> int:
    """Forgets the steps that have failed, so that a retry or a rescue executes them again.

    Returns the delay before the retry in milliseconds. If no retry follows, records the failure in the journal.
    """
    causes = list(causes_of(error))
    unhandled = [each for each in steps.errors if _is_unhandled(each, causes)]
    failed = [each for each in unhandled if _is_attempt(each, steps.journal)]
    cancelled = [each.step.key for each in unhandled if each not in failed]
    is_of_step = any(each.error is error for each in unhandled)
    is_final = isinstance(error, (*NEVER_RETRIED, UnrecordableResult)) or (
        isinstance(error, DECISIONS_OF_THE_LOOP) and not is_of_step
    )
    is_final |= bool(failed) and all(is_permanent(each.step, each.error) for each in failed)
    cancelled += _useless_responses(steps, are_rejected=isinstance(error, UnexpectedModelBehavior))
    if isinstance(error, NEVER_RETRIED):
        cancelled += steps.journal.begun
    if isinstance(error, RunCancelled):
        cancelled += [key for key, record in steps.journal.records.items() if record.get("cancels")]
    # An exception of a hook or of the dependencies has the retries of a request.
    attempted = [each.step for each in failed] or [Step(f"{steps.turn}/loop", "the loop", options.model)]
    return await repeat(steps.journal, attempted, cancelled, error, is_final=is_final)


def _is_unhandled(raised: StepError, causes: list[BaseException]) -> bool:
    """Returns whether the error of a step has escaped from the agent, whose exception has these `causes`.

    If several tools fail at once, the loop raises only one of their exceptions. So a tool is judged by how its own
    asyncio task has ended.
    """
    task = raised.receiver
    is_outer_tool = raised.step.is_tool and not raised.step.parent
    if is_outer_tool and not isinstance(raised.error, TurnSteps.answers) and task is not None and task.done():
        return task.cancelled() or task.exception() is not None
    return any(raised.error is cause for cause in causes)


def _is_attempt(raised: StepError, journal: Journal) -> bool:
    """Returns whether an error uses up an attempt. A cancelled tool does, because it may have had its effect."""
    return isinstance(raised.error, Exception) or "tool" in journal.records.get(raised.step.key, {})


def _useless_responses(steps: TurnSteps, are_rejected: bool) -> list[str]:
    """Returns the steps of a turn whose responses are all incomplete or rejected, so that the model is asked again."""
    records = {key: each for key, each in steps.journal.records.items() if key.startswith(f"{steps.turn}/")}
    kinds = {key: key.split("/")[1] for key in records}
    has_response = any(kind == "model" and "result" in records[key] for key, kind in kinds.items())
    if steps.is_past or "tool" in kinds.values() or (has_response and not are_rejected):
        return []
    return [key for key, kind in kinds.items() if kind in ("model", "output")]
