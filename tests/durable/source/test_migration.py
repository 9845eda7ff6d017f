"""After an edit, the runs of a Python workflow move to the new version with the right values, or stay on theirs."""

from __future__ import annotations

import asyncio
import contextlib
import importlib.util
import itertools
import os
import random
import sys
import textwrap
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from anyio.from_thread import start_blocking_portal

from littlehorse import create_workflow_spec
from littlehorse._runs.story.model import Task
from littlehorse.client import Client, Conflict, Run
from littlehorse.config import LHConfig
from littlehorse.durable import task
from littlehorse.testing import Server
from littlehorse.workflow import Workflow
from tests.durable.source.conftest import Lh
from tests.support.driver import DEADLINE_SECONDS, EventLoopThread, eventually

HEAD = """\
import asyncio, dataclasses, pydantic
from littlehorse.durable import ask, on, receive, until, workflow
from tests.durable.source.shop import charge, payment, reserve

async def visit(city: str) -> None:
    await receive("go")
    await reserve(city)

@workflow(name={name!r})
async def program({parameters}) -> None:
"""
# The first line of a program's body.
FIRST = HEAD.count("\n") + 1
_NUMBERS = itertools.count()
Version = Callable[..., Any]


@pytest.fixture
def version(client: Client, server: Server, tmp_path: Path) -> Iterator[Version]:
    """Returns a function that deploys the next version of a workflow of the test's own, from its statements.

    Only that version has workers.
    """
    name, modules = f"edited-{next(_NUMBERS)}", set[str]()
    loop, stack = EventLoopThread(), contextlib.AsyncExitStack()

    def write(*statements: str, parameters: str = "", definitions: str = "", module: str = "") -> Any:
        path = tmp_path / str(number := next(_NUMBERS)) / f"{module or f'edited_{number}'}.py"
        path.parent.mkdir()
        body = textwrap.indent("\n".join(statements), "    ")
        path.write_text(f"{HEAD.format(name=name, parameters=parameters)}{body}\n{textwrap.dedent(definitions)}\n")
        spec = importlib.util.spec_from_file_location(path.stem, path)
        assert spec is not None
        assert spec.loader is not None
        loaded = sys.modules[path.stem] = importlib.util.module_from_spec(spec)
        modules.add(path.stem)
        spec.loader.exec_module(loaded)
        loop.run(stack.aclose())
        loop.run(stack.enter_async_context(server.workers(loaded.program, force=True)))
        return loaded.program

    yield write
    loop.run(stack.aclose())
    loop.close()
    for module in modules:
        del sys.modules[module]


def is_idle(run: Run[Any]) -> bool:
    """Returns whether a run has ended, or waits for events only."""
    return run.status() != "RUNNING" or {it.kind for it in run.waits_for()} == {"event"}


def advance(run: Run[Any], events: int = 0) -> Run[Any]:
    """Lets a run pass this number of events."""
    for _ in range(events):
        run.send_event("go")
    eventually(lambda: is_idle(run), "the run waits for an event")
    return run


def finish(run: Run[Any], events: int = 8) -> list[str]:
    """Lets a run complete; returns what it has reserved, in order."""
    with suppress(Conflict):  # the run has ended, and needs no further event
        for _ in range(events):
            run.send_event("go")
    run.result(timeout=DEADLINE_SECONDS)
    steps = sorted(
        (it for thread in run.story().threads for it in thread.steps), key=lambda it: it.arrived.ToNanoseconds()
    )
    return [it.detail.inputs[0].value.str for it in steps if isinstance(it.detail, Task) and it.name == "reserve"]


def call(text: str) -> str:
    """Returns a statement that reserves this item."""
    return f'await reserve("{text}")'


WAIT = 'await receive("go")'


