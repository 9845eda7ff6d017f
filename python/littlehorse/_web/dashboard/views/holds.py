"""The legal holds of a run's case."""

from __future__ import annotations

from littlehorse._connection.reads import if_permitted
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations.holds import list_holds
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import ServerClient


def view(client: ServerClient, query: Query) -> dict[str, object]:
    """Returns the holds in force on the case of the run `id`; None in their place if the user may not read them."""
    found = if_permitted(lambda: list_holds(client.call, query.run_id()), otherwise=None)
    if found is None:
        client.call(RPC.GetWfRun, query.run_id())  # refuses a user who may not read the run either
    in_force = [
        {"number": it.number, "reason": it.placed.reason, "by": it.placed.principal, "time": it.placed.time_ms}
        for it in found or ()
        if not it.HasField("lifted")
    ]
    return {"holds": None if found is None else in_force}
