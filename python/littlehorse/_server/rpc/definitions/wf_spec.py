"""The RPCs that store, read and delete WfSpecs (02 sections 9 to 11, 15), and those that list what they call."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import groupby

from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.admin.admin_pb2 import ListChildWorkflowsRequest, ListChildWorkflowsResponse
from littlehorse._connection.admin.definition_owners_pb2 import (
    ListWorkflowCallsRequest,
    ListWorkflowCallsResponse,
    Ownership,
    Release,
)
from littlehorse._definitions.spec_extensions import COMPUTING_TASK, is_resumable
from littlehorse._definitions.spec_schemas import REVEALING, schemas_of
from littlehorse._definitions.workflow_release import is_outdated, release_of, set_release
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange, StoredDefinition, required
from littlehorse._server.errors import Code, RpcError, missing, not_found
from littlehorse._server.internal.check_pb2 import CheckedWfSpec
from littlehorse._server.rpc.definitions.deployment import deploy
from littlehorse._server.rpc.definitions.deployment_history import DeploymentHistory
from littlehorse._server.rpc.definitions.ownership import owner_of, require_owner
from littlehorse._server.rpc.definitions.releases import ReleaseEntry
from littlehorse._server.rpc.definitions.store_definition import (
    check,
    delete_definition,
)
from littlehorse._server.search.definition_lookup import resolve
from littlehorse._server.search.paging import by_name, limit_of, start_of
from littlehorse._server.services import Services
from littlehorse.model import (
    DeleteWfSpecRequest,
    GetLatestWfSpecRequest,
    PutWfSpecRequest,
    SearchWfSpecRequest,
    WfSpec,
    WfSpecId,
    WfSpecIdList,
)
from littlehorse.shard.scan import Position, encode_position


def put(
    services: Services,
    call: Call,
    request: PutWfSpecRequest,
    extend: Callable[[MetadataChange[WfSpec]], None] = lambda _: None,
    application: str = "",
    keeps_callers: bool = False,
    digest: bytes = b"",
) -> WfSpec:
    """Stores a new version by the rules of 02 sections 10 and 11, or returns the latest one if nothing changed
    (02/V-2) or if it belongs to a newer release (02/V-8). `extend` may add to the change.

    `keeps_callers` says that the deployment has checked the callers of earlier revisions itself, so that only the
    latest revision is compared (02/E-5440). If a later deployment has replaced the code with this `digest`, nothing is
    stored either (02/E-5404).
    """
    release = release_of(request)

    def check_as(release: int | None) -> CheckedWfSpec:
        """Gives `request` this release, and returns the version that it would become."""
        set_release(request, release)
        return CheckedWfSpec.FromString(check(services, call, "PutWfSpec", request))

    def evaluate(latest: WfSpec | None) -> MetadataChange[WfSpec]:
        """Returns the change that stores a new version, or a change without writes if none is needed."""
        # A new release without changes gets no new version, unless the stored one has a number that no longer counts.
        if latest is not None and release_of(latest) != release and not is_outdated(release, latest):
            checked = check_as(release_of(latest))
            if checked.unchanged:
                return MetadataChange(checked.wf_spec)
        checked = check_as(release)
        change = MetadataChange(checked.wf_spec)
        if not checked.unchanged:
            number = checked.wf_spec.id
            if number.revision and _breaks_callers(services, call, checked.wf_spec, keeps_callers):
                number.major_version, number.revision = number.major_version + 1, 0
            key = services.definitions.key(
                Kind.WF_SPEC, call.tenant, number.name, number.major_version, number.revision
            )
            change.put(key, checked.wf_spec.SerializeToString(deterministic=True), seen=None)
            for entry in checked.seen:
                change.expects.setdefault(entry.key, entry.version)
        return change

    def extended() -> MetadataChange[WfSpec]:
        """Returns the whole change: the result of `evaluate` and `extend`, with the owner's check and the release."""
        entry = ReleaseEntry(services, call, "workflow", request.name, application)
        latest = resolve(services, call, request.name, None, None)
        if latest is not None and release is not None and (entry.highest or 0) > release:
            set_release(latest, entry.highest)  # tells the client which release is in force
            return MetadataChange(latest)
        if latest is not None and (release or 0) <= (entry.highest or 0):
            _refuse_earlier_sdk(request, latest)
        history = DeploymentHistory(services, call, Release(kind="workflow", name=request.name, digest=digest))
        if latest is not None and history.is_replaced:
            return MetadataChange(latest)
        extend(change := evaluate(latest))
        history.expect(change)
        if change.writes:
            deployed = Ownership(kind="workflow", name=request.name, application=application)
            require_owner(services, call, deployed, change)
        if owner_of(services, call, "workflow", request.name) in ("", application):
            entry.record(entry.highest if release is None else release, change)
        return change

    stored = deploy(services, extended)
    services.child_workflows.expire(call.tenant, request.name)
    return stored


