"""Each rule and each row of the guarantees names its tests in the contributors' pages."""

import re

from littlehorse.client import Client
from littlehorse.durable import deploy
from littlehorse.testing import Server
from tests.support.driver import ROOT
from tests.worker.outages import programs
from tests.worker.runs import SECONDS


def rows(page: str, heading: str) -> dict[str, str]:
    """Returns the table of a page whose first column has this heading, without links."""
    table = (ROOT / "docs" / page).read_text().partition(f"| {heading} |")[2].partition("\n\n")[0]
    lines = re.sub(r"\[(.*?)\]\(.*?\)", r"\1", table).splitlines()[2:]
    return dict(line.strip("| ").split(" | ") for line in lines)


def test_each_guarantee_has_a_test() -> None:
    page, tests_page = "start/guarantees.md", "contributing/reliability.md"
    of_rules, of_failures = rows(tests_page, "Rule"), rows(tests_page, "What fails")
    rules = re.findall(r"^\d+\. \*\*(.+?)\.?\*\*", (ROOT / "docs" / page).read_text(), re.MULTILINE)
    assert list(of_rules) == rules != []
    assert list(of_failures) == list(rows(page, "What fails")) != []
    source = "".join(path.read_text() for path in (ROOT / "tests").rglob("test_*.py"))
    names = [name.strip("`") for cell in (of_rules | of_failures).values() for name in cell.split(", ")]
    assert [name for name in names if f"def {name}(" not in source] == []


def test_a_task_without_a_worker_does_not_time_out(lh_server: Server) -> None:
    """04/TW-50"""
    deploy(programs.process_id)
    with Client() as client:
        run = client.run_task(programs.process_id)
        lh_server.skip(days=1)
        with lh_server.workers(programs.process_id):
            assert run.wait(SECONDS) == "COMPLETED"