def test_calls_of_one_task_are_paired_by_their_arguments(version: Version, client: Client, lh: Lh) -> None:
    """One is inserted before the run, one is removed, and two change their order after it."""
    old = version(call("a"), WAIT, call("b"), call("c"), call("d"))
    run = advance(client.start(old))
    version(call("new"), call("a"), WAIT, call("d"), call("c"), call("last"))
    result = lh(f"runs migrate {old.name} --from 0.0 --step reserve:{FIRST + 2}=")
    rows = [line.split()[:2] for line in result.out.splitlines()]
    for before, after in ((0, 1), (3, 4), (4, 3)):
        assert [f"reserve:{FIRST + before}", f"reserve:{FIRST + after}"] in rows
    assert "does not execute the new reserve" in result.out
    assert finish(run) == ["a", "d", "c", "last"]


def test_a_step_that_has_moved_past_the_run_is_not_repeated(version: Version, client: Client) -> None:
    """The reason names steps as the source does."""
    run = advance(client.start(version(call("a"), WAIT, call("b"))))
    version(WAIT, call("a"), call("b"))
    with pytest.raises(Conflict, match=r"From step go on, it would repeat reserve\."):
        run.migrate()
    assert finish(run) == ["a", "b"]


def test_a_run_does_not_move_past_a_new_handler(version: Version, client: Client) -> None:
    """It would accept the events and never handle them."""
    handler = '@on("note")\ndef note() -> None: ...'
    run = advance(client.start(version(WAIT, call("a"))))
    version("listen()", WAIT, call("a"), definitions=f"def listen() -> None:\n{textwrap.indent(handler, '    ')}")
    with pytest.raises(Conflict, match="it would lack the handler of note"):
        run.migrate()
    version("if True:", textwrap.indent(handler, "    "), WAIT, call("a"))
    with pytest.raises(Conflict, match="it would lack the handler of note"):
        run.migrate()
    version(WAIT, handler, call("b"))
    run.migrate()
    assert finish(run) == ["b"]


def loop(items: str, *body: str) -> str:
    """Returns a loop over letters."""
    return f"for item in {list(items)}:\n" + textwrap.indent("\n".join(body), "    ")


def test_a_run_moves_within_a_loop(version: Version, client: Client) -> None:
    """03/E-1156. It keeps its place in the list."""
    run = advance(client.start(version(loop("abc", WAIT, "await reserve(item)"))), events=1)
    version(loop("xy", "await charge(1)"), loop("abc", WAIT, "await reserve(item)", "await reserve(item + '!')"))
    assert run.migrate()
    assert finish(run) == ["a", "b", "b!", "c", "c!"]


def test_a_run_moves_within_a_helper_and_into_a_try(version: Version, client: Client) -> None:
    """The helper keeps its argument, and the new handler catches the failure of a later step."""
    run = advance(client.start(version('await visit("Rome")')))
    version("try:", '    await visit("Rome")', "    await charge(500)", "except ConnectionError:", f"    {call('b')}")
    assert run.migrate()
    assert finish(run) == ["Rome", "b"]


def test_a_run_whose_temporary_value_has_another_meaning_is_listed(version: Version, client: Client, lh: Lh) -> None:
    """03/E-1157. Its place in the old list means nothing in the new one."""
    old = version(loop("ab", WAIT, "await reserve(item)"))
    run = advance(client.start(old))
    version(loop("xyz", WAIT, "await reserve(item)"))
    result = lh(f"runs migrate {old.name} --from 0.0")
    assert result.exit_code == 1
    assert "runs do not move here: the statement, loop or call around it has changed" in result.out
    assert "From step go on, the statement, loop or call around it has changed." in result.out
    assert finish(run) == ["a", "b"]


def test_a_variable_that_is_now_set_behind_the_run_is_not_read_empty(version: Version, client: Client, lh: Lh) -> None:
    """The run has the variable, but no value. A parameter with a default is the way out."""
    old = version(WAIT, "item = 'old'", "await reserve(item)")
    run = advance(client.start(old))
    version("item = 'new'", WAIT, "await reserve(item)")
    assert "they would lack a value for item" in lh(f"runs migrate {old.name} --from 0.0 --plan-only").out
    version(WAIT, "await reserve(gift)", parameters="gift: str = 'default'")
    assert run.migrate()
    assert finish(run) == ["default"]


