"""The synchronous client is the asynchronous one without `await`."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from littlehorse.client import Client, RunFailed
from littlehorse.testing import until
from tests.client.make_twin import TWIN, sources, twin_of
from tests.client.workflows import RECEIPT, Receipt


@pytest.mark.locked
@pytest.mark.parametrize("source", sources(), ids=lambda path: path.name)
def test_the_twin_is_up_to_date(source: Path) -> None:
    """If this fails: `python -m tests.client.make_twin`."""
    assert (TWIN / source.name).read_text() == twin_of(source)


def test_every_twin_has_a_source() -> None:
    """No twin is left of a renamed file."""
    assert {path.name for path in TWIN.glob("*.py")} == {path.name for path in sources()} | {"__init__.py"}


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
