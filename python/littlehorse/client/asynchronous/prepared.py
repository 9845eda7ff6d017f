"""Describes the start of one run or job, and sends it."""

# A job is a single task that is started without a workflow of the user's. There is one subclass for each kind of
# target: a decorated workflow, the name of a workflow, or a task. Each builds its request from what the client already
# knows, so a start usually takes one call. Only after a rejection does it read the definitions and send a corrected
# request, once.

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any, TypeVar

from littlehorse._connection.admin.run_start_pb2 import StartWfRunRequest, StartWfRunResponse
from littlehorse._connection.reads import UNIMPLEMENTED
from littlehorse._connection.refusals import input_difference, reason_of
from littlehorse._connection.start_fields import with_call_key, with_key
from littlehorse._definitions.calls import BINDING_INPUT
from littlehorse._runs.fallback.names import is_job_workflow
from littlehorse._runs.ignored_fields import ReceivedEvent
from littlehorse._text.definition_names import definition_name, event_name
from littlehorse.client.asynchronous.named_inputs import unambiguous
from littlehorse.client.asynchronous.run import AsyncRun
from littlehorse.client.asynchronous.run_end import start_and_read_at_end
from littlehorse.client.asynchronous.run_of_key import find_after_outage, latest_of_key
from littlehorse.client.asynchronous.sending import follow_event, log_fields_ignored_by_runs, receiver_in
from littlehorse.client.connection import AsyncConnection
from littlehorse.client.errors import (
    ClientError,
    Conflict,
    InvalidRequest,
    NotAllowed,
    NotFound,
    Unreachable,
    ignoring_status,
)
from littlehorse.client.events import SentEvent, require_not_lost
from littlehorse.client.keys import Key, new_id, new_run_id
from littlehorse.client.other_versions import Receiver, drop_needless_binding, has_records, record_type
from littlehorse.client.starts.job_call import JobCall
from littlehorse.client.starts.job_registry import JobRegistry
from littlehorse.client.starts.start_options import StartOptions, run_with_key, with_options
from littlehorse.client.starts.workflow_call import inputs_of_call, inputs_with_aliases
from littlehorse.client.unknown_fields import log_unknown_inputs
from littlehorse.client.values import inputs_as_declared, to_sent_value
from littlehorse.client.waiting import ENDS, deadline
from littlehorse.durable.definitions import WorkflowDefinition
from littlehorse.model import (
    ExternalEvent,
    ExternalEventDefId,
    ExternalEventId,
    GetLatestWfSpecRequest,
    PutExternalEventRequest,
    RunWfRequest,
    VariableValue,
    WfRun,
    WfRunId,
    WfSpec,
)
from littlehorse.worker.call_keys import key_of_call

T = TypeVar("T")

CORRECTABLE = (NotFound, InvalidRequest)
"""Rejections after which `_corrected` is called."""


def _require_unchanged(sent: RunWfRequest, again: RunWfRequest) -> None:
    """Raises InvalidRequest if an input has another value in the corrected request than in the first one.

    That happens if a generator reuses one list for all items of `start_many`, and has changed it since.
    """
    for name in sent.variables.keys() & again.variables.keys():
        old, new = sent.variables[name], again.variables[name]
        if old != new and old.WhichOneof("value") == new.WhichOneof("value"):
            raise InvalidRequest(f"{name} was changed before its run had started: give each run an object of its own")


