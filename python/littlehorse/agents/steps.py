"""Executes the steps of one pass through the loop of an agent, or returns their recorded outcomes.

The loop of an agent starts over after each crash, approval or retry. Each such execution is a *pass*.

A step ends with a result, with an exception, or by a cancellation. There are two kinds of cancellations:

* The agent itself cancels a step, as a hook or a deadline does. That is recorded like any other outcome.
* The whole pass is *interrupted*, for example because it must wait for an approval, the worker is stopping, or a
  checkpoint has failed. The reason is kept in `_interruption`, and the loop is cancelled, because the agent's code
  could catch an ordinary exception. `run_loop` then raises the reason. The cancelled steps get no outcome, so the next
  pass executes them again.

A pass that waits for people may be *parked* instead: its task ends, but its loop stays alive for the next task.
"""

from __future__ import annotations

import asyncio
import traceback
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, NoReturn, TypeVar

from littlehorse.agents.agent_workflow import StepOptions
from littlehorse.agents.approvals import Review
from littlehorse.agents.followed_text import FollowedText
from littlehorse.agents.journal import ConversationTooLarge, Entry, Journal, Record
from littlehorse.agents.paths import enclosing_step
from littlehorse.agents.recorded_values import decode, encode
from littlehorse.worker import WorkerContext
from littlehorse.worker.attempt import Cancellation

Result = TypeVar("Result")

_is_in_thread = ContextVar("is_in_thread", default=False)
"""Whether the caller is a tool without `async`, which cannot be stopped."""


@dataclass(frozen=True)
class Step:
    """A request to the model, a tool call, or another operation whose outcome is recorded."""

    key: str
    """The same in each pass through the loop."""

    title: str
    options: StepOptions
    is_tool: bool = False
    identity: str = ""
    """The same for all steps in which a library tries one call again. If it is empty, the key serves instead."""

    has_effects: bool = True
    """Whether a tool does more than its inner steps, so that the journal must know that it has begun."""

    parent: str = ""
    """The key of the tool call in which this step runs, if any."""

    position: str = ""
    """Counts the attempts instead of the key, for a request whose text may differ in each attempt."""

    is_retried_first: Callable[[Exception], bool] = lambda _: False
    """Whether another attempt follows an exception, before the library sees it."""

    @property
    def attempts_key(self) -> str:
        """The key of this step in the failed attempts of the journal."""
        return self.position or self.key


@dataclass(frozen=True)
class StepError:
    """An exception that a step has raised, and the asyncio task that has received it."""

    step: Step
    error: BaseException
    receiver: asyncio.Task[Any] | None


class Suspended(Exception):
    """The loop must wait for these approvals. Without any, the worker or the run is stopping."""

    def __init__(self, approvals: list[Review]) -> None:
        self.approvals = approvals


class JournalUnavailable(Exception):
    """A checkpoint was not stored, so the server must repeat the task."""