def _refuse_earlier_sdk(request: PutWfSpecRequest, latest: WfSpec) -> None:
    """Keeps a restarting worker of 0.5.0 from undoing an upgrade. It cannot be told that its code is superseded."""
    if is_resumable(request) and REVEALING in schemas_of(latest) and REVEALING not in schemas_of(request):
        raise RpcError(
            Code.FAILED_PRECONDITION,
            f"The workflow {request.name} was deployed with a later release of LittleHorse, and this deployment would "
            "undo that. Upgrade this program, or start its worker without --deploy. To go back on purpose, set a "
            "higher LHC_WORKFLOW_RELEASE.",
        )


def _breaks_callers(services: Services, call: Call, new: WfSpec, keeps_callers: bool) -> bool:
    """Returns whether the parents of an earlier revision could not use a Python workflow (02/E-1310)."""
    if not (schemas := schemas_of(new)):
        return False
    from littlehorse._definitions.compatibility import breaks_callers  # slow to import

    stored = services.definitions.versions(Kind.WF_SPEC, call.tenant, new.id.name)
    if keeps_callers:  # the deployment has compared the callers of the earlier revisions themselves
        stored = stored[-1:]
    revisions = (WfSpec.FromString(it.value) for it in stored if it.numbers[0] == new.id.major_version)
    return any(breaks_callers(schemas_of(each), schemas, adapts_result=keeps_callers) for each in revisions)


def get(services: Services, call: Call, request: WfSpecId) -> WfSpec:
    """The WfSpec of exactly this version (unset = 0.0), or NOT_FOUND (02/V-7)."""
    stored = services.definitions.get(Kind.WF_SPEC, call.tenant, request.name, request.major_version, request.revision)
    absent = missing("WfSpec", request.name, f"version {request.major_version}.{request.revision}")
    return _public(required(stored, absent))


def get_latest(services: Services, call: Call, request: GetLatestWfSpecRequest) -> WfSpec:
    """Returns the highest version of a name, or of one of its major versions; NOT_FOUND if there is none (02/V-7)."""
    major = request.major_version if request.HasField("major_version") else None
    stored = services.definitions.latest(Kind.WF_SPEC, call.tenant, request.name, major)
    return _public(required(stored, missing("WfSpec", request.name, "" if major is None else f"major version {major}")))


def _public(stored: StoredDefinition) -> WfSpec:
    """Returns a WfSpec without the defaults of the masked parameters of a Python workflow (03/E-1370)."""
    spec = WfSpec.FromString(stored.value)
    if is_resumable(spec):
        for each in (*spec.thread_specs[spec.entrypoint_thread_name].variable_defs, *spec.frozen_variables):
            if each.var_def.type_def.masked and each.var_def.HasField("default_value"):
                each.var_def.default_value.Clear()
    return spec


def search(services: Services, call: Call, request: SearchWfSpecRequest) -> WfSpecIdList:
    """Returns the ids of WfSpecs by `name`, `prefix` or `task_def_name`; an empty criterion means all (02/S-1 to
    S-5)."""
    if request.task_def_name:
        return _search_by_task_def(services, call, request)
    page, bookmark = by_name(request, services, Kind.WF_SPEC, call.tenant, name=request.name, prefix=request.prefix)
    return WfSpecIdList(results=[_id_of(stored) for stored in page], bookmark=bookmark)


