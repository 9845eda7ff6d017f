"""Instances of the program's own classes that a workflow exchanges with its tasks (03/E-5130)."""

from pathlib import Path

import pytest

from littlehorse.client import RunFailed
from littlehorse.testing import World
from tests.durable.compiler.projects import imported, write

PROGRAM = """
import asyncio, copy, shop
from littlehorse.durable import workflow
@workflow
async def main():
    BODY
# shop.py
import asyncio, copy, types
from littlehorse.durable import task
class Terms:
    def __init__(self): self.days, self.notes = 30, []
STANDARD = Terms()
@task
async def load() -> Terms: return STANDARD
@task
async def load_all() -> "list[Terms]": return [STANDARD]
@task
async def load_untyped(): return STANDARD
@task
async def use(terms: Terms):
    USE
@task
async def extend(changed, read=None):
    changed.days += 1
    return changed.days
class Gateway: ...
class Card(Gateway):
    async def pay(self): return (await load()).days
class Wire(Card): ...
@task
async def choose() -> CHOSEN: return Card()
"""


def results_of_two_runs(folder: Path, body: str, use: str = "pass", chosen: str = "Gateway") -> list[object]:
    write(PROGRAM.replace("BODY", body).replace("USE", use).replace("CHOSEN", chosen), folder)
    with imported(folder) as flows, World() as world:
        world.allow(flows.shop)
        return [world.run(flows.main).result() for _ in range(2)]


@pytest.mark.parametrize(
    ("body", "use"),
    [
        ("terms = await shop.load(); terms.days += 1; return terms.days", "pass"),
        ("terms = await shop.load_untyped(); terms.days += 1; return terms.days", "pass"),
        ("for terms in await shop.load_all(): terms.days += 1; return terms.days", "pass"),
        ("found = await shop.load_all(); found[0].days += 1; return found[0].days", "pass"),
        ("return await shop.use(shop.STANDARD)", "terms.days += 1; return terms.days"),
        ("return await shop.use(await shop.load())", "terms.notes.append(1); return 30 + len(terms.notes)"),
        ("_, it = await asyncio.gather(shop.choose(), shop.load()); it.days += 1; return it.days", "pass"),
        ("for it in await asyncio.gather(*(shop.load() for _ in 'a')): it.days += 1; return it.days", "pass"),
        ("it = await shop.load.with_options(retries=1)(); it.days += 1; return it.days", "pass"),
        ("it = await asyncio.wait_for(shop.load(), 60); it.days += 1; return it.days", "pass"),
        ("it = await shop.load() if await shop.choose() else None; it.days += 1; return it.days", "pass"),
        ("if it := await shop.load(): it.days += 1; return it.days", "pass"),
        ("return await shop.extend(await shop.load())", "pass"),
        ("it = await shop.load(); return await shop.extend(changed=it)", "pass"),
    ],
)
def test_a_change_of_a_received_instance_lasts_as_in_python(body: str, use: str, tmp_path: Path) -> None:
    assert results_of_two_runs(tmp_path, body, use) == [31, 32]


@pytest.mark.parametrize(
    "use",
    [
        "row = types.SimpleNamespace(); row.days = terms.days",
        "terms = copy.copy(terms); terms.days += 1",
        "fresh: Terms = Terms(); fresh.days += 1",
        "found = await load_all(); found.append(terms); found[0] = terms",
        "card, it = await asyncio.gather(choose(), load()); card.days = it.days",
        "await extend(Terms(), terms)",
    ],
)
def test_a_change_of_another_object_leaves_it_a_constant(use: str, tmp_path: Path) -> None:
    assert results_of_two_runs(tmp_path, "return await shop.load() is shop.STANDARD", use) == [True, True]


PAYMENT = "return await (await shop.choose()).pay()"


def test_the_error_for_an_unnamed_subclass_says_to_name_it(tmp_path: Path) -> None:
    with pytest.raises(RunFailed, match="name Card in the annotation"):
        results_of_two_runs(tmp_path, PAYMENT)


def test_a_subclass_in_an_annotation_is_deployed(tmp_path: Path) -> None:
    assert results_of_two_runs(tmp_path, PAYMENT, chosen="Card | Wire") == [30, 30]
