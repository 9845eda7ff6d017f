"""Predicts for a dry run that signatures will refuse a skip (06/E-6513). For a real skip, the server decides."""

from __future__ import annotations

from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.admin.signed_forms_pb2 import ExportSignaturesRequest
from littlehorse._connection.reads import ABSENT_CODES, UNIMPLEMENTED, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations.rescue.planning import Plan
from littlehorse._text.run_ids import run_name


def signature_refusal(call: Call, plan: Plan) -> str:
    """Returns why the signatures in its tree refuse the plan of a skip; nothing if none that the caller sees does."""
    if not plan.failure.node_name or not _has_signature(call, plan):
        return ""
    covered = f"A signed form covers run {run_name(plan.request.wf_run_id)}, so the skip would be refused."
    if not (plan.options.override_signatures or plan.options.force):
        return f"{covered} Retry the step instead, or override the signatures."
    may_override = call(RPC.GetCallerProfile, Empty()).may_override_signatures
    return "" if may_override else f"{covered} It needs the right override-signatures."


def _has_signature(call: Call, plan: Plan) -> bool:
    root = plan.wf_run_id
    while root.HasField("parent_wf_run_id"):
        root = root.parent_wf_run_id
    page = find(
        call, RPC.ExportSignatures, ExportSignaturesRequest(wf_run_id=root, limit=1), *ABSENT_CODES, UNIMPLEMENTED
    )
    return page is not None and bool(page.signatures)
