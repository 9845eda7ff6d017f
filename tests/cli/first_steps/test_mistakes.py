"""Mistakes of a first user get a message that says what to change, and output shows values as they were given."""

from __future__ import annotations

import io
import json
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from littlehorse._cli.command_table import build_parser
from littlehorse._cli.display.value_pairs import value_pair
from littlehorse._web.dashboard.json_view import to_json_value
from littlehorse.model import Array, VariableValue
from tests.cli.conftest import Result
from tests.support.driver import LH
from tests.worker.operating.test_work_command import lh_work

Lh = Callable[[str], Result]

SOURCE = """
from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal
from typing import Literal

from littlehorse.durable import task, workflow

@dataclass
class Item:
    what: str
    day: date
    seen: datetime | None = None

    def label(self) -> str:
        return self.what.title()

@task
def pay() -> None: ...

@workflow
async def claim(
    amount: Decimal, items: list[Item], note: str | None = None, speed: Literal["slow", "fast"] = "slow"
) -> str:
    return str(amount.quantize(Decimal("0.01")))

@workflow
async def book(day: date) -> Item:
    item = Item("tea", day)
    return Item(item.label(), day)

@workflow
async def payout(account: int | str) -> None:
    await pay()
"""
NOISE = """
import os, subprocess
print("importing")
os.write(1, b"library")
subprocess.run(["echo", "child"])
"""
WITHOUT_ITEMS = "runs start claim --var amount=1.50"
CLAIM = f"{WITHOUT_ITEMS} --var items=[]"


@pytest.fixture
def office(real_lh: Lh, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Lh:
    """The command line in an empty folder, with a tenant of its own that has the workflows."""
    monkeypatch.chdir(tmp_path)
    tenant = tmp_path.name.replace("_", "-")
    assert real_lh(f"tenants put {tenant}").exit_code == 0
    monkeypatch.setenv("LHC_TENANT_ID", tenant)
    Path("claims.py").write_text(SOURCE)
    assert real_lh("deploy claims.py").exit_code == 0
    return real_lh


def test_json_output_has_nothing_that_the_code_prints(office: Lh) -> None:
    """Neither what its libraries and child processes write."""
    Path("noisy.py").write_text(SOURCE + NOISE)
    done = subprocess.run([LH, "deploy", "noisy.py", "-o", "json"], capture_output=True, text=True, check=True)
    assert len(json.loads(done.stdout)["results"]) == 3
    assert all(word in done.stderr for word in ("importing", "library", "child"))
    command = [LH, "work", "noisy.py", "-o", "json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as work:
        try:
            assert any(line.startswith("Working on") for line in work.stderr or ())
        finally:
            work.terminate()
        assert json.loads(work.communicate()[0]) == {}


def test_the_greeting_names_tasks_and_workflows(office: Lh, tmp_path: Path) -> None:
    """The queue that all Python workflows share is not listed as a third kind of work."""
    with lh_work(tmp_path, "claims.py") as work:
        assert "Working on pay and the workflows book, claim, payout for the server" in work.log.read_text()


def test_inputs_are_checked_against_their_annotations(office: Lh) -> None:
    """The contract has only STR for a Decimal, and JSON_OBJ for a record. The server checks an earlier spelling too."""
    for flag, reason in {
        "amount=abc": "Invalid value of amount: it must be a decimal number",
        """items='[{"waht": "tea", "day": "2026-12-01"}]'""": "0: it has no field 'waht'; it has: what, day, seen",
        """items='[{"what": "tea", "day": "today"}]'""": "items.0.day: it must be a date",
        "speed=quick": 'it must be one of "slow", "fast"',
    }.items():
        valid = (f"--var {it}" for it in ("amount=1.50", "items=[]") if it.split("=")[0] != flag.split("=")[0])
        result = office(f"runs start claim {' '.join(valid)} --var {flag}")
        assert (result.exit_code, reason in result.err) == (1, True), result.err
    assert office("runs list").out == "(none)\n"
    items = [{"what": "tea", "day": "2026-12-01", "seen": seen} for seen in ("2026-12-01T09:00:00", None)]
    assert office(f"{WITHOUT_ITEMS} --var items='{json.dumps(items)}' --var speed=fast").exit_code == 0
    assert office("""runs start payout --var account='{"value": 5}'""").exit_code == 0
    assert office("run claim --var amount=abc --var items=[]").exit_code == 1


def test_messages_name_the_mistake(office: Lh, monkeypatch: pytest.MonkeyPatch) -> None:
    """Placeholders follow the annotations."""
    flags = """--var amount=DECIMAL --var items='[{"what": "STR", "day": "YYYY-MM-DD"}]'\n"""
    for command, text, message in (
        ("runs start claim --input -", '{"note": 5}', "Invalid value of note: it must be text, or null."),
        ("deploy -", "{", "it is not valid JSON"),
        ("deploy -", "{a: 1}", "it is not valid JSON"),
        ("runs start claim --var items=[", "", "it is not valid JSON"),
        ("runs list clam", "", "no workflow 'clam'. To see what exists: lh workflows list\nDid you mean claim?"),
        ("runs start clam", "", "Did you mean claim?"),
        ("runs list claim --major 7", "", "Workflow claim has no version 7."),
        ("runs start claim", "", f"Workflow claim needs more inputs: add {flags}"),
        ("schedules create claim '0 9 * * *' --var note=x", "", f"Workflow claim needs more inputs: add {flags}"),
        ("runs start payout", "", "add --var account=INT"),
    ):
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(text.encode())))
        result = office(command)
        assert (result.exit_code, message in result.err) == (1, True), result.err


