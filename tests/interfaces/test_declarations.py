"""Declarations of tasks and workflows in other languages are compared with what the server knows of them."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from littlehorse._runs.fallback.tracebacks import cause_in_stack_trace
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable import DeploymentError, deploy
from littlehorse.model import PutTaskDefRequest
from littlehorse.testing import Server
from littlehorse.workflow import Workflow
from tests.durable.values.modules import module_of

HEAD = """
from typing import Annotated
from pydantic import Field
from littlehorse.durable import external_task, external_workflow
from littlehorse.worker import LHType

class Quote(BaseModel, populate_by_name=True):
    needs_review: bool = Field(alias="needsReview")

class SharedQuote(Quote, serialize_by_alias=True):
    pass
"""
TRANSFER = """
@external_task
async def transfer({parameters}) -> dict: ...

@workflow
async def main() -> {result}:
    return {result}(**await transfer("a", "b"))
"""
SHIP = """
@external_workflow
async def ship({parameter}) -> None: ...

@workflow
async def main(given: {annotation}) -> None:
    await ship(given)
"""
NAMED = 'order_id: Annotated[{}, LHType("order-id")]'


@pytest.fixture(autouse=True)
def client(lh_server: Server) -> Iterator[Client]:
    """A client of a server with definitions that have no schemas, as those of other languages."""
    inputs = [{"name": name, "type_def": {"primitive_type": "STR"}} for name in ("fromAccount", "toAccount")]
    json_object = {"primitive_type": "JSON_OBJ"}
    with LHConfig() as config, Client(config) as opened:
        stub = config.stub()
        stub.PutTaskDef(PutTaskDefRequest(name="transfer", input_vars=inputs, return_type={"return_type": json_object}))
        stub.PutTaskDef(PutTaskDefRequest(name="file", input_vars=[{"name": "quotes", "type_def": json_object}]))
        stub.PutWfSpec(Workflow("ship", lambda thread: thread.declare_json_obj("order-id").required()).compile())
        yield opened


@pytest.mark.parametrize("parameters", ["toAccount: str, fromAccount: str", "to_account: str, source: str"])
def test_swapped_parameters_are_refused(parameters: str, tmp_path: Path) -> None:
    """02/E-5332."""
    program = module_of(HEAD + TRANSFER.format(parameters=parameters, result="dict"), tmp_path)
    with pytest.raises(DeploymentError, match=r"position of fromAccount(.|\n)*order \(fromAccount, toAccount\)"):
        deploy(program.main)


def test_a_job_is_not_started_with_swapped_parameters(client: Client, tmp_path: Path) -> None:
    """02/E-5332."""
    source = TRANSFER.format(parameters="to_account: str, from_account: str", result="dict")
    with pytest.raises(TypeError, match="to_account has the position of fromAccount"):
        client.run_task(module_of(HEAD + source, tmp_path).transfer, from_account="shop", to_account="ann")


@pytest.mark.parametrize(("result", "warnings"), [("Quote", 1), ("SharedQuote", 0)])
def test_a_result_without_its_aliases_is_warned_of(
    result: str, warnings: int, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """09/E-5333. Parameters may have other names, as long as these are not those of other positions."""
    deploy(module_of(HEAD + TRANSFER.format(parameters="from_account: str, payee: str", result=result), tmp_path).main)
    assert caplog.text.count("add serialize_by_alias=True") == warnings


def test_clients_write_aliases(client: Client, tmp_path: Path) -> None:
    """09/E-5333."""
    source = SHIP.format(parameter=NAMED.format("Quote"), annotation="Quote")
    program = module_of(f"{HEAD}{source}\n@external_task\nasync def file(quotes: dict) -> None: ...", tmp_path)
    quote = program.Quote(needs_review=True)
    assert client.start(program.ship, quote).variable("order-id") == {"needsReview": True}
    assert client.run_task(program.file, {"a": quote}).variable("quotes") == {"a": {"needsReview": True}}


def test_the_refusal_of_a_child_shows_a_declaration_that_works(tmp_path: Path) -> None:
    """09/E-5333."""
    wrong = module_of(HEAD + SHIP.format(parameter="order_id: Quote", annotation="Quote"), tmp_path)
    with pytest.raises(DeploymentError, match="add serialize_by_alias=True") as refusal:
        deploy(wrong.main)
    assert NAMED.format("Quote") in str(refusal.value)
    source = SHIP.format(parameter=NAMED.format("SharedQuote"), annotation="SharedQuote")
    deploy(module_of(HEAD + source, tmp_path).main)


@pytest.mark.parametrize(
    ("trace", "cause"),
    [
        ("TypeError: no Ann\n    at charge (/app/pay.js:3:9)", "TypeError at charge (/app/pay.js:3:9)"),
        ("System.IO.IOException: Ann\r\n   at Shop.Pay()\r\n", "System.IO.IOException at Shop.Pay()"),
        ("a.B\n\tat c.d(E.java:1)\nCaused by: f.G: Ann\n\t... 3 more", "a.B at c.d(E.java:1), caused by f.G"),
        ("could not charge Ann\n  at noon", ""),
    ],
)
def test_a_cause_has_classes_and_frames(trace: str, cause: str) -> None:
    """04/E-5330."""
    assert cause_in_stack_trace(trace) == cause
