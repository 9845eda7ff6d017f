"""Tests the values that a schema alone cannot complete or check."""

import json
import uuid
from collections import OrderedDict, deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from decimal import Decimal
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Any

import grpc
import pytest
from pydantic import BaseModel, Field, condecimal
from typing_extensions import TypeAliasType

from littlehorse import create_workflow_spec
from littlehorse._connection.admin.client import rpc_on
from littlehorse._connection.admin.task_schema_pb2 import CompleteTaskInputsRequest
from littlehorse.client import InvalidRequest, RunFailed
from littlehorse.durable import ask, on_request, receive, task, workflow
from littlehorse.model import ListTaskRunsRequest, VariableValue
from littlehorse.testing import Server
from littlehorse.worker import WorkerContext
from littlehorse.workflow import Workflow
from tests.durable.values.entrances import Sender, sending
from tests.durable.values.front_ends import front_ends
from tests.support.driver import eventually


@dataclass
class Payment:
    key: str = field(default_factory=lambda: uuid.uuid4().hex)


class Batch(BaseModel):
    payments: list[Payment]


class Mode(StrEnum):
    DRY = "dry"
    LIVE = "live"

    @classmethod
    def _missing_(cls, value: object) -> "Mode | None":
        return next((it for it in cls if it.value == str(value).lower()), None)


@dataclass
class Risk:
    risk_score: Annotated[int, Field(le=100)] = 0
    fee: Decimal = Decimal(0)


class Balances(BaseModel):
    ordered: OrderedDict[str, Decimal]
    recent: deque[Decimal]


@task
async def keys_of(batch: Batch) -> str:
    return batch.payments[0].key


@task
async def key_of(payment: Payment) -> str:
    return payment.key


@dataclass
class Account:
    token: str = field(default_factory=lambda: "from the environment")


class Transfer(BaseModel):
    id: uuid.UUID = Field(default_factory=uuid.uuid4)
    payments: dict[str, Payment]
    account: Account


attempts: dict[str, list[str]] = {}


@task
async def transfer_all(transfers: list[Transfer], last: Payment | int, context: WorkerContext) -> int:
    seen = attempts.setdefault(context.wf_run_id.id, [])
    seen.append(repr((transfers, last)))
    if len(seen) == 1:
        raise ConnectionError
    return len(set(seen))


@workflow
async def scored() -> int:
    return (await receive("assessed", Risk, key="claim")).risk_score


@workflow
async def paid_twice(batch: Batch) -> list[str]:
    first = await keys_of(batch)
    second = await keys_of(batch)
    return [first, second]


@workflow
async def asked_twice() -> list[str]:
    payment = await ask(Payment, group="office")
    first = await key_of(payment)
    second = await key_of(payment)
    return [first, second]


@workflow
async def paid_out(mode: Mode) -> str:
    if mode == Mode.DRY:
        return "simulated"
    return "paid"


Score = TypeAliasType("Score", Annotated[int, Field(le=100)])


async def event_of(kind: Any) -> Any:
    return await receive("scored", kind)


@workflow
async def scored_by_alias() -> int:
    return await event_of(Score)


@workflow
async def bounded(way: str, most: int) -> str:
    @on_request("lower")
    def lower(amount: Annotated[int, Field(le=most)]) -> int:
        return amount

    if way == "call":
        return repr(await receive("refund", condecimal(gt=0)))
    if way == "variable":
        return repr(await receive("amounts", list[Annotated[int, Field(ge=1, le=most)]]))
    return repr(await event_of(Risk))


@workflow(searchable=["fee", "gross", "total", "cents"])
async def billed(risks: list[Risk], risk: Risk) -> str:
    fee = risk.fee
    gross = round(fee * 2, 2)
    total = sum(each.fee for each in risks)
    cents = (fee + 1).quantize(Decimal("0.01"))
    await receive("go", bool)
    return f"{risk.risk_score} {gross} {total} {cents}"


@workflow
async def balanced(balances: Balances) -> str:
    return f"{balances.ordered['a']} {balances.recent[0]}"


@pytest.fixture(scope="module")
def sender(lh_server_of_session: Server) -> Iterator[Sender]:
    definitions = [paid_twice, asked_twice, paid_out, bounded, billed, balanced, transfer_all, scored, scored_by_alias]
    with sending(lh_server_of_session, definitions, []) as sender:
        yield sender


def test_a_factory_is_called_once(sender: Sender) -> None:
    """03/E-1389"""
    runs = [sender.start("paid-twice", batch='{"payments": [{}]}'), sender.start("asked-twice")]
    sender.answer(runs[1])
    assert [len(set(sender.result(run))) for run in runs] == [1, 1]


def test_all_attempts_get_the_same_computed_defaults(sender: Sender) -> None:
    """03/E-1762: in a job and in a task of the builder. A default that is always the same is not stored."""
    transfers, last = [{"payments": {"b": {}, "a": {"key": "given"}}, "account": {}}], {"value": {}}
    built = Workflow("built", lambda it: it.complete(it.execute("transfer-all", transfers, last, retries=1)))
    create_workflow_spec(built, sender.config)
    given = [VariableValue(array={"items": [{"json_obj": json.dumps(transfers[0])}]}), VariableValue(json_obj="{}")]
    runs = [sender.start("built"), sender.client.run_task(transfer_all, *given, retries=1).id]
    assert [sender.result(run) for run in runs] == [1, 1]
    assert len({attempts[run][0] for run in runs}) == 2
    [stored] = sender.stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id={"id": runs[0]})).results
    assert "environment" not in str(stored)
    assert "given" in str(stored)
    late = CompleteTaskInputsRequest(task_run_id=stored.id, attempt_number=1, values={"last": given[1]})
    with pytest.raises(grpc.RpcError, match="no running attempt"):
        rpc_on(sender.config.channel(), "CompleteTaskInputs")(late)


