"""The page "Events": runs that wait for events, and events that no run has consumed."""

from __future__ import annotations

from base64 import urlsafe_b64encode
from collections.abc import Iterator
from typing import Any

from littlehorse._connection.reads import PERMISSION_DENIED
from littlehorse._connection.rpc import AnyRpc
from littlehorse._connection.rpc_table import RPC
from littlehorse._text.run_ids import run_name
from littlehorse._web.dashboard.gaps import first_results, note_gap, omitting
from littlehorse._web.dashboard.json_view import LIST_TEXT_MAX, to_json_value, to_milliseconds
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.rows import key_values
from littlehorse._web.dashboard.run_pages import bookmark_of
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import (
    RUNNING,
    CorrelatedEvent,
    CorrelatedEventId,
    ExternalEvent,
    ExternalEventDef,
    ExternalEventDefId,
    NodeRun,
    SearchCorrelatedEventRequest,
    SearchExternalEventDefRequest,
    SearchExternalEventRequest,
    SearchNodeRunRequest,
)

# Maximum number of definitions. Each costs one or two calls per request.
_DEFINITIONS_MAX = 200
# Maximum number of waiting runs and events per definition. Each costs one or two calls.
MOST = 50


def view(client: ServerClient, query: Query) -> dict[str, Any]:
    """Lists all events, or only `name`, with the runs that wait for them, and the posted events without a consumer.

    Each event has three lists, the oldest first: `waiting`, `keys` and `runs`. `more` has those that continue. With
    `name`, the values of one of its entries select the next page of that list.
    """
    name = query.text("name")
    if name:
        chosen = [ExternalEventDefId(name=name)]
    else:
        search = SearchExternalEventDefRequest()
        chosen = first_results(client, RPC.SearchExternalEventDef, search, _DEFINITIONS_MAX, "kinds of events")
    definitions: list[ExternalEventDef] = [client.call(RPC.GetExternalEventDef, id) for id in chosen]
    pages = _Pages(client, query)
    waiting: list[dict[str, Any]] = []
    with omitting("the runs that wait for events"):
        waiting = [found for id in chosen for found in _waiting(client, pages, id)]
    loose: list[dict[str, Any]] = []
    with omitting("the events that no run has consumed"):
        loose = [found for id in chosen for found in _unconsumed(client, pages, id)]
    return {
        "events": [_event(definition) for definition in definitions],
        "waiting": sorted(waiting, key=lambda found: int(found["since"])),
        "loose": sorted(loose, key=lambda found: -int(found["came"])),
        "more": pages.more,
    }


class _Pages:
    """Reads one page of each list, and remembers where the lists continue."""

    def __init__(self, client: ServerClient, query: Query) -> None:
        self._client = client
        self._query = query
        self.more: list[dict[str, str]] = []

    def read(self, event: str, list_name: str, rpc: AnyRpc, request: Any) -> list[Any]:
        """Returns the results of a search. Raises RequestError for an invalid bookmark."""
        request.limit = MOST
        if (self._query.text("name"), self._query.text("list")) == (event, list_name):
            request.bookmark = bookmark_of(self._query.text("after"))
        page = self._client.call(rpc, request)
        if page.HasField("bookmark"):
            self.more.append({"name": event, "list": list_name, "after": urlsafe_b64encode(page.bookmark).decode()})
        return list(page.results)


def _event(definition: ExternalEventDef) -> dict[str, Any]:
    return {"name": definition.id.name, "hasKeys": definition.HasField("correlated_event_config")}


def _waiting(client: ServerClient, pages: _Pages, id: ExternalEventDefId) -> list[dict[str, Any]]:
    """Returns the runs at a step that waits for this event."""
    found = []
    search = SearchNodeRunRequest(status=RUNNING, external_event_def=id)
    for step in pages.read(id.name, "waiting", RPC.SearchNodeRun, search):
        node: NodeRun | None = client.find(RPC.GetNodeRun, step)
        run = client.find(RPC.GetWfRun, step.wf_run_id)
        if node is None or run is None:
            continue
        waits = node.external_event
        found.append(
            {
                "event": id.name,
                "run": run_name(run.id),
                "workflow": run.wf_spec_id.name,
                "about": key_values(client, run),
                "key": "*****" if waits.mask_correlation_key else to_json_value(waits.correlation_key, LIST_TEXT_MAX),
                "since": to_milliseconds(node.arrival_time),
            }
        )
    return found


def _unconsumed(client: ServerClient, pages: _Pages, id: ExternalEventDefId) -> Iterator[dict[str, Any]]:
    """Yields the events with a key for which no run has waited yet, then those of runs that no step has consumed."""
    by_key = SearchCorrelatedEventRequest(external_event_def_id=id, has_external_events=False)
    for key in pages.read(id.name, "keys", RPC.SearchCorrelatedEvent, by_key):
        yield from (_unclaimed_event(id.name, event, key=key.key) for event in _events_of_key(client, key))
    by_run = SearchExternalEventRequest(external_event_def_id=id, is_claimed=False)
    for sent in client.find_each(RPC.GetExternalEvent, pages.read(id.name, "runs", RPC.SearchExternalEvent, by_run)):
        yield _unclaimed_event(id.name, sent, run=run_name(sent.id.wf_run_id))


def _events_of_key(client: ServerClient, key: CorrelatedEventId) -> list[CorrelatedEvent]:
    """Returns the events of a key that no run has received (05/E-8230)."""
    found = client.find(RPC.ListKeyEvents, key, PERMISSION_DENIED)
    if found is None:
        note_gap("You have rights for certain events only, so only the newest event of each key is included.")
        return client.find_each(RPC.GetCorrelatedEvent, [key])
    if found.left_out:
        note_gap(f"Only the oldest {len(found.events)} events of a key are included.")
    return list(found.events)


def _unclaimed_event(name: str, event: CorrelatedEvent | ExternalEvent, key: str = "", run: str = "") -> dict[str, Any]:
    content = to_json_value(event.content, LIST_TEXT_MAX)
    return {"event": name, "key": key, "run": run, "came": to_milliseconds(event.created_at), "content": content}
