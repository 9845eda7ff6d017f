"""What has no exact translation is refused with file, line, source line and a way out."""

from pathlib import Path

import pytest

from littlehorse.durable.compiler import CompileError, compile_workflow
from tests.durable.compiler.sources import main_with, module_of

DEFINITIONS = """
from collections import defaultdict
SEEN = []
def plain(n): return n
def remember(n: int) -> None: SEEN.append(n)
async def again(n: int) -> int: return await again(n)
async def later(n: int): return lambda: check(n)
async def appends(n: int, into: list[int] = []) -> None: into.append(n)
@task
async def sort_in_place(tags: list[str]) -> None: tags.sort()
"""

# The line with the comment is the refused one.
REFUSED = {
    "a = await box()\nb = a\nb.n = 5\nreturn a.n  # here": "a may have been changed through b in line",
    "a = await box()\ntags = a.tags\ntags.append('c')\nreturn repr(a)  # here": "a may have been changed through tags",
    "boxes = [await box()]\nfor b in boxes:  # here\n    b.n = 1": "may have been changed through b",
    "ns = [1]\nfor n in ns:  # here\n    ns.append(n)": "may have been changed through ns",
    "ns = [1, 2]\nfor n in reversed(ns):  # here\n    ns.pop()": "may have been changed through ns",
    "d = {'a': 1}\nfor k, v in d.items():  # here\n    d[k + k] = v": "may have been changed through d",
    "rows = [[0]] * 2\nrows[0].append(1)  # here": "its container has twice",
    "row = [0]\nrows = []\nfor n in range(2):\n    rows.append(row)\nrows[0].append(1)  # here": "has twice",
    "tags = ['b', 'a']\nawait sort_in_place(tags)\nreturn tags  # here": "changed by the task sort_in_place",
    "pair = ([1], [2])\npair[await check(1)].append(3)  # here": "inside this tuple: use a list",
    "rows = tuple([n] for n in range(2))\nrows[0].append(3)  # here": "inside this tuple: use a list",
    "ns = []\nouter = [ns]\nns.append(outer)  # here": "contain itself",
    "try:\n    next(n for n in [])  # here\nexcept Bad:\n    pass": "pass a default",
    "prices = PRICES\nprices['tea'] = 1  # here": "may change a global value",
    "return len(SEEN)  # here": "the program changes SEEN",
    "global PRICES  # here\nPRICES = {}": "cannot change a global variable",
    "return (await box()).nn  # here": "Box has no attribute nn: write n",
    "return 'a'.uper()  # here": "str has no attribute uper: write upper",
    "await check('one')  # here": "the parameter n of check is declared as int, but gets str",
    "await check()  # here": "missing a required argument: 'n'",
    "check(1)  # here": "write `await` before the call",
    "return await halve(2)  # here": "cannot await halve()",
    "return plain(2)  # here": "the result of plain() has no annotation",
    "time.sleep(1)  # here": "asyncio.sleep",
    "return total  # here\ntotal = 1": "total has no value here",
    "sums = defaultdict(int)  # here": "use a plain dict",
    "return missing  # here": "missing is not defined",
    "ns = (n for n in [1])  # here": "cannot store a generator",
    "ns = range(3)  # here": "put list() around it",
    "for word in {'a', 'b'}:  # here\n    await log('', word)": "use sorted()",
    "return [1] is [1]  # here": "use ==",
    "with open('file'):  # here\n    pass": "use it in a task",
    "import os  # here": "move it into a task",
    "n = 0x400000000000000000  # here\nreturn n": "more than 64 bits",
    "try:\n    await check(2)\nexcept Bad as error:\n    return error.args  # here": "use str(error)",
    "p = Price(Decimal(1), date.today())\np.amount = Decimal(2)  # here": "build a new one",
    "return await (await later(1))()  # here": "would read n after the call",
}


def refusal_of(source: str, folder: Path) -> CompileError:
    with pytest.raises(CompileError) as raised:
        compile_workflow(module_of(DEFINITIONS + source, folder).main)
    return raised.value


@pytest.mark.filterwarnings("ignore::SyntaxWarning")
@pytest.mark.parametrize("body", REFUSED)
def test_the_refusal_names_the_line_and_the_reason(body: str, tmp_path: Path) -> None:
    error = refusal_of(main_with(body), tmp_path)
    assert REFUSED[body] in error.reason
    line = (tmp_path / "flows.py").read_text().splitlines()[error.line - 1].strip()
    assert line.endswith("# here")
    assert str(error) == f"{tmp_path / 'flows.py'}:{error.line}: {error.reason}\n    {line}"


@pytest.mark.parametrize(
    ("call", "reason", "line"),
    [("again(1)", "again calls itself", "async def again"), ("appends(1)", "or a default", "async def appends")],
)
def test_a_refusal_in_a_helper_names_its_caller(call: str, reason: str, line: str, tmp_path: Path) -> None:
    error = refusal_of(main_with(f"await {call}"), tmp_path)
    assert reason in error.reason
    assert error.source_line.startswith(line)
    last = len((tmp_path / "flows.py").read_text().splitlines())
    assert str(error).endswith(f"called from {tmp_path / 'flows.py'}:{last}")


@pytest.mark.parametrize(
    ("parameters", "result", "reason"),
    [
        ("n", "int", "the parameter n has no annotation"),
        ("n: asyncio.Lock", "int", "cannot store values of the class Lock"),
        ("*ns: int", "int", "name each parameter"),
        ("", "None", "the result is declared as None, but this returns int"),
        ("", "Box", "the result is declared as Box, but gets int"),
    ],
)
def test_the_signature_is_checked(parameters: str, result: str, reason: str, tmp_path: Path) -> None:
    assert reason in refusal_of(main_with("return 1", parameters, result), tmp_path).reason
