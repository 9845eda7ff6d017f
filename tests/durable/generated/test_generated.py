"""Generated programs do on a server what they do in CPython. `make durable-seeds` runs many more of them."""

import ast
import asyncio
import itertools
import re
from collections.abc import Sequence
from typing import Any

import pytest

from littlehorse.config import LHConfig
from littlehorse.durable.compiler.lower import aliases, exceptions, operators, statements
from tests.durable.generated.comparison import Finding, Verdict, compare
from tests.durable.generated.forms import DOUBTFUL
from tests.durable.generated.programs import Program, generate, only_doubtful
from tests.durable.generated.shrinking import shrink
from tests.durable.generated.tree import MODULE, Node

# Programs may return from `finally`, about which Python 3.14 warns.
pytestmark = pytest.mark.filterwarnings("ignore::SyntaxWarning")

PROGRAMS_PER_TEST = 30


def findings_of(programs: Sequence[Program]) -> list[Finding]:
    async def run() -> list[Finding]:
        config = LHConfig()
        try:
            return await compare(programs, config)
        finally:
            await config.aclose()

    return asyncio.run(run())


@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize(
    "first", [0, *(pytest.param(n * PROGRAMS_PER_TEST, marks=pytest.mark.slow) for n in (1, 2, 3))]
)
def test_programs_do_what_cpython_does(first: int) -> None:
    """`make durable-seeds SEED=N` shrinks the program of a seed that fails here."""
    findings = findings_of([generate(seed) for seed in range(first, first + PROGRAMS_PER_TEST)])
    assert not [f"seed {it.program.seed} is {it.verdict.value}: {it.details}" for it in findings if it.is_fault]


@pytest.mark.usefixtures("lh_server")
def test_each_doubtful_form_is_refused_or_exact() -> None:
    assert not [str(it) for it in findings_of([only_doubtful(form) for form in DOUBTFUL]) if it.is_fault]


_GROUP_IN_FINALLY = """\
@workflow
async def main_NUMBER(lane: str) -> int:
    try:
        await pass_int(lane, 1000, 1)
    finally:
        async with asyncio.TaskGroup() as group:
            first = group.create_task(pass_int(lane, -1, 2))
        await pass_int(lane, -1, first.result())
    return 0
"""


@pytest.mark.usefixtures("lh_server")
def test_a_task_group_can_be_in_a_finally_block() -> None:
    """The compiler copies the block for each way out, and the variable holds a task of each copy."""
    (finding,) = findings_of([Program(0, Node(MODULE, (_GROUP_IN_FINALLY,)), ("",) * 4)])
    assert finding.verdict is Verdict.EQUAL, finding


_is_instance = exceptions.is_instance
PLANTED_FAULTS = {
    "a remainder is a quotient": (operators, "NAMES", operators.NAMES | {ast.Mod: "floordiv"}, " % "),
    "return skips finally": (statements, "unwind", lambda code, target: None, r"try:\n.*\n +return .*\n *finally"),
    "except matches only its first class": (
        exceptions, "is_instance", lambda error, classes: _is_instance(error, classes[:1]), r"except \(",
    ),
    "aliases are ignored": (aliases, "reached_by", lambda state, change: set(), r"(v\d+) = (v\d+)\n +\1\.append"),
}  # fmt: skip
"""For each: a module of the compiler, a name in it, a wrong value, and a pattern of the programs that may show it."""


@pytest.mark.slow
@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize(("module", "name", "wrong", "pattern"), PLANTED_FAULTS.values(), ids=list(PLANTED_FAULTS))
def test_a_planted_fault_is_found(
    monkeypatch: pytest.MonkeyPatch, module: Any, name: str, wrong: Any, pattern: str
) -> None:
    monkeypatch.setattr(module, name, wrong)
    programs = (it for it in (generate(seed, 0) for seed in range(5000)) if re.search(pattern, str(it)))
    assert any(findings_of([it])[0].kind == "outcome" for it in itertools.islice(programs, 60))


def test_the_programs_have_every_kind_of_statement() -> None:
    """Those of the tests above, so that a change of the generator cannot drop one unnoticed."""
    trees = [ast.parse(str(generate(seed).tree)) for seed in range(4 * PROGRAMS_PER_TEST)]
    assert {type(node).__name__ for tree in trees for node in ast.walk(tree)} >= {
        "If", "IfExp", "Match", "While", "For", "Break", "Continue", "Try", "Raise", "Assert", "AugAssign", "NamedExpr",
        "ListComp", "DictComp", "GeneratorExp", "Lambda", "JoinedStr", "Slice", "Starred", "AsyncWith",
    }  # fmt: skip


def test_a_seed_has_one_program() -> None:
    assert generate(7) == generate(7) != generate(8)


def test_a_program_shrinks_to_its_fault() -> None:
    """The fault here is that a program has a `finally` block at all."""

    async def find_finally(programs: Sequence[Program]) -> list[Finding]:
        return [Finding(it, Verdict.DIFFERENT if "finally:" in str(it) else Verdict.EQUAL) for it in programs]

    program = next(it for it in map(generate, range(100)) if "finally:" in str(it) and str(it).count("\n") > 30)
    shrunk = str(asyncio.run(shrink(Finding(program, Verdict.DIFFERENT), find_finally)).program.tree)
    assert "finally:" in shrunk
    assert len(shrunk.strip().splitlines()) <= 10
