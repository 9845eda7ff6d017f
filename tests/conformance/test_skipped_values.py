"""The result of a skipped step is missing wherever the code puts it, and the failure says what to do."""

import asyncio
import subprocess
from pathlib import Path

import pytest

from littlehorse.client import AsyncRun
from littlehorse.durable.activation.host import RunHost
from littlehorse.testing import Server
from tests.conformance.shop import SECONDS, fails_with, serving
from tests.conformance.test_failed_cleanups import LH

pytestmark = pytest.mark.anyio

PLACES = """
import contextlib
import dataclasses

@dataclasses.dataclass
class Bill:
    fee: str = "none"

@task
async def untyped(effect):
    return book(effect)

async def returning():
    return await do("bank")

async def limited(limit, effect):
    async with limit:
        return await do(effect)

async def tidying():
    try:
        return await returning()
    finally:
        await untyped("tidy")

async def yielding():
    yield await do("bank")

@workflow
async def main() -> str:
    out = "none"
    CODE
    return await do(str(out))
"""

USED = {
    "variable": "out = STEP",
    "own argument": 'out = "bank"; out = await do(out)',
    "own argument in a loop": 'out = "a"\nfor _ in range(2): out = await do("bank" if out == "b" else "b")',
    "own argument in a tuple": 'out = "bank"; out, *rest = await do(out)',
    "own argument under a star": 'out = ["bank"]; first, *out = await do(out[0])',
    "own argument of a helper": "async def polish(text): return await do('bank')\nout = await polish(out)",
    "own argument as nonlocal": 'async def fill():\n    nonlocal out\n    out = await do(out and "bank")\nawait fill()',
    "own argument under a walrus": '(out := await do(out and "bank"))',
    "own argument, augmented": 'out += await do(out and "bank")',
    "walrus in the argument": 'out = await do(out := "bank")',
    "annotated variable": "out: str = STEP",
    "two variables": "first = out = STEP",
    "tuple": "out, *rest = STEP",
    "augmented": "out += STEP",
    "item": "out = {}; out[1] = STEP",
    "item in a loop": 'out = {}\nfor name in ["a", "bank"]: out[name] = await do(name)',
    "item of a child": "out = {}; out[1] = await pay()",
    "item without a type": 'out = {}; out[1] = await untyped("bank")',
    "annotated item": "out = {}; out[1]: str = STEP",
    "augmented item": 'out = [""]; out[0] += STEP',
    "slice": "out = []; out[:] = STEP",
    "attribute": "bill = Bill(); bill.fee = STEP; out = bill.fee",
    "variable and item": "out = {}; unused = out[1] = STEP",
    "item in a tuple": "out = {}; [unused, (out[1],), *rest] = STEP",
    "starred item": "out = {}; unused, *out[1] = STEP",
    "key": "out = {}; out[STEP] = 1",
    "item with an awaited key": 'out = {}; out[await do("a")] = STEP',
    "item in a closure": "out = {}\nasync def fill(): out[1] = STEP\nawait asyncio.gather(fill())",
    "nonlocal": "async def fill():\n    nonlocal out\n    out = STEP\nawait fill()",
    "list comprehension": 'out = [await do(name) for name in ["a", "bank"]]',
    "set comprehension": 'out = {await do(name) for name in ["bank"]}',
    "value of a comprehension": 'out = {name: await do(name) for name in ["a", "bank"]}',
    "key of a comprehension": 'out = {await do(name): await do("a") for name in ["bank"]}',
    "filter of a comprehension": 'out = [name for name in ["bank"] if await do(name)]',
    "source of a comprehension": "out = [letter for letter in STEP]",
    "generator": 'out = [it async for it in (await do(name) for name in ["bank"])]',
    "walrus": "(out := STEP)",
    "return": "out = await returning()",
    "return before a step": "async def other(): return await do('a')\nout = await returning() + await other()",
    "return of the workflow": "return await returning()",
    "return to a gather": 'out = await asyncio.gather(limited(asyncio.Lock(), "bank"))',
    "return to each": "out = await each([returning()], at_once=1)",
    "return to a later read": "branch = asyncio.create_task(returning()); await branch; out = branch.result()",
    "return of a part": "async def size(): return len(await returning())\nawait asyncio.gather(size())",
    "return to a with": (
        "class Quiet:\n    async def __aenter__(self): ...\n    async def __aexit__(self, *error): return STEP\n"
        "async with Quiet(): raise KeyError"
    ),
    "return to a wait": "branch = asyncio.create_task(returning()); await asyncio.wait([branch]); out = await branch",
    "yield": "out = [it async for it in yielding()]",
    "if": "if STEP: out = 1",
    "while": "while STEP: out = 1; break",
    "for": "for out in STEP: pass",
    "assert": "assert STEP",
    "conditional": "out = STEP if out else 0",
    "conditional of a child": "out = await pay() if out else 0",
    "and": "out = out and STEP",
    "comparison": 'out = "a" < out > STEP',
    "argument": "out = len(STEP)",
    "argument of a step": "out = await do(STEP)",
    "receiver": "out = (STEP).upper()",
    "display": "out = {1: [STEP]}",
    "f-string": "out = f'{STEP}!'",
    "match": 'match STEP:\n    case "bank": out = 1',
    "guard": "match out:\n    case str() if STEP: out = 1",
    "with": "with contextlib.nullcontext(STEP) as out: pass",
    "raise": "try: raise KeyError(STEP)\nexcept KeyError as error: out = error.args[0]",
    "wait_for": 'out = {}; out[1] = await asyncio.wait_for(do("bank"), 600)',
    "read in a try": "fee = STEP\ntry: out = fee\nexcept Exception: pass",
    "read in a try that waits": "fee = STEP\ntry: out = await do(fee)\nexcept Exception: pass",
    "read under suppress": "fee = STEP\nwith contextlib.suppress(Exception): out = fee",
}
UNUSED = {
    "statement": "STEP",
    "variable": "unused = STEP",
    "tuple": "unused, *rest = STEP",
    "own argument": 'unused = "bank"; unused = await do(unused)',
    "walrus in the argument": 'out = ""; await do((out := "none") and "bank")',
    "return": 'await limited(asyncio.Lock(), "bank")',
    "return to a gather": 'lock = asyncio.Lock(); await asyncio.gather(limited(lock, "bank"), limited(lock, "a"))',
    "return to each": "await each([returning()], at_once=1)",
    "beside another await": 'STEP; more = {}; more[1] = await do("a")',
}


