"""Runs that a59bcc16 has recorded have a tree of calls, and their titles find them."""

from functools import partial
from pathlib import Path

import pytest

from littlehorse._connection.reads import Call
from littlehorse._definitions.spec_extensions import ACTIVATION_NODE
from littlehorse._runs.calls.build import call_tree, fetch_definition
from littlehorse._runs.calls.reader import read_run
from littlehorse._text.run_ids import run_id_of
from littlehorse._web.in_process import serve
from littlehorse.client import Client
from tests.released import copies
from tests.released.operated import settings
from tests.released.resumable.archives import UNSIGNED
from tests.support.driver import ServerProcess
from tests.web.dashboard.conftest import Browser


def check_tree(call: Call, run: str) -> None:
    """Each task has a row of its own."""
    records = read_run(call, run_id_of(run))
    tree = call_tree(records, partial(fetch_definition, call))
    tasks = [key for key, step in records.steps.items() if step.kind == "task" and step.node != ACTIVATION_NODE]
    assert len({tree.by_step[key] for key in tasks}) == len(tasks), run


def test_old_runs_have_trees_and_are_found_by_their_titles(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """They have no call traces and no stored titles (07/E-2612)."""
    server = ServerProcess(copies.unpack(UNSIGNED, tmp_path) / "server", "--movable-clock")
    try:
        for name, value in settings(server.start()).items():
            monkeypatch.setenv(name, value)
        dashboard = serve("127.0.0.1:0", server.address)
        assert dashboard is not None
        browser = Browser(dashboard.url)
        rows = browser.view("runs")["rows"]
        with Client() as client:
            for row in rows:
                client._connection.fetch_with(partial(check_tree, run=row["id"]))
        titled = [row for row in rows if row["about"]]
        for row in (titled[0], titled[-1]):
            title = " · ".join(part["value"]["text"] for part in row["about"])
            assert row["id"] in [found["id"] for found in browser.view("runs", title=title)["rows"]]
        dashboard.close()
    finally:
        server.kill()
