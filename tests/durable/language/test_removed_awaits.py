"""A program from which one `await` is removed is refused, fails its run, or still has its result and its effects.

The programs are the examples, the samples and the cases of the language tests (03/E-2250, 03/E-6420).
`LH_REMOVED_AWAITS` is the number of awaits that are removed from each module, one at a time.
"""

import ast
import importlib
import importlib.util
import os
import random
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import date
from decimal import Decimal
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from littlehorse.client import RunFailed
from littlehorse.durable import CompileError, TaskDefinition, WorkflowDefinition
from littlehorse.testing import World, WorldRun
from tests.support.driver import ROOT

COUNT = int(os.environ.get("LH_REMOVED_AWAITS", "1"))

Scene = Callable[[Any, World], WorldRun[Any]]
"""Runs a workflow of a module to its end."""


def scene(
    name: str, arguments: Callable[[Any], list[Any]] = lambda _: [], *inputs: Callable[[Any, World], object]
) -> Scene:
    def play(module: Any, world: World) -> WorldRun[Any]:
        for prepare in inputs:
            prepare(module, world)
        return world.run(getattr(module, name), *arguments(module))

    return play


def event(name: str, content: object = None, key: str | None = None) -> Callable[[Any, World], object]:
    return lambda _, world: world.send_event(name, content, key=key)


def answer(form: str, *fields: object, user: str | None = None) -> Callable[[Any, World], object]:
    return lambda module, world: world.answer(getattr(module, form)(*fields), user=user)


def approve_all(module: Any, world: World) -> None:
    for user in module.APPROVERS:
        world.answer(module.Approval(True), user=user)


def cases_of(path: str) -> list[Scene]:
    module = importlib.import_module(path.removesuffix(".py").replace("/", "."))
    return [scene(name) for name, value in vars(module).items() if isinstance(value, WorkflowDefinition)]


STILL_EXECUTED = ("await asyncio.gather(attend(1)", "await asyncio.gather(call,", "    await call")
"""Code whose calls begin without this `await`. All effects remain, and the result changes as it does in Python."""

SAMPLES = "tests/durable/samples/"
MEAL_EVENTS = [event(name) for name in ("cooked", "courier-found", "picked-up", "handed-over")]
SCENES: dict[str, list[Scene]] = {
    "examples/saga/process.py": [scene("trip", lambda _: ["Rome"]), scene("trip", lambda _: ["Venice"])],
    "examples/documents/process.py": [
        scene("document", lambda _: ["contract", "text"], event("replaced", "other"), event("signed", "Ada")),
        scene("document", lambda _: ["contract", "text"], event("withdrawn")),
    ],
    "examples/approvals/process.py": [scene("invoice", lambda _: ["7"], approve_all)],
    "examples/fan_out/process.py": [scene("book", lambda _: [["one two", "", "three"]])],
    "examples/llm_review/process.py": [
        scene("article", lambda _: ["tea"], answer("Review", False, "shorter"), answer("Review", True))
    ],
    "examples/payment/process.py": [
        scene(
            "order", lambda _: ["7", 100], lambda it, world: world.send_event(it.CALLBACK, "r", key="payment-of-7-100")
        )
    ],
    "examples/quickstart/process.py": [scene("order", lambda _, it=it: ["7", it, 9.5]) for it in ("coffee", "tea")],
    "examples/web_app/process.py": [
        scene(
            "sell",
            lambda it: [it.Order(number="7", item="tea", amount=9.5)],
            answer("Approval", True, user="ada"),
            event("paid", 9.5, "payment-of-7"),
        )
    ],
    "examples/java_worker/process.py": [
        scene(
            "return_order", lambda _: ["7", Decimal("9.90")], lambda it, world: world.replace(it.pay_back, returns="r")
        )
    ],
    "examples/teams/shipping.py": [scene("ship", lambda _: ["7", "DE"])],
    SAMPLES + "money_transfer.py": [
        scene("move_money", lambda it, to=to: [it.Transfer("a", to, Decimal(7))]) for to in ("b", "closed")
    ],
    SAMPLES + "daily_batch.py": [scene("import_period", lambda _: [date(2024, 2, 27), date(2024, 3, 2), "q"])],
    SAMPLES + "guest_list.py": [scene("guest_list", lambda _: [], event("guest-arrived", "a"), event("doors-closed"))],
    SAMPLES + "polling.py": [scene("fetch_export", lambda _: ["lost"])],
    SAMPLES + "trip_saga.py": [
        scene("book_trip", lambda it, card=card: [it.Trip(route="ab", car="van", card=card)])
        for card in ("good", "expired")
    ],
    SAMPLES + "meal_delivery.py": [
        scene("deliver_meal", lambda it: [it.Meal("north", {"soup": 2}, 1250, 600)], *MEAL_EVENTS)
    ],
    SAMPLES + "word_count.py": [scene("word_count", lambda _: ["to be\n\nor not"])],
    SAMPLES + "shop_checkout.py": [
        scene("buy", lambda _: ["tea"], event("payment-result", "settled")),
        scene("buy", lambda _: ["tea"]),
    ],
    SAMPLES + "agent_approval.py": [scene("supervised_agent", lambda _: ["a1", "pay"], answer("Consent", True))],
    SAMPLES + "research_agent.py": [scene("research", lambda _: ["ab"])],
    **{path: cases_of(path) for path in ("tests/durable/language/changes.py", "tests/durable/language/values.py")},
}


