"""Pages that a team has given a name. All pages show links to them."""

from __future__ import annotations

from typing import Any

from littlehorse._connection.admin.admin_pb2 import ListSavedViewsRequest, ListSavedViewsResponse
from littlehorse._connection.reads import if_permitted
from littlehorse._connection.rpc_table import RPC
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import ServerClient


def view(client: ServerClient, _query: Query) -> dict[str, Any]:
    """Returns the saved views of the tenant by name."""
    found = if_permitted(
        lambda: client.call_admin(RPC.ListSavedViews, ListSavedViewsRequest()), ListSavedViewsResponse()
    )
    return {"views": [{"name": it.name, "page": it.page, "by": it.saved_by, "at": it.saved_ms} for it in found.views]}
