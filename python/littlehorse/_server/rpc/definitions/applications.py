"""CloseApplication, and the keys by which the server recognises the programs of an application (08/E-5410).

A closed application accepts only deployments that prove one of its code keys, or whose principal was granted the
application. A request has proofs of its keys, and the server stores only the digests of these proofs.

The frontend checks workers against the same entries (`frontend/caller/stray_workers.rs`).
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence

from littlehorse._connection.admin.definition_owners_pb2 import Application, CloseApplicationRequest, Ownership
from littlehorse._connection.admin.owners import APPLICATION_PREFIX
from littlehorse._connection.client_settings import CODE_KEY
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import CLUSTER_SCOPE, Kind, MetadataChange
from littlehorse._server.errors import Code, RpcError, invalid, not_found
from littlehorse._server.permissions import may_deploy_application
from littlehorse._server.services import Services
from littlehorse.model import Principal

KEYS_MAX = 32
"""Most keys of an application. It has two during a rotation."""


def _read[Response](services: Services, call: Call, name: str, change: MetadataChange[Response]) -> Application:
    """Returns an application, and makes `change` valid only while the application stays unchanged."""
    stored = services.definitions.get(Kind.APPLICATION, call.tenant, name)
    key = services.definitions.key(Kind.APPLICATION, call.tenant, name)
    change.expects.setdefault(key, stored.version if stored else 0)
    return Application.FromString(stored.value) if stored else Application(name=name)


def _write[Response](
    services: Services, call: Call, application: Application, change: MetadataChange[Response]
) -> None:
    key = services.definitions.key(Kind.APPLICATION, call.tenant, application.name)
    change.writes.append((key, application.SerializeToString()))


def _digests(key_proofs: Sequence[str]) -> list[bytes]:
    if len(key_proofs) > KEYS_MAX:
        raise invalid(f"{CODE_KEY} can list {KEYS_MAX} keys.")
    return [hashlib.sha256(proof.encode()).digest() for proof in key_proofs]


def has_keys(services: Services, call: Call, name: str) -> bool:
    """Returns whether an application was ever deployed with a code key."""
    return bool(_read(services, call, name, MetadataChange(None)).key_digests)


def require_admission(services: Services, call: Call, name: str, key_proofs: Sequence[str]) -> None:
    """Raises FAILED_PRECONDITION if an application is closed to a deployment. Being an admin does not count."""
    application = _read(services, call, name, MetadataChange(None)) if name else Application()
    has_key = any(digest in application.key_digests for digest in _digests(key_proofs))
    if application.is_closed and not has_key and not may_deploy_application(services, call, name):
        raise RpcError(
            Code.FAILED_PRECONDITION,
            f"The application {name} is closed: a deployment needs its {CODE_KEY}, or a principal from `lh "
            f"applications grant {name} --deployer`. If the key is lost, run `lh applications open {name}`.",
        )


def record_keys[Response](
    services: Services, call: Call, name: str, key_proofs: Sequence[str], change: MetadataChange[Response]
) -> None:
    """Replaces an application's keys by the keys of a deployment. A deployment without keys changes nothing."""
    if not key_proofs:
        return
    application = _read(services, call, name, change)
    digests = _digests(key_proofs)
    if list(application.key_digests) != digests:
        application.key_digests[:] = digests
        _write(services, call, application, change)


def list_all(services: Services, call: Call) -> list[Application]:
    """Returns the applications that have a key or were ever closed, without their keys."""
    stored = (Application.FromString(entry.value) for entry in services.definitions.all(Kind.APPLICATION, call.tenant))
    return [Application(name=application.name, is_closed=application.is_closed) for application in stored]


def close(services: Services, call: Call, request: CloseApplicationRequest) -> Application:
    """Closes or opens an application. Refuses to close it if no program could then serve it."""
    name = request.name
    owned = services.definitions.all(Kind.OWNERSHIP, call.tenant)
    has_definitions = any(Ownership.FromString(entry.value).application == name for entry in owned)

    def evaluate() -> MetadataChange[Application]:
        change = MetadataChange(Application(name=name, is_closed=not request.opens))
        application = _read(services, call, name, change)
        if not (has_definitions or application.is_closed):
            raise not_found(f"There is no application {name[:100]!r}.")
        if not (request.opens or application.key_digests or _has_granted_principal(services, call, name)):
            raise RpcError(
                Code.FAILED_PRECONDITION,
                f"No program could deploy or serve {name} if it were closed. First deploy it with {CODE_KEY}, or run "
                f"`lh applications grant {name}`.",
            )
        application.is_closed = not request.opens
        _write(services, call, application, change)
        return change

    return services.definitions.change_unread(evaluate)


def _has_granted_principal(services: Services, call: Call, name: str) -> bool:
    principals = (
        Principal.FromString(entry.value) for entry in services.definitions.all(Kind.PRINCIPAL, CLUSTER_SCOPE)
    )
    lists = (principal.per_tenant_acls.get(call.tenant, principal.global_acls) for principal in principals)
    return any(acl.name == APPLICATION_PREFIX + name for listed in lists for acl in listed.acls)