def list_children(services: Services, call: Call, request: ListChildWorkflowsRequest) -> ListChildWorkflowsResponse:
    """Returns the children that any stored version of the workflows starts, at any depth (04/TW-82)."""
    response, seen = ListChildWorkflowsResponse(), set(request.workflows)
    pending = list(seen)
    while pending:
        workflow = pending.pop()
        if children := _own_children(services, call, workflow):
            response.children[workflow].names.extend(sorted(children))
            pending += children - seen
            seen |= children
    for child in sorted(seen.difference(request.workflows)):
        versions = [
            WfSpec.FromString(it.value) for it in services.definitions.versions(Kind.WF_SPEC, call.tenant, child)
        ]
        with_steps = [it for it in versions if f"{child}-{COMPUTING_TASK}" in _static_task_defs(it)]
        if with_steps and all(map(is_resumable, with_steps)):
            response.resumable.append(child)
    return response


def _own_children(services: Services, call: Call, workflow: str) -> set[str]:
    """Returns the children of a workflow, without those that the workers of another application serve."""
    children = services.child_workflows.of(services.definitions, call.tenant, workflow)
    own = ("", owner_of(services, call, "workflow", workflow)) if children else ()
    return {child for child in children if owner_of(services, call, "workflow", child) in own}


def list_calls(services: Services, call: Call, _request: ListWorkflowCallsRequest) -> ListWorkflowCallsResponse:
    """Returns what the latest version of each workflow calls (02/E-4203)."""
    response = ListWorkflowCallsResponse()
    for _, versions in groupby(services.definitions.all(Kind.WF_SPEC, call.tenant), lambda stored: stored.name):
        spec = WfSpec.FromString(max(versions, key=lambda stored: stored.numbers).value)
        nodes = [node for thread in spec.thread_specs.values() for node in thread.nodes.values()]
        starts = (node.run_child_wf for node in nodes)
        children = {start.wf_spec_name or start.wf_spec_var.literal_value.str for start in starts}
        events = {
            node.throw_event.event_def_id.name or node.external_event.external_event_def_id.name for node in nodes
        }
        response.workflows.add(
            id=spec.id,
            tasks=sorted(set(_static_task_defs(spec))),
            children=sorted(children - {""}),
            events=sorted(events - {""}),
        )
    return response


def delete(services: Services, call: Call, request: DeleteWfSpecRequest) -> Empty:
    """Deletes one version (unset = 0.0), even while WfRuns use it; NOT_FOUND if absent (02/D-1, D-2)."""
    id = request.id
    absent = not_found(f"Couldn't find provided WfSpec '{id.name}' version {id.major_version}.{id.revision}.")
    delete_definition(services, call, Kind.WF_SPEC, id.name, id.major_version, id.revision, absent=absent)
    services.child_workflows.expire(call.tenant, id.name)
    return Empty()


def _search_by_task_def(services: Services, call: Call, request: SearchWfSpecRequest) -> WfSpecIdList:
    """Returns the versions with a TASK node that names the TaskDef statically, by creation time, then id (02/S-4)."""
    limit, start = limit_of(request), start_of(request)
    found: list[tuple[Position, WfSpecId]] = []
    for stored in services.definitions.all(Kind.WF_SPEC, call.tenant):
        wf_spec = WfSpec.FromString(stored.value)
        if request.task_def_name in _static_task_defs(wf_spec):
            text = f"{stored.name}/{stored.numbers[0]:010}/{stored.numbers[1]:010}"
            found.append((Position(wf_spec.created_at.ToMilliseconds(), text.encode()), wf_spec.id))
    ordered = sorted((entry for entry in found if start is None or entry[0] >= start), key=lambda entry: entry[0])
    bookmark = encode_position(ordered[limit][0]) if len(ordered) > limit else None
    return WfSpecIdList(results=[number for _, number in ordered[:limit]], bookmark=bookmark)


def _static_task_defs(wf_spec: WfSpec) -> Iterator[str]:
    for thread in wf_spec.thread_specs.values():
        for node in thread.nodes.values():
            if node.WhichOneof("node") == "task" and node.task.HasField("task_def_id"):
                yield node.task.task_def_id.name


def _id_of(stored: StoredDefinition) -> WfSpecId:
    return WfSpecId(name=stored.name, major_version=stored.numbers[0], revision=stored.numbers[1])
