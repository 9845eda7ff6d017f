"""Describes the start of one run or job, and sends it.

Made of `asynchronous/prepared.py` by `python -m tests.client.make_twin`: change that file, not this one.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from typing import Any, Generic

from littlehorse.client.connection import Connection
from littlehorse.client.errors import ClientError, Conflict, InvalidRequest, NotFound
from littlehorse.client.job_call import JobCall
from littlehorse.client.job_registry import JobRegistry
from littlehorse.client.keys import Key, new_id
from littlehorse.client.other_versions import Receiver, has_records
from littlehorse.client.synchronous.run import R, Run
from littlehorse.client.values import inputs_as_declared, to_request_values
from littlehorse.client.workflow_call import inputs_of_call
from littlehorse.durable.definitions import WorkflowDefinition
from littlehorse.model import GetLatestWfSpecRequest, RunWfRequest, WfRun, WfRunId, WfSpec
from littlehorse.runs.fallback.names import is_job_workflow

CORRECTABLE = (NotFound, InvalidRequest)
"""Rejections after which `_corrected` is called."""


def _require_unchanged(sent: RunWfRequest, again: RunWfRequest) -> None:
    """Raises InvalidRequest if an input now has another value: a generator may reuse one list for all its items."""
    for name in sent.variables.keys() & again.variables.keys():
        old, new = sent.variables[name], again.variables[name]
        if old != new and old.WhichOneof("value") == new.WhichOneof("value"):
            raise InvalidRequest(f"{name} was changed before its run had started: give each run an object of its own")


class PreparedStart(ABC, Generic[R]):
    """A run or job that has not been started: an item for `start_many`, as `prepare` of a starter returns it.

    Its arguments are checked and converted when it is started, so they must not be changed until then.
    """

    def __init__(self, connection: Connection, key: Key | None, result_type: Any) -> None:
        self._connection = connection
        self._result_type = result_type
        self.key = key
        """The key of the run; None if each start is a new run."""

    @abstractmethod
    def _request(self) -> RunWfRequest:
        """Returns the request. Without a key, each has another id."""

    @abstractmethod
    def _corrected(self, request: RunWfRequest, rejection: ClientError) -> RunWfRequest:
        """Returns the request to send after a rejection. Raises ClientError if there is none."""

    def _is_own_workflow(self, name: str, request: RunWfRequest) -> bool:
        return name == request.wf_spec_name

    def _start(self) -> Run[R]:
        """Starts the run, or finds the one with its key."""
        request = self._request()
        try:
            return self._send(request)
        except CORRECTABLE as rejection:
            corrected = self._corrected(request, rejection)
        return self._send(corrected)

    def _send(self, request: RunWfRequest) -> Run[R]:
        connection = self._connection
        try:
            connection.call(connection.rpcs.RunWf, request)
        except Conflict as refused:
            existing = connection.read(connection.rpcs.GetWfRun, WfRunId(id=request.id))
            return self._existing_run(request, refused, existing)
        return self._new_run(request)

    def _new_run(self, request: RunWfRequest) -> Run[R]:
        # Not the id of the response, which would keep the whole response in memory.
        return Run(self._connection, WfRunId(id=request.id), is_new=True, result_type=self._result_type)

    def _existing_run(self, request: RunWfRequest, refused: Conflict, run: WfRun | None) -> Run[R]:
        """Returns the run with the id of a refused request. Raises Conflict for none, or one of another workflow."""
        if run is None:  # a limit has refused the run
            raise refused
        if not self._is_own_workflow(run.wf_spec_id.name, request):
            raise Conflict(
                f"The key {self.key!r} belongs to a run of {run.wf_spec_id.name}, not of {request.wf_spec_name}"
            ) from None
        return Run(self._connection, WfRunId(id=request.id), result_type=self._result_type)


class FunctionStart(PreparedStart[R]):
    """The start of a decorated workflow."""

    def __init__(
        self,
        connection: Connection,
        key: Key | None,
        workflow: WorkflowDefinition[..., R],
        positional: Sequence[Any],
        named: Mapping[str, Any],
    ) -> None:
        super().__init__(connection, key, workflow.result_type)
        self._workflow = workflow
        self._positional = positional
        self._named = named

    def _request(self) -> RunWfRequest:
        variables = inputs_of_call(self._workflow, self._positional, self._named)
        if has_records(self._workflow):
            (self._latest_inputs()).adapt(variables)
        return RunWfRequest(wf_spec_name=self._workflow.name, id=new_id(self.key), variables=variables)

    def _latest_inputs(self) -> Receiver:
        connection, request = self._connection, GetLatestWfSpecRequest(name=self._workflow.name)
        known: Receiver | None = connection.recent.get(self._workflow)
        if known is None:
            latest = connection.read(connection.rpcs.GetLatestWfSpec, request)  # a start needs no right to read
            connection.recent.put(self._workflow, known := Receiver.of_inputs(self._workflow, latest or WfSpec()))
        return known

    def _corrected(self, request: RunWfRequest, rejection: ClientError) -> RunWfRequest:
        if not isinstance(rejection, NotFound):
            raise rejection
        advice = f"Deploy it with `lh deploy FILE` or `littlehorse.durable.deploy({self._workflow.__name__})`"
        raise NotFound(f"{rejection.message.rstrip('.')}. {advice}") from rejection.__cause__


class NamedStart(PreparedStart[Any]):
    """The start of a workflow that is given by its name, so that the types of its inputs are unknown."""

    def __init__(self, connection: Connection, key: Key | None, workflow: str, inputs: Mapping[str, Any]) -> None:
        super().__init__(connection, key, Any)
        self._workflow = workflow
        self._inputs = inputs

    def _request(self) -> RunWfRequest:
        return RunWfRequest(wf_spec_name=self._workflow, id=new_id(self.key), variables=to_request_values(self._inputs))

    def _corrected(self, request: RunWfRequest, rejection: ClientError) -> RunWfRequest:
        """Converts lists and dicts to the declared types."""
        if not isinstance(rejection, InvalidRequest):
            raise rejection
        latest = GetLatestWfSpecRequest(name=self._workflow)
        wf_spec = self._connection.call(self._connection.rpcs.GetLatestWfSpec, latest)
        declared = inputs_as_declared(self._inputs, wf_spec)
        if declared == dict(request.variables):
            raise rejection
        _require_unchanged(request, self._request())
        return RunWfRequest(wf_spec_name=self._workflow, id=request.id, variables=declared)


class JobStart(PreparedStart[Any]):
    """The start of a job."""

    def __init__(self, connection: Connection, registry: JobRegistry, job_call: JobCall) -> None:
        super().__init__(connection, job_call.options.get("key"), job_call.result_type)
        self._registry = registry
        self._call = job_call

    def _request(self) -> RunWfRequest:
        request = self._registry.prepare_from_cache(self._call)
        if request is None:
            request = self._connection.fetch_with(lambda call: self._registry.prepare(self._call, call))
        request.id = new_id(self.key)
        return request

    def _corrected(self, request: RunWfRequest, rejection: ClientError) -> RunWfRequest:
        """Reads the definitions again: they may have been deleted, and registered again."""
        self._registry.forget(self._call.name)
        corrected = self._request()
        _require_unchanged(request, corrected)
        corrected.id = request.id
        return corrected

    def _is_own_workflow(self, name: str, request: RunWfRequest) -> bool:
        return is_job_workflow(name, self._call.name)
