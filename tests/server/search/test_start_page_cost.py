"""The start page reads as much with many stored runs as with few."""

import sys
from pathlib import Path

import pytest

from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views import overview
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client, EventLoopThread, ServerProcess, eventually

COUNTING = """
import sys
from littlehorse._cli.main import main
from littlehorse.shard.read_view import ReadView

rows, get = open(sys.argv[1], "ab", buffering=0), ReadView.get
ReadView.get = lambda *given: rows.write(b".") and get(*given)
for name in ("scan", "scan_back"):
    scan = getattr(ReadView, name)
    setattr(ReadView, name, lambda *given, scan=scan: (it for it in scan(*given) if rows.write(b".")))
sys.exit(main(sys.argv[2:]))
"""


class CountingServer(ServerProcess):
    """Appends a byte to a file for each row that a search reads."""

    def command(self) -> list[str]:
        return [sys.executable, "-c", COUNTING, str(self.data_dir.with_name("rows")), *super().command()[1:]]


def by_kind(thread: WorkflowThread) -> None:
    seconds = thread.declare_int("seconds").required()
    thread.do_if(seconds.is_greater_than(0), lambda inner: inner.sleep(seconds))
    thread.do_if(seconds.is_less_than(0), lambda inner: inner.fail("declined", "no"))


@pytest.mark.slow
def test_ten_times_the_runs_need_no_more_rows(tmp_path: Path) -> None:
    """Failures are read once, and then again only for a day whose counts have changed."""
    server, loop, rows = CountingServer(tmp_path / "data", "--shards", "1"), EventLoopThread(), tmp_path / "rows"
    try:
        client = Client(server.start(), loop, "cost")
        name, pages = client.deploy("order", by_kind), ServerClient(ServerTarget(server.address))

        def rows_for(failed: int) -> int:
            """Returns the rows that the page reads; 0 while it does not count all failures."""
            before = rows.stat().st_size
            counts = [it["count"] for it in overview.view(pages, Query({}))["exceptions"]]
            return rows.stat().st_size - before if counts == [failed] else 0

        for number in range(30):
            client.start(name, seconds=(-1, 0, 100_000)[number % 3])
        few = eventually(lambda: rows_for(10), "all runs are counted")
        few = min(few, rows_for(10))
        for number in range(300):
            client.start(name, seconds=(-1, 0, 100_000)[number % 3])
        assert few < 110, "reading each of the later failures must fail this test"
        eventually(lambda: 0 < rows_for(110) <= few, "the counts have settled, and the page reads no more rows")
    finally:
        loop.close()
        server.kill()
