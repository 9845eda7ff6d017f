"""Executes the table in "Edits while runs are open": each edit is refused, or an open run keeps its result."""

import re
from pathlib import Path

import pytest

from littlehorse.client import AsyncClient
from littlehorse.config import LHConfig
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.worker import Workers
from littlehorse.worker.step_workers import TaskFunctions
from tests.durable.versions.releases import RESULT, Shop
from tests.support.driver import DEADLINE_SECONDS

PAGE = Path(__file__).parents[3] / "docs/versions/edits.md"
DECLINED = "class Declined(Exception):\n    pass\n"
CURRENCY = {"    cents: int\n": '    cents: int\n    currency: str = "EUR"\n'}
FLAGGED = "flagged: bool = False"

ACCEPTED = {
    "Change a workflow, its helpers or its stored constants": {"fee": "commission", "// 10": "// 5"},
    "Change the body of a task": {'"no money"': '"expired"'},
    "Add a parameter with a default at the end": {"tries: int)": "tries: int, is_fast: bool = False)"},
    "Add a field to a task's result that the workflow passes on": CURRENCY
    | {"replace(order)": 'replace(order, currency="JPY")'},
    "Add a field with a default": CURRENCY | {FLAGGED: f"{FLAGGED}\n    score: int = 7"},
    "Widen the type of a parameter or of its field": {
        "charge_N(order: Order)": "charge_N(order: Order | None)",
        "tries: int": "tries: float",
        "list[int]": "list[float]",
    },
    "Rename a field, and keep its old name as an alias": {
        ".flagged": ".suspicious",
        FLAGGED: 'suspicious: bool = field(default=False, metadata={"formerly": "flagged"})',
        "    cents: int": '    amount: int = field(metadata={"formerly": "cents"})',
        "order.cents": "order.amount",
    },
    "Rename a data class, or move any class to another module": {
        "Order": "Sale",
        DECLINED: "from errors_N import Declined\n",
    },
    "Rename an exception class, and keep its old name beside it": {
        "Declined": "Refused",
        "class Risk": "Declined = Refused\n\nclass Risk",
    },
    "Change the parameters or the result of a child workflow": {
        "-> int:\n    return 5": "-> list[int]:\n    return [5]"
    },
}
REFUSED = {
    "Rename or remove a field without an alias": ({"flagged": "suspicious"}, "result.flagged is not sent"),
    "Add a field without a default to a parameter": (
        {"    cents: int\n": "    cents: int\n    note: str\n", "Order(cents)": 'Order(cents, "")'},
        "order.note is required",
    ),
    "Narrow the type of a parameter": ({"    cents: int": "    cents: bool"}, "order.cents may be an integer"),
    "Widen the type of a result": ({"risk: Risk": "risk: Risk | None"}, "result.risk may be null"),
    "Rename an exception class that a run catches": ({"Declined": "Refused"}, "`Declined = NewName`"),
    "Remove or rename a task": ({"charge_N": "bill_N"}, "no new worker executes it"),
    "Remove a global that comes from the worker, such as a client": (
        {"AUDIT": "LOG"},
        "AUDIT: the run takes it from its worker",
    ),
    "Rename, remove or retype a field of an event or a form": (
        {"is_urgent": "is_express", "approved": "accepted"},
        "is_urgent is not sent .* form approval: approved is not sent",
    ),
}