class Steps:
    """The steps of one pass through the loop."""

    deferrals: tuple[type[Exception], ...] = ()
    """Exceptions with which a tool postpones its result."""

    answers: tuple[type[Exception], ...] = ()
    """Exceptions with which a tool answers, so that the log needs no traceback."""

    def __init__(self, journal: Journal, context: WorkerContext) -> None:
        self.journal = journal
        self.context = context
        self.text = FollowedText(lambda: self.context._attempt.progress())
        self.errors: list[StepError] = []
        self._running: dict[asyncio.Future[None], Step] = {}
        """The steps that are being executed. The future of each is done once the outcome has been recorded."""
        self._writes: set[asyncio.Task[None]] = set()
        self._loop: asyncio.Task[Any] | None = None
        self._interruption: BaseException | None = None
        self._has_executed = False
        """Whether this pass has executed a step. A stopping worker ends the pass only after it has made progress."""
        self.refusal: Exception | None = None
        """Why the run must have no further effect, although its running steps may finish."""
        self.may_park = False
        self._parked: asyncio.Future[list[Review]] = asyncio.get_running_loop().create_future()
        self._resumed = asyncio.Event()
        self.is_restart: Callable[[BaseException], bool] = lambda _: False
        """Whether the library calls a tool again after an exception, which is therefore not recorded."""
        self.forget_inner_failures: Callable[[Step, BaseException], list[Entry]] = lambda *_: []
        """Returns the entries by which the next attempt of a failed tool repeats its failed inner steps."""

    async def run_loop(self, loop: Coroutine[Any, Any, Result]) -> Result:
        """Runs the loop of the agent. Raises its exception, that of `interrupt`, or Suspended."""
        task: asyncio.Task[Result] = asyncio.create_task(loop)
        self._loop = task
        return await self._outcome_of(task)

    @property
    def is_parked(self) -> bool:
        """Whether the loop is alive, and waits for `resume`."""
        return self._parked.done() and self._interruption is None and self._loop is not None and not self._loop.done()

    def suspend(self, approvals: list[Review]) -> None:
        """Ends the task of the pass, so that the workflow opens these forms."""
        if self.refusal is not None:
            self.cancel_loop(self.refusal)
        elif self.may_park and not (self._parked.done() or self._running or self._writes):
            self._parked.set_result(approvals)
        else:
            self.cancel_loop(Suspended(approvals))

    async def wait_for_answers(self) -> None:
        """Returns when a parked pass is resumed. Any other pass is cancelled here."""
        self._raise_if_interrupted()
        await self._resumed.wait()

    async def resume(self) -> Any:
        """Continues a parked pass in the task of `context`. Returns and raises like `run_loop`."""
        assert self._loop is not None
        self._parked = asyncio.get_running_loop().create_future()
        self._has_executed = False
        self.text.begin_task()
        self._resumed.set()
        self._resumed = asyncio.Event()
        return await self._outcome_of(self._loop)

    def abandon(self) -> None:
        """Ends the loop of a parked pass. The run is replayed instead, so the outcome of the loop does not matter."""
        self.cancel_loop(Suspended([]))
        if self._loop is not None:
            self._loop.add_done_callback(lambda task: task.cancelled() or task.exception())

    async def _outcome_of(self, task: asyncio.Task[Result]) -> Result:
        try:
            ends: list[asyncio.Future[Any]] = [task, self._parked]
            await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
            if self._parked.done():
                raise Suspended(self._parked.result())
        except asyncio.CancelledError as cancellation:
            self._interruption = cancellation
            task.cancel()
            await asyncio.wait([task])
        if self._writes:
            await asyncio.wait(self._writes)
        if self._interruption is None and task.cancelled():
            raise RuntimeError("A tool or a hook of the agent has raised CancelledError")
        if self._interruption is None:
            return task.result()
        if not task.cancelled():
            # A hook may have turned the cancellation into an exception. Retrieving it keeps asyncio from logging it.
            task.exception()
        raise self._interruption

    async def interrupt(self, reason: BaseException) -> NoReturn:
        """Ends the loop by a cancellation, because hooks of the agent would handle an exception."""
        self.cancel_loop(reason)
        raise asyncio.CancelledError

    async def finish_despite_interruption(self, call: Coroutine[Any, Any, Result]) -> Result:
        """Awaits a call that runs in a thread, even if the pass is interrupted meanwhile.

        A thread cannot be stopped. If its result were not recorded, the next pass would repeat the call. If the agent
        itself cancels the call, as its deadline does, the cancellation waits too, so that no retry runs beside it.
        """
        token = _is_in_thread.set(True)
        task = asyncio.create_task(_as_thread_of_step(call))
        _is_in_thread.reset(token)
        try:
            return await asyncio.shield(task)
        except asyncio.CancelledError:
            is_cancelled_by_agent = self._interruption is None
        while not task.done():
            with suppress(asyncio.CancelledError):  # the step raises it again once it is recorded
                await asyncio.wait([task])
        if is_cancelled_by_agent:
            if not task.cancelled():
                task.exception()  # retrieving it keeps asyncio from logging it
            raise asyncio.CancelledError
        return task.result()

    async def replay(self, step: Step) -> Any:
        """Returns the recorded result of a step, or raises its recorded exception."""
        record = self.journal.records[step.key]
        if "result" in record:
            return record["result"]
        try:
            if "error" in record:
                raise decode(record["error"])
            if "partial" in record:
                raise ConnectionAbortedError(f"The response to the {step.title} was not read to its end")
            # A hook or a deadline of the agent has cancelled this step, and does so again.
            async with time_limit(step, deadline_of(step)):
                await asyncio.Event().wait()
        except BaseException as error:
            await self._on_error(step, error)
            raise

    @asynccontextmanager
    async def execute(self, step: Step) -> AsyncIterator[Record]:
        """Records the outcome of a block, which puts its `result` into the yielded record. Limits its time."""
        async with self.recording(step) as record, time_limit(step, deadline_of(step)):
            yield record

    @asynccontextmanager
    async def recording(self, step: Step) -> AsyncIterator[Record]:
        """Like `execute` without the limit, for a block that may end in another asyncio task than it has begun."""
        await self._before_step()
        record: Record = {}
        finished = asyncio.get_running_loop().create_future()
        self._running[finished] = step
        try:
            try:
                if step.is_tool and step.has_effects:
                    await self.write("", {"begin": step.key, "attempt": self.journal.failed_attempts[step.key]})
                yield record
            except BaseException as error:
                await self._record_error(step, record, error)
                raise
            else:
                await self._record(step, record, step.title)
            finally:
                self._has_executed = True
                del self._running[finished]
                finished.set_result(None)
        except BaseException as error:
            await self._on_error(step, error)
            raise

    async def write(self, log: str, *entries: Entry) -> None:
        """Stores entries, even if the caller is cancelled meanwhile. An error ends the loop."""
        if self._parked.done():  # a branch has gone on without the answers, but there is no task to record it
            self.abandon()
            raise asyncio.CancelledError
        write = asyncio.create_task(self._write(log, entries))
        self._writes.add(write)
        write.add_done_callback(self._writes.discard)
        await asyncio.shield(write)
        self._raise_if_interrupted()

    def _raise_if_interrupted(self) -> None:
        """Lets only a tool in a thread go on with its inner steps, and only if the worker or the run is stopping."""
        may_finish = _is_in_thread.get() and isinstance(self._interruption, asyncio.CancelledError)
        if self._interruption is not None and not may_finish:
            raise asyncio.CancelledError

    async def _write(self, log: str, entries: tuple[Entry, ...]) -> None:
        try:
            await self.journal.write(log, *entries)
        except Exception as error:  # `run_loop` raises it
            self.cancel_loop(error if isinstance(error, ConversationTooLarge) else _unavailable(error))

    def cancel_loop(self, reason: BaseException) -> None:
        """Cancels the loop, so that `run_loop` raises the reason."""
        if self._interruption is None and self._loop is not None:
            self._interruption = reason
            self._loop.cancel()

    async def raise_refusal(self) -> None:
        """Ends the loop if the run must have no further effect."""
        if self.refusal is not None:
            await self.interrupt(self.refusal)

    async def _before_step(self) -> None:
        """Ends the loop between two steps if the worker or the run is stopping, so that no step is interrupted."""
        if self._parked.done():
            self.abandon()
        self._raise_if_interrupted()
        await self.raise_refusal()
        attempt = self.context._attempt
        if (attempt.is_draining or attempt.is_halted) and self._has_executed and not self._running:
            await self.interrupt(Suspended([]))

    async def _record(self, step: Step, record: Record, log: str, *others: Entry) -> None:
        lines = record.pop("log", "")
        await self.write(f"{log}\n{lines}".strip(), *others, {"end": step.key, "record": record})

    async def _record_error(self, step: Step, record: Record, error: BaseException) -> None:
        record.pop("result", None)
        restart = {"forget": step.key, "attempt": self.journal.failed_attempts[step.key]}
        if self.is_restart(error):
            await self.write(f"{step.title} was interrupted", restart)
        elif isinstance(error, Exception):
            summary = traceback.format_exception_only(error)[0].partition("\n")[0]
            details = "" if isinstance(error, self.answers) else "".join(traceback.format_exception(error))
            if step.is_retried_first(error):
                record["is_retried"] = True
            record["error"] = encode(error)
            log = f"{step.title} raised {summary}\n{details}"
            await self._record(step, record, log, *self.forget_inner_failures(step, error))
        elif self._interruption is None:
            await self._record(step, record, f"{step.title} was cancelled", *self.forget_inner_failures(step, error))
        elif step.is_tool and self.context._attempt.cancellation in (Cancellation.STOPPED, Cancellation.SHUTDOWN):
            # Like a task that is handed back, the call uses up no retry (04/TW-55a).
            await self.write(f"{step.title} was interrupted", restart)

    async def _on_error(self, step: Step, error: BaseException) -> None:
        """Notes the error of a step, and waits for the other running steps of the same parent.

        If the library got the error at once, it would cancel these steps, and a retry would repeat their effects.
        """
        if not (isinstance(error, self.deferrals) or self.is_restart(error)):
            self.errors.append(StepError(step, error, asyncio.current_task()))
        if isinstance(error, Exception) and not isinstance(error, self.deferrals):
            while siblings := [finished for finished, other in self._running.items() if other.parent == step.parent]:
                await asyncio.wait(siblings)


async def _as_thread_of_step[Result](call: Coroutine[Any, Any, Result]) -> Result:
    if (outer := enclosing_step.get()) is None:
        return await call
    outer.is_in_thread = True
    try:
        return await call
    finally:
        outer.is_in_thread = False  # the function may have returned a coroutine


def deadline_of(step: Step) -> float:
    """Returns the time of the event loop at which a step that begins now must have ended."""
    return asyncio.get_running_loop().time() + step.options.timeout_seconds


@asynccontextmanager
async def time_limit(step: Step, deadline: float) -> AsyncIterator[None]:
    """Cancels a block at the deadline, and raises a TimeoutError that names the step."""
    try:
        async with asyncio.timeout_at(deadline) as limit:
            yield
    except TimeoutError as error:
        if limit.expired():
            raise TimeoutError(f"{step.title} took more than {step.options.timeout_seconds} seconds") from error
        raise


def _unavailable(cause: Exception) -> JournalUnavailable:
    error = JournalUnavailable(f"A step was not recorded: {cause}")
    error.__cause__ = cause
    return error
