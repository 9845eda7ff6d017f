"""Concurrent starts for the same keys keep their rules through kills and a split, and the checker finds violations."""

import copy
from contextlib import closing
from pathlib import Path

import pytest

from tests.faults.soak.keys import KeyCallers, KeyHistory, violations
from tests.server.cluster.live.servers import JOIN_SECONDS, cluster
from tests.support.driver import eventually

REQUESTS_PER_PHASE = 120


@pytest.fixture(scope="module")
def history(tmp_path_factory: pytest.TempPathFactory) -> KeyHistory:
    """The history of callers of a cluster that splits its shard, loses a server, and is killed."""
    folder: Path = tmp_path_factory.mktemp("keys")
    with cluster(folder) as servers:
        servers.start_first()
        servers.grow()
        with closing(KeyCallers(servers.servers[1].address, seed=1)) as callers:

            def work() -> None:
                goal = len(callers.history.requests) + REQUESTS_PER_PHASE
                eventually(lambda: callers.check() >= goal, "the callers continue", JOIN_SECONDS)

            work()
            servers.command(servers.servers[1], "split", 0)
            eventually(lambda: servers.shards().get("1", {}).get("slots") == 512, "shard 1 has runs", JOIN_SECONDS)
            work()
            callers.start_after_failure()
            servers.servers[0].kill()
            work()
            for server in servers.servers[1:]:
                server.kill()
            servers.start_all()
            work()
            return callers.finish()


@pytest.mark.slow
@pytest.mark.timeout(400)
def test_a_key_has_one_open_run_and_no_event_is_lost_without_notice(history: KeyHistory) -> None:
    """03/E-1660 to E-1666."""
    assert violations(history) == []
    assert {request.notice for request in history.requests.values()} == {"", "taken", "lost"}
    assert {run.status for run in history.runs} == {"COMPLETED", "ERROR", "EXCEPTION"}


@pytest.mark.slow
@pytest.mark.timeout(400)
def test_the_checker_finds_planted_violations(history: KeyHistory) -> None:
    """Each rule has one."""
    broken = copy.deepcopy(history)
    next(run for run in broken.runs if run.is_replaced).end_ms += 1_000
    broken.runs.append(doubled := next(run for run in broken.runs if run.events))
    # The checker reports only one violation of each event.
    next(it for it in broken.requests.values() if it.notice == "lost" and it.id not in doubled.events).notice = ""
    for request in broken.requests.values():
        request.options["if_open"] = "return"
    found = "\n".join(violations(broken))
    for rule in ("two open runs", "against its options", "has started 2 runs", "stored 2 times", "without notice"):
        assert rule in found
