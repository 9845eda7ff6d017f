"""The export of a period reads as much whatever lies outside that period."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from anyio.from_thread import start_blocking_portal

from littlehorse.client import Client
from littlehorse.durable import deploy
from littlehorse.worker import Workers
from tests.durable.signed_forms.forms import exported, open_form
from tests.durable.signed_forms.purchases import SignOff, raised
from tests.server.search.test_start_page_cost import CountingServer
from tests.support.driver import DEADLINE_SECONDS, eventually


@pytest.fixture
def client(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    server = CountingServer(tmp_path / "data", "--shards", "1")
    try:
        host, _, port = server.start().rpartition(":")
        monkeypatch.setenv("LHC_API_HOST", host)
        monkeypatch.setenv("LHC_API_PORT", port)
        deploy(raised)
        with (
            start_blocking_portal() as portal,
            portal.wrap_async_context_manager(portal.call(Workers, [raised])),
            Client() as client,
        ):
            yield client
    finally:
        server.kill()


def sign(client: Client, signer: str, count: int) -> None:
    """Leaves signatures, every other one without its run, and as many open forms."""
    for number in range(count):
        run = client.start(raised, 900)
        open_form(run, "finance").complete(signer, SignOff(True))
        run.result(timeout=DEADLINE_SECONDS)
        if number % 2:
            run.delete()
        open_form(client.start(raised, 900), "finance")


@pytest.mark.slow
def test_signatures_before_and_after_a_period_need_no_more_rows(client: Client, tmp_path: Path) -> None:
    """06/E-5772. Both periods have two signatures, but only the second has many on either side."""
    rows = tmp_path / "rows"

    def rows_of_period(signer: str) -> int:
        first, last = (it["time"] for it in exported() if it["signer"] == signer)
        before = rows.stat().st_size
        assert [it["signer"] for it in exported("--earliest", first, "--latest", last)] == [signer] * 2
        return rows.stat().st_size - before

    for signer, count in (("early", 1), ("ann", 2), ("late", 1)):
        sign(client, signer, count)
    few = min(rows_of_period("ann") for _ in range(3))  # the server's own jobs read rows too
    assert 0 < few < 30, "reading each of the earlier or of the later signatures must fail this test"
    for signer, count in (("early", 30), ("bob", 2), ("late", 30)):
        sign(client, signer, count)
    eventually(lambda: rows_of_period("bob") <= few, "the export reads no more rows")
