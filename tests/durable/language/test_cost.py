"""The work of an activation follows its change, and not the size of the run's state."""

import asyncio
from dataclasses import dataclass
from typing import Any

import pytest
from pydantic import BaseModel

from littlehorse.durable import task, workflow
from littlehorse.model import VariableValue
from tests.durable.simulated.runs import SimulatedRun, simulate
from tests.durable.simulated.workers import Mode
from tests.support.variants import variants


@dataclass
class Record:
    key: int
    tags: list[str]


@task
async def fetch(key: int) -> Record:
    return Record(key, ["new"])


class Collector:
    def __init__(self) -> None:
        self.items: list[Record] = []

    async def collect(self, key: int) -> None:
        self.items.append(await fetch(key))


async def collect(items: list[Record], key: int) -> None:
    items.append(await fetch(key))


@workflow
async def in_a_list(count: int) -> int:
    items = []
    for key in range(count):
        items.append(await fetch(key))
    return len(items)


@workflow
async def in_a_comprehension(count: int) -> int:
    return len([await fetch(key) for key in range(count)])


@workflow
async def in_a_dict_and_a_set(count: int) -> int:
    found, seen = {}, set()
    for key in range(count):
        if key not in seen:
            found[key] = await fetch(key)
            seen.add(key)
    return len(found)


@workflow
async def in_an_attribute(count: int) -> int:
    collector = Collector()
    while len(collector.items) < count:
        await collector.collect(len(collector.items))
    return len(collector.items)


@workflow
async def through_a_helper(count: int) -> int:
    items: list[Record] = []
    for key in range(count):
        await collect(items, key)
    return len(items)


@workflow
async def through_gather(count: int) -> int:
    return len(await asyncio.gather(*(fetch(key) for key in range(count))))


@workflow
async def changing_each(count: int) -> int:
    items = [Record(key, []) for key in range(count)]
    for item in items:
        item.tags = (await fetch(item.key)).tags
    return len(items)


@workflow
async def replacing_each(count: int) -> int:
    items = [Record(key, []) for key in range(count)]
    found = {item.key: item for item in items}
    for index, key in enumerate(found):
        items[index] = found[key] = await fetch(key)
    return len(items)


class Report(BaseModel):
    total: int = 0
    items: list[Record]


@workflow
async def in_a_model(count: int) -> int:
    report = Report(items=[])
    for key in range(count):
        report.items.append(await fetch(key))
        report.total += 1
    return report.total


WORKFLOWS = (
    *(in_a_list, in_a_comprehension, in_a_dict_and_a_set, in_an_attribute, through_a_helper),
    *(changing_each, replacing_each, in_a_model),
)


@pytest.mark.parametrize("uses_extension", [True, False], ids=["native", "python"])
@pytest.mark.parametrize("definition", variants(WORKFLOWS, quick=[in_a_list, in_a_model]), ids=lambda it: it.name)
def test_the_work_for_an_item_does_not_grow_with_their_number(
    definition: Any, uses_extension: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("littlehorse.worker.USE_EXTENSION", uses_extension)
    monkeypatch.setattr("littlehorse.durable.activation.execution.COMPARED_ROWS_MAX", 0)
    per_item = []
    for count in (100, 400):
        run = SimulatedRun(definition)
        assert run.run({"count": VariableValue(int=count)}).int == count
        per_item.append(run.fleet.latest.heap.visited_parts / count)
    assert per_item[1] < 1.2 * per_item[0]


@workflow
async def discarding(count: int) -> int:
    for key in range(count):
        await fetch(key)
    return count


@pytest.mark.parametrize("mode", [Mode.CACHED, Mode.RELOADED, Mode.TRACKED])
def test_a_result_that_nothing_keeps_is_not_stored(mode: Mode) -> None:
    run = SimulatedRun(discarding, mode)
    assert run.run({"count": VariableValue(int=4)}).int == 4
    assert len(run.fleet.changes) == 4
    assert not [each for each in run.fleet.changes if b'"new"' in each.rows]


@workflow
async def awaiting_again() -> str:
    calls = [fetch(1)]
    await calls[0]
    await fetch(2)
    try:
        await calls[0]
    except RuntimeError as error:
        return str(error)
    return "no error"


@pytest.mark.parametrize("mode", Mode)
def test_the_end_of_a_call_that_something_keeps_is_stored(mode: Mode) -> None:
    assert simulate(awaiting_again, mode=mode) == "cannot reuse already awaited coroutine"


class Note(BaseModel):
    text: str


@workflow
async def changing_one(kept: Note, changed: Note) -> None:
    changed.text += "!"
    notes, others = [kept, changed], [Note.__new__(Note)]
    await fetch(len(notes) + len(others))


def test_a_model_is_sent_back_only_if_it_has_changed() -> None:
    run = SimulatedRun(changing_one)
    run.run(dict.fromkeys(("kept", "changed"), VariableValue(json_obj='{"text":"é"}')))
    assert "kept" not in run.variables
    assert run.variable("changed") == {"text": "é!"}
    assert run.variable("notes") == [{"text": "é"}, {"text": "é!"}]
    assert len(run.variable("others")) == 1
