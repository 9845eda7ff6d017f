"""The deployment of a builder's workflow warns about values that the contract changes, and the remedies work."""

from collections.abc import Callable
from typing import Any

import pytest

from littlehorse.config import LHConfig
from littlehorse.exceptions import LHTaskException
from littlehorse.model import RescueThreadRunRequest
from littlehorse.workflow import Workflow, WorkflowThread
from tests.durable.extensions.building import SECONDS, deployed

pytestmark = pytest.mark.anyio

Build = Callable[[WorkflowThread], Any]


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


REFUSALS: list[tuple[Build, str]] = [
    (formats("it's {1}"), r"\{1\} in the format"),
    (adds(lambda value: value), "the INT variable total drops the fraction"),
    (lambda t: (all := t.declare_array("all", int))[0].assign(all[0] * 0.5), "the INT variable all"),
]
WARNINGS: list[tuple[Build, list[str]]] = [
    (formats("{0} it's {2} {3}"), ["{0} in the format", "{2} in the format"]),
    (formats("{0,exact} {1,number} '{2}' {3} {4}"), []),
    (adds(lambda value: value.cast_to_int()), []),
    (declares_input("handle_any_failure"), ["INPUT in the handler of step 1-index-TASK is None"]),
    (declares_input("handle_error"), ["INPUT in the handler"]),
    (declares_input("handle_error", lambda it: it.failure), []),
    (declares_input("handle_exception"), []),
]


@pytest.mark.usefixtures("lh_server")
async def test_the_deployment_reports_where_the_contract_changes_a_value(caplog: pytest.LogCaptureFixture) -> None:
    """09/PY-54."""
    async with deployed([price, index]):
        for build, refusal in REFUSALS:
            with pytest.raises(ValueError, match=refusal):
                async with deployed([], Workflow("refused", build)):
                    pass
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
