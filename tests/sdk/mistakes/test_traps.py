"""Programs of the builder do what they suggest, or the deployment says that they do not."""

import functools
from collections.abc import Callable
from typing import Any

import pytest

from littlehorse.config import LHConfig
from littlehorse.exceptions import LHTaskException
from littlehorse.model import RescueThreadRunRequest
from littlehorse.utils import extract_value
from littlehorse.workflow import Workflow, WorkflowThread
from tests.extensions.building import SECONDS, deployed

pytestmark = pytest.mark.anyio

Build = Callable[[WorkflowThread], Any]


@pytest.fixture
def anyio_backend() -> str:
    """Runs the coroutines of tests with asyncio."""
    return "asyncio"


def cancellations(entrypoint: Build) -> list[list[Any]]:
    """Returns the arguments of the tasks of each thread but the first, in the order of their names."""
    threads = Workflow("flow", entrypoint).compile_repeatably().thread_specs
    tasks = (sorted(threads[name].nodes.items()) for name in sorted(threads) if name != "entrypoint")
    return [[extract_value(it.literal_value) for _, node in nodes for it in node.task.variables] for nodes in tasks]


def cancel_all(booked: Any, handler: WorkflowThread) -> None:
    for what in booked:
        handler.execute("cancel", what)


class Saga:
    def __init__(self) -> None:
        self.undo: list[Build] = []

    def compensate(self, handler: WorkflowThread) -> None:
        for each in self.undo:
            each(handler)


def with_list(thread: WorkflowThread) -> None:
    booked: list[str] = []
    for what in "abc":
        thread.handle_exception(thread.execute("book", what), lambda handler: cancel_all(booked, handler))
        booked.append(what)


def with_dict_and_partial(thread: WorkflowThread) -> None:
    booked: dict[str, Any] = {}
    for what in "abc":
        step = thread.execute("book", what)
        thread.handle_any_failure(step, functools.partial(cancel_all, booked))
        booked[what] = step


def with_new_tuples(thread: WorkflowThread) -> None:
    booked: tuple[str, ...] = ()
    for what in "abc":
        thread.spawn_thread(lambda child: cancel_all(booked, child), what)  # noqa: B023
        booked += (what,)


def with_object(thread: WorkflowThread) -> None:
    saga = Saga()
    for what in "abc":
        thread.handle_error(thread.execute("book", what), saga.compensate)
        saga.undo.append(functools.partial(cancel_all, what))


@pytest.mark.parametrize("saga", [with_list, with_dict_and_partial, with_new_tuples, with_object])
def test_a_handler_sees_the_steps_before_it(saga: Build) -> None:
    """09/PY-52."""
    assert cancellations(saga) == [[], ["a"], ["a", "b"]]


def test_a_handler_that_needs_later_state_gets_it() -> None:
    """09/PY-52: a name that is bound later, a key that is added later, a shared counter, and an interrupt."""

    def flow(thread: WorkflowThread) -> None:
        reserved: Any = None
        names: dict[str, str] = {}
        counted: list[int] = []

        def count(handler: WorkflowThread) -> None:
            counted.append(len(counted))
            cancel_all(counted, handler)

        def nested(handler: WorkflowThread) -> None:
            handler.spawn_thread(lambda _: None, "nested")
            handler.execute("cancel", names["late"])

        thread.handle_error(thread.execute("book"), lambda handler: handler.execute("cancel", reserved, unbound))
        thread.handle_error(thread.execute("book"), nested)
        thread.handle_error(thread.execute("book"), count)
        thread.handle_error(thread.execute("book"), count)
        thread.add_interrupt_handler("stop", lambda handler: cancel_all(names, handler))
        reserved, unbound, names["late"] = "r", "u", "l"
        counted.append(0)

    assert cancellations(flow) == [["r", "u"], ["l"], [0, 1], [0, 1, 2], ["late"], []]