def awaits_of_workflows(tree: ast.AST) -> Iterator[ast.Await]:
    """Yields the awaits outside the functions of tasks."""
    for child in ast.iter_child_nodes(tree):
        if not any("task" in ast.unparse(it).partition("(")[0] for it in getattr(child, "decorator_list", ())):
            yield from [child] if isinstance(child, ast.Await) else []
            yield from awaits_of_workflows(child)


def without(source: str, removed: ast.Await) -> str:
    lines = [line.encode() for line in source.splitlines(keepends=True)]
    line, column = lines[removed.lineno - 1], removed.col_offset
    lines[removed.lineno - 1] = line[:column] + line[column:].removeprefix(b"await").lstrip(b" ")
    return b"".join(lines).decode()


@contextmanager
def imported(source: str, path: Path) -> Iterator[ModuleType]:
    path.parent.mkdir()
    path.write_text(source)
    spec = importlib.util.spec_from_file_location(path.stem, path)
    assert spec is not None
    assert spec.loader is not None
    module = sys.modules[path.stem] = importlib.util.module_from_spec(spec)
    try:
        spec.loader.exec_module(module)
        yield module
    finally:
        del sys.modules[path.stem]


def behaviour(module: ModuleType, play: Scene) -> tuple[str, list[str], list[str]] | None:
    """Returns the ending of a run, its tasks and its events. None means a refusal, or a failure that a rescue needs."""
    with World() as world:
        world.allow(*(it for it in vars(module).values() if isinstance(it, TaskDefinition) and not it.is_external))
        try:
            run = play(module, world)
            ending = repr(run.result())
        except CompileError:
            return None
        except RunFailed as failure:
            if run.status() == "ERROR" and "never awaited" in str(failure):
                return None
            ending = f"failed with {failure.classes[:1]}"
        return ending, sorted(effect.task for effect in world.effects), world.arrived


def affected(scenes: list[Scene], module: ModuleType, original: list[Any], may_change_result: bool) -> Iterator[str]:
    for play, before in zip(scenes, original, strict=True):
        after = behaviour(module, play)
        has_failed = after is None or (after[0].startswith("failed") and after[0] != before[0])
        start = 1 if may_change_result else 0
        if after is not None and not has_failed and after[start:] != before[start:]:
            yield f"{after} instead of {before}"


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
@pytest.mark.parametrize("path", SCENES)
def test_no_removed_await_goes_unnoticed(path: str, tmp_path: Path) -> None:
    source = (ROOT / path).read_text()
    awaits = list(awaits_of_workflows(ast.parse(source)))
    with imported(source, tmp_path / "original" / "program.py") as module:
        original = [behaviour(module, play) for play in SCENES[path]]
    assert awaits
    assert None not in original
    unnoticed = []
    for number, removed in enumerate(random.Random(path).sample(awaits, min(COUNT, len(awaits)))):
        line = source.splitlines()[removed.lineno - 1]
        with imported(without(source, removed), tmp_path / str(number) / "program.py") as module:
            changes = list(affected(SCENES[path], module, original, any(text in line for text in STILL_EXECUTED)))
        unnoticed += [f"{path}:{removed.lineno}: {change}" for change in changes]
    assert not unnoticed, "\n".join(unnoticed)
