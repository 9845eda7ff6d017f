"""The page "Servers": which servers work, how many may fail, and which shards move."""

from __future__ import annotations

from typing import Any

from littlehorse._connection.admin.admin_pb2 import ClusterStatusRequest
from littlehorse._connection.admin.cluster_advice import (
    Advice,
    advice,
    reported_problems,
    server_state,
    size_text,
    summary,
)
from littlehorse._connection.admin.cluster_view import LAG_ENTRIES, ClusterView, ReplicaMove
from littlehorse._connection.rpc_table import RPC
from littlehorse._process.own_version import own_version
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import ServerClient

_URGENCY = ("bad", "wait", "busy", "good")


def view_release(_client: ServerClient, _query: Query) -> dict[str, str]:
    """Returns the release that serves the pages."""
    return {"release": own_version()}


def view(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns the state of the cluster in sentences, its servers, shards and moves, and details of the server `id`."""
    return describe(fetch(client), client.address, query.number("id"))


def fetch(client: ServerClient) -> ClusterView:
    """Returns the status of all servers, as one of them has collected it."""
    status = client.call_admin(RPC.ClusterStatus, ClusterStatusRequest(with_others=True))
    return ClusterView(status, status.others)


def urgent(cluster: ClusterView) -> list[dict[str, str]]:
    """Returns the sentences for the start page: what is broken."""
    return [_sentence(one) for one in (summary(cluster), *advice(cluster)) if one.tone == "bad"]


def describe(cluster: ClusterView, address: str, chosen: int | None = None) -> dict[str, Any]:
    """Returns the data of the page. `address` is that of the server that the dashboard calls."""
    servers = [_server(cluster, number) for number in sorted(cluster.servers)]
    moving = {move.shard for move in cluster.moves}
    return {
        "summary": _sentence(summary(cluster)),
        "advice": [_sentence(one) for one in (*advice(cluster), *reported_problems(cluster))],
        "alone": None if cluster.servers else _alone(cluster, address),
        "servers": sorted(servers, key=lambda server: _URGENCY.index(server["state"]["tone"])),
        "moves": [_move(move) for move in cluster.moves],
        "shards": [
            {
                "id": shard,
                "leader": cluster.leaders[shard],
                "servers": sorted(cluster.voters[shard] | set(cluster.groups[shard].learners)),
                "isMoving": shard in moving,
            }
            for shard in cluster.shards
        ],
        "chosen": _details(cluster, chosen) if chosen in cluster.servers else None,
    }


def _sentence(one: Advice) -> dict[str, str]:
    return {"tone": one.tone, "text": one.text}


def _alone(cluster: ClusterView, address: str) -> dict[str, str]:
    [report] = cluster.reports.values()
    return {"address": address, "data": size_text(report.data_bytes), "free": size_text(report.free_bytes)}


def _server(cluster: ClusterView, number: int) -> dict[str, Any]:
    entry, report, lag = cluster.servers[number], cluster.reports.get(number), cluster.lag(number)
    has_storage = report is not None and report.free_bytes > 0
    return {
        "id": number,
        "address": next(iter(entry.addresses), ""),
        "zone": entry.zone,
        "state": _sentence(server_state(cluster, number)),
        "lag": lag if lag > LAG_ENTRIES else 0,
        "stored": len(cluster.stored(number)),
        "led": len(cluster.led(number)),
        "load": cluster.load(number),
        "data": size_text(report.data_bytes) if report and has_storage else "",
        "free": size_text(report.free_bytes) if report and has_storage else "",
    }


def _details(cluster: ClusterView, number: int) -> dict[str, Any]:
    entry = cluster.servers[number]
    return {
        "id": number,
        "addresses": list(entry.addresses),
        "peerAddress": entry.peer_address,
        "joined": entry.joined_ms,
        "led": cluster.led(number),
        "stored": cluster.stored(number),
    }


def _move(move: ReplicaMove) -> dict[str, Any]:
    return {
        "id": move.shard,
        "coming": move.coming,
        "going": move.going,
        "since": move.planned_ms or None,
        "progress": move.progress,
        "state": move.state,
    }
