"""The RPCs for the frozen code of Python workflows, its signatures, and what workers trust (03/E-1123, E-1124).

The server does not read the code. It is metadata of its own, which no run shard stores.
"""

from __future__ import annotations

from typing import Any

from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.admin.workflow_code_pb2 import (
    CodeSignature,
    ListWfSpecCodeRequest,
    ListWfSpecCodeResponse,
    PutWfSpecWithCodeRequest,
    PutWorkerTrustRequest,
    SignWfSpecCodeRequest,
    WfSpecCode,
)
from littlehorse._definitions.spec_extensions import activation_header, is_resumable, needs_worker
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange, StoredDefinition, required
from littlehorse._server.errors import RpcError, invalid, not_found
from littlehorse._server.permissions import ANONYMOUS, may_deploy_application, may_deploy_code
from littlehorse._server.rpc.definitions import wf_spec
from littlehorse._server.rpc.definitions.applications import require_admission
from littlehorse._server.rpc.definitions.ownership import owner_of
from littlehorse._server.rpc.definitions.stray_reports import is_stray_report
from littlehorse._server.services import Services
from littlehorse.model import WfSpec, WfSpecId

BUNDLE_BYTES_MAX = 2 << 20
"""Maximum size of the compressed code. Every server has the code of all versions in memory."""

SIGNATURES_MAX = 32
"""Number of the latest signatures that a version keeps. Each key that deploys it adds one."""

SIGNATURE_BYTES_MAX = 64

DIFFERENCE_CHARACTERS_MAX = 1_000
"""Length of the list of globals that a version keeps from a worker's report. A message shows it."""


def put(services: Services, call: Call, request: PutWfSpecWithCodeRequest) -> WfSpec:
    """Stores a version like PutWfSpec, and its code in the same write."""
    require_admission(services, call, request.application, request.key_proofs)
    has_no_code = not request.HasField("code") and not is_resumable(request.wf_spec)
    if (request.application or request.digest) and has_no_code and request.name == request.wf_spec.name:
        return wf_spec.put(services, call, request.wf_spec, application=request.application, digest=request.digest)
    _check(request)

    def add_code(change: MetadataChange[WfSpec]) -> None:
        id, is_new = change.response.id, bool(change.writes)
        stored = _find(services, call, Kind.WF_SPEC_CODE, id)
        if not is_new:
            version = _find(services, call, Kind.WF_SPEC, id)
            if version is None:
                change.is_stale = True
                return
            change.expects[version.key] = version.version
        code = WfSpecCode.FromString(stored.value if stored and not is_new else b"")
        _merge(code, request.code, call.principal if _is_trusted(services, call, id.name) else "", is_new)
        if (value := code.SerializeToString(deterministic=True)) != (stored and stored.value):
            key = services.definitions.key(Kind.WF_SPEC_CODE, call.tenant, id.name, id.major_version, id.revision)
            change.put(key, value, stored)

    return wf_spec.put(
        services, call, request.wf_spec, add_code, request.application, request.keeps_callers, request.digest
    )


def _is_trusted(services: Services, call: Call, workflow: str) -> bool:
    """Returns whether the caller has the right `code`, which the right to deploy the owner of a workflow includes."""
    if may_deploy_code(services, call, workflow):
        return True
    owner = "" if call.principal == ANONYMOUS else owner_of(services, call, "workflow", workflow)
    return bool(owner) and may_deploy_application(services, call, owner)


def _check(request: PutWfSpecWithCodeRequest) -> None:
    if request.name != request.wf_spec.name or not is_resumable(request.wf_spec):
        raise invalid("wf_spec must be a resumable WfSpec with the name of the request.")
    if not 0 < (size := len(request.code.bundle)) <= BUNDLE_BYTES_MAX:
        raise invalid(
            f"The code and the constants of WfSpec '{request.name}' take {size:,} bytes; they can take 1 to "
            f"{BUNDLE_BYTES_MAX:,}. Let a task read large tables."
        )
    if len(request.code.signatures) > 1 or any(map(_is_too_long, request.code.signatures)):
        raise invalid(f"The code can have one signature of at most {SIGNATURE_BYTES_MAX} bytes.")


def _is_too_long(signature: CodeSignature) -> bool:
    return max(len(signature.value), len(signature.key_id)) > SIGNATURE_BYTES_MAX


def _merge(code: WfSpecCode, given: WfSpecCode, deployer: str, is_new: bool) -> None:
    """Updates the code of a version. `deployer` is empty if the caller lacks the right to deploy code.

    Such a caller cannot replace a bundle that a principal with this right has stored.
    """
    if deployer or not code.deployer:
        code.bundle, code.deployer = given.bundle, deployer
    for signature in given.signatures:
        _add_signature(code, signature, is_late=not is_new)


