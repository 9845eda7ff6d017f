"""Places, lifts and lists the legal holds of cases (07/E-8170). A case is a whole tree of runs."""

from __future__ import annotations

from littlehorse._connection.admin.legal_holds_pb2 import (
    LegalHold,
    LiftLegalHoldRequest,
    ListLegalHoldsRequest,
    PlaceLegalHoldRequest,
)
from littlehorse._connection.reads import Call
from littlehorse._connection.rpc_table import RPC
from littlehorse.model import WfRunId


def place(call: Call, request: PlaceLegalHoldRequest) -> LegalHold:
    """Places a hold on the case of a run. A repetition returns the same hold."""
    return call(RPC.PlaceLegalHold, request)


def lift(call: Call, request: LiftLegalHoldRequest) -> LegalHold:
    """Lifts the hold with the number in the request, or else the only one."""
    return call(RPC.LiftLegalHold, request)


def list_holds(call: Call, id: WfRunId | None = None) -> list[LegalHold]:
    """Returns the holds of a run's case, including the lifted ones, or else all holds in force; oldest first."""
    request, holds = ListLegalHoldsRequest(wf_run_id=id), list[LegalHold]()
    while True:
        page = call(RPC.ListLegalHolds, request)
        holds += page.holds
        if not page.bookmark:
            return holds
        request.bookmark = page.bookmark
