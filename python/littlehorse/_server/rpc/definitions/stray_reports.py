"""Tells the trust report of a stray worker from the reports of an application's own workers (03/E-5463).

It compares key ids instead of key proofs. Workers before 0.4 send only ids, and after a key was lost,
`lh workflows sign` makes the id of the new key known before any deployment proves that key.
"""

from __future__ import annotations

from littlehorse._connection.admin.workflow_code_pb2 import PutWorkerTrustRequest, WfSpecCode
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind
from littlehorse._server.permissions import may_serve_application
from littlehorse._server.rpc.definitions.applications import has_keys
from littlehorse._server.rpc.definitions.ownership import owner_of
from littlehorse._server.services import Services


def is_stray_report(services: Services, call: Call, request: PutWorkerTrustRequest, latest: WfSpecCode) -> bool:
    """Returns whether a worker lacks the key that signed the `latest` version last, although other workers have it."""
    if not latest.signatures or (key_id := latest.signatures[-1].key_id) in request.trust.key_ids:
        return False
    owner = owner_of(services, call, "workflow", request.name)
    if not owner or not has_keys(services, call, owner) or may_serve_application(services, call, owner):
        return False
    versions = services.definitions.versions(Kind.WF_SPEC_CODE, call.tenant, request.name)
    codes = (WfSpecCode.FromString(version.value) for version in reversed(versions))
    reports = (report for code in codes for report in (code.workers, code.stray_worker))
    return any(report.has_code_key and key_id in report.key_ids for report in reports)
