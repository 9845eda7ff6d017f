"""`lh dev --demo` runs a company that stays small. `tests/packaging` follows its suggestions with a wheel."""

from __future__ import annotations

import importlib
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from littlehorse._cli.demo import surroundings
from littlehorse.client import Client
from littlehorse.durable import deploy
from littlehorse.testing import Server
from tests.support.driver import EventLoopThread, eventually
from tests.web.dashboard.chromium import chromium
from tests.web.dashboard.demo import follow_suggestions, running_demo

LH = [sys.executable, "-m", "littlehorse._cli.main"]


@pytest.mark.slow
@pytest.mark.timeout(400)
def test_its_three_suggestions_work(tmp_path: Path) -> None:
    """08/E-6810."""
    with chromium() as browser, running_demo(LH, tmp_path) as demo:
        follow_suggestions(demo, browser.new_page())


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        ("--demo shop.py", "not allowed with"),
        ("--demo --data-dir=runs", "temporary folder"),
        ("--demo --dashboard=off", "needs the dashboard"),
    ],
)
def test_what_it_cannot_do_is_refused(arguments: str, reason: str, tmp_path: Path) -> None:
    """08/E-6810."""
    command = [*LH, "dev", "--listen=127.0.0.1:0", *arguments.split()]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=60)
    assert (done.returncode > 0, reason in done.stderr, list(tmp_path.iterdir())) == (True, True, [])


def test_it_stays_small(lh_server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """08/E-6810. Without workers, few runs pile up. With them, no run of any kind outlasts the retention."""
    for name, value in {"FIRST_ORDERS": 4, "FIRST_INVOICES": 2, "OPEN_RUNS_MAX": 5, "LEGAL_BACKLOG": 1}.items():
        monkeypatch.setattr(surroundings, name, value)
    shutil.copy(Path(surroundings.__file__).with_name("company.py"), tmp_path / "demo_company.py")
    monkeypatch.syspath_prepend(tmp_path)
    company = importlib.import_module("demo_company")
    workflows = (company.order, company.invoice, company.stock_report)
    deploy(*workflows)
    with Client() as client:
        played = surroundings.Surroundings(client, tmp_path)
        played.open()
        client.get_schedule("every-minute").pause()
        outages = set()
        for round in range(1, 16):
            played.play(round)
            outages.add((tmp_path / "bank-is-down").exists())
        assert (client.count_runs("order"), client.count_runs("invoice"), outages) == (5, 5, {False, True})

        monkeypatch.setattr(surroundings, "OPEN_RUNS_MAX", 0)
        loop, workers = EventLoopThread(), lh_server.workers(*workflows)
        loop.run(workers.__aenter__())

        def open_runs() -> int:
            played.play(1)
            return sum(client.count_runs(it, status="RUNNING") for it in workflows)

        eventually(lambda: open_runs() == 1, "only the backlog of legal is open")
        assert client.count_runs("order", status="ERROR") == 1
        monkeypatch.setattr(surroundings, "FAILED_ORDERS_MAX", 0)
        eventually(lambda: open_runs() == 1 and not client.count_runs("order", status="ERROR"), "it is cancelled")
        loop.run(workers.__aexit__(None, None, None))
        loop.close()
        lh_server.skip(2 * company.KEPT)
        eventually(lambda: sum(map(client.count_runs, workflows)) == 1, "the other runs are deleted")
