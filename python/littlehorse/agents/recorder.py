"""Executes or replays the steps that are found by their paths (`paths.py`), and retries them.

A step takes one of these routes:

* If the journal has its record, the step is replayed.
* Otherwise the `Supervisor` must admit it. It is then executed and recorded.
* A step inside a model request or a guardrail is only called, because the record of the outer step covers it.

A failed step is tried again at one of three times:

* Usually the library gets the exception first. If it ends the loop, `_after_error` forgets the step.
* A call that `is_retried_first` ends the pass instead, so that the library sees only the last exception.
* An inner step is retried on the spot. Ending the pass would repeat the code of the tool around it.

An inner step that has no retry left ends its tool. Each further attempt of that tool then gives it one more.
"""

from __future__ import annotations

import asyncio
import inspect
import json
import threading
from collections.abc import Callable, Coroutine, Iterable, Iterator, Mapping
from concurrent.futures import CancelledError as CancelledInThread
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import copy_context
from dataclasses import replace
from functools import partial
from typing import Any
from weakref import WeakKeyDictionary

from pydantic_core import to_jsonable_python

from littlehorse._values.classes import is_installed
from littlehorse.agents.agent_workflow import AgentOptions
from littlehorse.agents.failures import (
    NEVER_RETRIED,
    RetryDue,
    Unsupported,
    causes_of,
    forgetting,
    is_permanent,
    repeat,
    retry_delay_ms,
)
from littlehorse.agents.journal import Entry, Record
from littlehorse.agents.losses import refuse_next_step, report_losses
from littlehorse.agents.paths import Call, EnclosingStep, Positions, digest_of, enclosing_step, scope_of, title_of
from littlehorse.agents.recorded_values import decode, encode_exactly, require_whole_instances
from littlehorse.agents.renamed_fields import Renamed
from littlehorse.agents.run_data import RunData
from littlehorse.agents.state_changes import InnerContext, changes_of
from littlehorse.agents.step_context import StepContext, current_context
from littlehorse.agents.steps import Result, Step, Steps
from littlehorse.agents.supervisor import Supervisor
from littlehorse.durable.direct import NoSender
from littlehorse.worker.call_keys import in_scope
from littlehorse.worker.reports import STORED_VALUE_MAX_BYTES

WHOLE_LOOP = "loop"
"""The scope of the steps of a loop that starts from its beginning in each pass."""

INNER_RESULT_BYTES_MAX = STORED_VALUE_MAX_BYTES // 2
"""Size up to which the result of an inner step is recorded. The rest of a checkpoint is for its log and its notes."""

_CHANGE_BYTES_MAX = 256 * 1024
"""Size up to which a change of an inner agent's context is recorded. It shares a checkpoint with the result."""

_UNRECORDABLE = (TypeError, ValueError, RecursionError)


