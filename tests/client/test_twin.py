"""The synchronous client is the asynchronous one without `await`."""

from __future__ import annotations

import runpy
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from littlehorse.client import Client, RunFailed
from littlehorse.testing import until
from tests.client.workflows import RECEIPT, Receipt


@pytest.mark.locked
def test_the_built_client_is_up_to_date(repository: Path, tmp_path: Path) -> None:
    """If this fails, run `make build`."""
    runpy.run_path(str(repository / "tools/backend/synchronous_client.py"))["main"](tmp_path)
    packages = tmp_path, repository / "python/littlehorse"
    wanted, built = ({it.name: it.read_text() for it in each.glob("client/synchronous/*.py")} for each in packages)
    assert "run.py" in built
    assert built == wanted


@pytest.mark.usefixtures("workflows")
def test_it_works_without_an_event_loop() -> None:
    """Runs, waits, events, forms and searches, from several threads."""
    with Client() as client, ThreadPoolExecutor(4) as threads:
        run = client.start("payment", key="p/1", inputs={"reference": "r-1"})
        until(lambda: run.waits_for("paid"))
        result = threads.submit(run.result, variable="amount", timeout=10)
        assert client.send_event("paid", "r-1", 2.5)
        assert result.result() == 2.5
        assert client.start("echo", inputs={"receipt": RECEIPT}).result(Receipt) == RECEIPT
        client.start("holiday")
        for task in client.user_tasks(group="office"):
            task.complete("ada", {"approved": False})
        assert [found.result() for found in client.runs("holiday")] == [{"approved": False}]
        with pytest.raises(RunFailed, match="there is no tea"):
            client.start("doomed").result()