@pytest.mark.parametrize(
    "use", [lambda item, thread: thread.execute("report", item["name"]), lambda item, _: item.assign(None)]
)
@pytest.mark.parametrize("depth", [1, 2])
def test_a_hidden_input_is_refused(use: Callable[[Any, WorkflowThread], Any], depth: int) -> None:
    """09/PY-55."""

    def workflow(hides: bool) -> Workflow:
        def each(child: WorkflowThread) -> None:
            item = child.declare_json_obj("INPUT")

            def failed(handler: WorkflowThread) -> None:
                use(item, handler) if depth == 1 else handler.spawn_thread(lambda inner: use(item, inner), "inner")
                handler.declare_str("INPUT" if hides else "other")

            child.handle_exception(child.execute("index", item), failed)

        return Workflow(
            "flow", lambda thread: thread.spawn_thread_for_each(thread.declare_json_arr("all"), each, "each")
        )

    workflow(hides=False).compile()
    with pytest.raises(ValueError, match="INPUT of an outer thread"):
        workflow(hides=True).compile()


async def price() -> float:
    return 9.99


async def index() -> None:
    raise LHTaskException("corrupt", "page 3")


def formats(pattern: str) -> Build:
    return lambda t: t.complete(
        t.format(pattern, t.declare_int("n"), t.execute("price"), t.declare_array("all", int)[0], "a")
    )


def adds(convert: Callable[[Any], Any]) -> Build:
    return lambda t: (total := t.declare_int("total", 0)).assign(convert(total + t.execute("price")))


def declares_input(handle: str, *reads: Build) -> Build:
    return lambda t: getattr(t, handle)(
        t.execute("index"), lambda it: [it.declare_str("INPUT"), *(read(it) for read in reads)]
    )


WARNINGS: list[tuple[Build, list[str]]] = [
    (formats("{0} it's {1} {2} {3}"), ["{0} in the format", "{1} in the format", "{2} in the format"]),
    (formats("{0,exact} {1,number} '{2}' {3} {4}"), []),
    (adds(lambda value: value), ["the INT variable total drops the fraction"]),
    (adds(lambda value: value.cast_to_int()), []),
    (lambda t: (all := t.declare_array("all", int))[0].assign(all[0] * 0.5), ["the INT variable all"]),
    (declares_input("handle_any_failure"), ["INPUT in the handler of step 1-index-TASK is None"]),
    (declares_input("handle_error"), ["INPUT in the handler"]),
    (declares_input("handle_error", lambda it: it.failure), []),
    (declares_input("handle_exception"), []),
]


@pytest.mark.usefixtures("lh_server")
async def test_the_deployment_warns_where_the_contract_changes_a_value(caplog: pytest.LogCaptureFixture) -> None:
    """09/PY-54."""
    async with deployed([price, index]):
        for number, (build, expected) in enumerate(WARNINGS):
            caplog.clear()
            async with deployed([], Workflow(f"flow-{number}", build)):
                warnings = [it.getMessage().partition(": ")[2] for it in caplog.records if it.levelname == "WARNING"]
            assert len(warnings) == len(expected), (number, warnings)
            assert all(map(str.startswith, warnings, expected)), (number, warnings)


@pytest.mark.usefixtures("lh_server")
async def test_a_handler_records_its_error_and_raises_it_again() -> None:
    """03/E-1001, E-1002, 01/ASG-5a."""
    seen: list[str] = []

    async def scan() -> int:
        if not seen:
            raise ValueError("page 3 is broken")
        return 1_234_567

    async def record(text: str) -> None:
        seen.append(text)

    def failed(handler: WorkflowThread) -> None:
        handler.execute(record, handler.format("{0}: {1}", handler.failure["classes"][0], handler.failure["text"]))
        handler.raise_again()

    def flow(thread: WorkflowThread) -> None:
        pages = thread.execute(scan)
        thread.handle_any_failure(pages, failed)
        thread.complete(thread.format("{0,exact}", pages))

    async with deployed([scan, record], Workflow("flow", flow)) as client:
        run = await client.start("flow")
        assert (await run.wait(SECONDS), seen) == ("ERROR", ["ValueError: page 3 is broken"])
        LHConfig().stub().RescueThreadRun(RescueThreadRunRequest(wf_run_id=run.wf_run_id))
        assert await run.result(timeout=SECONDS) == "1234567"
