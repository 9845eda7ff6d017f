"""Pages that a team has given a name. All pages show links to them."""

from __future__ import annotations

from typing import Any

from littlehorse.connection.admin.admin_pb2 import ListSavedViewsRequest, ListSavedViewsResponse
from littlehorse.web.dashboard.query import Query
from littlehorse.web.dashboard.server_client import ServerClient


def view(client: ServerClient, _query: Query) -> dict[str, Any]:
    """Returns the saved views of the tenant by name."""
    found: list[ListSavedViewsResponse] = client.list_if_permitted(
        lambda: client.call_admin("ListSavedViews", ListSavedViewsRequest())
    )
    return {
        "views": [
            {"name": saved.name, "page": saved.page, "by": saved.saved_by, "at": saved.saved_ms}
            for response in found
            for saved in response.views
        ]
    }