def program(code: str) -> str:
    return PLACES.replace("CODE", code.replace("STEP", 'await do("bank")').replace("\n", "\n    "))


async def skip(run: AsyncRun[object]) -> None:
    await fails_with(run, "the bank is down")
    await run.rescue(skip="own")


@pytest.mark.parametrize("code", USED.values(), ids=USED)
async def test_a_run_does_not_complete_without_a_value_that_it_uses(
    lh_server: Server, code: str, tmp_path: Path
) -> None:
    """03/E-7505: after a retry, the result is that of CPython."""
    async with serving(lh_server, program(code), tmp_path) as shop:
        run = await shop.start()
        await skip(run)
        await fails_with(run, "was skipped")
        result = await shop.rescue(run)
    assert result == await shop.module.main()


@pytest.mark.parametrize("code", UNUSED.values(), ids=UNUSED)
async def test_a_run_completes_without_a_value_that_it_does_not_use(
    lh_server: Server, code: str, tmp_path: Path
) -> None:
    """03/E-7505"""
    async with serving(lh_server, program(code), tmp_path) as shop:
        run = await shop.start()
        await skip(run)
        assert await run.result(timeout=SECONDS) == "none"


BRANCH = 'branch = asyncio.create_task(do("list")); '


@pytest.mark.parametrize(
    ("check", "is_used"),
    [
        ('passed = await asyncio.gather(do("fraud"), do("list"))', True),
        ('found = {}; found["all"] = await asyncio.gather(do("fraud"), do("list"))', True),
        ('passed = await each([do("fraud"), do("list")], at_once=1)', True),
        (f"{BRANCH}passed = await branch", True),
        (f"{BRANCH}await asyncio.gather(branch); branch.result()", True),
        ('passed = await asyncio.gather(do("list")); await do(passed[0] or "fraud")', True),
        ('await asyncio.gather(do("fraud"), do("list"))', False),
        ('await asyncio.gather(asyncio.gather(do("list")), do("fraud"))', False),
        ('await each([do("fraud"), do("list")], at_once=1)', False),
        (f"{BRANCH}await branch", False),
        ('async with asyncio.TaskGroup() as group: group.create_task(do("list"))', False),
    ],
)
async def test_a_skipped_step_has_no_result(lh_server: Server, check: str, is_used: bool, tmp_path: Path) -> None:
    """03/E-7505"""
    source = f"@workflow\nasync def main() -> str:\n    {check}\n    return await do('pay')\n"
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start()
        await fails_with(run, "the list is down")
        await run.rescue(skip=True)
        if is_used:
            await fails_with(run, "do was skipped, so it has no result")
            assert "pay" not in shop.ledger
            assert await shop.rescue(run) == "pay"
        assert await run.result(timeout=SECONDS) == "pay"
        assert ("list" in shop.ledger) == is_used


@pytest.mark.parametrize("is_used", [True, False])
async def test_a_returned_result_is_still_missing_after_a_cleanup(
    lh_server: Server, is_used: bool, tmp_path: Path
) -> None:
    """03/E-7505"""
    code = f"branch = asyncio.create_task(tidying()); await asyncio.gather(branch)\nif {is_used}: out = branch.result()"
    async with serving(lh_server, program(code), tmp_path) as shop:
        run = await shop.start()
        await fails_with(run, "the bank is down")
        await run.rescue(skip="own", force=True)
        if is_used:
            await fails_with(run, "do was skipped, so it has no result")
        else:
            assert await run.result(timeout=SECONDS) == "none"


