"""A long variable that keeps changing is stored as pieces, and every read returns its value (03/E-6104)."""

import dataclasses
import json
import os
import random
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from littlehorse._connection.admin.client import AdminClient
from littlehorse.client import Client, Run, RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable import current_run, deploy, task, workflow
from littlehorse.durable.activation import pieces
from littlehorse.durable.activation.variables import Variables
from littlehorse.durable.serving import states
from littlehorse.model import ListNodeRunsRequest, ListVariablesRequest, Variable
from littlehorse.testing import Server
from tests.durable.stored.test_long_values import Alternating, text_of
from tests.durable.values.modules import SECONDS, main_with, module_of
from tests.support.driver import eventually

SEEDS = int(os.environ.get("LH_PIECE_SEEDS", "2"))
STEPS = 40

EXPECTED: list[dict[str, Any]] = []
"""The variables of plain Python at each step."""


@dataclasses.dataclass
class Entry:
    text: str
    tags: list[int]


def plain(value: object) -> Any:
    return json.loads(json.dumps(value, default=dataclasses.asdict))


def values_of(variables: list[Variable]) -> dict[str, Any]:
    values = {}
    for variable in variables:
        text = variable.value.json_arr or variable.value.json_obj
        values[variable.id.name] = json.loads(text) if text else variable.value.str
    return {name: values[name] for name in ("report", "entries", "table")}


def listed_values(run_id: str) -> dict[str, Any]:
    with Client() as client:
        request = ListVariablesRequest(wf_run_id=client.run_by_id(run_id).wf_run_id)
    return values_of(LHConfig().stub().ListVariables(request).results)


def change(seed: int, report: str, entries: list[Entry], table: dict[str, list[str]]) -> str:
    """Changes some of the values, mostly at their ends, and returns the new report."""
    draw = random.Random(seed)
    text = text_of(seed, draw.choice((10, 900))) + "ü€𝄞"[: draw.randrange(4)]
    entry = draw.choice(entries)
    key = draw.choice(list(table))
    for kind in draw.sample(range(20), 4):
        if kind < 4:
            report += text
        elif kind == 4:
            report = report[:9_000] + text + report[9_005:]
        elif kind < 9:
            entries.append(Entry(text, [seed]))
        elif kind == 9:
            entry.tags.append(seed)
        elif kind == 10:
            entry.text = entry.text.replace("é", "è")
        elif kind == 11:
            entries.insert(0, entries.pop())
        elif kind == 12:
            entries[0] = Entry(text, [])
        elif kind < 17:
            table[f"new {seed} {kind}"] = [text]
        elif kind == 17:
            table[key].append(text)
        elif kind == 18:
            table[key] = table.pop(key)
    return report


@task
def compare(run_id: str, expected: str) -> None:
    values = json.loads(expected)
    EXPECTED.append(values)
    assert json.dumps(listed_values(run_id)) == expected
    with Client() as client:
        assert client.run_by_id(run_id).variable("entries") == values["entries"]


@workflow
async def keep_notes(seed: int, steps: int) -> None:
    report = text_of(seed, 17_000)
    entries = [Entry(text_of(number, 3_000), []) for number in range(8)]
    table = {str(number): [text_of(number, 3_000)] for number in range(8)}
    for step in range(steps):
        report = change(1_000 * seed + step, report, entries, table)
        await compare(current_run().id, json.dumps(plain({"report": report, "entries": entries, "table": table})))


