"""The diagram of a Python workflow has the statements of its source, and no others."""

import asyncio
from dataclasses import dataclass
from typing import Any

import pytest

from littlehorse._runs.story.program import program_of
from littlehorse._web.dashboard.diagram.flow import Item
from littlehorse._web.dashboard.diagram.python_flow import python_flow
from littlehorse._web.dashboard.diagram.resumable.statements import outline_of
from littlehorse.durable import ask, on, receive, task, workflow
from littlehorse.durable.compiler import compile_workflow
from littlehorse.model import WfSpec
from tests.web.dashboard.diagram.geometry import Shape, boxes, only
from tests.web.dashboard.diagram.test_layout import drawn, drawn_python, released
from tests.web.dashboard.diagram.workflows import notify, pack, release


@task
async def approve(size: int) -> bool:
    """A step in a guard."""
    return size > 0


@workflow
async def by_patterns(sizes: list[int]) -> None:
    """Has patterns with several tests, a guard and a default."""
    match sizes:
        case [1] | [2, 3]:
            await pack()
        case [first, *_] if not first > 9:
            await notify()
        case _:
            await release()


@workflow
async def by_jumps(limit: int) -> None:
    """Has cases without a step, and no default."""
    while True:
        match await receive("order", str):
            case "pack":
                await pack()
            case "skip" | "later":
                continue
            case _ if not limit:
                break
        await notify()
    await release()


@workflow
async def by_default(size: int) -> None:
    """Has a default without a step."""
    match size:
        case 1:
            await asyncio.sleep(1)
        case _:
            pass
    await release()


@workflow
async def by_guard(size: int) -> None:
    """Has a step between its tests."""
    match size:
        case 1 if await approve(size):
            await pack()
        case 2:
            await notify()
    await release()


@pytest.mark.parametrize(
    ("definition", "expected"),
    [
        (
            by_patterns,
            [{"case [1] | [2, 3]": "pack", "case [first, *_] if not first > 9": "notify", "case _": "release"}],
        ),
        (
            by_jumps,
            [
                {
                    "case 'pack'": "pack",
                    "case 'skip' | 'later'": "while True",
                    "case _ if not limit": "release",
                    "otherwise": "notify",
                }
            ],
        ),
        (by_default, [{"case 1": "sleep", "case _": "release"}]),
        (
            by_guard,
            [
                {"case 1": "approve", "otherwise": "match size"},
                {"case 1 if await approve(size)": "pack", "otherwise": "match size"},
                {"case 2": "notify", "otherwise": "release"},
            ],
        ),
    ],
)
def test_each_way_of_a_match_has_its_case(definition: Any, expected: list[dict[str, str]]) -> None:
    """Also one that leads out of the statement at once."""
    request, program = released(definition)
    assert ways_of(python_flow("entrypoint", request.thread_specs["entrypoint"], program)) == expected
    diagram = drawn(request, program)
    assert all(only(diagram, it, "label") for ways in expected for it in ways if it != "otherwise")

    compiled = compile_workflow(definition)
    spec = WfSpec(thread_specs=compiled.request.thread_specs, entrypoint_thread_name="entrypoint")
    if definition is by_guard:  # an outline has one decision for each statement
        expected = [{"case 1 if await approve(size)": "approve", "case 2": "notify", "otherwise": "release"}]
    assert ways_of(outline_of(spec, program_of(compiled.source)).branches[0].items) == expected
    drawn_python(definition)


def ways_of(flow: list[Item]) -> list[dict[str, str]]:
    """Returns the title after each label of each `match` statement."""
    return [{link.label: link.target.title for link in it.links} for it in flow if it.title.startswith("match ")]


def titles_of(diagram: Shape) -> list[str]:
    """Returns the titles in the order of reading."""
    return [it["title"] for it in boxes(diagram) if it["title"]]


@workflow
async def listening() -> None:
    """Has a handler that may fail in its code, and one that raises an exception."""
    share = 0

    @on("parts")
    def divide(parts: int) -> None:
        nonlocal share
        share = 100 // parts

    @on("limit")
    def check_limit(limit: int) -> None:
        if limit < share:
            raise ValueError("too low")

    await receive("closed")


def test_a_handler_has_only_its_own_steps() -> None:
    """The thread that reports its exception is not part of the source, and an exception does not end its loop."""
    assert titles_of(drawn_python(listening)) == ["3 in parallel", "on parts", "parts", "on limit", "limit", "closed"]
    assert titles_of(drawn(*released(listening))) == [
        "3 in parallel",
        *("on parts", "def divide(parts: int) -> None", "parts"),
        *("on limit", "def check_limit(limit: int) -> None", "limit"),
        *("if limit < share", "yes", "no", "raise ValueError('too low')"),
        "closed",
    ]


@workflow
async def splitting() -> None:
    """Has two clauses for the exceptions of a group."""
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(pack())
    except* KeyError:
        await notify()
    except* ValueError:
        await release()


def test_a_clause_for_a_group_is_above_its_steps() -> None:
    """It is no `finally` clause, which runs on any exception."""
    titles = ["pack", "TaskGroup", "except* KeyError", "notify", "except* ValueError", "release"]
    assert titles_of(drawn(*released(splitting))) == titles
    assert [it for it in titles_of(drawn_python(splitting)) if it != "otherwise"] == titles


async def deliver() -> None:
    """A helper."""
    await pack()


@workflow
async def indirect(action: str) -> None:
    """Calls a helper twice, and a task that only the run knows."""
    await deliver()
    await {"notify": notify}[action]()
    await deliver()


def test_a_helper_is_drawn_for_each_call_and_no_task_is_missing() -> None:
    """Two calls are no loop."""
    assert titles_of(drawn_python(indirect)) == ["pack", "wait", "pack", "other steps", "notify"]


@dataclass
class Consent:
    """A form."""

    given: bool


async def consent_of(group: str, is_urgent: bool) -> None:
    """Changes its parameter, so the argument does not say who is asked."""
    if is_urgent:
        group = "board"
    await ask(Consent, group=group)


@workflow
async def patient(manager: str, days: int) -> str:
    """Has each kind of wait, and returns from a loop."""
    await ask(Consent, user=manager)
    await consent_of("office", days < 1)
    for _ in range(days):
        await asyncio.sleep(60)
        try:
            await ask(Consent, group="legal", timeout=3600)
        except TimeoutError:
            continue
        return f"agreed with {manager}"
    return "expired"


def test_steps_say_what_they_wait_for_and_ends_have_names() -> None:
    """08/E-6802."""
    diagram = drawn_python(patient)
    abouts = ["waits for manager", "waits for group", "for 60 s", "waits for legal, with timeout"]
    assert [it["about"] for it in boxes(diagram, shape="card")] == abouts
    assert {it["title"] for it in boxes(diagram) if it.get("kind") == "return"} == {"agreed with …", "expired"}
