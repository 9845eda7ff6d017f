"""ClaimDefinitions, TransferDefinition and ListOwners: which application owns a definition (02/E-4200 to E-4202).

An owner is metadata of its own, so that a name can be claimed before it is defined.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cached_property
from typing import get_args

from littlehorse._connection.admin.admin_pb2 import Limit
from littlehorse._connection.admin.definition_owners_pb2 import (
    ClaimDefinitionsRequest,
    ClaimDefinitionsResponse,
    ListOwnersRequest,
    ListOwnersResponse,
    Ownership,
    Release,
)
from littlehorse._connection.admin.owners import OwnedKind, companions, taken_text
from littlehorse._definitions.limit_numbers import is_pause, subjects_of
from littlehorse._definitions.spec_extensions import COMPUTING_TASK
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange, StoredDefinition, check_name
from littlehorse._server.errors import Code, RpcError, invalid, not_found
from littlehorse._server.permissions import has_grant, may_deploy_application
from littlehorse._server.rpc.definitions import applications
from littlehorse._server.rpc.definitions.adoption import Adoption
from littlehorse._server.rpc.definitions.deployment_history import forget_deployments
from littlehorse._server.search.schedules import stored_schedules
from littlehorse._server.services import Services
from littlehorse.model import DeleteScheduledWfRunRequest, PutTaskDefRequest, PutWfSpecRequest

CLAIMS_MAX = 10_000
"""Most definitions in one claim. They are written together."""

_STORED_AS = {"task": Kind.TASK_DEF, "workflow": Kind.WF_SPEC, "limit": Kind.LIMIT}


def _entry(services: Services, call: Call, kind: str, name: str) -> StoredDefinition | None:
    return services.definitions.get(Kind.OWNERSHIP, call.tenant, f"{kind}/{name}")


def _key(services: Services, call: Call, kind: str, name: str) -> bytes:
    return services.definitions.key(Kind.OWNERSHIP, call.tenant, f"{kind}/{name}")


def owner_of[Response](
    services: Services, call: Call, kind: str, name: str, change: MetadataChange[Response] | None = None
) -> str:
    """Returns the application of a definition; empty if it has none.

    If a `change` is given, it becomes valid only while the owner stays the same.
    """
    stored = _entry(services, call, kind, name)
    if change is not None:
        change.expects.setdefault(_key(services, call, kind, name), stored.version if stored else 0)
    return Ownership.FromString(stored.value).application if stored else ""


def require_owner[Response](
    services: Services, call: Call, deployed: Ownership, change: MetadataChange[Response]
) -> None:
    """Raises FAILED_PRECONDITION if a definition belongs to another application than the one that deploys it."""
    owner = owner_of(services, call, deployed.kind, deployed.name, change)
    if owner not in ("", deployed.application):
        raise RpcError(Code.FAILED_PRECONDITION, taken_text(deployed.kind, deployed.name, owner))


class DefinitionNames:
    """Tells which definitions exist, and whether the caller may change them without the rights of an application."""

    def __init__(self, services: Services, call: Call) -> None:
        self._services = services
        self._call = call

    @cached_property
    def _schedules(self) -> set[str]:
        return {row.schedule.id.id for row in stored_schedules(self._services, self._call.tenant, "", is_exact=True)}

    def exists(self, kind: str, name: str) -> bool:
        """Returns whether a definition is stored."""
        if kind == "schedule":
            return name in self._schedules
        return self._services.definitions.latest(_STORED_AS[kind], self._call.tenant, name) is not None

    def may_change(self, kind: str, name: str) -> bool:
        """Returns whether the caller has the right to change a definition."""
        services, call = self._services, self._call
        if kind == "task":
            return has_grant(services, call, "PutTaskDef", PutTaskDefRequest(name=name))
        if kind == "workflow":
            return has_grant(services, call, "PutWfSpec", PutWfSpecRequest(name=name))
        if kind == "schedule":
            return has_grant(services, call, "DeleteScheduledWfRun", DeleteScheduledWfRunRequest(id={"id": name}))
        stored = services.definitions.get(Kind.LIMIT, call.tenant, name)
        limit = Limit.FromString(stored.value if stored else b"")
        return all(self.may_change(*subject) for subject in subjects_of(limit))


def _check(definitions: Iterable[Ownership]) -> None:
    for definition in definitions:
        if definition.kind not in get_args(OwnedKind):
            raise invalid(f"{definition.kind[:100]!r} is not one of the kinds {', '.join(get_args(OwnedKind))}.")
        # ACLs are derived from these names, and an empty name or a slash would give them another meaning.
        has_slash = "/" in definition.name and definition.kind != "schedule"
        if definition.name in ("", COMPUTING_TASK) or has_slash or is_pause(definition.name):
            raise invalid(f"No application can own a {definition.kind} with the name {definition.name[:100]!r}.")


def _denied(action: str, advice: str) -> RpcError:
    return RpcError(Code.PERMISSION_DENIED, f"Missing permissions to {action}. {advice}")


def _to_grant(application: str) -> str:
    return f"An admin can grant them with `lh applications grant {application} --deployer PRINCIPAL`."


def claim(services: Services, call: Call, request: ClaimDefinitionsRequest) -> ClaimDefinitionsResponse:
    """Makes an application the owner of all these definitions, or of none (02/E-4200).

    The right to deploy the application covers only unused names, so that it cannot take other programs' definitions.
    """
    application = request.application
    is_deployer = may_deploy_application(services, call, application)
    if len(request.definitions) > CLAIMS_MAX:
        raise invalid(f"One deployment can have {CLAIMS_MAX:,} definitions.")
    names = DefinitionNames(services, call)
    if not is_deployer:
        # A new limit has no subject yet. PutLimit requires the right for it.
        needed = [it for it in request.definitions if it.kind != "limit" or names.exists(it.kind, it.name)]
        # A request without such definitions still needs a right: that to change a task without a name.
        for definition in needed or [Ownership(kind="task")]:
            if not names.may_change(definition.kind, definition.name):
                raise _denied(f"deploy the {definition.kind} {definition.name}", _to_grant(application))
    check_name(application, "new application")
    _check(request.definitions)
    applications.require_admission(services, call, application, request.key_proofs)
    workflows = {definition.name for definition in request.definitions if definition.kind == "workflow"}
    adoption = Adoption(services, call, application, workflows)

    def require_unused(kind: str, name: str, change: MetadataChange[ClaimDefinitionsResponse]) -> None:
        require_owner(services, call, Ownership(kind=kind, name=name, application=application), change)
        is_unowned = not owner_of(services, call, kind, name)
        if is_unowned and names.exists(kind, name) and not names.may_change(kind, name):
            action = f"adopt the {kind} {name}, which exists without an application"
            raise _denied(action, f"If it belongs to {application}, let an admin deploy it once.")

    def evaluate() -> MetadataChange[ClaimDefinitionsResponse]:
        change = MetadataChange(ClaimDefinitionsResponse())
        for kind, name in sorted({(definition.kind, definition.name) for definition in request.definitions}):
            if owner_of(services, call, kind, name, change) == application:
                continue
            for covered in ((kind, name), *companions(kind, name)):
                require_unused(*covered, change)
            owned = Ownership(kind=kind, name=name, application=application)
            if names.exists(kind, name):
                adoption.check(kind, name)
                change.response.adopted.append(owned)
            if not request.is_dry:
                change.put(_key(services, call, kind, name), owned.SerializeToString(), seen=None)
        if not request.is_dry:
            applications.record_keys(services, call, application, request.key_proofs, change)
        return change

    return services.definitions.change_unread(evaluate)


def transfer(services: Services, call: Call, request: Ownership) -> Ownership:
    """Gives a definition to another application, or to none, and returns it with its former owner (02/E-4202)."""
    kind, name = request.kind, request.name
    names = DefinitionNames(services, call)

    def evaluate() -> MetadataChange[Ownership]:
        change = MetadataChange(Ownership(kind=kind, name=name))
        owner = change.response.application = owner_of(services, call, kind, name, change)
        if not (owner and may_deploy_application(services, call, owner)) and not names.may_change(kind, name):
            raise _denied(f"transfer the {kind} {name}", "Ask its owner or an admin.")
        _check([request])
        if not owner and not names.exists(kind, name):
            raise not_found(f"Couldn't find the {kind} {name[:100]!r}.")
        if request.application:
            check_name(request.application, "new application")
            for other_kind, other in companions(kind, name):
                companion = Ownership(kind=other_kind, name=other, application=request.application)
                require_owner(services, call, companion, change)
        if owner != request.application:
            value = request.SerializeToString() if request.application else None
            change.writes.append((_key(services, call, kind, name), value))
            _forget_if_last(services, call, owner, change)
        return change

    return services.definitions.change_unread(evaluate)


def _forget_if_last(services: Services, call: Call, application: str, change: MetadataChange[Ownership]) -> None:
    """Ends an application that loses its last definition, so that its keys and its release bind no successor."""
    stored = (Ownership.FromString(entry.value) for entry in services.definitions.all(Kind.OWNERSHIP, call.tenant))
    if application and sum(owned.application == application for owned in stored) == 1:
        for kind, name in ((Kind.APPLICATION, application), (Kind.RELEASE, f"application/{application}")):
            if (entry := services.definitions.get(kind, call.tenant, name)) is not None:
                change.delete(entry)
        forget_deployments(services, call, "application", application, change)


def list_all(services: Services, call: Call, _request: ListOwnersRequest) -> ListOwnersResponse:
    """Returns the definitions that have an owner, and what the server remembers of their applications."""
    _check(())
    stored = services.definitions.all(Kind.OWNERSHIP, call.tenant)
    releases = (Release.FromString(entry.value) for entry in services.definitions.all(Kind.RELEASE, call.tenant))
    return ListOwnersResponse(
        definitions=[Ownership.FromString(entry.value) for entry in stored],
        applications=applications.list_all(services, call),
        renames_results=True,  # deployments of 0.5.0 ask for it
        releases=[release for release in releases if release.kind == "application"],
    )
