"""The load driver itself: its output, and that its counts are consistent. Its speed is not tested."""

import contextlib
import os
import subprocess
from pathlib import Path

import pytest

from bench.contract import Contract
from bench.driver import Drive, drive
from bench.server import BenchError, running_server
from bench.summary import MEDIANS, SAME_IN_ALL_ROUNDS, problems
from littlehorse.model import SearchWfRunRequest

LENGTH = 4
# Building the driver for the first time takes longer than the default timeout.
pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def transport(driver: Path) -> Drive:
    """One second of chains over the transport without an engine."""
    options: dict[str, object] = {"length": LENGTH, "in-flight": 8, "seconds": 1, "warmup": 0.2}
    return drive("transport", options, driver)


def test_every_figure_that_cases_are_made_of_is_there(transport: Drive) -> None:
    """The summary reads these keys; all have a value, except the CPU metrics, which need /proc."""
    assert set(MEDIANS) | set(SAME_IN_ALL_ROUNDS) <= transport.keys()
    missing = {key for key in MEDIANS if transport[key] is None}
    assert missing <= {"server_cpu_us_per_task", "driver_cpu_us_per_task"}
    if os.path.exists("/proc/self/stat"):
        assert not missing


def test_no_run_is_lost_and_every_task_is_counted_once(transport: Drive) -> None:
    """A chain of four has four tasks and four reports."""
    total = transport["total"]
    assert transport["sound"]
    assert problems(transport) == []
    assert total["runs_finished"] > 0
    assert total["runs_started"] == total["runs_finished"]
    assert total["tasks_received"] == total["tasks_reported"] == LENGTH * total["runs_finished"]


def test_the_window_is_a_part_of_the_drive(transport: Drive) -> None:
    """Rates cover the window only, and each counted report has a latency."""
    assert 0 < transport["tasks"] <= transport["total"]["tasks_reported"]
    assert 0 < transport["runs"] <= transport["total"]["runs_finished"]
    assert 0 < transport["gap_ms"]["count"] <= (LENGTH - 1) * transport["total"]["runs_finished"]
    assert transport["report_ms"]["count"] == transport["tasks"]
    assert transport["tasks_per_s"] == pytest.approx(transport["tasks"] / transport["window_s"], rel=0.02)
    assert transport["p50_ms"] <= transport["p95_ms"] <= transport["p99_ms"] <= transport["max_ms"]


def test_an_open_loop_measures_each_start(driver: Path) -> None:
    """`latency` against a transport server: as many samples as runs, without losses."""
    command = [str(driver), "transport-server", "--exit-with-stdin=true"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as server:
        assert server.stdout is not None
        address = server.stdout.readline().removeprefix("ready ").strip()
        options: dict[str, object] = {"server": address, "rate": 50, "seconds": 1, "warmup": 0, "verify": 0}
        result = drive("latency", options, driver)
        server.communicate("")
    assert server.returncode == 0, "the server ends with the process that started it"
    assert problems(result) == []
    assert 0 < result["schedule_ms"]["count"] <= result["total"]["runs_finished"]
    assert result["p50_ms"] == result["schedule_ms"]["p50"]


def test_starts_are_spread_over_the_listed_servers(driver: Path, tmp_path: Path) -> None:
    """The servers are separate, so each has only the runs that were sent to it."""
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(running_server(tmp_path / name, 1, tmp_path / f"{name}.log")) for name in "ab"]
        contracts = [stack.enter_context(Contract(server.address)) for server in servers]
        for contract in contracts:
            contract.put_wf_spec("empty", [])
        listed = ",".join(server.address for server in servers)
        drive("start", {"server": listed, "wf-spec": "empty", "count": 8, "in-flight": 8}, driver)
        assert [len(it.search(SearchWfRunRequest(wf_spec_name="empty")).results) for it in contracts] == [4, 4]


def test_a_server_that_stores_no_runs_is_detected(driver: Path) -> None:
    """The verification reads the runs back: the transport server stores none, so the drive is invalid."""
    command = [str(driver), "transport-server", "--exit-with-stdin=true"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as server:
        assert server.stdout is not None
        address = server.stdout.readline().removeprefix("ready ").strip()
        options: dict[str, object] = {"server": address, "in-flight": 2, "seconds": 0.2, "warmup": 0, "verify": 3}
        result = drive("chain", options, driver)
        server.communicate("")
    assert not result["sound"]
    assert len(result["verified"]["wrong"]) == result["verified"]["runs"] > 0


def test_a_driver_that_cannot_run_is_an_error(driver: Path, capfd: pytest.CaptureFixture[str]) -> None:
    """Without a server the result is an error message, not a list of zeros."""
    with pytest.raises(BenchError, match="ended with 2"):
        drive("chain", {"server": "127.0.0.1:1"}, driver)
    assert "cannot connect to 127.0.0.1:1" in capfd.readouterr().err
