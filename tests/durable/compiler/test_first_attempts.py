"""What people write first either works, or gets advice that names its line."""

import asyncio
from pathlib import Path
from types import ModuleType

import pytest

from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable import CompileError, deploy
from littlehorse.durable.direct import NoSender
from littlehorse.model import ListTaskRunsRequest
from littlehorse.testing import Server, World
from tests.durable.compiler.test_mistakes import marked_line
from tests.durable.simulated.runs import Failed, simulate
from tests.durable.simulated.workers import Mode
from tests.durable.values.modules import SECONDS, main_with, module_of, result_of

HEADER = """
from littlehorse.durable import finish_handlers, on, on_request, receive, wait_for_handlers
@task
async def charge(cents: int = 1) -> int: return cents
"""

CART = """
class Cart:
    def __init__(self): self.items = []
    DECORATOR
    def add(self, item: strEXTRA): self.items.append(item)
"""


def program(source: str, body: str, folder: Path) -> ModuleType:
    return module_of(HEADER + source + "\n" + main_with(body), folder)


def cart(decorator: str = "", extra: str = "") -> str:
    return CART.replace("DECORATOR", decorator).replace("EXTRA", extra)


@pytest.mark.parametrize(
    ("source", "body", "advice"),
    [
        (cart("@on('add')  # here"), "return Cart().items", "write `on('add')(cart.add)` in the workflow"),
        (cart("@on_request('add')  # here"), "return Cart().items", "write `on_request('add')(cart.add)`"),
        ("@on('add')  # here\ndef add(item): pass", "await receive('go')", "write `on('add')(add)`"),
        ("", "@on('add')\ndef add(item: str, count: int): pass  # here", "needs 2: combine them in a dataclass"),
        (cart(extra=", count: int"), "on('add')(Cart().add)  # here", "needs 2: combine them in a dataclass"),
        ("", "await charge.start(1)  # here", "asyncio.create_task(charge(...))"),
        ("", "await charge.with_options(retries=1).start(1)  # here", "only a workflow has start()"),
    ],
)
def test_a_mistake_is_refused_with_advice(source: str, body: str, advice: str, tmp_path: Path) -> None:
    """03/E-6440"""
    module = program(source, body, tmp_path)
    with World() as world, pytest.raises(CompileError) as refusal:
        world.run(module.main)
    assert advice in refusal.value.reason
    assert refusal.value.line == marked_line(module)


def test_the_advice_for_a_method_works(tmp_path: Path) -> None:
    body = "cart = Cart()\non('add')(cart.add)\nawait receive('go')\nreturn cart.items"
    with World() as world:
        run = world.start(program(cart(extra=", count: int = 1"), body, tmp_path).main)
        run.send_event("add", "tea")
        run.send_event("go")
        assert run.result() == ["tea"]


def test_a_task_has_no_start_anywhere(tmp_path: Path) -> None:
    module = program("", "for step in [charge]:\n    await step.start()", tmp_path)
    with pytest.raises(Failed, match="only a workflow has start"):
        simulate(module.main)
    with pytest.raises(AttributeError, match="only a workflow has start"):
        asyncio.run(module.main())
    assert "start" not in dir(module.charge)
    assert "start" in dir(module.main)


