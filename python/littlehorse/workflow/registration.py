"""Registers definitions with the server.

The functions use the synchronous default stub and block (spec 09 section 10).

All take a `timeout` in seconds for each request, and raise grpc.RpcError if the server rejects a request.
"""

from __future__ import annotations

import copy
import logging
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any

import grpc
from google.protobuf.message import Message

from littlehorse import lh_struct
from littlehorse._connection.rpc import Rpc
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.retention import require_failed_retention
from littlehorse._definitions.retry_policy import UNSUPPORTED_POLICY, has_extended_policy
from littlehorse._definitions.spec_extensions import PYTHON_RULES, is_resumable
from littlehorse._definitions.workflow_release import RELEASE_SETTING, is_outdated, release_of, set_release
from littlehorse._definitions.workflow_source import put_source
from littlehorse.config import LHConfig
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.external_event_pb2 import CorrelatedEventConfig
from littlehorse.model.object_id_pb2 import WfSpecId
from littlehorse.model.service_pb2 import (
    GetLatestWfSpecRequest,
    PutExternalEventDefRequest,
    PutWfSpecRequest,
    PutWorkflowEventDefRequest,
    SearchWfSpecRequest,
    StructDefCompatibilityType,
)
from littlehorse.model.type_definition_pb2 import ReturnType, TypeDefinition
from littlehorse.model.wf_spec_pb2 import Node, WfSpec
from littlehorse.worker.task_registration import register_task_def
from littlehorse.workflow.checks.contract_traps import adapt_containers, traps
from littlehorse.workflow.checks.unmasked_copies import GetDefinition, unmasked_copies
from littlehorse.workflow.expressions import to_json
from littlehorse.workflow.workflow import Workflow

if TYPE_CHECKING:
    from littlehorse.model.service_pb2_grpc import LittleHorseStub

_log = logging.getLogger("littlehorse")
_report_log = logging.getLogger(__name__)  # `lh deploy` shows warnings of this package

_VERSIONS_MAX = 10
"""Maximum number of earlier versions that are compared; each costs a call."""

_NEW_FOR = timedelta(days=1)
"""Period in which a repeated registration reports the same again. Afterwards, the version counts as intended."""

_FILLED_IN = {"run_child_wf": "major_version", "task": "timeout_seconds", "user_task": "user_task_def_version"}
"""The field that the server completes in a node of each kind."""


def create_workflow_spec(workflow: Workflow, config: LHConfig, timeout: int | None = None) -> None:
    """Registers the events that the workflow defines, then the workflow itself (PY-50).

    Logs a warning if an earlier version is in force again, a newer release stays in force, or the contract changes a
    value (PY-54). Raises ValueError if the workflow function does not build the same steps each time, or if a changed
    workflow shows a masked value or drops the digits of a number.
    """
    register_workflow(workflow, config, timeout, lambda request: config.stub().PutWfSpec(request, timeout=timeout))


def register_workflow(
    workflow: Workflow, config: LHConfig, timeout: int | None, put: Callable[[PutWfSpecRequest], WfSpec]
) -> None:
    """Does the same with `put` in place of PutWfSpec."""
    request = workflow.compile_repeatably()
    stub = config.stub()
    for external_event in workflow.external_events_to_register:
        external_event_request = external_event.to_put_external_event_def_request()
        stub.PutExternalEventDef(external_event_request, timeout=timeout)
        _log.info("Registered ExternalEventDef %s", external_event_request.name)
    for workflow_event in workflow.workflow_events_to_register:
        workflow_event_request = workflow_event.to_put_workflow_event_def_request()
        stub.PutWorkflowEventDef(workflow_event_request, timeout=timeout)
        _log.info("Registered WorkflowEventDef %s", workflow_event_request.name)
    if PYTHON_RULES not in request.thread_specs:
        _refuse_losses(stub, request, timeout)
    if _log.isEnabledFor(logging.DEBUG):
        _log.debug("Registering WfSpec %s:\n%s", workflow.name, to_json(request))
    try:
        stored = put(request)
    except grpc.RpcError as rpc_error:
        error: Any = rpc_error
        get = _definitions(stub, timeout, _raise_unless_missing)
        if error.code() is not grpc.StatusCode.INVALID_ARGUMENT or not adapt_containers(request, get):
            raise
        stored = put(request)
    _log.info("Registered WfSpec %s", workflow.name)
    if not is_outdated(workflow.release, stored):
        _store_source(workflow, config, stored.id, timeout)
        require_failed_retention(request, stored)
        if has_extended_policy(request) and not has_extended_policy(stored):
            workflow.warn(f"Workflow {workflow.name}: {UNSUPPORTED_POLICY}")
    _report_registration(stub, workflow.release, stored, timeout)
    _report_surprises(stub, workflow, stored, timeout)