def test_a_run_with_a_handler_of_events_moves(version: Version, client: Client) -> None:
    """The handler continues to set the variable."""
    handler = "item = 'a'\n@on('change')\ndef change() -> None:\n    nonlocal item\n    item = 'b'"
    run = advance(client.start(version(handler, WAIT, "await reserve(item)")))
    version("await reserve('x'.upper() + str(1))", handler, WAIT, "await reserve(item)", call("new"))
    assert run.migrate()
    run.send_event("change")
    eventually(lambda: run.variable("item") == "b", "the handler has set the variable")
    assert finish(run) == ["b", "new"]


def test_a_run_that_holds_a_changed_function_stays(version: Version, client: Client) -> None:
    """The new version would call another one in its place."""
    undo = "undo = [lambda: reserve({!r}), lambda: reserve('b')]"
    rest = WAIT, "for step in undo:", "    await step()"
    run = advance(client.start(version(undo.format("a"), *rest)))
    version(undo.format("changed"), *rest)
    with pytest.raises(Conflict, match="It holds a lambda that has changed"):
        run.migrate(renamed={f"reserve:{FIRST}": f"reserve:{FIRST}"})
    assert finish(run) == ["a", "b"]


@pytest.mark.parametrize("by_command", [False, True])
def test_a_failed_run_gets_a_corrected_helper(version: Version, client: Client, lh: Lh, by_command: bool) -> None:
    """03/E-1155"""
    body = call("a"), "await reserve(label(await reserve('b')))"
    old = version(*body, definitions="def label(text): return text + 1")
    run = client.start(old)
    assert run.wait(DEADLINE_SECONDS) == "ERROR"
    version(*body, definitions="def label(text): return text + '!'")
    assert (
        "migrated" in lh(f"runs migrate {old.name} --from 0.0 --rescue").out if by_command else run.migrate(rescue=True)
    )
    assert finish(run, events=0) == ["a", "b", "b reserved!"]


def test_edited_calls_of_one_task_are_not_paired_by_their_order(version: Version, client: Client) -> None:
    """They may have been swapped, and the run would repeat one."""
    run = advance(client.start(version(call("a"), WAIT, call("b"))))
    version("await reserve('b' + '')", WAIT, "await reserve('a' + '')")
    with pytest.raises(ValueError, match="unclear which of the steps"):
        run.migrate()
    with pytest.raises(Conflict, match="it would repeat reserve"):
        run.migrate(renamed={f"reserve:{FIRST}": f"reserve:{FIRST + 2}"})


PRICED = """
from tests.durable.source.test_migration import book

def label(text): return suffixed(text)
def suffixed(text): return text + {!r}
async def inside(): await book(label('a'))
"""


@task
def book(text: str) -> None:
    assert text != "a?"
    BOOKED.append(text)


BOOKED: list[str] = []


@pytest.mark.parametrize(
    "body", ["await book(label('a'))", "await inside()", "await asyncio.gather(book(label('a')), book('b'))"]
)
def test_a_retry_never_has_the_arguments_of_replaced_code(version: Version, client: Client, body: str) -> None:
    """03/E-1204"""
    BOOKED.clear()
    run = client.start(version(body, definitions=PRICED.format("?")))
    assert run.wait(DEADLINE_SECONDS) == "ERROR"
    version(body, definitions=PRICED.format("!"))
    assert run.migrate(rescue=True)
    assert run.wait(DEADLINE_SECONDS) == "COMPLETED"
    assert sorted(BOOKED) == (["a!", "b"] if "gather" in body else ["a!"])


FAR = """
from littlehorse.durable import each, external_task

@external_task
async def far_pay(who: str) -> str: ...
"""