PARCELS = """
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple
from pydantic import BaseModel, field_validator
from littlehorse.durable import receive, send_event, task, workflow

class Speed(Enum):
    SLOW = auto()
    FAST = auto()

class Cause(Enum):
    RAIN = auto()
    SNOW = auto()

class Point(NamedTuple):
    lat: float
    lon: float

class Label(BaseModel):
    text: str

@dataclass
class Price:
    cents: int

@dataclass
class Weight:
    grams: int

@dataclass
class Notice:
    floor: int = 0

@dataclass(slots=True)
class Delay:
    days: int
    cause: Cause

class Undelivered(Exception):
    pass

class Absent(Undelivered):
    pass

class Lost(LookupError):
    pass

class Late(Exception):
    def __init__(self, delay: Delay):
        self.delay = delay

@task
async def quote_N() -> tuple[Price, Weight]:
    return Price(500), Weight(20)

@task
async def ship_N(speed: Speed, to: Point, label: Label) -> None:
    raise [Late(Delay(2, Cause.SNOW)), Absent(), Lost()][0]

@workflow
async def depot_N(shelf: int) -> None:
    await receive("weight-N", Weight)
    await receive("notice-N", Notice)

@workflow
async def sale_N(cents: int) -> tuple[Price, str]:
    price, weight = await quote_N()
    try:
        await ship_N(Speed.FAST, Point(52.0, 13.0), Label(text="a"))
    except Late as error:
        return price, f"{error.delay.days} {error.delay.cause.name}"
    except (Undelivered, LookupError):
        await send_event("weight-N", weight, run_key="depot")
        await send_event("notice-N", Notice(3), run_key="depot")
    return price, ""
"""
REFUSED_OF_PARCELS = {
    "Change the values of an enum, as a member inserted between `auto()` does": [
        ({"    FAST =": "    CHEAP = auto()\n    FAST ="}, "speed has 2 for FAST in the run, but for CHEAP"),
    ],
    "Reorder the fields of a named tuple": [
        ({"lat: float\n    lon": "lon: float\n    lat"}, "to.lat has another position"),
    ],
    "Add a field to a value that the workflow takes apart, sends as an event, or gets from a child": [
        ({"grams: int": "grams: int\n    tare: int = 0", "(20)": "(20, 1)"}, "so the receiver of the event weight-"),
    ],
    "Rename, remove or retype a field of an event or a form": [
        ({"floor": "level"}, "floor is sent by the run, but unknown to the new depot"),
    ],
    "Remove a base class or an attribute of an exception that a run uses": [
        ({"Absent(Undelivered)": "Absent(Exception)"}, "Absent: it no longer inherits from .*Undelivered"),
        ({"Lost(LookupError)": "Lost(Exception)"}, "Lost: it no longer inherits from LookupError"),
        ({".delay": ".wait"}, "Late: it no longer has the attribute delay"),
        ({"days": "nights"}, "Delay in an exception: it no longer has the attribute days"),
    ],
}
TESTED_IN_CHANGES = (
    "Remove such a parameter again, if no open run passes it",
    "Add a member to an enum",
    "Add a handler",
    "Change the type of a parameter of a workflow",
)
"""The accepted edits that `tests/durable/changes` makes."""

TESTED_WITH_SETTINGS = "Edit data that contains a setting, or a constant that such data uses"
"""The refused edit that `tests/durable/compiler/test_retained_settings.py` makes."""

TESTED_WITH_AGENTS = "Rename a field in the output of an agent that a workflow awaits"
"""The refused edit that the rows of `tests/conformance` with an awaited agent make."""
TESTED_WITH_PROGRAMS = "Deploy a task under a name that another program uses"
"""The refused edit of `test_incompatible_tasks.py`."""


