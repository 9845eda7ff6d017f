"""Implements the RPCs that place, lift and list legal holds, and that read what they have kept (07/E-8170)."""

from __future__ import annotations

from collections.abc import Iterable

from littlehorse._connection.admin.legal_holds_pb2 import (
    LegalHold,
    LiftLegalHoldRequest,
    ListLegalHoldsRequest,
    ListLegalHoldsResponse,
    PlaceLegalHoldRequest,
    ReadHeldHistoryRequest,
    ReadHeldHistoryResponse,
)
from littlehorse._server.data_services import Call
from littlehorse._server.errors import Code, RpcError, invalid, not_found
from littlehorse._server.internal.command_pb2 import ChangeLegalHold, Command
from littlehorse._server.permissions import granting_principal
from littlehorse._server.rpc.definitions.store_definition import require_upgraded_members
from littlehorse._server.search.legal_holds import held_roots, open_case
from littlehorse._server.search.run_index import Index, open_index, page_of
from littlehorse._server.search.signatures.records import root_name
from littlehorse._server.search.tree_lookup import shards_of_tree
from littlehorse._server.services import Services
from littlehorse._text.run_ids import is_run_name, run_name
from littlehorse.model import (
    ListExternalEventsRequest,
    ListTaskRunsRequest,
    ListUserTaskRunRequest,
    WfRunId,
)
from littlehorse.shard.scan import PAGE_BYTES_MAX, InvalidPage, TimeRange, decode_position

MACHINE_VERSION = 23
REASON_BYTES_MAX = 1000
"""As for a cancellation. The index entry of a hold has its reason."""
HOLDS_MAX = 100
"""As in `legal_holds/change.rs`."""
PAGE_HOLDS = 1000
PAGE_ITEMS = 1000
COMMAND_TIMEOUT_MS = 30_000


def place(services: Services, call: Call, request: PlaceLegalHoldRequest) -> LegalHold:
    """Places a hold, unless one with this reason is in force, and returns it. NOT_FOUND if nothing is left to hold."""
    root, reason = _root_of(request.wf_run_id), _checked(request.reason)
    require_upgraded_members(services, MACHINE_VERSION, "A legal hold cannot be placed")

    def in_force() -> list[LegalHold]:
        return [hold for hold in _holds_of(services, call, root) if not hold.HasField("lifted")]

    before = in_force()
    if all(hold.placed.reason != reason for hold in before):
        if len(before) >= HOLDS_MAX:
            raise RpcError(Code.FAILED_PRECONDITION, f"The case {root} has {HOLDS_MAX} holds, which is the maximum.")
        _propose(services, call, ChangeLegalHold(root_id=root, principal=_person(call), reason=reason))
    for hold in in_force():
        if hold.placed.reason == reason:
            return hold
    raise RpcError(Code.ABORTED, f"The hold of {root} was placed, but somebody has already lifted it.")


def lift(services: Services, call: Call, request: LiftLegalHoldRequest) -> LegalHold:
    """Lifts a hold and returns it. A hold that the request names by its number may be lifted already."""
    root, reason = _root_of(request.wf_run_id), _checked(request.reason)
    if not call.profile.may_override_signatures:
        raise RpcError(Code.PERMISSION_DENIED, "Lifting a legal hold needs the right override-signatures.")
    holds = _holds_of(services, call, root)
    chosen = [it for it in holds if (it.number == request.number if request.number else not it.HasField("lifted"))]
    if len(chosen) > 1:
        numbers = ", ".join(str(hold.number) for hold in chosen)
        raise RpcError(Code.FAILED_PRECONDITION, f"The case {root} has the holds {numbers}. Give the number of one.")
    if not chosen:
        hold_text = f"hold {request.number}" if request.number else "legal hold"
        raise RpcError(Code.FAILED_PRECONDITION, f"The case {root} has no {hold_text}.")
    [hold] = chosen
    if not hold.HasField("lifted"):
        change = ChangeLegalHold(root_id=root, principal=_person(call), reason=reason, lifted_number=hold.number)
        _propose(services, call, change)
        # The case may be gone at once, so the response cannot be read from it.
        hold.lifted.CopyFrom(LegalHold.Action(principal=change.principal, reason=reason, time_ms=services.clock_ms()))
    return hold