@pytest.mark.parametrize("state", ["stopped", "failed"])
def test_a_run_moves_after_the_threads_of_its_shortcuts(
    version: Version, client: Client, server: Server, state: str
) -> None:
    """03/E-1156: it repeats none of its calls."""
    paid, started, gate = list[str](), threading.Event(), threading.Event()

    @task(name="far-pay")
    def pay(name: str) -> str:
        if name == "b" and not gate.is_set():
            started.set()
            assert state != "failed"
            gate.wait(DEADLINE_SECONDS)
        paid.append(name)
        return name

    body = "await far_pay('a')", "found = await each((far_pay(it) for it in names), at_once=1)"
    options = {"parameters": "names: list[str]", "definitions": FAR}
    with start_blocking_portal() as portal, portal.wrap_async_context_manager(portal.call(server.workers, pay)):
        run = client.start(version(*body, **options), ["b", "c"])
        assert started.wait(DEADLINE_SECONDS)
        version(*body, "await far_pay(found[1] + '!')", **options)
        if state == "failed":
            assert run.wait(DEADLINE_SECONDS) == "ERROR"
        else:
            run.stop()
        assert not run.migrate()
        gate.set()
        (run.rescue if state == "failed" else run.resume)()
        run.result(timeout=DEADLINE_SECONDS)
    assert paid == ["a", "b", "c", "c!"]


RECORDS = """
@dataclasses.dataclass(slots=True)
class Line:
    item: str
    {}

class Order(pydantic.BaseModel):
    lines: list[Line]
    {}
"""


def test_records_get_the_defaults_of_new_fields(version: Version, client: Client) -> None:
    """They stay shared. A new field without a default has no value. Old fields go first, or they might be renamed."""
    first = "line = Line('a')", "order = Order(lines=[])", "order.lines.append(line)", WAIT, "line.item = 'b'"
    run = advance(client.start(version(*first, definitions=RECORDS.format("old: int = 1", "old: int = 1"))))
    version(*first, definitions=RECORDS.format("count: int\n    old: int = 1", ""))
    with pytest.raises(Conflict, match=r"It would lack a value for Line\.count\."):
        run.migrate()
    version(*first, definitions=RECORDS.format("", ""))
    assert run.migrate()
    records = RECORDS.format("count: int = 2", "notes: list[str] = pydantic.Field(default_factory=list)")
    version(*first, "await reserve(order.model_dump_json())", definitions=records)
    assert run.migrate()
    assert finish(run) == ['{"lines":[{"item":"b","count":2}],"notes":[]}']


def test_waits_continue_in_a_stopped_run(version: Version, client: Client, server: Server) -> None:
    """03/E-1156: a user task, a timer and a condition of its branches. It moves when it is resumed."""
    form = "@dataclasses.dataclass\nclass Form:\n    text: str"
    waits = "await asyncio.gather(ask(Form, user='ann'), asyncio.sleep(600), until(lambda: is_ready))"
    first = "is_ready = False", f"form, _, _ = {waits}"
    run = client.start(version(*first, definitions=form))
    [before] = eventually(lambda: list(run.user_tasks()), "the user task exists")
    server.skip(seconds=400)
    version("await charge(1)", *first, "await reserve(form.text)", definitions=form)
    run.stop()
    assert not run.migrate()
    before.complete("ann", {"text": "kept"})
    run.resume()
    run.set_variable("is_ready", True)
    server.skip(seconds=200)
    assert finish(run, events=0) == ["kept"]
    assert len(list(run.user_tasks())) == 1


def test_a_migrated_run_can_be_rerun_from_later_steps_only(version: Version, client: Client) -> None:
    run = advance(client.start(version("await charge(1)", "text = await receive('go', str)")))
    version("await charge(1)", "text = await receive('go', str)", "await reserve(text)")
    assert run.migrate()
    run.send_event("go", "a")
    assert finish(run, events=0) == ["a"]
    assert finish(run.rerun("reserve", variables={"text": "b"}), events=0) == ["b"]
    with pytest.raises(Conflict, match="It has moved to another version"):
        run.rerun("charge")