def test_the_table_has_these_edits() -> None:
    without_links = re.sub(r"\[([^]]+)\]\([^)]+\)", r"\1", PAGE.read_text())
    rows = re.findall(r"^\| (.+?) \| (accepted|refused) \|", without_links, re.MULTILINE)
    assert dict(rows) == dict.fromkeys([*ACCEPTED, *TESTED_IN_CHANGES], "accepted") | dict.fromkeys(
        [*REFUSED, *REFUSED_OF_PARCELS, TESTED_WITH_SETTINGS, TESTED_WITH_AGENTS, TESTED_WITH_PROGRAMS], "refused"
    )


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_positions_sent_values_and_exceptions_are_boundaries_too(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """04/E-1360, 03/E-1361, E-1362, E-1363"""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    shop = Shop(tmp_path, monkeypatch)
    async with AsyncClient() as client:
        with LHConfig() as config:
            Deployment(shop.load(text=PARCELS)).register(config)
            run = await client.start(shop.workflow, inputs={"cents": 100})
            for edits, expected in (case for cases in REFUSED_OF_PARCELS.values() for case in cases):
                breaking_changes = (
                    Deployment(shop.load(edits, PARCELS)).check(config, is_required=True).breaking_changes
                )
                assert re.search(expected, " ".join(map(str, breaking_changes))), edits
            renamed = Deployment(shop.load({"sale_N": "order_N"}, PARCELS)).check(config, is_required=True)
            assert re.search(f"{shop.workflow}, .* no longer has a workflow of this name", str(renamed.notes))
            retyped = Deployment(shop.load({"shelf: int": "shelf: str"}, PARCELS))
            assert retyped.check(config, is_required=True).conflicts == []
            edits = {
                "days": "nights",
                "nights: int\n    cause: Cause": 'nights: int = field(metadata={"formerly": "days"})\n    cause: Cause',
                "    SNOW =": "    HAIL = auto()\n    SNOW =",
                "FAST = auto()": "FAST = auto()\n    CHEAP = auto()",
                "floor: int = 0": 'level: int = field(default=0, metadata={"formerly": "floor"})',
                "text: str": 'text: str\n    check = field_validator("text")(lambda text: 1 / 0)',
                "shelf: int": "rack: str",
            }
            deployment = Deployment(shop.load(edits, PARCELS))
            findings = deployment.check(config, is_required=True)
            assert (findings.breaking_changes, findings.conflicts) == ([], [])
            assert "new validator" not in str(findings.notes)
            deployment.register(config)
        async with Workers(deployment.task_functions()):
            assert await run.result(timeout=DEADLINE_SECONDS) == [{"cents": 500}, "2 SNOW"]


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_an_edit_is_refused_or_leaves_an_open_run_unharmed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """02/E-1310, E-1312, 03/E-1311, E-1313, 04/E-1303"""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    async with AsyncClient() as client:
        with LHConfig() as config:
            shop = Shop(tmp_path, monkeypatch)
            Deployment(shop.load()).register(config)
            await client.start(shop.workflow, inputs={"cents": 100})
            for label, (edits, expected) in REFUSED.items():
                breaking_changes = Deployment(shop.load(edits)).check(config, is_required=True).breaking_changes
                assert re.search(expected, " ".join(map(str, breaking_changes))), (label, breaking_changes)
                assert {(each.version, each.use) for each in breaking_changes} == {("0.0", "1 open run")}
            functions, runs = TaskFunctions(), {}
            for label, edits in ACCEPTED.items():
                shop = Shop(tmp_path, monkeypatch)
                Deployment(shop.load()).register(config)
                runs[label] = await client.start(shop.workflow, inputs={"cents": 100})
                await runs[label].send_event(shop.event, {"is_urgent": True})
                shop.load(text=DECLINED, name="errors")
                deployment = Deployment(shop.load(edits))
                findings = deployment.check(config, is_required=True)
                assert (findings.breaking_changes, findings.notes) == ([], []), label
                deployment.register(config)
                functions |= deployment.task_functions()
        async with Workers(functions):
            results = {label: await run.result(timeout=DEADLINE_SECONDS) for label, run in runs.items()}
    assert results == dict.fromkeys(ACCEPTED, RESULT)


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_a_deployment_names_the_new_field_of_an_event_that_an_open_run_ignores(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """03/E-6311"""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    shop = Shop(tmp_path, monkeypatch)
    edits = {"is_urgent: bool = False": 'is_urgent: bool = False\n    currency: str = "EUR"'}
    async with AsyncClient() as client:
        with LHConfig() as config:
            Deployment(shop.load()).register(config)
            assert Deployment(shop.load(edits)).check(config, is_required=True).notes == []
            await client.start(shop.workflow, inputs={"cents": 100})
            findings = Deployment(shop.load(edits)).check(config, is_required=True)
    (note,) = findings.notes
    assert f"used by 1 open run, ignores the new field currency of the event {shop.event}." in note
    assert findings.breaking_changes == []