def test_no_retry_gets_other_computed_defaults(sender: Sender, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1762: the defaults cannot be stored."""

    def refuse(*_: object) -> None:
        raise ValueError

    monkeypatch.setattr("littlehorse.worker.task_arguments.with_varying_defaults", refuse)
    given = [VariableValue(array={"items": []}), VariableValue(json_obj="{}")]
    run = sender.client.run_task(transfer_all, *given, retries=3).id
    with pytest.raises(RunFailed, match="cannot be retried, because it would get other defaults"):
        sender.result(run)
    assert len(attempts[run]) == 1


def test_an_enum_looks_up_its_own_members(sender: Sender) -> None:
    """03/E-1389"""
    assert sender.result(sender.start("paid-out", mode='"DRY"')) == "simulated"
    with pytest.raises(RunFailed, match="Mode"):
        sender.result(sender.start("paid-out", mode='"nonsense"'))


@pytest.mark.parametrize(
    ("way", "event", "valid", "wrong", "reason"),
    [
        ("call", "refund", '"9.90"', "-5", "content: it must be greater than 0"),
        ("variable", "amounts", "[5]", "[6]", "less than or equal to 5"),
        ("helper", "scored", '{"risk_score": 90, "added": 1}', '{"riskScore": 90}', "has no field 'riskScore'"),
        ("helper", "scored", '{"fee": 1.5}', '{"risk_score": 101}', "less than or equal to 100"),
        ("helper", "scored", "{}", '{"fee": 1.234567890123456789}', "15 digits"),
    ],
)
def test_an_event_is_checked_however_its_type_is_written(
    sender: Sender, way: str, event: str, valid: str, wrong: str, reason: str
) -> None:
    """03/E-1550"""

    def received(text: str) -> str:
        sender.post(run := sender.start("bounded", way=json.dumps(way), most="5"), event, text)
        return str(sender.result(run))

    assert received(valid)
    with pytest.raises((grpc.RpcError, RunFailed), match=reason):
        received(wrong)


def test_an_alias_keeps_its_bounds_in_a_helper(sender: Sender) -> None:
    """03/E-1550"""
    valid, wrong = sender.start("scored-by-alias"), sender.start("scored-by-alias")
    sender.post(valid, "scored", "100")
    sender.post(wrong, "scored", "101")
    assert sender.result(valid) == 100
    with pytest.raises(RunFailed, match="less than or equal to 100"):
        sender.result(wrong)


def test_a_handler_has_the_bounds_of_its_run(sender: Sender) -> None:
    """03/E-1550"""
    run = sender.client.run_by_id(sender.start("bounded", way='"call"', most="5"))
    assert run.request("lower", 5, reply=int) == 5
    with pytest.raises(Exception, match="less than or equal to 5"):
        run.request("lower", 6)


def test_a_search_finds_a_computed_decimal(sender: Sender) -> None:
    """03/E-1551"""
    run = sender.start("billed", risks='[{"fee": "0.25"}, {"fee": "0.25"}]', risk='{"fee": "19.80"}')
    sender.post(run, "go", "true")
    sender.result(run)
    for name, text in {"fee": "19.8", "gross": "39.6", "total": "0.5", "cents": "20.8"}.items():
        assert [it.id for it in sender.client.runs("billed", variables={name: Decimal(text)})] == [run], name


def test_a_correction_has_no_mistyped_field(sender: Sender, tmp_path: Path) -> None:
    """03/E-1552"""
    run = sender.start("billed", risks="[]", risk="{}")
    eventually(lambda: sender.client.run_by_id(run).waits_for("go"), "the wait")
    with front_ends(sender, [0], tmp_path) as ends:
        for arguments in (
            ("variables", "set", run, "risk", '{"risk_scor": 9}'),
            ("runs", "rerun", run, "--from", sender.step_of(run), '--var=risks=[{"risk_scor": 9}]'),
        ):
            with pytest.raises(InvalidRequest, match="has no field 'risk_scor'"):
                ends.lh(*arguments)
        ends.lh("variables", "set", run, "risk", '{"risk_score": 9}')
    sender.post(run, "go", "true")
    assert sender.result(run).startswith("9 ")


def test_an_event_from_lh_has_no_mistyped_field(sender: Sender, tmp_path: Path) -> None:
    """03/E-1763: to a run or to a key, unless the sender insists."""
    run = sender.start("scored")
    with front_ends(sender, [0], tmp_path) as ends:
        for command in (("events", "send", run, "assessed"), ("correlated-events", "send", "claim", "assessed")):
            with pytest.raises(InvalidRequest, match="has no field 'risk_scor'"):
                ends.lh(*command, '{"risk_scor": 9}')
        ends.lh(*command, '{"risk_score": 9, "source": "bank"}', "--type", "JSON_OBJ")
    assert sender.result(run) == 9


def test_the_containers_of_a_model_keep_their_digits(sender: Sender) -> None:
    """03/E-1553"""
    text = '{"ordered": {"a": 1.234567890123456789}, "recent": [1.10]}'
    assert sender.result(sender.start("balanced", balances=text)) == "1.234567890123456789 1.10"
