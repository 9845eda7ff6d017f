"""The command that measures the goals: that its cases run, and how it judges. Speeds are not tested."""

import json
import os
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest

from bench.clusters.delays import running_relay
from bench.driver import ROOT
from bench.goals.figures import CAPACITY, Figure, gap_figures, ratios, render
from tests.server.security.certificates import Authority
from tests.support.driver import DEADLINE_SECONDS, ServerProcess

BRIEF = ("--seconds=2", "--warmup=0.2", "--worker-age=0.2", "--in-flight=6", "--capacity-rate=1", "--runs=20")
# Building the driver for the first time takes longer than the default timeout.
pytestmark = pytest.mark.timeout(900)


def measure(folder: Path, driver: Path, *words: str, **settings: str) -> dict[tuple[str, str], float]:
    """Runs the command; returns its figures by case and name."""
    command = [sys.executable, "-m", "bench.goals", f"--folder={folder}", f"--driver={driver}", *BRIEF, *words]
    subprocess.run(command, cwd=ROOT, env=os.environ | settings, check=True)
    figures = json.loads((folder / "goals.json").read_text())["figures"]
    return {(figure["case"], figure["name"]): figure["value"] for figure in figures}


def test_twelve_servers_are_judged_against_three() -> None:
    """A gap must stay below its goal, and a capacity above. A case that only one side has gives no ratio."""
    three = [*gap_figures("gap", 4.0, 9.0, 100), Figure("capacity", CAPACITY, 1000.0)]
    twelve = [*gap_figures("gap", 6.0, 90.0, 100), *gap_figures("slot_gap", 1.0, 1.0, 1)]
    twelve.append(Figure("capacity", CAPACITY, 2900.0))
    gap, capacity = render("ratios", list(ratios(twelve, three))).splitlines()[3:]
    assert gap.split()[-5:] == ["1.50", "at", "most", "2", "met"]
    assert capacity.split()[-5:] == ["2.90", "at", "least", "3.5", "MISSED"]


@pytest.mark.slow
def test_a_relay_delays_both_directions(driver: Path) -> None:
    """It also passes on the end of a connection."""
    with socket.create_server(("127.0.0.1", 0)) as listener, running_relay(driver, round_trip_ms=200) as relay:
        relay.forward_to(f"127.0.0.1:{listener.getsockname()[1]}")
        host, _, port = relay.address.rpartition(":")
        with socket.create_connection((host, int(port)), DEADLINE_SECONDS) as client, listener.accept()[0] as server:
            for sender, receiver in ((client, server), (server, client)):
                sent = time.monotonic()
                sender.sendall(b"x")
                assert receiver.recv(1) == b"x"
                assert time.monotonic() - sent >= 0.1
            server.close()
            assert client.recv(1) == b""


@pytest.mark.slow
def test_a_cluster_with_delays(tmp_path: Path, driver: Path) -> None:
    """Twenty orders have four gaps each. New servers are called without the user's settings."""
    cases = "--only=gap,slot_gap,capacity,throughput,queued"
    figures = measure(tmp_path, driver, "--on=cloud", cases, LHC_API_PROTOCOL="TLS")
    assert figures["gap", "gaps measured"] == 80
    assert figures["slot_gap", "gaps measured"] % 19 == 0
    assert figures["slot_gap", "ms between tasks, p50"] >= 6, "two round trips and a sync"
    assert 1 <= figures["capacity", "busiest server ÷ mean"] < 3
    assert figures["queued", "peak MiB, 20 runs"] > 0
    assert {("queued", "failover in s"), ("throughput", "tasks/s, 6 runs in flight")} <= figures.keys()
    bare_rate = figures["transport", "tasks/s without an engine"]
    for case in ("throughput", "session"):
        assert figures[case, "÷ transport"] == figures[case, "tasks/s, 6 runs in flight"] / bare_rate
        assert figures[case, "µs of all servers per task"] > 0


@pytest.mark.slow
def test_an_existing_server_that_asks_for_certificates(tmp_path: Path, driver: Path) -> None:
    """The servers of the Helm chart do. The driver, the worker and the clients all present the user's certificate."""
    authority = Authority(tmp_path / "tls")
    ca, certificate, key = map(str, (authority.certificate, *authority.issue("both", "bench")))
    server = ServerProcess(
        tmp_path / "data", "--tls-cert", certificate, "--tls-key", key, "--client-ca", ca, "--admin", "bench"
    )
    settings = {"LHC_API_PROTOCOL": "TLS", "LHC_CA_CERT": ca, "LHC_CLIENT_CERT": certificate, "LHC_CLIENT_KEY": key}
    server.start()
    try:
        cases = "--only=gap,poll_gap,throughput"
        figures = measure(tmp_path, driver, f"--servers={server.address}", cases, **settings)
    finally:
        server.kill()
    assert figures["gap", "gaps measured"] == 80
    assert figures["poll_gap", "gaps measured"] > 0
    assert figures["session", "tasks/s, 6 runs in flight"] > 0
    assert not {("session", "÷ transport"), ("session", "µs of all servers per task")} & figures.keys()