def test_a_second_value_is_refused(office: Lh) -> None:
    """Neither of them may be dropped. `--var` still overrides a value of `--input`."""
    for name in "ab":
        Path(f"{name}.json").write_text(json.dumps({"note": name}))
    for flags, what in {"--input a.json --input b.json": "--input", "--var note=a --var note=b": "--var note"}.items():
        result = office(f"{CLAIM} {flags} -o json")
        assert (result.exit_code, result.out) == (2, "")
        assert f"{what} is given more than once, with different values" in result.err
    assert office(f"{CLAIM} --var note=a --var note=a").exit_code == 0
    assert office(f"{CLAIM} --input a.json --var note=b").err == ""


def test_only_a_setting_can_be_overridden(lh: Lh, capsys: pytest.CaptureFixture[str]) -> None:
    """A command must not act on other runs than its filters name."""
    result = lh("repairs cancel claim --status failed --status running")
    assert (result.exit_code, "--status is given more than once, with different values" in result.err) == (2, True)
    assert build_parser("work shop").parse_args(["work", "shop", "--health", "a:1", "--health", "b:2"]).health
    assert "only the last value is used" in capsys.readouterr().err


def test_a_comparison_shows_where_values_differ(office: Lh) -> None:
    """Even at the end of a long list. Text is in quotes."""
    for id, last, flags in (("a", "tea", ""), ("b", "cake", "--var note=null")):
        items = [{"what": what, "day": "2026-12-01"} for what in [*["taxi"] * 9, last]]
        assert office(f"{WITHOUT_ITEMS} --id {id} --var items='{json.dumps(items)}' {flags}").exit_code == 0
    output = office("runs diff a b").out
    assert 'note is null in a, and "null" in b.' in output
    assert '{"what": "tea", "day": "2026-12-01", "seen": null}] in a' in output
    assert '{"what": "cake", "day": "2026-12-01", "seen": null}] in b' in output


def test_a_cut_list_of_records_has_no_escapes() -> None:
    """The results of tasks come in this form."""
    records = VariableValue(array=Array(items=[VariableValue(json_obj='{"what":"a \\"b\\"","n":[1]}')] * 3))
    shown, missing = value_pair(to_json_value(records, 100), None)
    assert (shown.startswith('[{"what": "a \\"b\\"", "n": [1]}, {"what": '), missing) == (True, "nothing"), shown
