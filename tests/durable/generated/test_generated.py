"""Generated programs do in a run what they do in CPython. `make durable-seeds` runs many more of them."""

import ast
import itertools
import re
from collections.abc import Sequence
from typing import Any

import pytest

from littlehorse._operations.rescue.requests import planned_request
from littlehorse.durable.machine import futures, statements, tracking
from littlehorse.durable.state import instances, shapes
from tests.durable.generated import objects, snippets
from tests.durable.generated.comparison import Finding, Verdict, compare
from tests.durable.generated.programs import Program, generate, only
from tests.durable.generated.shares import on_new_server
from tests.durable.generated.shrinking import shrink
from tests.durable.simulated.schedule import Open

# Programs may return from `finally`, about which Python 3.14 warns.
pytestmark = pytest.mark.filterwarnings("ignore::SyntaxWarning")


def faults(findings: Sequence[Finding]) -> list[str]:
    return [f"seed {it.program.seed} is {it.verdict.value}: {it.details}" for it in findings if it.is_fault]


@pytest.mark.parametrize("seeds", [range(12), pytest.param(range(12, 80), marks=pytest.mark.slow)], ids=str)
def test_programs_do_what_cpython_does(seeds: range) -> None:
    """`make durable-seeds SEED=N` shrinks the program of a seed that fails here."""
    assert not faults(compare(list(map(generate, seeds))))


@pytest.mark.parametrize("seeds", [range(120, 132), pytest.param(range(120), marks=pytest.mark.slow)], ids=str)
def test_classes_constants_and_aliases_do_what_cpython_does_on_every_worker(seeds: range) -> None:
    """03/E-5130, E-5150"""
    assert not objects.differences(seeds)


@pytest.mark.slow
def test_each_snippet_does_what_cpython_does() -> None:
    findings = compare([only(each) for each in dict.fromkeys((*snippets.SEQUENTIAL, *snippets.RACING))])
    assert not [str(it) for it in findings if it.is_fault]


@pytest.mark.slow
def test_programs_do_the_same_on_a_server_with_and_without_shortcuts() -> None:
    assert not faults(on_new_server([generate(seed, may_race=False) for seed in range(24)]))


@pytest.mark.slow
def test_the_tree_of_a_run_has_the_calls_that_cpython_makes() -> None:
    """03/E-2601. `python -m tests.durable.generated --trees` runs more of them."""
    assert not faults(on_new_server([generate(seed, may_race=False) for seed in range(40)], trees=True))


@pytest.mark.slow
def test_a_repaired_run_does_what_cpython_does_without_the_failure() -> None:
    """`python -m tests.durable.generated --repairs` runs more of them."""
    findings = on_new_server([generate(seed, may_race=False, is_repaired=True) for seed in range(16)], repairs=True)
    assert not faults(findings)
    assert any(it.verdict is Verdict.EQUAL for it in findings)


@pytest.mark.slow
def test_a_rescue_that_loses_its_step_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "littlehorse._operations.rescue.planning.planned_request", lambda plan, skips: planned_request(plan, True)
    )
    monkeypatch.setattr("tests.durable.generated.repairs.TRIES", 1)
    assert faults(on_new_server([generate(seed, may_race=False, is_repaired=True) for seed in range(8)], repairs=True))


@pytest.mark.slow
def test_programs_do_the_same_if_cancelled_work_succeeds(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Open, "is_interruptible", False)
    assert not faults(compare([*map(only, dict.fromkeys(snippets.RACING)), generate(22), generate(88)]))


def _settle_in_reverse(future: Any, *outcome: Any, settle: Any = futures.Future.settle) -> None:
    future.callbacks = future.callbacks[::-1]
    settle(future, *outcome)
    futures.scope.ready.reverse()


PLANTED_FAULTS = {
    "the tracking misses an append": (tracking._View, "_edits", lambda _: [], r"\.append\("),
    "a loaded exception lacks its attributes": (instances, "_set_attributes", lambda *_: None, r"Throttled\("),
    "a loaded dict has its items in reverse": (
        shapes.data, "pairs", lambda parts: zip(parts[-2::-2], parts[::-2], strict=True), r"\.items\(\)",
    ),
    "except* loses the rest": (statements.Star, "finish", lambda _: None, r"except\* LookupError"),
    "tasks wake in another order": (futures.Future, "settle", _settle_in_reverse, r"asyncio\.Event"),
}  # fmt: skip
"""For each: an object of the machine, a name in it, a wrong value, and a pattern of the programs that may show it."""


@pytest.mark.slow
@pytest.mark.parametrize(("owner", "name", "wrong", "pattern"), PLANTED_FAULTS.values(), ids=list(PLANTED_FAULTS))
def test_a_planted_fault_is_found(
    monkeypatch: pytest.MonkeyPatch, owner: Any, name: str, wrong: Any, pattern: str
) -> None:
    monkeypatch.setattr(owner, name, wrong)
    programs = (it for it in map(generate, range(5000)) if re.search(pattern, str(it)))
    assert any(compare([it])[0].verdict is Verdict.DIFFERENT for it in itertools.islice(programs, 30))


def test_the_programs_have_every_kind_of_statement() -> None:
    """A change of the generator cannot drop one unnoticed."""
    trees = [ast.parse(str(generate(seed).tree)) for seed in range(80)]
    assert {type(node).__name__ for tree in trees for node in ast.walk(tree)} >= {
        "If", "IfExp", "Match", "While", "For", "Break", "Continue", "Try", "Raise", "AugAssign", "NamedExpr",
        "DictComp", "GeneratorExp", "Lambda", "JoinedStr", "Slice", "Starred", "With", "AsyncWith", "AsyncFor", "Yield",
        "YieldFrom", "TryStar", "ClassDef", "Nonlocal", "ListComp",
    }  # fmt: skip


def test_a_seed_has_one_program() -> None:
    assert generate(7) == generate(7) != generate(8)


def test_a_program_shrinks_to_its_fault() -> None:
    """The fault here is that a program has a `while` statement at all."""

    def find_while(programs: Sequence[Program]) -> list[Finding]:
        return [Finding(it, Verdict.DIFFERENT if "\n    while " in str(it) else Verdict.EQUAL) for it in programs]

    program = next(it for it in map(generate, range(100)) if "\n    while " in str(it) and str(it).count("\n") > 20)
    shrunk = str(shrink(Finding(program, Verdict.DIFFERENT), find_while).program.tree)
    assert "while " in shrunk
    assert len(shrunk.strip().splitlines()) <= 10