def test_a_run_of_a_graph_cannot_move_to_a_python_workflow(version: Version, client: Client) -> None:
    """03/E-1155. The WfSpecs that earlier releases have compiled are such graphs."""
    name = version(WAIT).name
    with LHConfig() as config:
        create_workflow_spec(Workflow(name, lambda thread: thread.wait_for_event("go") and None), config)
    run = client.start(name)
    version(WAIT, call("a"))
    with pytest.raises(Conflict, match=r"no run can move between them\. They finish on their own version"):
        run.migrate()
    assert finish(run) == []


def statement(kind: int, tag: str) -> str:
    """Returns a statement that reserves only items with this tag, each once. Most need temporary values."""
    return [
        call(tag),
        WAIT,
        f'await visit("{tag}")',
        f'for item in ["{tag}1", "{tag}2"]:\n    {WAIT}\n    await reserve(item)',
        f'await reserve(await reserve("{tag}1") + str(await receive("go")) + await reserve("{tag}2"))',
        f'await asyncio.gather(visit("{tag}1"), reserve("{tag}2"))',
        f'try:\n    await visit("{tag}1")\nfinally:\n    await reserve("{tag}2")',
    ][kind]


def edited(statements: list[str], random: random.Random, tag: str) -> list[str]:
    """Inserts, removes or moves a statement."""
    result = statements.copy()
    how = random.choice(["insert", "insert", "remove", "move"])
    taken = statement(random.randrange(7), tag) if how == "insert" else result.pop(random.randrange(len(result)))
    if how != "remove":
        result.insert(random.randint(0, len(result)), taken)
    return result


def items_of(statements: list[str]) -> set[str]:
    """Returns what Python reserves with these statements."""
    found: set[str] = set()

    async def reserve(item: str) -> str:
        found.add(item)
        return f"{item} reserved"

    async def receive(_name: str) -> None:
        pass

    names: dict[str, Any] = {"reserve": reserve, "visit": reserve, "receive": receive, "asyncio": asyncio}
    exec("async def program():\n" + textwrap.indent("\n".join(statements), "    "), names)
    asyncio.run(names["program"]())
    return found


@pytest.mark.slow
# Seed 16 moves one of two loops with the same body, and 30 changes the arguments within an expression.
@pytest.mark.parametrize("seed", sorted({16, 30, *range(int(os.environ.get("LH_EDITS", "4")))}))
def test_no_edit_repeats_skips_or_confuses_a_call(version: Version, client: Client, seed: int) -> None:
    """Runs at different places of a generated program get only calls that Python makes for one of the versions, none
    twice, and all that both have."""
    chance = random.Random(seed)
    old = [statement(chance.randrange(7), tag) for tag in "abcd"]
    new = edited(edited(old, chance, "x"), chance, "y")
    program = version(*old)
    runs = [advance(client.start(program), events) for events in range(3)]
    version(*new)
    before, after = items_of(old), items_of(new)
    for run in runs:
        # A refusal, or a question about the pairs, leaves the run as it is.
        with contextlib.suppress(Conflict, ValueError):
            run.migrate()
        calls = Counter(finish(run, events=12))
        assert before & after <= set(calls) <= before | after, (old, new)
        assert max(calls.values(), default=1) == 1, (old, new)


def test_a_migrated_run_keeps_its_input_and_its_tree(version: Version, client: Client, lh: Lh) -> None:
    """03/E-2600: the new version has another default. The call of the helper began in the old one."""
    body = ["days += 1", 'for city in ("Oslo", "Rome"):', "    await visit(city)"]
    run = advance(client.start(version(*body, parameters="days: int = 2")), 1)
    version("pass", *body, parameters="days: int = 5")
    assert run.migrate()
    assert finish(run) == ["Oslo", "Rome"]
    text = lh(f"runs describe {run.id}").out
    assert "Input     days = 2" in text
    assert (text.count("─ for city in"), text.count("─ visit  2 steps")) == (1, 2), text
