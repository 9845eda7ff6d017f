"""A deployment reads its definitions in few calls, and leaves out the writes of unchanged tasks (02/E-6120)."""

from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest

from littlehorse._connection.admin.client import calls_on
from littlehorse._connection.admin.definition_owners_pb2 import ReadDefinitionsRequest
from littlehorse._connection.reads import Call
from littlehorse.client_interceptors import RetryInterceptor
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.durable.deploying.stored_definitions import StoredDefinitions
from littlehorse.durable.deploying.task_schemas import read_schemas
from littlehorse.model import DeleteTaskDefRequest, GetLatestWfSpecRequest, PutTaskDefRequest, TaskDefId
from littlehorse.testing import Server
from tests.durable.values.modules import SECONDS, module_of

ORDER = """
@task(OPTIONS)
async def charge_NUMBER(cents: int, currency: str = "EUR") -> int: return cents
@workflow
async def order_NUMBER(cents: int) -> int: return abs(await charge_NUMBER(cents))
"""


@pytest.fixture
def call(lh_server: Server) -> Iterator[Call]:
    with LHConfig() as config:
        yield calls_on(config.channel(), SECONDS)


@pytest.fixture
def sent(monkeypatch: pytest.MonkeyPatch) -> Counter[str]:
    """Counts the calls of this process by their RPCs."""
    counts = Counter[str]()
    intercept = RetryInterceptor.intercept_unary_unary

    def count(interceptor: RetryInterceptor, continuation: Any, details: Any, request: Any) -> Any:
        counts[details.method.rpartition("/")[2]] += 1
        return intercept(interceptor, continuation, details, request)

    monkeypatch.setattr(RetryInterceptor, "intercept_unary_unary", count)
    return counts


def orders_in(folder: Path, count: int, options: str = "") -> list[Any]:
    text = ORDER.replace("OPTIONS", options)
    module = module_of("".join(text.replace("NUMBER", str(number)) for number in range(count)), folder)
    return [getattr(module, f"order_{number}") for number in range(count)]


def test_an_unchanged_workflow_takes_two_calls(lh_server: Server, tmp_path: Path, sent: Counter[str]) -> None:
    orders = orders_in(tmp_path, 5)
    deploy(*orders)
    counts = []
    for some in (orders[:2], orders):
        sent.clear()
        deploy(*some)
        counts.append(sent.copy())
    assert counts[1] - counts[0] == {"PutWfSpecWithCode": 3, "PutWfSpecSource": 3}


def test_whatever_differs_on_the_server_is_written(call: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("littlehorse.durable.deploying.task_origins.function_path", lambda task: task.name)
    orders = orders_in(tmp_path, 3)
    deploy(*orders)
    for name in ("charge-1", "order-1-python-step"):
        call("DeleteTaskDef", DeleteTaskDefRequest(id={"name": name}))
    deploy(*orders)
    assert read_schemas(call, "charge-1")
    assert call("GetTaskDef", TaskDefId(name="order-1-python-step"))

    task_def = call("GetTaskDef", TaskDefId(name="charge-1"))
    task_def.input_vars[1].default_value.str = "CHF"
    call(
        "PutTaskDef",
        PutTaskDefRequest(name="charge-1", input_vars=task_def.input_vars, return_type=task_def.return_type),
    )
    deploy(*orders)
    assert call("GetTaskDef", TaskDefId(name="charge-1")).input_vars[1].default_value.str == "EUR"

    before = read_schemas(call, "charge-1")
    deploy(*orders_in(tmp_path, 3, "retries=7"))
    assert read_schemas(call, "charge-1") != before


def test_names_beyond_one_response_are_read_too(call: Call, sent: Counter[str]) -> None:
    call("PutTaskDef", PutTaskDefRequest(name="t1200"))
    stored = StoredDefinitions(call)
    stored.read_ahead("GetTaskDef", (f"t{number}" for number in range(1_500)))
    assert stored("GetTaskDef", TaskDefId(name="t1200")).id.name == "t1200"
    with pytest.raises(grpc.RpcError, match="t1201") as refusal:
        stored("GetTaskDef", TaskDefId(name="t1201"))
    assert refusal.value.code() is grpc.StatusCode.NOT_FOUND
    assert sent == {"PutTaskDef": 1, "ReadDefinitions": 2}


def test_a_request_with_further_fields_reaches_the_server(call: Call, tmp_path: Path) -> None:
    deploy(*orders_in(tmp_path, 1))
    stored = StoredDefinitions(call)
    stored.read_ahead("GetLatestWfSpec", ["order-0"])
    with pytest.raises(grpc.RpcError, match="major version 3"):
        stored("GetLatestWfSpec", GetLatestWfSpecRequest(name="order-0", major_version=3))


def test_other_rpcs_are_refused(call: Call) -> None:
    with pytest.raises(grpc.RpcError, match="is not one of"):
        call("ReadDefinitions", ReadDefinitionsRequest(rpc="GetWfSpecCode", names=["order"]))
