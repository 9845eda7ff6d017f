"""A handle for a run of a workflow: its status, result and description, its events and user tasks."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Literal, TypeVar, cast, overload

from littlehorse._connection.admin.admin_pb2 import (
    CancelWfRunRequest,
    ExceptionDetails,
    SetVariableRequest,
)
from littlehorse._connection.admin.legal_holds_pb2 import LiftLegalHoldRequest, PlaceLegalHoldRequest
from littlehorse._connection.polling import POLL_SECONDS_MAX, delay_after
from littlehorse._definitions.spec_extensions import (
    MIGRATION_SECONDS,
    REPLY_PREFIX,
    REQUEST_PREFIX,
    TASK_REQUEST_PREFIX,
    is_resumable,
)
from littlehorse._operations import cancel, correct, holds, rerun, stop
from littlehorse._operations.correct.effects import report_correction, report_rerun
from littlehorse._operations.delete import delete_run
from littlehorse._operations.migrate import stored_plans
from littlehorse._operations.migrate.planning import fetch_migration, version_text
from littlehorse._operations.queues import retry_run_now
from littlehorse._operations.rerun.find_step import find_step
from littlehorse._operations.rescue.execution import is_being_rescued
from littlehorse._runs.declared.variables import declared_variables
from littlehorse._runs.fallback.names import is_python, with_titles
from littlehorse._runs.story import Story, WaitReason, describe_run, fetch_run_data, wait_reasons
from littlehorse._runs.story.failure_trace import failure_traceback
from littlehorse._runs.story.outcome import final_failure
from littlehorse._runs.story.run_data import fetch_failed_steps, fetch_history
from littlehorse._runs.story.wait_reasons import handled_events
from littlehorse._text.definition_names import event_name
from littlehorse._text.run_ids import run_name
from littlehorse._values.files.server import ConfiguredBlobs
from littlehorse._values.notes.secrets import has_replaced_fields
from littlehorse.client.asynchronous.follower import AsyncRunFollower
from littlehorse.client.asynchronous.named_inputs import corrections
from littlehorse.client.asynchronous.run_end import read_at_end, read_result
from littlehorse.client.asynchronous.sending import has_closed_handler, post_to_run, send_to_run
from littlehorse.client.asynchronous.thrown_events import new_events
from littlehorse.client.asynchronous.user_task import AsyncForms, AsyncUserTask
from littlehorse.client.case_export.archive import export_to_bytes
from littlehorse.client.connection import AsyncConnection
from littlehorse.client.errors import (
    ClientError,
    Conflict,
    InvalidRequest,
    MaskedValue,
    NotFound,
    TimedOut,
)
from littlehorse.client.events import (
    HANDLER_CHECK_SECONDS,
    Event,
    SentEvent,
    closed_handler_error,
    has_only_read,
    read_reply,
    require_sent,
)
from littlehorse.client.failures import failure_of, failure_of_deleted, reasons
from littlehorse.client.files import with_source
from littlehorse.client.following import Progress, StepChange
from littlehorse.client.holds import LegalHold, hold_of
from littlehorse.client.keys import Key, new_id
from littlehorse.client.other_versions import record_type
from littlehorse.client.outgoing_events import IfMissing, OutgoingEvent, Recipient
from littlehorse.client.repairs import report_version_of_rerun, rescue_run, start_rerun
from littlehorse.client.values import moment, read
from littlehorse.client.variables import require_shown
from littlehorse.client.waiting import (
    AWAIT_SECONDS_MAX,
    AWAIT_SECONDS_MIN,
    ENDS,
    LIST_SECONDS_MIN,
    Status,
    Wait,
    annotation_and_timeout,
    deadline,
    poll_delay,
)
from littlehorse.model import (
    COMPLETED,
    ERROR,
    EXCEPTION,
    AwaitWorkflowEventRequest,
    ExternalEvent,
    ExternalEventDefId,
    ExternalEventId,
    GetLatestWfSpecRequest,
    LHStatus,
    ListUserTaskRunRequest,
    VariableId,
    VariableValue,
    WfRun,
    WfRunId,
    WfSpec,
    WorkflowEventDefId,
    WorkflowEventId,
)
from littlehorse.worker.call_keys import key_of_call

T = TypeVar("T")

_MASK = VariableValue(str="*****")
_HOW_TO_READ = "Only tasks get its value: pass it to one that uses it, or to one with reveals=True"


class AsyncRun[R = Any]:
    """A run of a workflow. It caches no data: each method requests the current state from the server."""

    def __init__(self, connection: AsyncConnection, id: WfRunId, is_new: bool = False, result_type: Any = Any) -> None:
        self._connection = connection
        self._result_type = result_type
        self._completed: WfRun | None = None
        """What `as_completed` has read, while the body of its loop has this run. It spares `result` a call."""
        self._started_ms: int | None = None
        """The start of the run, or 0 if only its existence is known. Events are not for a later run with its id."""
        self._may_be_replayed = False  # set by `rescue(migrate=True)`: the run stays failed until a worker replays it
        self.wf_run_id = id
        """The id as a message of the contract, for direct calls of RPCs."""
        self.is_new: bool = is_new
        """Whether this handle was returned by the call that started the run, not by one that found it by its key."""

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.id}>"

    def _existing(self, run: WfRun | None = None) -> AsyncRun[R]:
        self._started_ms = 0 if run is None else (at := run.start_time).seconds * 1000 + at.nanos // 1_000_000
        return self

    @property
    def id(self) -> str:
        """The id as text, for links, logs and `lh runs describe`."""
        return run_name(self.wf_run_id)

    async def status(self) -> Status:
        """Returns the current status. Raises NotFound if the run does not exist."""
        return cast(Status, LHStatus.Name((await self._fetch()).status))

    async def waits_for(self, subject: str | None = None) -> tuple[WaitReason, ...]:
        """Returns what the run waits for: events, people, workers, times, or the failure that ended it.

        Empty if it has completed or is about to continue. Programs use `wait.kind` and `wait.subject`; for a
        human-readable text, see `explain`.

        Args:
            subject: Only reasons with this name, such as a form, a task, or an event, even one of an `@on` handler.
        """
        story = await self._current_story()
        waits = (*wait_reasons(story), *(handled_events(story) if subject else ()))
        return tuple(wait for wait in waits if subject in (None, wait.subject))

    async def explain(self) -> str:
        """Describes what the run waits for, or why it failed, in one human-readable line.

        The text is empty if the run has completed or is about to continue.
        """
        return reasons(await self._current_story())

    async def story(self) -> Story:
        """Returns all steps of the run so far, with inputs, outputs and attempts, as `lh runs describe` does."""
        return describe_run(await self._connection.fetch_with(partial(fetch_run_data, wf_run_id=self.wf_run_id)))

    async def wait(self, timeout: float | None = None) -> Status:
        """Waits for the end of the run, and returns its final status: COMPLETED, ERROR or EXCEPTION.

        The wait continues after a restart of the server. Raises TimedOut with a message that says what the run waits
        for.

        Args:
            timeout: Maximum time to wait, in seconds; None waits as long as the run takes.
        """
        return cast(Status, LHStatus.Name((await self._wait_for_end(timeout)).status))

    @overload
    async def result(self, *, timeout: float | None = None) -> R: ...

    @overload
    async def result(self, annotation: type[T], *, variable: str | None = None, timeout: float | None = None) -> T: ...

    @overload
    async def result(
        self, annotation: Any = Any, *, variable: str | None = None, timeout: float | None = None
    ) -> Any: ...

    async def result(self, annotation: Any = Any, *, variable: str | None = None, timeout: float | None = None) -> Any:
        """Waits for the end of the run, and returns its output: what the workflow returns, or a variable.

        Returns None if the workflow has no output. Raises RunFailed if the run failed, TimedOut as `wait` does,
        NotFound for an unknown variable, and MaskedValue if the output is masked.
        Masked fields of a struct are `*****`.

        Args:
            annotation: Type of the result, such as a dataclass. By default, it is the return type of the decorated
                function that started the run; for a run that was started by name, plain Python values.
            variable: Name of a variable to return instead of the output.
            timeout: Maximum time to wait, in seconds; None waits as long as the run takes.
        """
        if annotation is not Any:  # the usual path makes no further call
            annotation, timeout = annotation_and_timeout(annotation, timeout)
        run = await self._wait_for_end(timeout)
        if run.status != COMPLETED:
            try:
                story = await self._current_story(run)
                traceback = await self._connection.fetch_with(partial(failure_traceback, story=story))
            except NotFound:
                raise failure_of_deleted(run) from None
            if (failure := final_failure(story)) and failure.problem and failure.problem.content:
                with_source(failure.problem.content, self._connection.config)
            raise failure_of(story, await self._exception(), traceback)
        if variable is not None:
            return await self.variable(variable, annotation)
        output = next((thread.output for thread in run.thread_runs[:] if thread.number == 0), VariableValue())
        if output.str == _MASK.str:  # an output can also have this text
            history = await self._connection.fetch_with(partial(fetch_history, wf_run_id=self.wf_run_id))
            if history.has_masked_output or has_replaced_fields(output):
                raise MaskedValue(f"Run {self.id} has completed, but its result is masked. {_HOW_TO_READ}")
        return await read_result(self._connection, run, output, annotation, self._result_type)

    @overload
    async def variable(self, name: str, annotation: type[T]) -> T: ...

    @overload
    async def variable(self, name: str, annotation: Any = Any) -> Any: ...

    async def variable(self, name: str, annotation: Any = Any) -> Any:
        """Returns the current value of a variable of the workflow; None if it has no value yet.

        A variable that is declared as masked, and the masked fields of a struct, are `*****`. Raises MaskedValue if
        `annotation` is not a string type in that case, or if the variable is masked only because its value comes from a
        masked one. Raises NotFound for an unknown variable.

        Raises Conflict for a value above 3 MB. While tasks run, it also does so for a value above 1,000 items that
        changes in place, unless the variable is searchable.

        Args:
            name: Name of the variable, as declared by the workflow.
            annotation: Type of the value, such as a dataclass; without it, the value consists of plain Python values.
        """
        id = VariableId(wf_run_id=self.wf_run_id, thread_run_number=0, name=name)
        variable = await self._connection.call(self._connection.rpcs.GetVariable, id)
        if variable.masked and not (annotation in (Any, str) and await self._is_declared_masked(name)):
            raise MaskedValue(f"Variable {name} of run {self.id} is masked. {_HOW_TO_READ}")
        if annotation is not Any and has_replaced_fields(variable.value):
            raise MaskedValue(f"Variable {name} of run {self.id} has masked fields. Read it without a type")
        require_shown(variable.value, name, self.id)
        return read(with_source(variable.value, self._connection.config), annotation)

    async def _is_declared_masked(self, name: str) -> bool:
        declared = await self._connection.fetch_with(partial(declared_variables, wf_run_id=self.wf_run_id))
        return name in declared and declared[name].type_def.masked

    async def send_event(
        self,
        name: str,
        content: Any = None,
        *,
        event_id: Key | None = None,
        correlation_key: Key | None = None,
        if_missing: IfMissing = "raise",
        wait: float = 0,
    ) -> SentEvent:
        """Sends an event to this run. The run takes it now, or when it reaches the step that waits for it.

        The result is false if an event with this id has been sent before; the call then has no effect. Its attribute
        `is_taken` says whether the run has taken the event. Raises NotFound if there is no such run, and Conflict if it
        has ended without taking the event. Raises InvalidRequest for a value in a field that the run's version of the
        content's class lacks, and for an `event_id` that was used for other content or another correlation key.

        Args:
            name: Name of the event, as in `receive(name)`, `@on(name)` or `thread.wait_for_event(name)`.
            content: The content of the event.
            event_id: A string, integer or UUID that identifies this one event, such as the id of a delivery. It makes
                repeated calls safe.
            correlation_key: Gives the event only to `receive(name, key=...)` with this key. Without it, any wait for
                the name takes the event.
            if_missing: `"keep"` stores the event even if no run is open, for a run that starts later with this id. The
                attribute `is_lost` of the result then says whether the run has ended.
            wait: Maximum time to wait until the event is taken or lost, in seconds.
        """
        event = OutgoingEvent(name, content, event_id=event_id, correlation_key=correlation_key, if_missing=if_missing)
        return await send_to_run(self._connection, await self._recipient(), event, wait)

    async def _recipient(self) -> Recipient:
        return Recipient(self.wf_run_id, self._started_ms)

    @overload
    async def request(
        self, name: str, content: Any = None, *, reply: type[T], key: Key | None = None, timeout: float | None = None
    ) -> T: ...

    @overload
    async def request(
        self, name: str, content: Any = None, *, reply: Any = Any, key: Key | None = None, timeout: float | None = None
    ) -> Any: ...

    async def request(
        self, name: str, content: Any = None, *, reply: Any = Any, key: Key | None = None, timeout: float | None = None
    ) -> Any:
        """Has the run's `@on_request(name)` handler called, and returns its result.

        Raises RequestFailed for an exception of the handler, and Conflict if the run ends without replying or has
        closed its handlers. After TimedOut, the request remains, and the run may still handle it, even after a rescue.
        Raises MaskedValue if the handler's result is masked.

        Args:
            name: Name of the request.
            content: The argument of the handler.
            reply: Type of the result, such as a dataclass; without it, the result consists of plain Python values.
            key: Identifies this one request. A repeated call does not reach the handler, and gets the same reply.
            timeout: Maximum time to wait, in seconds; None waits as long as the run takes.
        """
        name = event_name(name)
        end = deadline(timeout)
        while True:  # the retry of a task passes over the earlier requests that have changed nothing (09/E-7006)
            of_task = key_of_call(f"{self.id}/{name}", [content]) if key is None else None
            guid = new_id(key) if of_task is None else TASK_REQUEST_PREFIX + of_task
            stored, is_new = await self._exchange(name, content, guid, timeout, end)
            if is_new or of_task is None or not has_only_read(stored):
                with_source(stored.content, self._connection.config)
                return read_reply(stored, reply, f"Run {self.id}", name)

    async def _exchange(
        self, name: str, content: Any, guid: str, timeout: float | None, end: float
    ) -> tuple[ExternalEvent, bool]:
        """Sends a request unless the run has it. Returns its reply, and whether the request was new."""
        began, is_new = time.monotonic(), False
        definition = ExternalEventDefId(name=REQUEST_PREFIX + name)
        id = ExternalEventId(wf_run_id=self.wf_run_id, external_event_def_id=definition, guid=REPLY_PREFIX + guid)
        if (run := await self._fetch()).status not in ENDS:
            sent = {"id": guid, "content": content}
            record = record_type(content)
            _, is_new = await post_to_run(self._connection, self.wf_run_id, definition.name, sent, record, guid)
        elif run.status == LHStatus.ERROR:
            await self._connection.fetch_with(partial(require_sent, reply=id, guid=guid, name=name))
        wait = Wait(self._connection.waits, end)
        sent_id = ExternalEventId(wf_run_id=self.wf_run_id, external_event_def_id=definition, guid=guid)
        next_check = began + HANDLER_CHECK_SECONDS
        while True:  # a run that has ended or closed its handler before the reply is looked up gives none later
            is_closed = False
            if (now := time.monotonic()) >= next_check:
                next_check = now + (now - began)
                is_closed = await self._connection.persist(wait, has_closed_handler, self._connection, run, sent_id)
            with suppress(NotFound):
                return await self._read(wait, self._connection.rpcs.GetExternalEvent, id), is_new
            if run.status in ENDS and run.status != LHStatus.ERROR:
                raise Conflict(f"Run {self.id} ended without replying to the request {name}")
            if is_closed:
                raise closed_handler_error(self.id, name)
            if time.monotonic() >= end:
                raise await self._timeout_error(run, f"has not replied to {name}", timeout)
            await self._connection.sleep(min(poll_delay(began), max(end - time.monotonic(), 0)))
            run = await self._connection.persist(wait, self._fetch)

    @overload
    async def event(self, name: str, annotation: type[T], *, timeout: float | None = None) -> T: ...

    @overload
    async def event(self, name: str, annotation: Any = Any, *, timeout: float | None = None) -> Any: ...

    async def event(self, name: str, annotation: Any = Any, *, timeout: float | None = None) -> Any:
        """Waits until the run throws an event; returns the content of the first one, even if it was thrown before.

        Raises Conflict if the run ends without it, and TimedOut as `wait` does.

        Args:
            name: Name of the event, as in `emit(name, content)` or `thread.throw_event(name, content)`.
            annotation: Type of the content, such as a dataclass; without it, the content consists of plain Python
                values.
            timeout: Maximum time to wait, in seconds; None waits as long as the run takes.
        """
        annotation, timeout = annotation_and_timeout(annotation, timeout)
        definition = WorkflowEventDefId(name=event_name(name))
        request = AwaitWorkflowEventRequest(wf_run_id=self.wf_run_id, event_def_ids=[definition])
        first = WorkflowEventId(wf_run_id=self.wf_run_id, workflow_event_def_id=definition, number=0)
        end, await_seconds = deadline(timeout), AWAIT_SECONDS_MIN
        wait = Wait(self._connection.waits, end)
        while True:
            seconds = max(min(await_seconds, end - time.monotonic()), 0.01)
            await_seconds = min(await_seconds * 2, AWAIT_SECONDS_MAX)
            with wait, suppress(TimedOut):
                thrown = await self._connection.call(self._connection.rpcs.AwaitWorkflowEvent, request, seconds)
                return read(with_source(thrown.content, self._connection.config), annotation)
            run = await self._connection.persist(wait, self._fetch)
            if run.status in ENDS:  # it may have thrown the event between the two calls
                try:
                    thrown = await self._read(wait, self._connection.rpcs.GetWorkflowEvent, first)
                except NotFound:
                    raise Conflict(f"Run {self.id} ended without the event {name}") from None
                return read(with_source(thrown.content, self._connection.config), annotation)
            if time.monotonic() >= end:
                raise await self._timeout_error(run, f"has not thrown {name}", timeout)

    async def events(
        self, name: str | None = None, annotation: Any = Any, *, follow: bool = False
    ) -> AsyncIterator[Event]:
        """Yields the events that the run has thrown, oldest first.

        Args:
            name: Only events with this name.
            annotation: Type of their contents, such as a dataclass; without it, contents consist of plain Python
                values.
            follow: Whether to wait for further events until the run ends, e.g. to show its progress.
        """
        seen, delay = set[bytes](), LIST_SECONDS_MIN
        wait = Wait(self._connection.waits, deadline(None if follow else 0))
        while True:
            # A run that has ended before the events are fetched throws no others.
            run = await self._connection.persist(wait, self._fetch) if follow else None
            is_complete = run is None or run.status in ENDS
            new = await self._connection.persist(wait, new_events, self._connection, self.wf_run_id, seen)
            for event in new:
                if name is None or event_name(name) == event.id.workflow_event_def_id.name:
                    content = read(with_source(event.content, self._connection.config), annotation)
                    yield Event(name or event.id.workflow_event_def_id.name, content, moment(event.created_at))
            if is_complete:
                return
            delay = LIST_SECONDS_MIN if new else min(delay * 1.5, POLL_SECONDS_MAX)
            await self._connection.sleep(delay)

    async def follow(self) -> AsyncIterator[StepChange | Progress]:
        """Yields the steps of the run and the progress of its tasks as they happen, until the run ends.

            async for news in run.follow():
                if isinstance(news, Progress) and news.value is not None:
                    print(news.value, end="")

        Begins with the steps, the text and the latest other progress so far, and goes on after `continue_as_new`. It
        also survives a restart of the server, which loses unread progress and unread steps of earlier histories.
        """
        async for batch in self.follower().batches():
            for news in batch:
                yield news

    def follower(self, position: bytes = b"") -> AsyncRunFollower:
        """Returns a follower for programs that pass the news on in batches. It can continue where another has stopped.

        Args:
            position: `position` of a follower of this run; empty for a new one.
        """
        return AsyncRunFollower(self._connection, self.wf_run_id, position)

    async def stop(self) -> None:
        """Stops the run until `resume`. Has no effect if the run has ended.

        No task of the run begins meanwhile. A running task is cancelled, and starts again when the run resumes; one
        that cannot be cancelled finishes first. Child runs continue.
        """
        await self._connection.fetch_with(partial(stop.stop, id=self.wf_run_id))

    async def resume(self) -> None:
        """Lets a stopped run continue. Has no effect if it was not stopped; raises Conflict if it was cancelled."""
        await self._connection.fetch_with(partial(stop.resume, id=self.wf_run_id))

    async def retry_now(self) -> int:
        """Ends the backoff of the tasks of the run and its child runs, and returns their number. Limits still apply."""
        return await self._connection.fetch_with(partial(retry_run_now, id=self.wf_run_id))

    async def cancel(self, reason: str = "", *, force: bool = False) -> None:
        """Ends the run and its child runs permanently, keeping the history. A second call has no effect.

        The run ends with the exception `cancelled`, which none of its handlers catches. A Python workflow first runs
        its `finally` blocks, even after a failure. A running task is cancelled as by `stop`. Raises Conflict if the
        run has completed, or has ended with a business exception. If one of these blocks fails, the run is in ERROR
        until you rescue it or pass `force`; a further call without `force` raises Conflict.

        Args:
            reason: An explanation, which `explain` and the history show; at most 1,000 bytes.
            force: Ends the run at once, skipping the `finally` blocks or whatever remains of them.
        """
        request = CancelWfRunRequest(wf_run_id=self.wf_run_id, reason=reason, force=force)
        await self._connection.fetch_with(partial(cancel.execute, request=request))

    async def delete(self, *, force: bool = False) -> None:
        """Deletes the run with its history. Has no effect if it does not exist.

        An open or failed run is cancelled first, with its child runs. Raises Conflict if its `finally` blocks fail or
        take more than 40 seconds; the server then deletes it when they have ended. Also raises Conflict, and changes
        nothing, if its case has a legal hold.

        Args:
            force: Deletes the run at once, skipping the `finally` blocks or whatever remains of them.
        """
        await self._connection.fetch_with(partial(delete_run, id=self.wf_run_id, force=force))

    async def place_hold(self, reason: str) -> LegalHold:
        """Keeps the whole case from retention, deletion and erasure, until the hold is lifted. Its runs go on.

        The case is the tree to which this run belongs. A second call with the same reason returns the same hold.
        """
        request = PlaceLegalHoldRequest(wf_run_id=self.wf_run_id, reason=reason)
        return hold_of(await self._connection.fetch_with(partial(holds.place, request=request)))

    async def lift_hold(self, reason: str, *, number: int | None = None) -> LegalHold:
        """Lifts a hold of the case, which needs the right `override-signatures`.

        Raises Conflict if the case has no hold, or has several and you give no `number`.
        """
        request = LiftLegalHoldRequest(wf_run_id=self.wf_run_id, reason=reason, number=number)
        return hold_of(await self._connection.fetch_with(partial(holds.lift, request=request)))

    async def holds(self) -> list[LegalHold]:
        """Returns the legal holds of the case, including the lifted ones, oldest first."""
        return list(map(hold_of, await self._connection.fetch_with(partial(holds.list_holds, id=self.wf_run_id))))

    async def export(self) -> bytes:
        """Returns the whole case as a ZIP archive, with a page `index.html` for auditors.

        It has the history, documents, answers and signatures that you may read, and says which parts it lacks.
        Raises InvalidRequest if its files have more than 256 MiB: `lh runs export` and the HTTP API stream any case.
        """
        store = ConfiguredBlobs(self._connection.config)
        return await self._connection.fetch_with(partial(export_to_bytes, id=self.wf_run_id, store=store))

    async def rescue(
        self,
        *,
        skip: bool | Literal["origin", "own"] = False,
        result: Any = ...,
        force: bool = False,
        migrate: bool = False,
        override_signatures: bool = False,
        dismiss: bool = False,
    ) -> None:
        """Retries the failed step of a run, once you have fixed the cause. All results so far are kept.

        The step may belong to a child thread or a child run; those that wait for it continue, too. Raises Conflict if
        the run has not failed, has ended with a business exception, or has executed steps since its failure.

        Args:
            skip: Continues after the failed step instead; the run fails if it uses the result. `"origin"` or
                True skips the step where the failure began, even in a child run, which then continues. `"own"` skips
                this run's own step, so a failed child stays failed, and a warning names the steps that will not run.
            result: The result with which the run continues after its failed task instead.
            force: Whether to rescue it despite those steps, or an exception that it has raised because of an error.
                It includes `override_signatures`.
            migrate: Whether to continue with the latest version. A run that cannot do so stays failed.
            override_signatures: Whether to skip, to supply a result or to change shown values after a signed form. That
                needs the right `override-signatures`.
            dismiss: Whether to give up the failed handlers of events instead. A run that has failed itself refuses it.
        """
        await self._connection.fetch_with(
            partial(
                rescue_run,
                dismiss=dismiss,
                id=self.wf_run_id,
                skip=skip,
                result=result,
                force=force,
                migrate=migrate,
                override_signatures=override_signatures,
            )
        )
        self._may_be_replayed |= migrate

    async def set_variable(
        self, name: str, value: Any, *, force: bool = False, override_signatures: bool = False
    ) -> tuple[str, ...]:
        """Corrects a variable of a run that has failed, was stopped or is running.

        Later steps and attempts that no worker has yet use the new value, and a condition that waits for it is checked
        again. Returns the names of the tasks that workers are already executing with the old value. Logs a
        warning if the value may not reach a wait for an event, a call that has begun, or an inner function.

        A failed run continues after `rescue`. The change appears in the history of the run, with the caller's name.
        Raises Conflict if the run has ended otherwise, and InvalidRequest if there is no such variable, if the value
        has the wrong type, or if it is `*****` in place of a masked value.

        If a signed form covers the variable, it raises Conflict without `override_signatures` or its older name
        `force`. Both need the right `override-signatures`.
        """
        typed = await corrections(self._connection, self.wf_run_id, {name: value})
        request = SetVariableRequest(
            wf_run_id=self.wf_run_id, name=name, value=typed[name], is_forced=force or override_signatures
        )
        await self._connection.fetch_with(partial(correct.execute, request=request))
        return await self._connection.fetch_with(partial(report_correction, wf_run_id=self.wf_run_id, name=name))

    async def rerun(
        self,
        step: str | int,
        *,
        variables: Mapping[str, Any] | None = None,
        force: bool = False,
        migrate: bool = False,
        override_signatures: bool = False,
    ) -> AsyncRun[R]:
        """Starts a new run that begins with the history of this one up to a step, and returns it.

        Nothing before that step is executed again. It replaces a run that is open. Raises InvalidRequest if there is no
        such step or variable, and Conflict with the reason if the history cannot be carried over.

        Args:
            step: Name of the step, which means its latest execution, `THREAD:POSITION`, or a line of a Python
                workflow.
            variables: New values to use from that step on.
            force: Whether to rerun a failed run although that repeats an earlier rerun, or the work of other branches.
                It includes `override_signatures`.
            migrate: Whether the new run executes the latest version of the workflow, instead of that of this run.
            override_signatures: Whether to use other values after a signed form. That needs the right
                `override-signatures`.
        """
        try:
            node = await self._connection.fetch_with(partial(find_step, wf_run_id=self.wf_run_id, step=str(step)))
        except ValueError as error:
            raise InvalidRequest(str(error)) from error
        values = await corrections(self._connection, self.wf_run_id, variables, migrate) if variables else {}
        options = rerun.Options(variables=values, force=force, migrate=migrate, override_signatures=override_signatures)
        request = rerun.plan(self.wf_run_id, node, options)
        run = await self._connection.fetch_with(partial(start_rerun, request=request))
        await self._connection.fetch_with(partial(report_rerun, run=run, names=variables or ()))
        if not migrate:
            await self._connection.fetch_with(partial(report_version_of_rerun, run=run))
        return AsyncRun(self._connection, run.id, result_type=self._result_type)._existing(run)

    async def migrate(
        self, *, renamed: Mapping[str, str] | None = None, rescue: bool = False, override_signatures: bool = False
    ) -> bool:
        """Moves the run to the latest version of its workflow; returns whether it is there now.

        Steps with the same purpose correspond. A run moves later if it is stopped, in a task, or at a step without a
        counterpart; that of a Python workflow, if it is stopped, has failed, or no worker answers. `lh runs migrate`
        moves many. Raises Conflict if the run has ended, if a migration is already in progress, or if the run would
        repeat a step, skip one or lack a value; ValueError if a pair is unclear.

        Args:
            renamed: Names of steps in the run's version and in the latest one, if they differ.
            rescue: Whether to rescue a failed run of a Python workflow, which then moves before it continues.
            override_signatures: Whether to move a run that people have signed, which otherwise raises Conflict. That
                needs the right `override-signatures`.
        """
        rpcs, run = self._connection.rpcs, await self._fetch()
        old = await self._connection.call(rpcs.GetWfSpec, run.wf_spec_id)
        new = await self._connection.call(rpcs.GetLatestWfSpec, GetLatestWfSpecRequest(name=old.id.name))
        if old.id != new.id:
            fetch = partial(fetch_migration, old=old, new=new, renamed=renamed)
            migration = await self._connection.fetch_with(fetch)
            move = partial(
                stored_plans.execute, id=run.id, migration=migration, override_signatures=override_signatures
            )
            try:
                run = await self._connection.fetch_with(move)
            except Conflict as error:
                raise Conflict(with_titles(error.message) if is_python(old) else error.message) from error.__cause__
        if rescue and run.status == LHStatus.ERROR:
            await self.rescue(override_signatures=override_signatures)
            run = await self._fetch()
        if is_resumable(old) and run.wf_spec_id != new.id:
            run = await self._wait_for_migration(run, new)
        return bool(run.wf_spec_id == new.id)

    async def _wait_for_migration(self, run: WfRun, new: WfSpec) -> WfRun:
        """Returns the run once a worker has moved it, or will not do so now. Raises Conflict for a refusal."""
        began, wait = time.monotonic(), Wait(self._connection.waits)
        while run.HasField("workflow_migration_plan_id"):
            is_stopped = any(it.HasField("manual_halt") for it in run.thread_runs[0].halt_reasons)
            if run.status != LHStatus.RUNNING or is_stopped or time.monotonic() > began + MIGRATION_SECONDS:
                return run
            await self._connection.sleep(poll_delay(began))
            run = await self._connection.persist(wait, self._fetch)
        history = await self._connection.fetch_with(partial(fetch_history, wf_run_id=self.wf_run_id))
        if history.migration_refusal:
            raise Conflict(f"Run {self.id} cannot move to version {version_text(new)}. {history.migration_refusal}")
        return run

    async def user_tasks(self) -> AsyncIterator[AsyncUserTask]:
        """Yields all user tasks of this run, open or not, oldest first."""
        forms = AsyncForms(self._connection)
        request = ListUserTaskRunRequest(wf_run_id=self.wf_run_id)
        async for task in self._connection.results(self._connection.rpcs.ListUserTaskRuns, request):
            yield await forms.of(task)

    async def _fetch(self) -> WfRun:
        return await self._connection.call(self._connection.rpcs.GetWfRun, self.wf_run_id)

    async def _read(self, wait: Wait, *arguments: Any) -> Any:
        return await self._connection.persist(wait, self._connection.call, *arguments)

    async def _exception(self) -> ExceptionDetails | None:
        """Returns the Python exception that has ended the run; None if the server does not provide it."""
        try:
            history = await self._connection.fetch_with(partial(fetch_history, wf_run_id=self.wf_run_id))
        except ClientError:  # e.g. a server without this RPC; the failure of the run is what the caller needs
            return None
        return history.exception

    async def _current_story(self, run: WfRun | None = None) -> Story:
        """Returns a description with the current steps only, which is enough for wait reasons and failures."""
        run = run or await self._fetch()
        return describe_run(await self._connection.fetch_with(partial(fetch_failed_steps, run=run)))

    async def _wait_for_end(self, timeout: float | None, end: float | None = None) -> WfRun:
        """Returns the run after it has ended; see `wait`. `end` is the deadline, if the timeout has begun earlier."""
        if (completed := self._completed) is not None:
            return completed
        end = deadline(timeout) if end is None else end
        began, wait = time.monotonic(), Wait(self._connection.waits, end)
        while True:
            checked_at = time.monotonic()
            with wait:
                run = await read_at_end(self._connection, self.wf_run_id, end - checked_at)
                if run.status in ENDS and not (self._may_be_replayed and await self._is_being_rescued(run)):
                    return run
                if time.monotonic() >= end:
                    raise await self._timeout_error(run, "has not ended", timeout)
            next_check = min(checked_at + delay_after(checked_at - began), end)
            await self._connection.sleep(max(next_check - time.monotonic(), 0))

    async def _is_being_rescued(self, run: WfRun) -> bool:
        has_failed = run.status in (ERROR, EXCEPTION)
        return has_failed and await self._connection.fetch_with(partial(is_being_rescued, id=self.wf_run_id))

    async def _timeout_error(self, run: WfRun, what: str, timeout: float | None) -> TimedOut:
        reason = reasons(await self._current_story(run))
        return TimedOut(f"Run {self.id} {what} within {timeout} s" + (f": {reason}" if reason else ""))
