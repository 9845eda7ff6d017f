"""ClaimReleases, and the highest release that has deployed each application, workflow and task (02/E-5400 to E-5402).

A release here is the number that a deployment gives its code, not a release of the server. The server remembers the
highest number, so that a program with older code cannot replace newer definitions.

A version of a workflow names only the release that has created it, which misses a later release that has changed
nothing. So workflows and applications have an entry of their own. A task has its release in its schemas, where
deployments of earlier SDKs read it.
"""

from __future__ import annotations

import json
from typing import TypeVar

from littlehorse._connection.admin.definition_owners_pb2 import (
    ClaimReleasesRequest,
    ClaimReleasesResponse,
    Ownership,
    Release,
)
from littlehorse._connection.admin.task_schema_pb2 import TaskDefSchema
from littlehorse._definitions.spec_schemas import REVEALING
from littlehorse._definitions.workflow_release import is_transferred, release_of, release_of_task
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange, check_name
from littlehorse._server.errors import Code, RpcError, invalid
from littlehorse._server.permissions import may_deploy_application
from littlehorse._server.rpc.definitions.applications import require_admission
from littlehorse._server.rpc.definitions.deployment_history import DeploymentHistory, has_early_hotfix, superseded
from littlehorse._server.rpc.definitions.ownership import CLAIMS_MAX, DefinitionNames, owner_of, require_owner
from littlehorse._server.services import Services
from littlehorse.model import WfSpec

Response = TypeVar("Response")

DIGITS_MAX = 100
"""Length of a release number. A time in nanoseconds has 19 digits."""

DIGEST_BYTES = 32


class ReleaseEntry:
    """The entry of an application or a workflow, as a deployment by `application` sees it."""

    def __init__(self, services: Services, call: Call, kind: str, name: str, application: str) -> None:
        self._services = services
        self._subject = Release(kind=kind, name=name, application=application)
        self._key = services.definitions.key(Kind.RELEASE, call.tenant, f"{kind}/{name}")
        self._stored = services.definitions.get(Kind.RELEASE, call.tenant, f"{kind}/{name}")
        self.highest = self._recorded() if kind == "application" else self._of_workflow(call.tenant)
        """None if no release counts."""

    def _recorded(self) -> int | None:
        """Returns the stored number, unless it is that of a former owner (02/E-4202)."""
        release = Release.FromString(self._stored.value if self._stored else b"")
        return (
            int(release.number) if release.number and release.application in ("", self._subject.application) else None
        )

    def _of_workflow(self, tenant: str) -> int | None:
        latest = self._services.definitions.latest(Kind.WF_SPEC, tenant, self._subject.name)
        if latest is None:
            return None
        if self._stored is not None:
            return self._recorded()
        spec = WfSpec.FromString(latest.value)  # an earlier server has stored it without an entry
        return None if is_transferred(spec, self._subject.application) else release_of(spec)

    def record(self, number: int | None, change: MetadataChange[Response]) -> None:
        """Adds the new highest release to a change, which is valid only while no other deployment records any."""
        change.expects.setdefault(self._key, self._stored.version if self._stored else 0)
        release = Release(number=str(number))
        release.MergeFrom(self._subject)
        value = None if number is None else release.SerializeToString()
        if value != (self._stored.value if self._stored else None):
            change.writes.append((self._key, value))


class TaskRelease:
    """The highest release of a task, like `ReleaseEntry`. It is stored in the task's schemas."""

    def __init__(self, services: Services, call: Call, name: str, application: str) -> None:
        self.stored = services.definitions.get(Kind.TASK_DEF_SCHEMA, call.tenant, name)
        self.highest = release_in(self.stored.value, application) if self.stored else None

    def has_later_sdk(self, given: bytes) -> bool:
        """Returns whether these schemas come from a release up to 0.5.0, and the stored ones from a later one."""
        stored = _schemas_in(self.stored.value) if self.stored else {}
        return REVEALING in stored and REVEALING not in _schemas_in(given)

    def record(self, number: int, change: MetadataChange[Response]) -> None:
        """Adds the new highest release to a change, if the task has any."""
        if self.stored is not None and self.highest not in (None, number):
            change.put(self.stored.key, with_release(self.stored.value, number), self.stored)


def _schemas_in(value: bytes) -> dict[str, object]:
    schemas = json.loads(TaskDefSchema.FromString(value).json or "{}")
    return schemas if isinstance(schemas, dict) else {}


def release_in(value: bytes, application: str) -> int | None:
    """Returns the release in a serialized TaskDefSchema, unless another application has stored it."""
    return release_of_task(_schemas_in(value), application)


def with_release(value: bytes, number: int) -> bytes:
    """Returns a serialized TaskDefSchema with another release."""
    return TaskDefSchema(json=json.dumps(_schemas_in(value) | {"release": number})).SerializeToString()