async def test_a_supplied_result_reaches_an_item(lh_server: Server, tmp_path: Path) -> None:
    """03/E-7505"""
    async with serving(lh_server, program(USED["value of a comprehension"]), tmp_path) as shop:
        run = await shop.start()
        await skip(run)
        await fails_with(run, "was skipped")
        assert await shop.rescue(run, result="r-17") == str({"a": "a", "bank": "r-17"})


@pytest.mark.parametrize("value", ["{name: await do(name) for name in names}", "await first() + await second()"])
async def test_a_workflow_that_the_server_executes_misses_a_value_too(
    lh_server: Server, value: str, tmp_path: Path
) -> None:
    """03/E-7505: the compiler moves the comprehensions and helpers of such a workflow into its function."""
    source = f"""
async def first() -> str:
    return await do("bank")

async def second() -> str:
    return await do("a")

@workflow
async def main(names: list[str]) -> int:
    return len({value})
"""
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start(["bank", "a"])
        await skip(run)
        await fails_with(run, "do was skipped, so it has no result")
        assert await shop.rescue(run) == await shop.module.main(["bank", "a"])


@pytest.mark.parametrize("between", ["pass", 'await do("pack")'], ids=["at once", "later"])
@pytest.mark.parametrize("end", ["return text", "return await do(text)"], ids=["result", "argument"])
async def test_the_server_does_not_use_the_earlier_value_of_a_variable(
    lh_server: Server, between: str, end: str, tmp_path: Path
) -> None:
    """03/E-7505: shortcuts read the server's copy of a variable."""
    source = f"@workflow\nasync def main(text: str) -> str:\n    text = await do(text)\n    {between}\n    {end}\n"
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start("bank")
        await skip(run)
        await fails_with(run, "do was skipped, so 'text' has no value")
        await run.set_variable("text", "r-17")
        assert await shop.rescue(run) == "r-17"


async def test_an_error_that_only_sounds_like_a_skip_gets_the_usual_advice(lh_server: Server, tmp_path: Path) -> None:
    """03/E-7505"""
    code = """raise ValueError("do was skipped, so 'out' has no value. Correct that variable, and rescue the run")"""
    async with serving(lh_server, program(code), tmp_path) as shop:
        run = await shop.start()
        await fails_with(run, "was skipped")
        shown = await asyncio.to_thread(subprocess.check_output, [LH, "runs", "describe", run.id], text=True)
        assert "--migrate" in shown
        assert "variables set" not in shown


async def test_the_advice_for_a_parent_names_the_variable_of_its_child(lh_server: Server, tmp_path: Path) -> None:
    """03/E-7505"""
    source = """
@workflow
async def child() -> str:
    out = await do("bank")
    await do("pack")
    return out

@workflow
async def main() -> str:
    return await child.with_options(key="own")()
"""
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start()
        await fails_with(run, "the bank is down")
        await run.rescue(skip="origin")
        await fails_with(run, "do was skipped")
        shown = await asyncio.to_thread(subprocess.check_output, [LH, "runs", "describe", run.id], text=True)
        assert f"lh variables set {run.id}_own out VALUE" in shown


ADVICE = {
    "at once": ("out = STEP", "lh runs rescue RUN --result"),
    "later": ('out = STEP; await do("pack")', "lh variables set RUN out VALUE"),
    "child": ("out = await pay()", "lh variables set RUN out VALUE"),
    "item of a child": (USED["item of a child"], "To retry the skipped step: lh runs rescue RUN"),
    "helper": (
        'async def pack():\n    fee = STEP; await untyped("pack"); return fee\nout = await pack()',
        "lh runs rerun RUN --from STEP",
    ),
}


@pytest.mark.parametrize("case", ADVICE)
async def test_the_advice_after_a_skip_works(lh_server: Server, case: str, tmp_path: Path) -> None:
    """03/E-7505"""
    code, advice = ADVICE[case]
    async with serving(lh_server, program(code), tmp_path) as shop:
        run = await shop.start()
        await skip(run)
        await fails_with(run, "(do|pay) was skipped")
        shown = await asyncio.to_thread(subprocess.check_output, [LH, "runs", "describe", run.id], text=True)
        assert advice.replace("RUN", run.id) in shown
        assert "--migrate" not in shown
        if "variables set" in advice:
            await run.set_variable("out", "r-17")
            assert await shop.rescue(run) == "r-17"
        elif "rerun" in advice:
            shop.module.DOWN.clear()
            assert await (await run.rerun("do", force=True)).result(timeout=SECONDS) == "bank"


@pytest.mark.parametrize(("case", "result"), [("item", "{}"), ("own argument in a loop", "b")])
async def test_an_earlier_run_still_leaves_the_statement_out(
    lh_server: Server, case: str, result: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """03/E-7500"""
    monkeypatch.setattr(RunHost, "forbids_losses", False)
    async with serving(lh_server, program(USED[case]), tmp_path) as shop:
        run = await shop.start()
        await skip(run)
        assert await run.result(timeout=SECONDS) == result