def _store_source(workflow: Workflow, config: LHConfig, id: WfSpecId, timeout: int | None) -> None:
    """Stores the source of a version, or else its step information, which not every server can store."""
    if workflow.source is not None:
        put_source(config, id, workflow.source, timeout)
    elif isinstance(config, LHConfig):  # a stand-in for the published one has only the contract's stub
        try:
            put_source(config, id, workflow.step_information(), timeout)
        except grpc.RpcError as error:
            _report_log.info("Workflow %s is registered without the lines of its steps: %s", workflow.name, error)


def _definitions(stub: LittleHorseStub, timeout: int | None, on_error: Callable[[Any], None]) -> GetDefinition:
    """Returns a function that gets each definition once. If that fails, it calls `on_error` and returns None."""
    definitions: dict[tuple[str, bytes], Any] = {}

    def get[Request: Message, Response](rpc: Rpc[Request, Response], request: Request) -> Response | None:
        key = rpc, request.SerializeToString()
        if key not in definitions:
            try:
                definitions[key] = getattr(stub, rpc)(request, timeout=timeout)
            except grpc.RpcError as error:
                definitions[key] = None
                on_error(error)
        response: Response | None = definitions[key]
        return response

    return get


def _raise_unless_missing(error: Any) -> None:
    """Ignores a missing definition, for which the server has rejected the workflow."""
    if error.code() is not grpc.StatusCode.NOT_FOUND:
        raise error


def _raise_unless_hidden(error: Any) -> None:
    """Ignores a definition that is missing, or that the caller may not read."""
    if error.code() is not grpc.StatusCode.PERMISSION_DENIED:
        _raise_unless_missing(error)


def _refuse_losses(stub: LittleHorseStub, request: PutWfSpecRequest, timeout: int | None) -> None:
    """Raises ValueError for a step that shows a masked value or drops the digits of a number (01/MSK-3, PY-54).

    If the latest version has these very steps, a refusal would stop no run, but only the workers of that code. Their
    mistakes are logged later.
    """
    get = _definitions(stub, timeout, lambda error: _log.debug("A definition is unknown: %s", error.details()))

    def losses(wf_spec: WfSpec) -> list[str]:
        advice = "Leave it out, or pass it through a task whose result is not masked"
        shown = [f"{_shown_text(*found)}. {advice}" for found in unmasked_copies(wf_spec, get)]
        return shown + [trap.text for trap in traps(wf_spec, get) if trap.loses_digits]

    id, entrypoint = WfSpecId(name=request.name), request.entrypoint_thread_name
    found = losses(WfSpec(id=id, thread_specs=request.thread_specs, entrypoint_thread_name=entrypoint))
    latest = get(RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=request.name)) if found else None
    is_deployed = latest is not None and _steps_of(latest) == _steps_of(request) and losses(latest) == found
    if found and not is_deployed:
        raise ValueError("\n".join(f"Workflow {request.name}: {text}" for text in found))


def _steps_of(wf_spec: WfSpec | PutWfSpecRequest) -> dict[tuple[str, str], Node]:
    """Returns copies of the nodes by thread and name, without the fields that the server fills in."""
    threads = wf_spec.thread_specs.items()
    steps = {(thread, name): copy.copy(node) for thread, spec in threads for name, node in spec.nodes.items()}
    for node in steps.values():
        if (kind := node.WhichOneof("node")) in _FILLED_IN:
            getattr(node, kind).ClearField(_FILLED_IN[kind])
    return steps


def _shown_text(origin: str, place: str) -> str:
    return f"the value of the masked {origin} is shown in {place}"


def _report_surprises(stub: LittleHorseStub, workflow: Workflow, stored: WfSpec, timeout: int | None) -> None:
    """Logs a warning for each place at which readers see a masked value, or a run gets an unexpected one."""

    def warn(text: str) -> None:
        workflow.warn(f"Workflow {workflow.name}: {text}")

    get = _definitions(stub, timeout, lambda error: warn(f"not all masked values could be checked: {error.details()}"))
    for origin, place in unmasked_copies(stored, get):
        warn(_shown_text(origin, place))
    if PYTHON_RULES not in stored.thread_specs:
        get = _definitions(stub, timeout, lambda error: _report_log.info("A type is unknown: %s", error.details()))
        for trap in traps(stored, get):
            warn(trap.text)