def _add_signature(code: WfSpecCode, signature: CodeSignature, is_late: bool) -> None:
    for known in code.signatures:
        if known.value == signature.value:
            known.key_id = known.key_id or signature.key_id
            return
    code.signatures.add(
        value=signature.value, key_id=signature.key_id, adopts_runs=signature.adopts_runs, is_late=is_late
    )
    del code.signatures[:-SIGNATURES_MAX]


def sign(services: Services, call: Call, request: SignWfSpecCodeRequest) -> Empty:
    """Adds a signature to the code of a version (03/E-2452). Only workers can tell whether it is valid."""
    if not request.signature.value or _is_too_long(request.signature):
        raise invalid(f"A signature has 1 to {SIGNATURE_BYTES_MAX} bytes.")

    def evaluate() -> MetadataChange[Empty]:
        stored = required(_find(services, call, Kind.WF_SPEC_CODE, request.wf_spec_id), _absent(request.wf_spec_id))
        code = WfSpecCode.FromString(stored.value)
        _add_signature(code, request.signature, is_late=True)
        change = MetadataChange(Empty())
        _put_if_changed(change, code, stored)
        return change

    return services.definitions.change(evaluate)


def put_worker_trust(services: Services, call: Call, request: PutWorkerTrustRequest) -> ListWfSpecCodeResponse:
    """Stores a worker's report with the latest version, and returns that version if it needs workers (03/E-2451)."""
    key_ids = request.trust.key_ids
    if len(key_ids) > SIGNATURES_MAX or any(len(key_id) > SIGNATURE_BYTES_MAX for key_id in key_ids):
        raise invalid(f"A worker can report {SIGNATURES_MAX} keys with ids of at most {SIGNATURE_BYTES_MAX} bytes.")

    def evaluate() -> MetadataChange[ListWfSpecCodeResponse]:
        change = MetadataChange(ListWfSpecCodeResponse())
        latest = services.definitions.latest(Kind.WF_SPEC, call.tenant, request.name)
        spec = WfSpec.FromString(latest.value if latest else b"")
        stored = _find(services, call, Kind.WF_SPEC_CODE, spec.id) if latest else None
        if stored is None:
            return change
        code = WfSpecCode.FromString(stored.value)
        were_keyless = code.HasField("workers") and (code.workers.were_keyless or not code.workers.has_code_key)
        report = code.stray_worker if is_stray_report(services, call, request, code) else code.workers
        report.CopyFrom(request.trust)
        report.difference = request.trust.difference[:DIFFERENCE_CHARACTERS_MAX]
        report.were_keyless = were_keyless and request.trust.has_code_key
        _put_if_changed(change, code, stored)
        if needs_worker(spec):
            code.ClearField("bundle")
            change.response.versions.add(id=spec.id, header=activation_header(spec), code=code)
        return change

    return services.definitions.change(evaluate)


def _put_if_changed(change: MetadataChange[Any], code: WfSpecCode, stored: StoredDefinition) -> None:
    value = code.SerializeToString(deterministic=True)
    if value != stored.value:
        change.put(stored.key, value, stored)


def _absent(id: WfSpecId) -> RpcError:
    return not_found(f"Couldn't find code of WfSpec '{id.name}' version {id.major_version}.{id.revision}.")


def get(services: Services, call: Call, request: WfSpecId) -> WfSpecCode:
    """Returns the code of exactly this version, or NOT_FOUND."""
    return WfSpecCode.FromString(required(_find(services, call, Kind.WF_SPEC_CODE, request), _absent(request)).value)


def list_all(services: Services, call: Call, request: ListWfSpecCodeRequest) -> ListWfSpecCodeResponse:
    """Returns the deployers and signatures of the resumable versions of a workflow."""
    response = ListWfSpecCodeResponse()
    for stored in services.definitions.versions(Kind.WF_SPEC, call.tenant, request.name):
        if is_resumable(spec := WfSpec.FromString(stored.value)):
            version = response.versions.add(id=spec.id, header=activation_header(spec))
            if (code := _find(services, call, Kind.WF_SPEC_CODE, spec.id)) is not None:
                version.code.ParseFromString(code.value)
                version.code.ClearField("bundle")
    return response


def _find(services: Services, call: Call, kind: Kind, id: WfSpecId) -> StoredDefinition | None:
    return services.definitions.get(kind, call.tenant, id.name, id.major_version, id.revision)