@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize(
    ("source", "note"),
    [
        ("await charge.with_options(retries=3)(2)  # here", "calls charge as a plain function"),
        ("patient = charge.with_options(retries=3)\n    await patient(2)  # here", "calls charge as a plain function"),
        ("await helper()\nasync def helper():\n    await receive('paid')  # here", "cannot wait with receive()"),
        ("print(charge.with_options(retries=3))", None),
    ],
)
def test_a_deployment_names_what_a_task_cannot_do(
    source: str, note: str | None, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """09/E-6441"""
    module = program(f"@task\nasync def outer() -> None:\n    {source}", "await outer()", tmp_path)
    deploy(module.main)
    if note is None:
        assert "the task outer" not in caplog.text
    else:
        assert f"flows.py:{marked_line(module)}: the task outer {note}" in caplog.text


def test_a_task_that_waits_for_an_event_gets_advice(tmp_path: Path) -> None:
    module = program("@task\nasync def outer() -> None: await receive('paid')", "await outer()", tmp_path)
    with pytest.raises(NoSender, match=r"The task outer cannot wait for the event paid\. Only a workflow"):
        asyncio.run(module.main())


@pytest.mark.parametrize(
    ("rest", "is_warned"),
    [
        ("await finish_handlers()  # here\nawait charge()\nawait receive('packed')", True),
        ("await wait_for_handlers()\nawait receive('packed')", False),
        ("await finish_handlers()\nawait charge()\nmain.continue_as_new()", False),
        ("await finish_handlers()\n@on('undo')\ndef again(): pass\nawait receive('packed')", False),
    ],
)
def test_a_wait_after_closing_the_handlers_gets_a_warning(rest: str, is_warned: bool, tmp_path: Path) -> None:
    """03/E-6407"""
    module = program("", f"@on('undo')\ndef undo(): pass\nawait receive('checkout')\n{rest}", tmp_path)
    warnings = module.main.compile().warnings
    assert len(warnings) == is_warned
    assert all(f"flows.py:{marked_line(module)}: finish_handlers() closes" in text for text in warnings)


INVOICES = """
class Invoices:
    @task
    async def post(self, number: str) -> str: return f"posted {number}"
class Mailbox:
    def post(self, number: str) -> str: return f"mailed {number}"
invoices = Invoices()
SERVICES = {"invoices": Invoices}
async def call(step, *arguments): return await step(*arguments)
async def through(service): return await service.post("7")
"""


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_the_method_of_a_task_works_through_any_reference(tmp_path: Path) -> None:
    """03/E-6408"""
    body = """
    kind, service, name = Invoices, invoices, "post"
    results = [await call(kind.post, "7"), await kind.post("7"), await service.post("7"), await through(kind)]
    results += [await SERVICES["invoices"].post("7"), await getattr(kind, name)("7")]
    results += await asyncio.gather(*(each.post.with_options(retries=1)("7") for each in (kind, service)))
    return [*results, Mailbox().post("7")]
    """
    assert await result_of(program(INVOICES, body, tmp_path).main) == [*["posted 7"] * 8, "mailed 7"]


def test_a_method_with_the_name_of_such_a_task_stays_a_method(tmp_path: Path) -> None:
    """03/E-6408."""
    module = program(INVOICES, "await charge()\nreturn [Invoices.__name__, Mailbox().post('7')]", tmp_path)
    assert simulate(module.main, mode=Mode.RELOADED) == ["Invoices", "mailed 7"]


ACCOUNTS = """
class Accounts:
    @task
    async def update(self, fields: list[str]) -> None: ...
    @task
    async def get(self, text: str) -> None: ...
@task
async def store(texts: list[str]) -> None: ...
@workflow(masked=["pin"])
async def main(pin: str) -> None:
    accounts, fields = Accounts, {}
    fields.update(code=pin[::-1])
    await store(list(fields.values()))
    await store([{"code": pin.upper()[::-1]}.get("code")])
    await accounts.get(pin[::-1])
    await store(["public"])
"""


def test_a_method_with_the_name_of_a_task_passes_a_mask_on(lh_server: Server, tmp_path: Path) -> None:
    """03/E-6408"""
    module = module_of(ACCOUNTS + "accounts = Accounts()", tmp_path)
    deploy(module.main)
    with lh_server.workers(module.main, module.accounts), Client() as client, LHConfig() as config:
        run = client.start(module.main, "abcdefgh")
        run.result(timeout=SECONDS)
        shown = str(config.stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id=run.wf_run_id)))
    assert [text for text in ("hgfedcba", "HGFEDCBA", "public") if text in shown] == ["public"]