class AsyncPreparedStart[R = Any](ABC):
    """A run or job that has not been started: an item for `start_many`, as `prepare` of a starter returns it.

    Its arguments are checked and converted when it is started, so they must not be changed until then.
    """

    def __init__(self, connection: AsyncConnection, key: Key | None, result_type: Any) -> None:
        self._connection = connection
        self._result_type = result_type
        self.key = key
        """The key of the run; None if each start is a new run."""
        self._options: StartOptions = {}
        self._call_key: str | None = None
        """The key of the latest start, if a task has made it."""

    def _with(self, options: StartOptions) -> AsyncPreparedStart[R]:
        self._options = options
        return self

    async def result(self, *, timeout: float | None = None) -> R:
        """Starts the run, or finds the one with its key, and returns its result. A short run takes a single call.

            receipt = await client.workflow(checkout, key=order.number).prepare(order).result(timeout=30)

        Raises as `start` and `Run.result`.

        Args:
            timeout: Maximum time to wait, in seconds; None waits as long as the run takes. The run continues after it.
        """
        end = deadline(timeout)
        run = await self._attempt(partial(self._send_and_wait, end))
        try:
            run._completed = await run._wait_for_end(timeout, end)
        except (NotAllowed, NotFound) as error:  # the caller must not conclude that nothing has happened
            raise type(error)(f"Run {run.id} has started, but cannot be read. {error.message}") from error.__cause__
        return await run.result()

    async def start_with_event(
        self, name: str, content: Any = None, *, event_id: Key | None = None, wait: float = 0
    ) -> tuple[AsyncRun[R], SentEvent]:
        """Sends an event to the open run of the key, and first starts one if there is none. It is one atomic change.

            run, sent = await client.workflow(cart, key=user).prepare(user).start_with_event("added", item)

        `if_ended` is "start" unless it was given. Raises as `start` and `Run.send_event`; then nothing has changed.

        Args:
            name: Name of the event.
            content: The content of the event.
            event_id: Identifies this one event among those of the key, in place of `request_id`. It makes repeated
                calls safe, even if the run has ended meanwhile.
            wait: Maximum time to wait until the event is taken or lost, in seconds.
        """
        name = event_name(name)
        connection, value = self._connection, to_sent_value(content, name, has_schema=False)
        given_id = self._options.get("request_id") if event_id is None else event_id
        guid = new_id(key_of_call(f"{self.key}/{name}", [content]) if given_id is None else given_id)
        definition = ExternalEventDefId(name=name)

        async def send(run: RunWfRequest) -> StartWfRunResponse:
            request = with_options(run, {"if_ended": "start", **self._options})
            request.event.CopyFrom(PutExternalEventRequest(external_event_def_id=definition, guid=guid, content=value))
            if record := record_type(content):
                await self._adapt_event(run, name, request.event.content, record)
            return await self._send_with_options(request)

        response = await self._attempt(send)
        id = ExternalEventId(wf_run_id=response.wf_run_id, external_event_def_id=definition, guid=guid)
        if not response.is_repeated and not record_type(content):  # a record was checked before
            await log_fields_ignored_by_runs(connection, ReceivedEvent(name, value, [response.wf_run_id]))
        event = ExternalEvent(id=id, claimed=response.is_event_taken) if response.HasField("is_event_taken") else None
        sent = SentEvent.to_run(event, not response.is_repeated, response.is_event_lost)
        if wait and not (sent.is_taken or sent.is_lost):
            sent = await follow_event(connection, event, not response.is_repeated, wait)
        return self._run_of(response), require_not_lost(sent, response.wf_run_id, name)

    async def _adapt_event(self, request: RunWfRequest, name: str, content: VariableValue, record: Any) -> None:
        """Adapts the content to the version of the key's open run, or else to the latest version."""
        connection, rpcs = self._connection, self._connection.rpcs
        run = await connection.read(rpcs.GetWfRun, await latest_of_key(connection, WfRunId(id=request.id)))
        if run is not None and run.status not in ENDS and self._options.get("if_open") != "replace":
            (await receiver_in(connection, run.wf_spec_id, name, record)).adapt({name: content})
        elif latest := await connection.read(rpcs.GetLatestWfSpec, GetLatestWfSpecRequest(name=request.wf_spec_name)):
            (await receiver_in(connection, latest.id, name, record)).adapt({name: content})

    @abstractmethod
    async def _request(self) -> RunWfRequest:
        """Returns the request. Without a key, each has another id."""

    @abstractmethod
    def _as_given(self) -> tuple[str, Sequence[Any], Mapping[str, Any]]:
        """Returns the name of the target, and the positional and named arguments of the caller."""

    @abstractmethod
    async def _corrected(self, request: RunWfRequest, rejection: ClientError) -> RunWfRequest:
        """Returns the request to send after a rejection. Raises ClientError if there is none."""

    def _is_own_workflow(self, name: str, request: RunWfRequest) -> bool:
        return name == request.wf_spec_name

    async def _start(self) -> AsyncRun[R]:
        """Starts the run, or finds the one with its key."""
        return await self._attempt(self._send)

    async def _attempt(self, send: Callable[[RunWfRequest], Awaitable[T]]) -> T:
        """Sends the request with `send`. After a rejection that may be correctable, sends a corrected request once."""
        request = await self._first_request()
        try:
            return await send(request)
        except CORRECTABLE as rejection:
            corrected = await self._second_request(request, rejection)
        return await send(corrected)

    async def _first_request(self) -> RunWfRequest:
        """Returns the request. Inside a task, the retry of that task gets the same run for the same start."""
        request = await self._request()
        name, *arguments = self._as_given()
        self._call_key = key_of_call(f"{name}/{self.key}", arguments)
        if self._call_key is None:
            return request
        if self.key is None:
            request.id = self._call_key
        return with_call_key(request, self._call_key)

    async def _second_request(self, first: RunWfRequest, rejection: ClientError) -> RunWfRequest:
        request = await self._corrected(first, rejection)
        return request if self._call_key is None else with_call_key(request, self._call_key)

    def _options_of_call(self) -> StartOptions:
        """Returns the options. The retry of a task repeats a start without a key only if its run has failed."""
        if self._call_key is None or self._options.get("if_ended") == "start-if-failed":
            return self._options
        if self.key is None:
            return {**self._options, "if_ended": "start-if-failed"}
        return {"request_id": self._call_key, **self._options}

    def _has_key_of_call(self) -> bool:
        """Returns whether a task makes this start without a key, so that its id was derived from the task's key."""
        return self._call_key is not None and self.key is None

    async def _send_as_call(self, request: RunWfRequest) -> AsyncRun[R]:
        try:
            return self._run_of(await self._send_with_options(with_options(request, self._options_of_call())))
        except InvalidRequest as refused:
            reason = reason_of(refused.__cause__)
            if not self._has_key_of_call() or reason.code != "OTHER_INPUTS":
                raise
            names = input_difference(refused.__cause__).rpartition(": ")[2].rstrip(".")
            raise InvalidRequest(
                f"An earlier attempt of this task has started run {reason.parameters['run']} with the same call, but "
                f"with another default or secret in {names}. Give it the same value in each attempt, or give the start "
                "a key"
            ) from refused.__cause__

    async def _send_with_options(self, request: StartWfRunRequest) -> StartWfRunResponse:
        rpcs: Any = self._connection.rpcs
        response: StartWfRunResponse = await self._connection.call(rpcs.StartWfRun, request)
        log_unknown_inputs(request.run, response.wf_run)
        return response

    def _run_of(self, response: StartWfRunResponse) -> AsyncRun[R]:
        id = WfRunId(id=response.wf_run_id.id)
        return AsyncRun(self._connection, id, response.is_new, self._result_type)._existing(response.wf_run)

    async def _send(self, request: RunWfRequest) -> AsyncRun[R]:
        if self._options:
            return await self._send_as_call(request)
        try:
            return self._new_run(request, await self._connection.call(self._connection.rpcs.RunWf, request))
        except Conflict as refused:
            return await self._run_with_key(request, refused)

    async def _send_and_wait(self, end: float, request: RunWfRequest) -> AsyncRun[R]:
        """Starts the run like `_send`, and waits for its end in the same call (09/E-1971).

        The call waits only for a short time, and at most until `end` of the monotonic clock.
        """
        try:
            found = None if self._options else await start_and_read_at_end(self._connection, request, end)
        except Conflict as refused:
            return await self._run_with_key(request, refused)
        except Unreachable as broken:
            return self._existing_run(request, broken, await find_after_outage(self._connection, request, broken, end))
        # A start with options cannot wait in the same call, and the server or the connection may not support that.
        if found is None:
            return await self._send(request)
        run = self._new_run(request, found)
        run._completed = found if found.status in ENDS else None
        return run

    async def _run_with_key(self, request: RunWfRequest, refused: Conflict) -> AsyncRun[R]:
        if self._has_key_of_call():
            with ignoring_status(UNIMPLEMENTED):
                return await self._send_as_call(request)
        existing = await self._connection.read(self._connection.rpcs.GetWfRun, run_with_key(request, refused))
        return self._existing_run(request, refused, existing)

    def _new_run(self, request: RunWfRequest, started: WfRun) -> AsyncRun[R]:
        log_unknown_inputs(request, started)
        # Not the id of the response, which would keep the whole response in memory.
        return AsyncRun(self._connection, WfRunId(id=request.id), True, self._result_type)._existing(started)

    def _existing_run(self, request: RunWfRequest, refused: ClientError, run: WfRun | None) -> AsyncRun[R]:
        """Returns the run that has the key of a failed request. Raises if there is none, or it has another workflow."""
        if run is None:  # a limit has refused the run, or the request has not arrived
            raise refused
        if not self._is_own_workflow(run.wf_spec_id.name, request):
            raise Conflict(
                f"The key {self.key!r} belongs to a run of {run.wf_spec_id.name}, not of {request.wf_spec_name}"
            ) from None
        return AsyncRun(self._connection, WfRunId(id=run.id.id), result_type=self._result_type)._existing(run)


