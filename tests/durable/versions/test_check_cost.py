"""The check of a deployment makes the server read as much with many open runs as with few."""

from pathlib import Path

import pytest

from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable.deploying.deployment import Deployment
from tests.durable.versions.test_rolling import IN_YEN, Bank, refusal
from tests.server.search.test_start_page_cost import CountingServer


@pytest.mark.slow
def test_a_hundred_times_the_runs_need_no_more_rows(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1313"""
    bank, rows, found = Bank(tmp_path, monkeypatch), tmp_path / "rows", []
    sale, edited = bank.release()["sale"], bank.release(IN_YEN)["sale"]
    server = CountingServer(tmp_path / "data", "--shards", "1")
    try:
        server.start()
        host, _, port = server.address.rpartition(":")
        monkeypatch.setenv("LHC_API_HOST", host)
        monkeypatch.setenv("LHC_API_PORT", port)
        with LHConfig() as config, Client(config) as client:
            Deployment([sale]).register(config)
            for count, expected in ((3, "3 open runs"), (297, "300 open runs")):
                client.start_many(client.workflow(sale).prepare(1) for _ in range(count))
                assert expected in refusal(config, edited)  # it has the new runs written to the store
                before = rows.stat().st_size
                assert expected in refusal(config, edited)
                found.append(rows.stat().st_size - before)
        assert 0 < found[1] <= found[0], found
    finally:
        server.kill()
