"""Workflows of both kinds for the tests of the HTTP API. Only those that receive events need a worker."""

import asyncio
from dataclasses import dataclass, field
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any, Literal, NamedTuple
from uuid import UUID

from littlehorse import create_external_event_def, create_workflow_spec
from littlehorse.config import LHConfig
from littlehorse.durable import Limit, ask, deploy, emit, receive, workflow
from littlehorse.model import (
    CorrelatedEventConfig,
    InlineStructDef,
    PutStructDefRequest,
    StructDefId,
    StructFieldDef,
    TypeDefinition,
    VariableType,
    VariableValue,
)
from littlehorse.workflow import Workflow, WorkflowThread


class Size(Enum):
    """A choice."""

    SMALL = "s"
    LARGE = "l"


@dataclass
class Line:
    """A record with defaults."""

    item: str
    price: Decimal
    size: Size = Size.SMALL
    weight: float = 1.0


@dataclass
class Order:
    """A record of records."""

    number: UUID
    day: date
    lines: list[Line]
    note: str | None = None
    tags: list[str] = field(default_factory=list)


@dataclass
class Card:
    """A member of a union."""

    kind: Literal["card"]
    number: str


@dataclass
class Transfer:
    """The other member, which contains the union."""

    kind: Literal["transfer"]
    fallback: "Card | Transfer | None" = None


class Point(NamedTuple):
    """A row."""

    x: int
    y: float


@dataclass
class Times:
    """Values that are text inside JSON."""

    at: datetime
    clock: time
    span: timedelta
    data: bytes
    point: Point
    by_day: dict[date, Decimal]
    sizes: set[Size]


@dataclass
class Approval:
    """A form."""

    approved: bool
    amount: float = 0.0


@workflow(searchable=["customer", "count"])
async def checkout(customer: str, order: Order, count: int = 1) -> Order:
    """Takes an order."""
    return order


@workflow
async def pay(method: Card | Transfer, reference: int | str = 7) -> int | str:
    return reference


@workflow
async def times(times: Times, at: datetime, total: Decimal, counts: dict[int, list[float]]) -> Times:
    return times


@workflow(masked=["card"])
async def secret(card: str, pin: int = 4711) -> str:
    return card


@workflow
async def invoice(reference: str) -> float:
    amount = await receive("paid", float, key=reference)
    await emit("booked", amount)
    return amount


@workflow
async def parcel() -> str:
    return await receive("signed", str)


@workflow
async def holiday(days: int, group: str = "office") -> bool:
    answer = await ask(Approval, group=group, notes=f"{days} days off")
    return answer.approved


@workflow(limits=[Limit("single", running=1, when_full="refuse")])
async def single() -> None:
    await asyncio.sleep(3600)


@workflow(retention=60)
async def fleeting() -> None:
    return


@workflow
async def anything(data: dict[str, Any]) -> dict[str, Any]:
    return data


def typed(thread: WorkflowThread) -> None:
    """Has a variable of each type of the contract, and no result."""
    thread.declare_str("item").required().searchable()
    thread.declare_int("count", 1)
    thread.declare_double("price")
    thread.declare_bool("gift")
    thread.declare_bytes("photo")
    thread.declare_timestamp("due")
    thread.declare_json_arr("extras")
    thread.declare_array("tags", str)
    thread.declare_str("password", "hunter2").masked()


def doomed(thread: WorkflowThread) -> None:
    """Ends with a business exception."""
    thread.fail("out-of-stock", "there is no tea", {"left": 0})


def deploy_all(config: LHConfig) -> None:
    """Registers all workflows."""
    deploy(checkout, pay, times, secret, invoice, parcel, holiday, single, fleeting, anything, config=config)
    create_workflow_spec(Workflow("doomed", doomed), config)
    once = CorrelatedEventConfig(delete_after_first_correlation=True)
    create_external_event_def("consumed", config, correlated_event_config=once)
    create_external_event_def("kept", config, correlated_event_config=CorrelatedEventConfig())
    text = TypeDefinition(primitive_type=VariableType.STR)
    fields = {
        "street": StructFieldDef(field_type=text),
        "country": StructFieldDef(field_type=text, default_value=VariableValue(str="NL")),
        "code": StructFieldDef(field_type=TypeDefinition(primitive_type=VariableType.INT, masked=True)),
    }
    config.stub().PutStructDef(PutStructDefRequest(name="address", struct_def=InlineStructDef(fields=fields)))
    request = Workflow("typed", typed).compile()
    declared = request.thread_specs[request.entrypoint_thread_name].variable_defs
    declared.add(access_level="PRIVATE_VAR").var_def.name = "address"
    declared[-1].var_def.type_def.struct_def_id.CopyFrom(StructDefId(name="address"))
    declared.add(access_level="PRIVATE_VAR").var_def.name = "other"
    declared[-1].var_def.type_def.primitive_type = VariableType.WF_RUN_ID
    config.stub().PutWfSpec(request)


ORDER = {
    "number": "123e4567-e89b-12d3-a456-426614174000",
    "day": "2026-12-24",
    "lines": [{"item": "tea", "price": "9.90"}],
}
