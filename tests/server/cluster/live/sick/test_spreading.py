"""Processes spread over the listed servers, and again when their server fails."""

from __future__ import annotations

from collections import Counter
from types import SimpleNamespace

import pytest

from littlehorse._connection import server_choice
from littlehorse._connection.server_choice import Health
from littlehorse.config import LHConfig

SERVERS = [f"lh-{number}.invalid:2023" for number in range(4)]
PROCESSES = 600


@pytest.mark.parametrize("down", [0, 1])
@pytest.mark.parametrize("origin", ["forks", "containers"])
def test_processes_spread_evenly(origin: str, down: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-4100: forks inherit a configuration that has chosen, and the processes of containers have the same id."""
    working = SERVERS[down:]
    monkeypatch.setenv("LHC_API_HOST", ",".join(SERVERS))
    monkeypatch.setattr(LHConfig, "_probe", lambda _, at, _seconds: Health.SERVING if at in working else Health.DOWN)
    config, chosen = LHConfig(), Counter[str]()
    for number in range(PROCESSES):
        process_id, salt = (number, "") if origin == "forks" else (1, str(number))
        monkeypatch.setattr(server_choice, "os", SimpleNamespace(getpid=lambda fixed=process_id: fixed))
        monkeypatch.setattr(server_choice, "_SALT", salt)
        if origin == "containers":
            config = LHConfig()
        chosen[config.bootstrap_server] += 1
        assert LHConfig().bootstrap_server == config.bootstrap_server, "the clients of a process agree"
    assert chosen == pytest.approx(dict.fromkeys(working, PROCESSES / len(working)), rel=0.2)
