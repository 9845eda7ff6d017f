"""Implements PutSavedView, ListSavedViews and DeleteSavedView: pages of the dashboard that a team has given a name.

They are administrative RPCs.
"""

from __future__ import annotations

import hashlib

from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.admin.admin_pb2 import (
    DeleteSavedViewRequest,
    ListSavedViewsRequest,
    ListSavedViewsResponse,
    PutSavedViewRequest,
    SavedView,
)
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange, deletion, required
from littlehorse._server.errors import Code, RpcError, invalid, not_found
from littlehorse._server.services import Services

VIEWS_MAX = 200
"""Maximum number of saved views in a tenant. All pages show them."""
NAME_LENGTH_MAX = 100
PAGE_LENGTH_MAX = 4000


def put(services: Services, call: Call, request: PutSavedViewRequest) -> SavedView:
    """Saves a page under a name, or replaces the page of that name."""
    name = " ".join(request.name.split())
    if not name or len(name) > NAME_LENGTH_MAX or not name.isprintable():
        raise invalid(f"A saved view needs a name of at most {NAME_LENGTH_MAX} characters.")
    if not request.page or len(request.page) > PAGE_LENGTH_MAX or not request.page.isprintable():
        raise invalid(f"A saved view needs the address of a page, at most {PAGE_LENGTH_MAX} characters.")

    def evaluate() -> MetadataChange[SavedView]:
        key = _key_name(name)
        stored = services.definitions.get(Kind.SAVED_VIEW, call.tenant, key)
        if stored is None and len(list(services.definitions.all(Kind.SAVED_VIEW, call.tenant))) >= VIEWS_MAX:
            text = f"There are {VIEWS_MAX} saved views already: delete those that your team no longer uses."
            raise RpcError(Code.FAILED_PRECONDITION, text)
        view = SavedView(name=name, page=request.page, saved_by=call.principal, saved_ms=services.clock_ms())
        change = MetadataChange(view)
        key_bytes = services.definitions.key(Kind.SAVED_VIEW, call.tenant, key)
        change.put(key_bytes, view.SerializeToString(deterministic=True), stored)
        return change

    return services.definitions.change_unread(evaluate)


def list_all(services: Services, call: Call, _request: ListSavedViewsRequest) -> ListSavedViewsResponse:
    """Returns the saved views of the tenant by name."""
    stored = services.definitions.all(Kind.SAVED_VIEW, call.tenant)
    views = sorted((SavedView.FromString(view.value) for view in stored), key=lambda view: view.name.casefold())
    return ListSavedViewsResponse(views=views)


def delete(services: Services, call: Call, request: DeleteSavedViewRequest) -> Empty:
    """Deletes a saved view, or NOT_FOUND."""

    def evaluate() -> MetadataChange[Empty]:
        stored = services.definitions.get(Kind.SAVED_VIEW, call.tenant, _key_name(request.name))
        return deletion(required(stored, not_found(f"Couldn't find the saved view {request.name[:100]!r}.")))

    return services.definitions.change_unread(evaluate)


def _key_name(name: str) -> str:
    """Returns the name of the stored entry. It is a hash, because a view's name may have any character."""
    return hashlib.blake2b(name.encode(), digest_size=12).hexdigest()