def list_all(services: Services, call: Call, request: ListLegalHoldsRequest) -> ListLegalHoldsResponse:
    """Returns all holds of one case, or a page of the holds in force."""
    if request.HasField("wf_run_id"):
        return ListLegalHoldsResponse(holds=_holds_of(services, call, _root_of(request.wf_run_id)))
    try:
        start = decode_position(request.bookmark)
    except InvalidPage as error:
        raise invalid(str(error)) from error
    with open_index(services, call.tenant) as index:
        entries = index.entries([index.prefix(Index.LEGAL_HOLD)], TimeRange(), start)
        page = page_of(entries, PAGE_HOLDS, lambda _found, _entry: True)
    return ListLegalHoldsResponse(holds=[LegalHold.FromString(it.id) for it in page.entries], bookmark=page.bookmark)


def read_history(services: Services, call: Call, request: ReadHeldHistoryRequest) -> ReadHeldHistoryResponse:
    """Returns a page of what the holds of a case have kept of a run and its descendants."""
    id, root = request.wf_run_id, _root_of(request.wf_run_id)
    granting_principal(services, call, "ListTaskRuns", ListTaskRunsRequest(wf_run_id=id))
    granting_principal(services, call, "ListUserTaskRuns", ListUserTaskRunRequest(wf_run_id=id))
    granting_principal(services, call, "ListExternalEvents", ListExternalEventsRequest(wf_run_id=id))
    response, page_bytes = ReadHeldHistoryResponse(), 0
    with open_case(services, call.tenant, root) as case:
        for position, (number, item) in enumerate(case.items(request.start) if case else ()):
            page_bytes += item.ByteSize()
            if position and (position == PAGE_ITEMS or page_bytes > PAGE_BYTES_MAX):
                response.next = number
                break
            if f"{run_name(item.wf_run_id)}_".startswith(f"{run_name(id)}_"):
                response.items.append(item)
    return response


def require_no_hold(services: Services, tenant: str, ids: Iterable[WfRunId]) -> None:
    """Raises FAILED_PRECONDITION if one of these ids belongs to a case with a hold, as the machine would later."""
    with open_index(services, tenant) as index:
        held = held_roots(index).intersection(map(root_name, ids))
    if held:
        text = f"The case {min(held)} is under a legal hold, so nothing of it can be deleted until that is lifted."
        raise RpcError(Code.FAILED_PRECONDITION, text, reason="LEGAL_HOLD", parameters={"run": min(held)})


def _root_of(id: WfRunId) -> str:
    if not is_run_name(name := run_name(id)) or "/" in name:
        raise invalid("wf_run_id must be the id of a run.")
    return root_name(id)


def _checked(reason: str) -> str:
    if not reason.strip():
        raise invalid("A reason is required, because it is kept on record.")
    if len(reason.encode()) > REASON_BYTES_MAX:
        raise invalid(f"The reason has {len(reason.encode())} bytes; it can have {REASON_BYTES_MAX}.")
    return reason.strip()


def _person(call: Call) -> str:
    return call.profile.user_id or call.principal


def _holds_of(services: Services, call: Call, root: str) -> list[LegalHold]:
    with open_case(services, call.tenant, root) as case:
        if case is None:
            raise not_found(f"Couldn't find WfRun {root}, or anything that it has left.")
        return case.all_holds


def _propose(services: Services, call: Call, change: ChangeLegalHold) -> None:
    shard = next(shards_of_tree(services, call.tenant, WfRunId(id=change.root_id)))
    command = Command(tenant=call.tenant, change_legal_hold=change).SerializeToString()
    for error in filter(None, services.engine.propose(shard, [command], COMMAND_TIMEOUT_MS)):
        raise RpcError(Code.UNAVAILABLE, f"The hold may not have changed, so repeat the call: {error}", may_retry=True)