def claim(services: Services, call: Call, request: ClaimReleasesRequest) -> ClaimReleasesResponse:
    """Records all these releases, or records none and returns what is in force instead."""
    if len(request.releases) > CLAIMS_MAX:
        raise invalid(f"One deployment can have {CLAIMS_MAX:,} definitions.")
    _require_rights(services, call, request)
    for release in request.releases:
        _check(release, needs_number=not (request.records_digest or release.digest))
    for application in () if request.is_dry else {release.application for release in request.releases}:
        require_admission(services, call, application, request.key_proofs)
    if request.records_digest:
        return services.definitions.change_unread(lambda: _record_digests(services, call, request))

    def evaluate() -> MetadataChange[ClaimReleasesResponse]:
        change = MetadataChange(ClaimReleasesResponse())
        if not request.resets:
            change.response.superseded.extend(_superseded(services, call, _histories(services, call, request)))
        for release in (release for release in request.releases if release.number and release.kind != "limit"):
            kind, name, application = release.kind, release.name, release.application
            if kind != "application" and not request.is_dry:
                require_owner(services, call, Ownership(kind=kind, name=name, application=application), change)
            entry = _entry_of(services, call, release)
            is_outdated = (entry.highest or 0) > int(release.number)
            if entry.highest == int(release.number):
                is_outdated = has_early_hotfix(services, call, release)
            if is_outdated and not request.resets:
                change.response.higher.add(kind=kind, name=name, application=application, number=str(entry.highest))
            entry.record(int(release.number), change)
        is_refused = change.response.higher or change.response.superseded
        return MetadataChange(change.response) if request.is_dry or is_refused else change

    return services.definitions.change_unread(evaluate)


def _entry_of(services: Services, call: Call, release: Release) -> TaskRelease | ReleaseEntry:
    if release.kind == "task":
        return TaskRelease(services, call, release.name, release.application)
    return ReleaseEntry(services, call, release.kind, release.name, release.application)


def _histories(services: Services, call: Call, request: ClaimReleasesRequest) -> list[DeploymentHistory]:
    return [DeploymentHistory(services, call, release) for release in request.releases if release.digest]


def _superseded(services: Services, call: Call, histories: list[DeploymentHistory]) -> list[Release]:
    """Like `superseded`, but a deployment that has lost a name to another application must be refused instead."""
    replaced = superseded(histories)
    is_owner = all(owner_of(services, call, it.kind, it.name) in ("", it.application) for it in replaced)
    return replaced if is_owner else []


def _record_digests(
    services: Services, call: Call, request: ClaimReleasesRequest
) -> MetadataChange[ClaimReleasesResponse]:
    histories = _histories(services, call, request)
    replaced = [] if request.resets else _superseded(services, call, histories)
    change = MetadataChange(ClaimReleasesResponse(superseded=replaced))
    for history in () if request.is_dry or change.response.superseded else histories:
        kind, name, application = history.claimed.kind, history.claimed.name, history.claimed.application
        if kind != "application":
            require_owner(services, call, Ownership(kind=kind, name=name, application=application), change)
        # An application may deploy each of its files separately.
        history.record(change, replaces_others=kind != "application" or request.prunes)
    return change


def _check(release: Release, needs_number: bool) -> None:
    if release.digest and len(release.digest) != DIGEST_BYTES:
        raise invalid(f"The digest of a deployment has {DIGEST_BYTES} bytes.")
    if release.kind not in ("application", "task", "workflow", "limit"):
        raise invalid(f"{release.kind[:100]!r} is not one of the kinds application, task, workflow, limit.")
    is_number = release.number.isascii() and release.number.isdecimal() and len(release.number) <= DIGITS_MAX
    if not is_number and (release.number or needs_number):
        raise invalid(f"A release is a whole number of at most {DIGITS_MAX} digits.")
    if release.kind == "application":
        check_name(release.name, "new application")
        if release.name != release.application:
            raise invalid("The release of an application must have its name in both `name` and `application`.")


def _require_rights(services: Services, call: Call, request: ClaimReleasesRequest) -> None:
    """Requires the right to deploy each definition, and for an application, one of the definitions that it owns."""
    names = DefinitionNames(services, call)
    applications = {release.application for release in request.releases}
    granted = {name for name in applications if name and may_deploy_application(services, call, name)}

    def may_deploy(release: Release) -> bool:
        if release.kind in ("task", "workflow", "limit"):
            owner = release.application if request.is_dry else owner_of(services, call, release.kind, release.name)
            return owner in granted or names.may_change(release.kind, release.name)
        if release.name in granted or names.may_change("task", ""):
            return True
        stored = (Ownership.FromString(entry.value) for entry in services.definitions.all(Kind.OWNERSHIP, call.tenant))
        owned = (it for it in stored if it.application == release.name and it.kind in ("task", "workflow"))
        return any(names.may_change(definition.kind, definition.name) for definition in owned)

    for release in request.releases or [Release(kind="task")]:
        if not may_deploy(release):
            text = f"Missing permissions to deploy the {release.kind[:100]} {release.name[:100]}."
            raise RpcError(Code.PERMISSION_DENIED, text)