class StepRecorder:
    """The steps of one pass. `answered` has the keys of the approvals and questions that a replay must reach."""

    _final_errors: tuple[type[Exception], ...] = ()
    """The exceptions with which a library gives its verdict on a run. No retry may ask for another verdict."""

    _answer_errors: tuple[type[Exception], ...] = ()
    """The exceptions with which a tool answers the model, such as that its arguments are invalid."""

    _records_langchain = False
    """Whether the adapter makes steps of LangChain's calls itself."""

    def __init__(self, steps: Steps, options: AgentOptions, answered: Iterable[str] = ()) -> None:
        self._steps = steps
        self._options = options
        self._deps_state = RunData(None)
        self._changes = changes_of(steps.journal)
        records = steps.journal.records
        finished = [key for key, record in records.items() if "result" in record and not self._is_verdict(record)]
        self._supervisor = Supervisor(
            steps, [*finished, *steps.journal.called, *answered], options.tool.timeout_seconds
        )
        self._begun_before = {*records, *steps.journal.called}
        self._top_positions = Positions()
        self._inner_contexts = WeakKeyDictionary[Positions, dict[int, InnerContext]]()
        """For each attempt of a tool, the contexts of its agents by their ids."""
        self._requests_by_outline = {record["outline"]: key for key, record in records.items() if "outline" in record}
        self._handled_errors = 0
        """Number of errors after which the loop has gone on to another step."""
        self._handled_inner_errors: dict[str, int] = {}
        """The same for each tool call, by its key."""
        steps.forget_inner_failures = self._forget_inner_failures
        self._event_loop = asyncio.get_running_loop()
        self._thread = threading.current_thread()
        self._unrecorded_lock = threading.Lock()

    # The adapters of this package use or override the following methods.

    def _scope(self) -> str:
        """Identifies the part of the agent that is running, if parts are replayed separately."""
        return WHOLE_LOOP

    def _encode(self, result: object) -> object:
        return encode_exactly(result)

    def _decode(self, recorded: object) -> object:
        return decode(recorded)

    def _is_verdict(self, record: Record) -> bool:
        """Returns whether a record is that of a guardrail, which a replay need not reach."""
        return False

    def _may_discard_response(self) -> bool:
        """Returns whether an exception of the running code may lead to another request in place of the latest."""
        return True

    def _rewind(self) -> None:
        """Lets the library repeat its steps within a pass."""
        self._top_positions = Positions()

    @property
    def _is_in_step(self) -> bool:
        return enclosing_step.get() is not None

    @property
    def _positions(self) -> Positions:
        outer = enclosing_step.get()
        return self._top_positions if outer is None else outer.positions

    def _content(self, kind: str, name: str, identity: object) -> str:
        outer = enclosing_step.get()
        parent = outer and (outer.step.identity or outer.step.key)
        parts = [parent, to_jsonable_python(identity, bytes_mode="base64")]
        return f"{self._scope()}/{kind}/{name.replace('/', '.')}/{digest_of(parts)}"

    def _first_key(self, content: str) -> str:
        """Returns the key of the first step with this content."""
        outer = enclosing_step.get()
        return f"{outer.key_prefix if outer else ''}{content}/1/0"

    def _was_begun(self, content: str) -> bool:
        """Returns whether an earlier pass has left a trace of the first step with this content."""
        return self._first_key(content) in self._begun_before

    def _request(self, request: object, send: Callable[[], object]) -> Call:
        return Call(self._content("model", "", request), "request to the model", self._options.model, send)

    def _tool_call(self, name: str, arguments: Mapping[str, object], call: Callable[[], object], id: str) -> Call:
        content = self._content("tool", name, [id, arguments])
        return Call(content, title_of(name, arguments), self._options.of_tool(name), call, is_tool=True)

    def _from_thread(self, call: Coroutine[Any, Any, Result]) -> Result:
        """Waits for a step in the thread of a function without `async`."""
        try:
            return asyncio.run_coroutine_threadsafe(call, self._event_loop).result()
        except CancelledInThread:  # the function could catch that class as an Exception, and go on
            raise asyncio.CancelledError from None

    async def _in_own_event_loop(self, call: Coroutine[Any, Any, Result]) -> Result:
        """Awaits a step, also for a function that has used `asyncio.run`."""
        if threading.current_thread() is self._thread:
            return await call
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(call, self._event_loop))

    async def _step(self, call: Call) -> Any:
        """Returns the result of a step."""
        return await self._in_own_event_loop(self._take_step(call))

    @contextmanager
    def _inside(self, step: Step, record: Record, *, is_recorded: bool = True) -> Iterator[None]:
        """Makes a block the function of a step, with its own WorkerContext and its own inner steps."""
        context = StepContext(self._steps, step)
        enclosing = EnclosingStep(self, step, self._scope(), records_steps=is_recorded and step.is_tool)
        context_token = current_context.set(context)
        step_token = enclosing_step.set(enclosing)
        try:
            with in_scope(lambda: context.unique_idempotency_key):
                yield
        except Exception:
            if enclosing.positions.last_response is not None:
                record["last_response"] = enclosing.positions.last_response
            raise
        finally:
            enclosing.records_steps = False  # a background task may outlive the tool
            enclosing_step.reset(step_token)
            current_context.reset(context_token)
            record["log"] = context.log_output

    @contextmanager
    def _unrecorded(self, call: Call) -> Iterator[None]:
        """Gives a block the idempotency key of an inner step, without the help of the event loop."""
        positions = self._positions
        with self._unrecorded_lock:
            identity = positions.next_identity(call.content)
        step = Step(identity, call.title, call.options, call.is_tool, identity)
        try:
            with self._inside(step, {}, is_recorded=False):
                yield
        except Exception:
            with self._unrecorded_lock:
                positions.on_failed(call.content, identity)
            raise

    def _on_progress(self) -> None:
        """Notes that the code has accepted all outcomes so far."""
        self._positions.last_response = None
        if (outer := enclosing_step.get()) is None:
            self._handled_errors = len(self._steps.errors)
        else:
            self._handled_inner_errors[outer.step.key] = len(self._steps.errors)

    def _forget_inner_failures(self, tool: Step, error: BaseException) -> list[Entry]:
        """Leaves out the errors after which the tool has gone on, because its later steps depend on them."""
        causes = set(map(id, causes_of(error)))
        first_unhandled = self._handled_inner_errors.pop(tool.key, len(self._steps.errors))
        journal = self._steps.journal
        failed = [
            raised.step
            for number, raised in enumerate(self._steps.errors)
            if raised.step.parent == tool.key
            and (number >= first_unhandled or id(raised.error) in causes)
            and raised.step.key in journal.records  # otherwise, a retry has already forgotten it
            and "result" not in journal.records[raised.step.key]
        ]
        return forgetting(journal, failed)

    async def _after_error(self, error: Exception) -> int:
        """Forgets the steps that have caused an error. Returns the delay before the retry in milliseconds.

        Each of the `failed` steps uses up an attempt. The `others` are executed again without doing so. An earlier
        error that the loop has handled is in neither group unless it is a cause, so the next pass replays that error.
        """
        journal = self._steps.journal
        others = sorted(journal.begun)
        if isinstance(error, RetryDue) and isinstance(error.__cause__, Exception):
            due = [each.step for each in self._steps.errors if self._is_retry_due(each.step)]
            return await repeat(journal, due, others, error.__cause__, is_final=False)
        causes = set(map(id, causes_of(error)))
        is_final = isinstance(error, NEVER_RETRIED) or self._is_final(error)
        failed = []
        for number, raised in enumerate(self._steps.errors):
            # A library may replace an exception without naming its cause.
            may_be_cause = number >= self._handled_errors and not is_final and not raised.step.parent
            is_cause = may_be_cause or id(raised.error) in causes
            if not (raised.step.is_tool or isinstance(raised.error, Exception)):
                others += [raised.step.key] if is_cause or is_final else []  # a cancelled request
            elif is_cause:
                failed.append(raised)
        if not failed and not is_final and self._top_positions.last_response is not None:
            others.append(self._top_positions.last_response)  # an unusable response would fail every rescue
        is_final |= bool(failed) and all(is_permanent(each.step, each.error) for each in failed)
        # If no step has failed, the loop's own code has. It then gets the retries of a tool.
        steps = [each.step for each in failed] or [Step(WHOLE_LOOP, "the loop", self._options.tool)]
        return await repeat(journal, steps, others, error, is_final=is_final)

    def _is_final(self, error: Exception) -> bool:
        return any(isinstance(each, self._final_errors) for each in causes_of(error))

    async def _take_step(self, call: Call) -> object:
        outer, positions = enclosing_step.get(), self._positions
        identity = positions.next_identity(call.content)
        prefix = outer.key_prefix if outer else ""
        key = f"{prefix}{identity}/{positions.tries[identity]}"
        step = Step(key, call.title, call.options, call.is_tool, identity, call.has_effects)
        try:
            if outer is not None and not (outer.records_steps and outer.recorder is self):
                return await self._call(step, call, {}, is_recorded=False)
            if outer is not None:  # the time of the tool call may have been raised for the sake of this step
                seconds = max(call.options.timeout_seconds, outer.step.options.timeout_seconds)
                step = replace(step, parent=outer.step.key, options=replace(call.options, timeout_seconds=seconds))
            if call.is_tool or call.is_verdict:
                result = await self._retry(step, call)
            else:
                result = await self._take_request(step, call)
        except Exception:
            positions.on_failed(call.content, identity)
            raise
        needless_try = positions.tries[identity] + 1
        # An earlier pass may have needed more tries. They count as visited, or the replay would seem to have diverged.
        while f"{prefix}{identity}/{needless_try}" in self._steps.journal.called:
            self._supervisor.visit(f"{prefix}{identity}/{needless_try}")
            needless_try += 1
        return result

    async def _take_request(self, step: Step, call: Call) -> object:
        """Gives a request its position, because its text may differ in each pass, such as by the time (11/E-6602)."""
        positions, scope = self._positions, scope_of(step.key)
        positions.requests[scope] += 1
        number = positions.requests[scope]
        step = replace(step, position=f"{scope}/request/{number}")
        outline = f"{step.position}/{call.outline}"
        if step.key not in self._steps.journal.records:
            step = replace(step, key=self._requests_by_outline.get(outline, step.key))

        def add_outline(record: Record) -> None:
            # Parallel requests may begin in another order, so their positions say nothing.
            if call.outline and positions.requests[scope] == number == positions.finished_requests[scope] + 1:
                record["outline"] = outline

        try:
            return await self._retry(step, call, add_outline)
        finally:
            positions.finished_requests[scope] += 1

    async def _retry(self, step: Step, call: Call, complete: Callable[[Record], None] = lambda _: None) -> object:
        """Returns the result of the first attempt that succeeds, or raises the exception that the library must see."""
        journal = self._steps.journal
        if call.is_retried_first or step.parent:
            step = replace(step, is_retried_first=partial(self._has_retry, step))
        while True:
            try:
                return await self._replay_or_execute(step, call, complete)
            except Exception as error:
                if not self._is_retry_due(step):
                    raise
                if not step.parent:
                    due = RetryDue()
                    due.__cause__ = error
                    await self._steps.interrupt(due)
                await self._steps.write(f"retry of {step.title}", *forgetting(journal, [step]))
                delay_ms = retry_delay_ms(step, journal.failed_attempts[step.attempts_key], error)
            await asyncio.sleep(delay_ms / 1000)

    def _is_retry_due(self, step: Step) -> bool:
        return "is_retried" in self._steps.journal.records.get(step.key, {})

    def _has_retry(self, step: Step, error: Exception) -> bool:
        if isinstance(error, (*NEVER_RETRIED, *self._answer_errors, *self._steps.answers)) or self._is_final(error):
            return False
        has_attempt = self._steps.journal.failed_attempts[step.attempts_key] < step.options.retries
        return has_attempt and not is_permanent(step, error)

    async def _replay_or_execute(self, step: Step, call: Call, complete: Callable[[Record], None]) -> object:
        journal = self._steps.journal
        if step.key in journal.records or step.key in journal.failed_attempts:
            self._supervisor.visit(step.key)
        elif not call.is_verdict:
            await self._supervisor.admit(step.key)
        self._on_progress()
        with self._supervisor.running():
            record = journal.records.get(step.key)
            context = self._inner_context(step, call)
            if record is not None and self._restore_inner_context(context, record):
                await self._restore(record)
                await self._require_whole_result(step, record)
                return (call.decode or self._decode)(await self._steps.replay(step))
            result = await self._execute(step, call, context, complete)
        is_response = not (step.is_tool or call.is_verdict) and self._may_discard_response()
        self._positions.last_response = step.key if is_response else None
        return result

    async def _restore(self, record: Record, **others: RunData) -> None:
        """Repeats the recorded changes of the dependencies and of `others`. A lost change may fail the run."""
        journal, targets = self._steps.journal, {"deps": self._deps_state, **others}
        try:
            report_losses(journal, self._changes.restore(targets, record, is_strict=journal.has_paths))
        except (Unsupported, Renamed) as error:
            await self._steps.interrupt(error)

    async def _require_whole_result(self, step: Step, record: Record) -> None:
        """Fails the run if a result would lose a renamed field. A provider's SDK may change its responses freely."""
        if self._steps.journal.has_paths:
            try:
                require_whole_instances(record.get("result"), lambda kind: step.is_tool or not is_installed(kind))
            except Renamed as error:
                await self._steps.interrupt(error)

    def _inner_context(self, step: Step, call: Call) -> InnerContext:
        """Returns what an inner step may change besides the dependencies of the run. It is empty for other steps."""
        is_inner = bool(step.parent) or call.is_in_node
        value = call.context if is_inner and call.context is not self._deps_state.value else None
        known = self._inner_contexts.setdefault(self._positions, {})
        if id(value) not in known:
            known[id(value)] = self._changes.inner_context(value)
        return known[id(value)]

    def _restore_inner_context(self, context: InnerContext, record: Record) -> bool:
        """Repeats the changes of a recorded step. Returns false if the step must be executed again instead."""
        if "is_unrecorded" in record:
            return False
        if "context_key" not in record:
            return True
        change = self._steps.journal.records.get(record["context_key"], {}).get("deps", {})
        return context.restore(change) or "result" not in record

    def _note_inner_context(self, step: Step, change: Record, record: Record) -> None:
        """Stores a change as a record of its own, so that the journal protects it like those of the dependencies."""
        if change:
            record["context_key"] = f"context/{digest_of(step.key)}"
            stored = change if _fits(change, _CHANGE_BYTES_MAX) else {}
            self._steps.journal.note(record["context_key"], {"deps": stored})

    async def _execute(
        self, step: Step, call: Call, context: InnerContext, complete: Callable[[Record], None]
    ) -> object:
        """An inner step that a replay could not restore is executed again if the tool around it is."""
        is_inner = bool(step.parent) or call.is_in_node
        context_before = context.snapshot()
        async with self._steps.execute(step) as record:
            try:
                with self._changes.observing({"deps": self._deps_state}, record):
                    result = await self._call(step, call, record)
            finally:
                complete(record)
                if not step.parent:  # the tool around an inner step may still undo its change
                    refuse_next_step(self._steps, record)
                self._note_inner_context(step, context.change_since(context_before), record)
            try:
                record["result"] = (call.encode or self._encode)(result)
            except _UNRECORDABLE as error:
                if not is_inner:
                    await self._steps.interrupt(Unsupported(f"The result of {step.title} cannot be recorded: {error}"))
            # As with 0.4.0, a tool that is called again gets the changes of its inner steps by repeating them.
            is_dropped = bool(step.parent) and "lost" in record.get("deps", {})
            is_repeated = is_dropped and not self._steps.journal.keeps_whole_state()
            if is_repeated or (is_inner and not ("result" in record and _fits(record))):
                record.update(result=None, is_unrecorded=True)
        return result

    async def _call(self, step: Step, call: Call, record: Record, *, is_recorded: bool = True) -> object:
        try:
            with self._inside(step, record, is_recorded=is_recorded):
                if inspect.iscoroutinefunction(call.function):
                    return await call.function()
                result = await self._steps.finish_despite_interruption(in_thread(call.function))
                return await result if inspect.isawaitable(result) else result
        except NoSender:  # a library would hand it to the model, and go on without the person
            text = f"{step.title} uses ask() or receive(), which work only in workflows. Let it require approval"
            await self._steps.interrupt(Unsupported(text))


def _fits(record: Record, bytes_max: int = INNER_RESULT_BYTES_MAX) -> bool:
    return len(json.dumps(record)) <= bytes_max


async def in_thread(function: Callable[[], Result]) -> Result:
    """Uses a new thread, because all threads of the event loop's pool may be waiting for steps."""
    pool = ThreadPoolExecutor(1, thread_name_prefix="agent-step")
    try:
        return await asyncio.wrap_future(pool.submit(copy_context().run, function))
    finally:
        pool.shutdown(wait=False)