def create_task_def(task: Callable[..., Any], name: str, config: LHConfig, timeout: int | None = None) -> None:
    """Registers a TaskDef with the inputs and the output of a function (PY-25 to PY-28).

    Raises ValueError if the function cannot be a task. If the TaskDef already exists with another signature, the
    details of the error describe the difference and what to do.
    """
    register_task_def(config.stub(), task, name, timeout)
    _log.info("TaskDef %s was created", name)


def create_external_event_def(
    name: str,
    config: LHConfig,
    timeout: int | None = None,
    correlated_event_config: CorrelatedEventConfig | None = None,
) -> None:
    """Registers an external event without a declared content type."""
    request = PutExternalEventDefRequest(name=name, correlated_event_config=correlated_event_config)
    config.stub().PutExternalEventDef(request, timeout=timeout)
    _log.info("ExternalEventDef %s was created", name)


def create_workflow_event_def(name: str, type: VariableType, config: LHConfig, timeout: int | None = None) -> None:
    """Registers a workflow event with content of a primitive type."""
    content_type = ReturnType(return_type=TypeDefinition(primitive_type=type))
    config.stub().PutWorkflowEventDef(PutWorkflowEventDefRequest(name=name, content_type=content_type), timeout=timeout)
    _log.info("WorkflowEventDef %s was created", name)


def create_struct_def(
    cls: type, config: LHConfig, allowed_updates: StructDefCompatibilityType | None = None, timeout: int | None = None
) -> None:
    """Registers the StructDef of a class; `allowed_updates` None means that an existing one must not change."""
    if allowed_updates is None:
        allowed_updates = StructDefCompatibilityType.NO_SCHEMA_UPDATES
    lh_struct.create_struct_def(cls, config, allowed_updates, timeout)


def _report_registration(stub: LittleHorseStub, release: int | None, stored: WfSpec, timeout: float | None) -> None:
    """Logs which version is in force, if it belongs to a newer release or equals an earlier version."""
    if release is not None:
        if is_outdated(release, stored):
            _report_log.warning(
                "Workflow %s: version %s of release %s stays in force, because release %s is older. "
                "To go back, register the old workflow with a higher release",
                *(stored.id.name, _number(stored.id), release_of(stored), release),
            )
        return
    if is_resumable(stored):  # the server lets such code return only on purpose (02/E-5404)
        return
    try:
        earlier = _equal_earlier_version(stub, stored, timeout)
    except grpc.RpcError as error:  # the workflow is registered; reading needs a right of its own
        _report_log.info("Workflow %s was not compared with its earlier versions: %s", stored.id.name, error)
        return
    if earlier is not None:
        _report_log.warning(
            "Workflow %s: the earlier version %s is in force again, as %s. If an old process has registered it, number "
            "the releases of your program with @workflow(release=14), Workflow(..., release=14) or %s=14: the older "
            "one is refused then",
            *(stored.id.name, _number(earlier), _number(stored.id), RELEASE_SETTING),
        )


def _number(id: WfSpecId) -> str:
    return f"{id.major_version}.{id.revision}"


def _order(id: WfSpecId) -> tuple[int, int]:
    return id.major_version, id.revision


def _equal_earlier_version(stub: LittleHorseStub, stored: WfSpec, timeout: float | None) -> WfSpecId | None:
    """Returns the newest earlier version with the same content; None for the first version or an old one."""
    is_new = datetime.now(UTC) - stored.created_at.ToDatetime(tzinfo=UTC) < _NEW_FOR
    if _order(stored.id) == (0, 0) or not is_new:
        return None
    found = stub.SearchWfSpec(SearchWfSpecRequest(name=stored.id.name), timeout=timeout).results
    earlier = sorted((id for id in found if _order(id) < _order(stored.id)), key=_order, reverse=True)
    content = _content(stored)
    same = (id for id in earlier[:_VERSIONS_MAX] if _content(stub.GetWfSpec(id, timeout=timeout)) == content)
    return next(same, None)


def _content(spec: WfSpec) -> Any:
    """Returns the WfSpec without the parts that every version has of its own."""
    content = WfSpec()
    content.CopyFrom(spec)
    set_release(content, None)
    for field in ("id", "created_at", "frozen_variables", "migration"):
        content.ClearField(field)
    return content
