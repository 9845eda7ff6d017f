"""The page Servers: one server, and a large cluster in which much is wrong at once."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from littlehorse._connection.admin.admin_pb2 import (
    SERVER_MEMBER,
    ClusterServer,
    PlacementDelays,
    ReplicaCopy,
    ShardStatus,
)
from littlehorse._connection.admin.cluster_view import ClusterView
from littlehorse._web.dashboard.views import servers
from tests.connection.admin.statuses import group, view
from tests.web.dashboard.conftest import Browser

SERVERS, SHARDS = 40, 200
SILENT, FULL, TARGET = 13, 17, 30
HOST = "littlehorse-production-{}.littlehorse-headless.workflows-of-the-whole-company.svc.cluster.local:2023"


def large_cluster() -> ClusterView:
    """Returns a cluster with a silent server, one with a full disk, and a shard that moves."""
    members = [
        ClusterServer(number=number, state=SERVER_MEMBER, addresses=[HOST.format(number)], zone=f"eu-central-1{zone}")
        for number, zone in zip(range(1, SERVERS + 1), "abc" * SERVERS, strict=False)
    ]
    groups: dict[int, list[ShardStatus]] = {number: [] for number in range(1, SERVERS + 1)}
    for shard in range(SHARDS):
        voters = [(shard + step) % SERVERS + 1 for step in range(3)]
        leader = next(server for server in voters if server != SILENT)
        planned = [*voters[:2], TARGET] if shard == 0 else voters
        for server in voters:
            groups[server].append(group(leader, voters, shard=str(shard), planned=planned, planned_ms=1))
    known = {it.shard for it in groups[1]}
    groups[1] += [ShardStatus(shard=str(shard)) for shard in range(SHARDS) if str(shard) not in known]
    del groups[SILENT]
    return view(
        groups,
        members,
        disk_space={FULL: 2},
        load={FULL: 0.0, 1: 0.42},
        copy={TARGET: ReplicaCopy(shard="0", source=1, copied_bytes=60, total_bytes=100)},
        delays={2: PlacementDelays(silent=[PlacementDelays.Server(server=SILENT, seconds=500)])},
    )


def test_a_single_server_shows_how_to_add_others(browser: Browser, server: Any) -> None:
    """With its address."""
    data = browser.view("servers")
    assert data["servers"] == []
    assert data["alone"]["address"] == server.address
    assert "GiB" in data["alone"]["free"] or "MiB" in data["alone"]["free"]
    assert browser.view("now")["servers"] == [], "one server is no problem"


def test_servers_with_problems_come_first() -> None:
    """Then the others by number."""
    data = servers.describe(large_cluster(), "", SILENT)
    assert [(it["id"], it["state"]["text"]) for it in data["servers"]][:3] == [
        (SILENT, "silent"),
        (FULL, "disk full"),
        (1, "works"),
    ]
    assert [it["load"] for it in data["servers"]][:3] == [None, 0.0, 0.42]
    assert data["chosen"]["stored"] == [str(shard) for shard in range(SHARDS) if shard % SERVERS in (10, 11, 12)]
    [move] = data["moves"]
    assert (move["id"], move["going"], move["coming"], move["progress"]) == ("0", [3], [TARGET], 0.6)


def test_an_engineer_sees_what_is_wrong(open_page: Callable[..., Any], monkeypatch: pytest.MonkeyPatch) -> None:
    """The start page leads to the servers. All is readable on a phone, also with long names."""
    cluster = large_cluster()
    monkeypatch.setattr(servers, "fetch", lambda _client: cluster)
    page = open_page("now", viewport={"width": 390, "height": 800})
    page.get_by_text(f"Server {SILENT} does not answer: start it again.").wait_for()
    page.get_by_role("link", name="All servers").click()
    page.get_by_role(
        "heading", name="Work continues. If one more voting server fails, work stops in 15 of 200"
    ).wait_for()
    assert "silent" in page.get_by_role("table", name="Servers", exact=True).locator("tbody tr").first.inner_text()
    assert "60 %, server 1 sends the data" in page.get_by_role("table", name="Shards that move").inner_text()
    cluster.reports[TARGET].copy.copied_bytes = 70
    monkeypatch.setattr(servers, "fetch", lambda _client: ClusterView(cluster.reports[1], cluster.reports.values()))
    page.get_by_text("70 %, server 1 sends the data; expected to end").wait_for()
    page.get_by_text("200 shards, each with its servers").click()
    page.get_by_role("table", name="Shards", exact=True).wait_for()
    assert not page.evaluate("document.documentElement.scrollWidth > innerWidth")
    axe = pytest.importorskip("axe_playwright_python.sync_playwright", reason="needs the package axe-playwright-python")
    result = axe.Axe().run(page, options={"resultTypes": ["violations"]})
    assert not result.violations_count, result.generate_report()
