"""Imports a release of a small shop, each in place of the one before."""

import itertools
import sys
from collections.abc import Mapping
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from typing import Any

import pytest

from littlehorse.durable import TaskDefinition, WorkflowDefinition

SHOP = """
from dataclasses import dataclass, field, replace
from enum import Enum
from littlehorse.durable import ask, receive, task, workflow

AUDIT = []

class Declined(Exception):
    pass

class Risk(Enum):
    LOW = "low"
    HIGH = "high"

@dataclass
class Order:
    cents: int

@dataclass
class Screening:
    risk: Risk
    flagged: bool = False

@dataclass
class Go:
    is_urgent: bool = False

@dataclass
class Approval:
    approved: bool = False

def fee(cents):
    AUDIT.append(cents)
    return cents // 10

@task
async def screen_N(order: Order, rates: dict[str, list[int]], tries: int) -> Screening:
    return Screening(Risk.HIGH, order.cents > tries * sum(rates["a"]))

@task
async def round_N(order: Order) -> Order:
    return replace(order)

@task
async def charge_N(order: Order) -> str:
    raise Declined("no money")

@workflow
async def stock_N() -> int:
    return 5

@workflow
async def sale_N(cents: int) -> str:
    go = await receive("go-N", Go)
    if not go.is_urgent:
        await ask(Approval, group="sales")
    screening = await screen_N(Order(cents), {"a": [2]}, 1)
    try:
        outcome = await charge_N(await round_N(Order(cents)))
    except Declined:
        outcome = "declined"
    except Exception:
        outcome = "the bank is down"
    return f"{screening.flagged} {screening.risk.value} {outcome} {fee(cents)} {await stock_N()}"
"""
RESULT = "True high declined 10 5"
"""That of a run of the first release with 100 cents."""

_numbers = itertools.count()


class Shop:
    """A program whose definitions and modules have a number of their own in their names, in place of `N`."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.number, self._folder, self._monkeypatch = next(_numbers), folder, monkeypatch
        self.workflow, self.event = f"sale-{self.number}", f"go-{self.number}"

    def write(self, edits: Mapping[str, str] | None = None, text: str = SHOP, name: str = "shop") -> Path:
        """Writes a module after some edits."""
        for old, new in (edits or {}).items():
            assert old in text, old
            text = text.replace(old, new)
        path = self._folder / str(next(_numbers)) / f"{name}_{self.number}.py"
        path.parent.mkdir()
        path.write_text(text.replace("_N", f"_{self.number}").replace("-N", f"-{self.number}"))
        spec = spec_from_file_location(path.stem, path)
        assert spec is not None
        self._monkeypatch.setitem(sys.modules, path.stem, module_from_spec(spec))
        return path

    def load(self, edits: Mapping[str, str] | None = None, text: str = SHOP, name: str = "shop") -> list[Any]:
        """Imports it, and returns its definitions."""
        path = self.write(edits, text, name)
        namespace = vars(sys.modules[path.stem])
        exec(compile(path.read_text(), path, "exec"), namespace)
        return [each for each in namespace.values() if isinstance(each, (TaskDefinition, WorkflowDefinition))]
