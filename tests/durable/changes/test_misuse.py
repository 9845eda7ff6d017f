"""A workflow's `except` never takes a misuse of this package for a failure of a step (03/E-7601)."""

import inspect
from pathlib import Path

import pytest

from littlehorse import durable
from littlehorse.client import RunFailed
from littlehorse.durable import misuse, primitives
from littlehorse.durable.memory.run import MemoryRun
from littlehorse.testing import World
from tests.durable.changes.company import WORLD, Company, failure_of, result_of
from tests.durable.values.modules import main_with, module_of

HEAD = """
from littlehorse.durable import *

@task
async def read() -> str:
    return "read"

@external_task
async def outside() -> str: ...

@workflow
async def child() -> None: ...

@dataclass
class Form:
    agreed: bool = False

TABLE = {"retrys": 2}

def hidden(value):
    return value
"""
# The source shows what is in angle brackets, unless `hidden` gets it.
MISUSES = {
    "read.with_options(**<TABLE>)()": "no option retrys",
    "read.with_options(**<{'name': 'other'}>)()": "no option name",
    "read.with_options(retries=<-1>)()": "retries is -1",
    "read.with_options(heartbeat_timeout=<1>)()": "heartbeat timeout is 1",
    "read.with_options(no_retry=<'KeyError'>)()": "no_retry is",
    "read.with_options(no_retry=<lambda error: True>)()": "takes classes",
    "<read>.with_options(5)()": "by its name",
    "<read>.delay()": "delay",
    "outside.with_options(no_retry=<KeyError>)()": "only its own worker",
    "child.with_options(**<{'retries': 1}>)()": "no option retries",
    "child.with_options(key=<1.5>)()": "A key must be",
    "receive('paid', bool, **<{'keys': 1}>)": "keys",
    "receive('paid', bool, key=<1.5>)": "A key must be",
    "receive('paid', bool, timeout=<'1h'>)": "timeout is a number",
    "ask(Form, user=<None>)": "needs a user or a group",
    "ask(Form, user=<7>)": "user is a str",
    "ask(Form, user='ann', remind_after=<5>)": "A reminder needs",
    "ask_signed(Form, group='clerks', exclude=<[7]>)": "must be a name",
    "send_event('paid', True, key=<None>)": "exactly one of",
    "emit('paid', **<{'content': 1}>)": "content",
    "each([], at_once=<0>)": "at_once must be",
    "each([], at_once=<'3'>)": "at_once must be",
    "each(<5>, at_once=3)": "a list or a generator",
    "until(<True>)": "is a function",
}
ONLY_IN_RUNS = {
    "read(*hidden([1]))": r"is invalid: read\(\) too many positional arguments",
    "child(**hidden({'size': 1}))": r"is invalid: child\(\) got an unexpected keyword argument 'size'",
    "child.start(*hidden([1]))": r"is invalid: child\(\) too many positional arguments",
    "ask(Form, user='ann', prefill={'agred': True})": "has no field 'agred'",
    "ask(Form, user='ann', reassign_after=5)": "needs a new owner",
    "send_event('paid', True, run_key='')": "The key is empty",
    "asyncio.create_task(finish_handlers())": "Only the workflow function",
    "asyncio.create_task(wait_for_handlers())": "Only the workflow function",
}


def workflow_with(call: str, folder: Path) -> durable.WorkflowDefinition:
    body = f"try:\n    return await {call}\nexcept Exception:\n    return 'hidden'"
    return module_of(HEAD + main_with(body), folder).main


@pytest.mark.parametrize("call", MISUSES)
def test_a_deployment_refuses_what_the_source_shows(call: str, tmp_path: Path) -> None:
    (error,) = workflow_with(call.replace("<", "").replace(">", ""), tmp_path).compile().forgotten_awaits
    assert "is invalid" in str(error)
    assert MISUSES[call] in str(error)


@pytest.mark.parametrize("call", MISUSES | ONLY_IN_RUNS)
def test_any_other_misuse_fails_the_run(call: str, tmp_path: Path) -> None:
    main = workflow_with(call.replace("<", "hidden(").replace(">", ")"), tmp_path)
    with World() as world, pytest.raises(RunFailed, match=(MISUSES | ONLY_IN_RUNS)[call]):
        world.start(main).result()


def test_a_run_that_0_5_0_has_begun_can_still_catch_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(MemoryRun, "first_version", 22)
    with World() as world:
        assert world.start(workflow_with("each([], at_once=hidden(0))", tmp_path)).result() == "hidden"


def test_every_function_for_workflows_is_checked() -> None:
    exported = (getattr(durable, name) for name in durable.__all__)
    own = {it.__name__ for it in exported if inspect.isfunction(it) and it.__module__ == primitives.__name__}
    assert len(own) > 10
    assert own <= misuse.CHECKED_FUNCTIONS.keys()


PROGRAM = """
@task
async def book_N(what: str) -> str:
    WORLD.call("book", what)
    return what

@workflow
async def main_N(retries: int) -> str:
    await book_N("hotel")
    try:
        return await book_N.with_options(retries=retries)("flight")
    except Exception:
        return "sold out"
"""


@pytest.mark.anyio
async def test_a_rescue_continues_the_run_after_the_fix(company: Company) -> None:
    company.program = PROGRAM
    assert "no option retrys" in await company.deploy({"retries=": "retrys="}, exit_code=1)
    async with await company.release():
        run = await company.start(retries=-1)
        assert "retries is -1" in await failure_of(run)
    async with await company.release({"=retries)": "=abs(retries))"}):
        await company.lh("runs", "rescue", run.id, "--migrate")
        assert await result_of(run) == "flight"
    assert WORLD.subjects("book") == ["hotel", "flight"]
