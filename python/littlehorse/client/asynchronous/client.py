"""The entry point of the client: starts and finds runs, sends events, and finds user tasks."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Collection, Coroutine, Iterable, Mapping
from datetime import date, datetime, timedelta
from types import TracebackType
from typing import Any, Literal, ParamSpec, Self, TypeVar, TypeVarTuple, Unpack, overload
from zoneinfo import ZoneInfo

from littlehorse._connection.admin.admin_pb2 import DeleteLimitRequest, ListLimitsRequest
from littlehorse._connection.admin.schedules import DEFAULT_OVERLAP, CatchUp, Overlap, set_dates
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.limit_numbers import is_pause
from littlehorse._operations.holds import list_holds
from littlehorse._runs.fallback.names import named_task
from littlehorse._text.definition_names import definition_name
from littlehorse._text.run_ids import run_id_of
from littlehorse._values.files.upload import Source
from littlehorse.client.asynchronous.bulk_start import CONCURRENCY_DEFAULT, AsyncBulkStart
from littlehorse.client.asynchronous.completion import AsyncCompletionWait
from littlehorse.client.asynchronous.named_inputs import scheduled_inputs
from littlehorse.client.asynchronous.prepared import AsyncJobStart, AsyncNamedStart, AsyncPreparedStart
from littlehorse.client.asynchronous.run import AsyncRun
from littlehorse.client.asynchronous.run_of_key import AsyncRunOfKey
from littlehorse.client.asynchronous.run_search import AsyncRunSearch
from littlehorse.client.asynchronous.schedule import AsyncSchedule, schedule_id, schedules_of, store_schedule
from littlehorse.client.asynchronous.sending import send_to_key
from littlehorse.client.asynchronous.starts import AsyncJobStarter, AsyncWorkflowStarter
from littlehorse.client.asynchronous.task_queue import AsyncTaskQueue
from littlehorse.client.asynchronous.user_task import AsyncForms, AsyncUserTask
from littlehorse.client.connection import AsyncConnection
from littlehorse.client.errors import Conflict, StartsFailed
from littlehorse.client.events import SentEvent
from littlehorse.client.files import upload_file
from littlehorse.client.forms import OPEN, UserTaskStatus
from littlehorse.client.holds import LegalHold, hold_of
from littlehorse.client.keys import Key, id_of_key, key_text, user_task_id_of
from littlehorse.client.other_versions import is_same_schedule, record_type
from littlehorse.client.run_lists import RunFilters, RunPage, search_request
from littlehorse.client.schedule_status import change_request
from littlehorse.client.starts.job_call import NOT_GIVEN, JobCall, PlainFunction, Task
from littlehorse.client.starts.job_registry import JobRegistry
from littlehorse.client.starts.start_options import KeyOptions, StartOptions
from littlehorse.client.starts.workflow_call import (
    AnyWorkflow,
    refuse_unused_options,
    require_clear_options,
    scheduled_workflow,
    workflow_name,
)
from littlehorse.client.values import (
    to_request_values,
    to_scheduled_values,
)
from littlehorse.client.waiting import Status
from littlehorse.config import LHConfig
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.deploying.job_workflow import register_if_missing
from littlehorse.durable.limit import Limit
from littlehorse.durable.values._form_file import File
from littlehorse.model import (
    ScheduledWfRunId,
    ScheduleWfRequest,
    SearchUserTaskRunRequest,
    WfRunId,
)
from littlehorse.worker.call_keys import key_of_call

P = ParamSpec("P")
R = TypeVar("R")
Inputs = TypeVarTuple("Inputs")


class AsyncClient:
    """Starts runs of workflows and works with them.

        async with AsyncClient() as client:
            run = await client.start(checkout, order, key="2026/001")
            receipt = await run.result(timeout=30)

    One client is enough for a whole program. Its methods raise the exceptions of `littlehorse.client`, never those of
    gRPC.

    Args:
        config: How to connect to the server; by default the settings of the environment (LHC_API_HOST, LHC_API_PORT).
            Closing the client does not close a config that is given here.
    """

    def __init__(self, config: LHConfig | None = None) -> None:
        self._connection = AsyncConnection(config)
        self._jobs = JobRegistry()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        await self.close()

    async def close(self) -> None:
        """Closes the connection. Calls that are waiting for a run raise ClientError."""
        await self._connection.close()

    @overload
    async def start(
        self, workflow: str, *, key: Key | None = None, inputs: Mapping[str, Any] | None = None
    ) -> AsyncRun: ...

    @overload
    async def start(self, workflow: WorkflowDefinition[P, R], /, *args: P.args, **named: P.kwargs) -> AsyncRun[R]: ...

    @overload
    async def start(
        self, workflow: Callable[[*Inputs], Coroutine[Any, Any, R]], /, *args: *Inputs, key: Key | None
    ) -> AsyncRun[R]: ...

    async def start(  # type: ignore[misc]
        self, workflow: Any, *args: Any, key: Key | None = None, inputs: Mapping[str, Any] | None = None, **named: Any
    ) -> AsyncRun:
        """Starts a run, or finds the run that was started with this key.

            run = await client.start(checkout, order, key=order.number)
            run = await client.start("checkout", key=order.number, inputs={"order": order})

        A request that arrives twice, or is retried after Unreachable, therefore starts only one run. The inputs of the
        first call apply: those of a later call are ignored, and `run.is_new` is False.

        Raises NotFound for an unknown workflow, InvalidRequest for inputs that it does not take, and Conflict if a run
        of another workflow has the key, or if a limit refuses the run. A parameter named `key` or `inputs` must be
        passed by position here, or by name with `workflow`.

        Args:
            workflow: The decorated function or the name of the workflow; its latest deployed version runs.
            args: The inputs of a function, as in its call.
            key: A string, integer or UUID that identifies what the run is for, such as an order number. None starts a
                new run each time.
            inputs: For a workflow that is given by name, values by the names of its variables: all types that tasks
                accept, including dataclasses.
            named: The inputs of a function by name.
        """
        if isinstance(workflow, str):
            return await self._start_by_name(workflow, *args, key=key, inputs=inputs, **named)
        starter: AsyncWorkflowStarter = self.workflow(workflow, key=key)
        require_clear_options(workflow, args, has_inputs=inputs is not None)
        return await starter(*args, **named)

    @overload
    def workflow(
        self, workflow: WorkflowDefinition[P, R], *, key: Key | None = None, **options: Unpack[StartOptions]
    ) -> AsyncWorkflowStarter[P, R]: ...

    @overload
    def workflow(
        self, workflow: str, *, key: Key | None = None, **options: Unpack[StartOptions]
    ) -> AsyncWorkflowStarter: ...

    def workflow(self, workflow: AnyWorkflow, *, key: Key | None = None, **options: Any) -> AsyncWorkflowStarter:
        """Returns a callable that starts the run with this key, like `start`. All its arguments are inputs.

            run = await client.workflow(checkout, key="2026/001")(order=order)

        Args:
            workflow: The decorated function, or the name of the workflow; then all inputs are given by name.
            key: As for `start`.
            options: `if_open` says what happens if the latest run of the key has not ended: "return" it, "refuse" with
                Conflict, or "replace" it. `if_ended` is "return", "start" or "start-if-failed". Both are "return" by
                default. Calls with the same `request_id` count as one. A new run waits for `delay` before it begins.
        """
        workflow_name(workflow)
        return AsyncWorkflowStarter(self._connection, workflow, key, options)

    async def _start_by_name(
        self, workflow: str, *, key: Key | None = None, inputs: Mapping[str, Any] | None = None
    ) -> AsyncRun:
        return await AsyncNamedStart(self._connection, key, workflow, inputs or {})._start()

    @overload
    async def run_task(
        self,
        task: str | PlainFunction,
        *inputs: Any,
        key: Key | None = ...,
        retries: int = ...,
        timeout: Any = ...,
        delay: float | timedelta = ...,
        **named: Any,
    ) -> AsyncRun: ...

    @overload
    async def run_task(self, task: TaskDefinition[P, R], /, *inputs: P.args, **named: P.kwargs) -> AsyncRun[R]: ...

    @overload
    async def run_task(
        self,
        task: Callable[[*Inputs], Coroutine[Any, Any, R]],
        /,
        *inputs: *Inputs,
        key: Key | None = ...,
        retries: int = ...,
        timeout: float | timedelta | None = ...,
        delay: float | timedelta = ...,
    ) -> AsyncRun[R]: ...

    async def run_task(  # type: ignore[misc]
        self,
        task: Task,
        *inputs: Any,
        key: Key | None = NOT_GIVEN,
        retries: int = NOT_GIVEN,
        timeout: Any = NOT_GIVEN,
        delay: float | timedelta = NOT_GIVEN,
        **named: Any,
    ) -> AsyncRun:
        """Starts a job: executes one task on a worker, without a workflow of your own.

            run = await client.run_task(charge, 9.9, key="invoice-7", retries=5)
            receipt = await run.result(str)

        The job is a run of the workflow `task-NAME`, which this method registers, so you can find, inspect and repair
        it like any other run. Raises NotFound for an unknown task, Conflict if another run has the key, and TypeError
        for inputs that the task does not take. `key`, `retries` or `delay` also raises TypeError if it could be meant
        for a parameter of that name; `task` keeps options and inputs apart.

        Args:
            task: The function of the task, or the name of its TaskDef. A function is registered if necessary.
            inputs: The inputs, as in a call of the function.
            key: As for `task`.
            retries: As for `task`.
            timeout: As for `task`. If the function has a parameter of this name that `inputs` does not fill, the value
                is that input instead.
            delay: As for `task`.
            named: Inputs by name.
        """
        keywords = {"key": key, "retries": retries, "timeout": timeout, "delay": delay}
        options = {name: value for name, value in keywords.items() if value is not NOT_GIVEN}
        job_call = JobCall(task, inputs, named, options, shares_keywords=True)
        return await AsyncJobStart(self._connection, self._jobs, job_call)._start()

    @overload
    def task(
        self,
        task: TaskDefinition[P, R],
        *,
        key: Key | None = None,
        retries: int | None = None,
        timeout: float | timedelta | None = None,
        delay: float | timedelta = 0,
        expires: float | timedelta | None = None,
        **of_key: Unpack[KeyOptions],
    ) -> AsyncJobStarter[P, R]: ...

    @overload
    def task(
        self,
        task: str | PlainFunction,
        *,
        key: Key | None = None,
        retries: int | None = None,
        timeout: float | timedelta | None = None,
        delay: float | timedelta = 0,
        expires: float | timedelta | None = None,
        **of_key: Unpack[KeyOptions],
    ) -> AsyncJobStarter: ...

    def task(
        self,
        task: Task,
        *,
        key: Key | None = None,
        retries: int | None = None,
        timeout: float | timedelta | None = None,
        delay: float | timedelta = 0,
        expires: float | timedelta | None = None,
        **of_key: Unpack[KeyOptions],
    ) -> AsyncJobStarter:
        """Returns a callable that starts jobs with these options, like `run_task`. All its arguments are inputs.

            run = await client.task(store, retries=3, timeout=600)("text", key="monday")

        The options of `@task` apply unless they are given here, also if the task is given by its name.

        Args:
            task: The function of the task, or the name of its TaskDef. A function is registered if necessary.
            key: A string, integer or UUID that identifies the job: repeated calls with this key start the task once.
                Keys are shared with `start`.
            retries: How many times the server retries the task after a failure or a timeout; never by default. The
                delay between two attempts starts at one second and doubles each time, up to ten minutes.
            timeout: Maximum time for each attempt, in seconds or as a timedelta; 60 seconds by default.
            delay: Time until the task starts, in seconds or as a timedelta.
            expires: Time after the delay within which a worker must take the job. Otherwise it fails with a timeout.
            of_key: `if_open`, `if_ended` and `request_id`, as for `workflow`.
        """
        options = {"key": key, "retries": retries, "timeout": timeout, "delay": delay, "expires": expires}
        return AsyncJobStarter(self._connection, self._jobs, task, options, of_key)

    @overload
    async def start_many(
        self,
        starts: Iterable[AsyncPreparedStart[R]],
        *,
        concurrency: int = ...,
        return_exceptions: Literal[False] = False,
    ) -> list[AsyncRun[R]]: ...

    @overload
    async def start_many(
        self, starts: Iterable[AsyncPreparedStart[R]], *, concurrency: int = ..., return_exceptions: bool
    ) -> list[AsyncRun[R] | Exception]: ...

    async def start_many(
        self,
        starts: Iterable[AsyncPreparedStart[Any]],
        *,
        concurrency: int = CONCURRENCY_DEFAULT,
        return_exceptions: bool = False,
    ) -> list[Any]:
        """Starts many runs and jobs concurrently, and returns them in the order of the items.

            runs = await client.start_many(client.workflow(checkout, key=each.number).prepare(each) for each in orders)
            jobs = await client.start_many(client.task(render, retries=3).prepare(name, dpi=300) for name in names)

        Each item succeeds or fails as in `start` or `run_task`, whatever happens to the others. If any has failed,
        StartsFailed is raised at the end, with the outcomes of all. Once the server does not answer, the remaining
        items fail with Unreachable without being sent. If all items have keys, it is safe to repeat the whole call.

        Args:
            starts: What `prepare` of this client's `workflow` or `task` returns. A generator is read batch by batch.
            concurrency: Maximum number of calls at a time, up to 1,000. Their runs start in any order. It does not
                limit how many runs execute at a time; a `Limit` does.
            return_exceptions: Whether to return the exception of a failed item in place of its run.
        """
        outcomes = await AsyncBulkStart(self._connection, concurrency).start_all(starts)
        if not return_exceptions and any(isinstance(outcome, Exception) for outcome in outcomes):
            raise StartsFailed(outcomes)
        return outcomes

    def as_completed(self, runs: Iterable[AsyncRun[R]], *, timeout: float | None = None) -> AsyncIterator[AsyncRun[R]]:
        """Yields each of these runs or jobs as it ends, with a result or a failure.

            async for run in client.as_completed(runs, timeout=600):
                print(run.id, await run.result())

        A run that does not exist is yielded, too, and its `result` raises NotFound. Checks the runs as `wait` does,
        but at most 1,000 unfinished ones per second, and continues after a restart of the server.

        Args:
            runs: The runs. One that is listed twice is yielded twice.
            timeout: Maximum time to wait for all, in seconds from this call; None waits as long as they take. After it,
                all runs that have ended are still yielded, and TimedOut is raised if there are others. They continue.
        """
        return AsyncCompletionWait(runs, timeout).ended_runs()

    async def schedule(
        self,
        workflow: AnyWorkflow | TaskDefinition[..., Any],
        cron: str | None = None,
        *,
        every: timedelta | None = None,
        key: Key | None = None,
        inputs: Mapping[str, Any] | None = None,
        time_zone: str | ZoneInfo | None = None,
        overlap: Overlap = DEFAULT_OVERLAP,
        catch_up: CatchUp = "all",
        first_date: date | None = None,
        last_date: date | None = None,
        update: bool = False,
    ) -> AsyncSchedule:
        """Starts a run of a workflow in each minute that matches a cron expression, or at an interval.

            await client.schedule("report", "0 9 * * MON-FRI", key="daily", time_zone="Europe/Berlin", update=True)

        A program can call this every time it starts: the same key with the same arguments is the same schedule. Raises
        Conflict if the key belongs to another one, NotFound or InvalidRequest for an unknown workflow, and
        InvalidRequest for inputs that it does not take, an unknown time zone or an expression that never matches.

        Args:
            workflow: The workflow or its name; each run uses the latest version at that time. A task, or
                `task-NAME`, starts jobs with the options of its decorator, unless it is external.
            cron: Minute, hour, day of month, month and day of week, as in a crontab. `L` is the month's last day.
            every: The time between two starts, instead of `cron`. The first one is that long from now. Whole days
                keep their local time when the clocks change.
            key: A string, integer or UUID that identifies the schedule. None creates a new schedule each time,
                except in the retry of a task.
            inputs: Values by the names of the workflow's variables.
            time_zone: A name such as Europe/Berlin; by default that of the server.
            overlap: What a start does while the previous run is open: `wait` starts after its end, `skip` starts
                none, `replace` cancels it first, and `allow` starts anyway.
            catch_up: Which starts that an outage has missed are made up for: `all` (up to 100), the `latest`, `none`.
            first_date: No run starts before this day, in the schedule's zone. An interval is counted from its start.
            last_date: No run starts after this day.
            update: Give an existing schedule with this key these arguments, instead of raising Conflict. A paused one
                stays paused.
        """
        if cron is None and every is None:
            raise TypeError("A schedule needs cron or every")
        name = workflow_name(scheduled_workflow(workflow))
        if key is None:
            key = key_of_call(f"schedule {name}", [cron, every, time_zone, inputs])
        options = change_request(
            await schedule_id(self._connection, key), cron, every, time_zone or "", overlap, catch_up
        )
        options.keeps_existing = not update
        set_dates(options, {"first_date": first_date, "last_date": last_date})
        has_times = any(option is not None for option in (every, time_zone, first_date, last_date))
        is_plain = not has_times and (overlap, catch_up, update) == (DEFAULT_OVERLAP, "all", False)
        refuse_unused_options(workflow)
        if named_task(name):
            await self._connection.fetch_with(lambda call: register_if_missing(call, name))
        adapted = await scheduled_inputs(self._connection, name, inputs or {}, workflow)
        request = ScheduleWfRequest(
            wf_spec_name=name,
            cron_expression=cron,
            id=options.id,
            variables=to_scheduled_values(to_request_values(adapted)),
        )
        try:
            stored = await store_schedule(self._connection, request, None if is_plain else options, adapted)
        except Conflict:
            found = await self._connection.read(
                self._connection.rpcs.GetScheduledWfRun, ScheduledWfRunId(id=request.id)
            )
            if found is None or not is_plain or not is_same_schedule(found, request, workflow, inputs or {}):
                raise
            stored = found
        return AsyncSchedule(self._connection, stored)

    async def get_schedule(self, key: Key) -> AsyncSchedule:
        """Returns the schedule with this key. Raises NotFound."""
        id = ScheduledWfRunId(id=await schedule_id(self._connection, key_text(key)))
        return AsyncSchedule(self._connection, await self._connection.call(self._connection.rpcs.GetScheduledWfRun, id))

    async def schedules(self, workflow: AnyWorkflow | TaskDefinition[..., Any]) -> AsyncIterator[AsyncSchedule]:
        """Finds the schedules of a workflow."""
        async for scheduled in schedules_of(self._connection, workflow_name(scheduled_workflow(workflow))):
            yield AsyncSchedule(self._connection, scheduled)

    @overload
    def run(self, key: Key) -> AsyncRun: ...

    @overload
    def run(self, key: Key, *, of: WorkflowDefinition[..., R] | TaskDefinition[..., R]) -> AsyncRun[R]: ...

    def run(self, key: Key, *, of: WorkflowDefinition[..., Any] | TaskDefinition[..., Any] | None = None) -> AsyncRun:
        """Returns the run that was started with this key; if there are several, the latest at the time of each call.

        Sends no request: the methods of the run raise NotFound if it does not exist.

        Args:
            key: The key that was given to `start` or `run_task`.
            of: The decorated function that was started, so that `result` returns its type.
        """
        return AsyncRunOfKey(self._connection, WfRunId(id=id_of_key(key)), Any if of is None else of.result_type)

    def run_by_id(self, id: str) -> AsyncRun:
        """Returns the run with this id.

        Sends no request: the methods of the run raise NotFound if it does not exist.

        Args:
            id: The value of `run.id`, or as `lh` shows it. The id of a child begins with those of its parents, joined
                with `_`.
        """
        return AsyncRun(self._connection, run_id_of(id))

    async def runs(
        self,
        workflow: AnyWorkflow,
        *,
        status: Status | Collection[Status] | None = None,
        variables: Mapping[str, Any] | None = None,
        earliest: datetime | None = None,
        latest: datetime | None = None,
        newest_first: bool = False,
        limit: int | None = None,
    ) -> AsyncIterator[AsyncRun]:
        """Finds runs, oldest first. Fetches the next page only when the caller has read the previous one.

        Raises InvalidRequest for an unknown workflow or variable, and for a filter that does not fit its variable.

        Args:
            workflow: The workflow or its name.
            status: Only runs that are in this status now, such as "RUNNING", or in any of a list.
            variables: A value, a list of alternatives or a `Range`, by the name of a variable or a searchable field.
            earliest: Only runs that started at or after this time. It needs a time zone, or ValueError is raised.
            latest: Only runs that started at or before this time.
            newest_first: Reverses the order.
            limit: Maximum number of runs; by default all.
        """
        filters = RunFilters(status=status, variables=variables, earliest=earliest, latest=latest)
        async for id in self._search(workflow, filters).ids(newest_first, limit):
            yield AsyncRun(self._connection, id)._existing()

    async def list_runs(
        self,
        workflow: AnyWorkflow,
        *,
        newest_first: bool = True,
        limit: int = 20,
        cursor: str | None = None,
        **filters: Unpack[RunFilters],
    ) -> RunPage:
        """Returns a page of runs with their statuses, times, keys and searchable values, newest first.

        Args:
            workflow: The workflow or its name.
            newest_first: False returns the oldest first.
            limit: Number of rows, up to 1,000.
            cursor: The `next_cursor` of the previous page, which had the same filters and order.
            filters: As for `runs`.
        """
        return await self._search(workflow, filters).page(newest_first, limit, cursor)

    async def count_runs(self, workflow: AnyWorkflow, **filters: Unpack[RunFilters]) -> int:
        """Returns the number of runs of a workflow that match the filters, which are those of `runs`."""
        return await self._search(workflow, filters).count()

    def _search(self, workflow: AnyWorkflow, filters: RunFilters) -> AsyncRunSearch:
        return AsyncRunSearch(self._connection, search_request(workflow_name(workflow), **filters))

    async def send_event(self, name: str, key: Key, content: Any = None, *, event_id: Key | None = None) -> SentEvent:
        """Sends an event to any run that waits for this key, now or later. The sender does not need a run id.

        A run of a Python workflow receives each event of a key once, in order. Otherwise, a key takes one event.
        The result is false if the key has that one already, or one with this `event_id`; the call then has no effect.
        Its attribute `is_taken` says whether a run has taken the event: if not, it stays until one waits for it. Raises
        InvalidRequest for an unknown event, one that is not correlated, an id that was used for other content, or a
        field that a waiting run would lose, and ClientError if the key is full.
        To send an event to a known run, see `Run.send_event`.

        Args:
            name: Name of the event, as in `receive(name, key=...)` or `wait_for_event(name, correlation_id=...)`.
            key: The `correlation_id` that the run waits for, such as the reference of a payment. An integer or a UUID
                is converted to a string.
            content: The content of the event.
            event_id: Identifies this one event among those of its key, such as the id of a transaction. It makes
                repeated calls safe. Without it, each call sends a further event.
        """
        return await send_to_key(self._connection, name, key, content, record_type(content), event_id)

    def queue(self, task: Task) -> AsyncTaskQueue:
        """Returns the queue of a task, which is given as its function or its name. Sends no request."""
        return AsyncTaskQueue(self._connection, JobCall(task, (), {}, {}, shares_keywords=False).name)

    async def upload(
        self, source: Source, name: str | None = None, *, on_progress: Callable[[int], None] | None = None
    ) -> File:
        """Uploads a file of up to 1 GiB in constant memory, for the input of a run, an event or the answer to a form.

            run = await client.start(review, await client.upload("contract.pdf"))

        The server deletes the file with the last run that has got it, or after a day if none has. Raises OSError if the
        source cannot be read, ValueError if it is too large, and ClientError.

        Args:
            source: A path, bytes, or a binary stream, which is read from its position to its end.
            name: By default, the last part of the path.
            on_progress: Gets the number of bytes that have been read so far, possibly in another thread.
        """
        config = self._connection.config
        return await self._connection.call_blocking(lambda: upload_file(config, source, name, on_progress))

    async def put_limit(self, limit: Limit) -> None:
        """Stores a limit, or replaces the one with its name. It applies immediately, including to waiting work.

            await client.put_limit(Limit("urgency", task=render, priority="urgency", fair_by="customer"))

        Raises InvalidRequest for a limit on an unknown task, workflow, input or variable, or one that would have no
        effect. The client needs the right to change the TaskDef or WfSpec.
        """
        await self._connection.call_admin(RPC.PutLimit, limit.to_message())

    async def limits(self) -> list[Limit]:
        """Returns all limits by name."""
        found = await self._connection.call_admin(RPC.ListLimits, ListLimitsRequest())
        return [Limit.from_message(limit) for limit in found.limits if not is_pause(limit.name)]

    async def delete_limit(self, name: str) -> None:
        """Deletes a limit. Work that was waiting for it continues. Raises NotFound if there is none."""
        await self._connection.call_admin(RPC.DeleteLimit, DeleteLimitRequest(name=definition_name(name)))

    async def holds(self) -> list[LegalHold]:
        """Returns the legal holds that are in force, oldest first."""
        return list(map(hold_of, await self._connection.fetch_with(list_holds)))

    async def user_task(self, id: str) -> AsyncUserTask:
        """Finds a user task. Raises NotFound if it does not exist.

        Args:
            id: The value of `user_task.id`.
        """
        return await AsyncForms(self._connection).find(user_task_id_of(id))

    async def user_tasks(
        self,
        *,
        user: str | None = None,
        group: str | None = None,
        form: str | None = None,
        status: UserTaskStatus | None = None,
    ) -> AsyncIterator[AsyncUserTask]:
        """Finds user tasks with their fields: first those without a user, then the others, each by age.

        Args:
            user: Only tasks that are assigned to this user.
            group: Only tasks of this group, whether or not they are assigned to one of its members.
            form: Only tasks with this form, by its name.
            status: Only tasks in this status, such as "DONE". None finds all open tasks.
        """
        forms = AsyncForms(self._connection)
        for each in OPEN if status is None else (status,):
            request = SearchUserTaskRunRequest(user_id=user, user_group=group, user_task_def_name=form, status=each)
            async for task in forms.search(request):
                yield task