class AsyncFunctionStart[R = Any](AsyncPreparedStart[R]):
    """The start of a decorated workflow."""

    def __init__(
        self,
        connection: AsyncConnection,
        key: Key | None,
        workflow: WorkflowDefinition[..., R],
        positional: Sequence[Any],
        named: Mapping[str, Any],
    ) -> None:
        super().__init__(connection, key, workflow.result_type)
        self._workflow = workflow
        self._positional = positional
        self._named = named

    async def _request(self) -> RunWfRequest:
        variables = inputs_of_call(self._workflow, self._positional, self._named)
        if has_records(self._workflow):
            receiver = await self._latest_inputs()
            receiver.adapt(variables)
            if receiver.lacks_schemas and self._workflow.is_external:
                variables |= inputs_with_aliases(self._workflow, self._positional, self._named)
        request = RunWfRequest()  # keywords are slow, above all for a map
        request.wf_spec_name = self._workflow.name
        request.id = new_run_id(self.key)
        for name, value in variables.items():
            request.variables[name].CopyFrom(value)
        return with_key(request, self.key)

    def _as_given(self) -> tuple[str, Sequence[Any], Mapping[str, Any]]:
        return self._workflow.name, self._positional, self._named

    async def _latest_inputs(self) -> Receiver:
        connection = self._connection
        known: Receiver | None = connection.recent.get(self._workflow)
        if known is None:
            request = GetLatestWfSpecRequest(name=self._workflow.name)
            latest = await connection.read(connection.rpcs.GetLatestWfSpec, request)  # a start needs no right to read
            connection.recent.put(self._workflow, known := Receiver.of_inputs(self._workflow, latest or WfSpec()))
        return known

    async def _corrected(self, request: RunWfRequest, rejection: ClientError) -> RunWfRequest:
        if isinstance(rejection, InvalidRequest) and BINDING_INPUT in request.variables:
            latest = GetLatestWfSpecRequest(name=self._workflow.name)
            wf_spec = await self._connection.read(self._connection.rpcs.GetLatestWfSpec, latest)
            if wf_spec is not None and drop_needless_binding(request, wf_spec):
                return request
        if not isinstance(rejection, NotFound):
            raise rejection
        advice = f"Deploy it with `lh deploy FILE` or `littlehorse.durable.deploy({self._workflow.__name__})`"
        raise NotFound(f"{rejection.message.rstrip('.')}. {advice}") from rejection.__cause__


