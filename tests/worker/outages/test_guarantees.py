"""Each row of the guarantees names its tests in the contributors' pages."""

import re

from littlehorse.client import Client
from littlehorse.durable import deploy
from littlehorse.testing import Server
from tests.support.driver import ROOT
from tests.worker.outages import programs
from tests.worker.runs import SECONDS


def rows(page: str) -> dict[str, str]:
    """Returns the table of failures in a page, without links."""
    table = (ROOT / "docs" / page).read_text().partition("| What fails |")[2].partition("\n\n")[0]
    lines = re.sub(r"\[(.*?)\]\(.*?\)", r"\1", table).splitlines()[2:]
    return dict(line.strip("| ").split(" | ") for line in lines)


def test_each_guarantee_has_a_test() -> None:
    tests = rows("contributing/reliability.md")
    assert list(tests) == list(rows("start/guarantees.md")) != []
    source = "".join(path.read_text() for path in (ROOT / "tests").rglob("test_*.py"))
    names = [name.strip("`") for cell in tests.values() for name in cell.split(", ")]
    assert [name for name in names if f"def {name}(" not in source] == []


def test_a_task_without_a_worker_does_not_time_out(lh_server: Server) -> None:
    """04/TW-50"""
    deploy(programs.process_id)
    with Client() as client:
        run = client.run_task(programs.process_id)
        lh_server.skip(days=1)
        with lh_server.workers(programs.process_id):
            assert run.wait(SECONDS) == "COMPLETED"