@pytest.fixture
def positions(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Collects the positions of the pieces that workers send."""
    found: list[int] = []
    add_changed = Variables.add_changed

    def record(variables: Variables, result: Any, is_last: bool) -> None:
        add_changed(variables, result, is_last)
        found.extend(piece.position for piece in result.pieces)

    monkeypatch.setattr(Variables, "add_changed", record)
    return found


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    EXPECTED.clear()
    with lh_server.workers(keep_notes), Client() as client:
        yield client


@pytest.mark.parametrize("seed", range(SEEDS))
def test_reads_equal_the_values_of_python_at_every_step(
    client: Client, monkeypatch: pytest.MonkeyPatch, positions: list[int], seed: int
) -> None:
    """The run is long enough for its first NodeRuns to leave its record. Odd seeds have two workers in turns."""
    if seed % 2:
        monkeypatch.setattr(states, "RUNS", Alternating())
    else:
        monkeypatch.setattr(pieces, "PIECES_MAX", 25)
    run = client.start(keep_notes, seed, STEPS)
    run.result(timeout=SECONDS)
    assert sum(position > 0 for position in positions) > STEPS // 2
    assert listed_values(run.id) == EXPECTED[-1]

    config = LHConfig()
    nodes = config.stub().ListNodeRuns(ListNodeRunsRequest(wf_run_id=run.wf_run_id, limit=1_000)).results
    admin = AdminClient(config.establish_channel())
    moments = [admin.call("GetWfRunMoment", node.id, SECONDS) for node in nodes if "compare" in node.node_name]
    assert [values_of(moment.variables) for moment in moments] == EXPECTED


def test_a_rerun_begins_with_whole_values(client: Client) -> None:
    run = client.start(keep_notes, 1, 12)
    run.result(timeout=SECONDS)
    rerun = run.rerun("compare", force=True)
    rerun.result(timeout=SECONDS)
    assert len(EXPECTED) == 13, "it has repeated the last comparison"
    assert listed_values(rerun.id) == EXPECTED[-1]


PROGRAM = """
from littlehorse.client import Client
from littlehorse.durable import current_run, receive
seen, failures = [], []
@task
def look(run_id: str) -> str:
    with Client() as client:
        seen.append(client.run_by_id(run_id).variable("report"))
    if failures and len(seen) == failures[0]:
        raise ConnectionError("the printer is offline")
    return "x" * 9_000
"""
BODY = """report = ""
for _ in range(5):
    report += (await look(current_run().id)).upper()
await receive("go")
for _ in range(3):
    report += (await look(current_run().id)).upper()
return len(report)"""


def growing(folder: Path, body: str = BODY) -> ModuleType:
    return module_of(PROGRAM + main_with(body), folder)


def wait_for_event(run: Run[Any]) -> None:
    eventually(lambda: run.waits_for("go"), "the run waits for the event")


def test_pieces_continue_from_a_correction(lh_server: Server, tmp_path: Path) -> None:
    module = growing(tmp_path)
    with lh_server.workers(module.main), Client() as client:
        run = client.start(module.main)
        wait_for_event(run)
        run.set_variable("report", "y" * 50_000)
        assert run.variable("report") == "y" * 50_000
        run.send_event("go")
        run.result(timeout=SECONDS)
    assert module.seen[5:] == ["y" * 50_000 + "X" * 9_000 * count for count in range(3)]


def test_pieces_continue_from_a_rescue(lh_server: Server, tmp_path: Path) -> None:
    module = growing(tmp_path)
    module.failures.append(5)
    with lh_server.workers(module.main), Client() as client:
        run = client.start(module.main)
        with pytest.raises(RunFailed):
            run.result(timeout=SECONDS)
        assert run.variable("report") == "X" * 36_000
        run.rescue()
        run.send_event("go")
        run.result(timeout=SECONDS)
    assert module.seen == ["X" * 9_000 * count for count in (0, 1, 2, 3, 4, 4, 5, 6, 7)]


def test_pieces_continue_after_a_migration(lh_server: Server, tmp_path: Path) -> None:
    old = growing(tmp_path)
    new = growing(tmp_path, BODY + " + 1")
    with Client() as client:
        with lh_server.workers(old.main):
            run = client.start(old.main)
            wait_for_event(run)
        deploy(new.main)
        with lh_server.workers(new.main):
            assert run.migrate()
            assert run.variable("report") == "X" * 45_000
            run.send_event("go")
            assert run.result(timeout=SECONDS) == 72_001
    assert new.seen == ["X" * 9_000 * count for count in (5, 6, 7)]


@task(masked="return")
def fetch_key() -> str:
    return "correct horse battery staple"


@task
def read_report(run_id: str) -> str:
    with Client() as client:
        request = ListVariablesRequest(wf_run_id=client.run_by_id(run_id).wf_run_id)
    variables = LHConfig().stub().ListVariables(request).results
    EXPECTED.append({variable.id.name: variable.value.str for variable in variables})
    return ""


@workflow
async def leak() -> None:
    key = await fetch_key()
    report = ""
    for step in range(7):
        report += "x" * 9_000
        if step == 5:
            report += "".join(map(chr, [*b"correct horse battery staple"]))
        await read_report(current_run().id)
    del key


def test_a_secret_in_a_piece_masks_the_variable(lh_server: Server, positions: list[int]) -> None:
    EXPECTED.clear()
    with lh_server.workers(leak), Client() as client:
        client.start(leak).result(timeout=SECONDS)
    assert max(positions) > 1
    assert [values["report"] for values in EXPECTED] == ["x" * 9_000 * count for count in range(1, 6)] + ["*****"] * 2