class AsyncNamedStart(AsyncPreparedStart[Any]):
    """The start of a workflow that is given by its name, so that the types of its inputs are unknown."""

    def __init__(self, connection: AsyncConnection, key: Key | None, workflow: str, inputs: Mapping[str, Any]) -> None:
        super().__init__(connection, key, Any)
        self._workflow = definition_name(workflow)
        self._inputs = inputs

    async def _request(self) -> RunWfRequest:
        self._inputs = await unambiguous(self._connection, self._workflow, self._inputs)
        variables = {name: to_sent_value(value, name) for name, value in self._inputs.items()}
        return with_key(
            RunWfRequest(wf_spec_name=self._workflow, id=new_run_id(self.key), variables=variables), self.key
        )

    def _as_given(self) -> tuple[str, Sequence[Any], Mapping[str, Any]]:
        return self._workflow, (), self._inputs

    async def _corrected(self, request: RunWfRequest, rejection: ClientError) -> RunWfRequest:
        """Converts lists and dicts to the declared types."""
        if not isinstance(rejection, InvalidRequest):
            raise rejection
        latest = GetLatestWfSpecRequest(name=self._workflow)
        wf_spec = await self._connection.call(self._connection.rpcs.GetLatestWfSpec, latest)
        declared = inputs_as_declared(self._inputs, wf_spec)
        if declared == dict(request.variables):
            raise rejection
        _require_unchanged(request, await self._request())
        return with_key(RunWfRequest(wf_spec_name=self._workflow, id=request.id, variables=declared), self.key)


class AsyncJobStart(AsyncPreparedStart[Any]):
    """The start of a job."""

    def __init__(self, connection: AsyncConnection, registry: JobRegistry, job_call: JobCall) -> None:
        super().__init__(connection, job_call.options.get("key"), job_call.result_type)
        self._registry = registry
        self._call = job_call

    async def _request(self) -> RunWfRequest:
        request = self._registry.prepare_from_cache(self._call)
        if request is None:
            request = await self._connection.fetch_with(lambda call: self._registry.prepare(self._call, call))
        if own := self._call.records_schema():
            (await self._deployed_inputs(own)).adapt(request.variables)
        request.id = new_run_id(self.key)
        return with_key(request, self.key)

    def _as_given(self) -> tuple[str, Sequence[Any], Mapping[str, Any]]:
        return f"task {self._call.name}", self._call.positional, self._call.named

    async def _deployed_inputs(self, own: str) -> Receiver:
        connection, kind = self._connection, (self._call.name, own, self._call.input_names)
        known: Receiver | None = connection.recent.get(kind)
        if known is None:
            connection.recent.put(kind, known := await connection.fetch_with(lambda call: Receiver.of_job(call, *kind)))
        return known

    async def _corrected(self, request: RunWfRequest, rejection: ClientError) -> RunWfRequest:
        """Reads the definitions again: they may have been deleted, and registered again."""
        self._registry.forget(self._call.name)
        corrected = await self._request()
        _require_unchanged(request, corrected)
        corrected.id = request.id
        return corrected

    def _is_own_workflow(self, name: str, request: RunWfRequest) -> bool:
        return is_job_workflow(name, self._call.name)
