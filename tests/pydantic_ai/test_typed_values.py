"""Dependencies, results and outputs keep their values if their JSON form differs from their attributes."""

from __future__ import annotations

import asyncio
import json
from collections import Counter, OrderedDict, defaultdict, deque
from copy import copy
from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal
from typing import Annotated, Any

import pytest
from pydantic import AfterValidator, BaseModel, ConfigDict, Field, PrivateAttr, SecretStr, TypeAdapter
from pydantic.alias_generators import to_camel
from pydantic_ai import (
    Agent,
    ModelMessage,
    ModelResponse,
    RunContext,
    TextPart,
    Tool,
    ToolCallPart,
    ToolReturn,
    ToolReturnPart,
)
from pydantic_ai.models.function import AgentInfo, FunctionModel
from pydantic_ai.models.test import TestModel

from littlehorse.agents.dependencies import Dependencies, InvalidDeps
from littlehorse.agents.recorded_values import decode, encode_state
from littlehorse.client import AsyncClient
from littlehorse.durable import deploy, workflow
from littlehorse.pydantic_ai import DurableAgent
from littlehorse.worker import Workers
from tests.pydantic_ai.features import Feature, World, calls
from tests.pydantic_ai.test_durable_agent import in_event_loop
from tests.pydantic_ai.test_same_as_alone import alone, durably


class Verdict(BaseModel):
    """Has aliases, and is strict."""

    model_config = ConfigDict(alias_generator=to_camel, strict=True)
    order_day: date
    is_fraud: bool = False


class Price(BaseModel):
    """Does not become itself again if its JSON is validated."""

    cents: Annotated[int, AfterValidator(lambda euros: euros * 100)] = Field(serialization_alias="Cents")
    margin: int = Field(default=0, exclude=True)
    _source: str = PrivateAttr("")


@dataclass(frozen=True, slots=True)
class Line:
    """Has a field whose annotation does not say its type."""

    amount: Any


class Session(BaseModel):
    """Has state in all places in which a model can have it."""

    model_config = ConfigDict(extra="allow")
    token: SecretStr = SecretStr("old")
    price: Any = None
    _calls: int = PrivateAttr(0)


@dataclass
class Ledger:
    """Has a factory without a name, and attributes that are no fields."""

    totals: Any = field(default_factory=lambda: defaultdict(lambda: 7))

    def __post_init__(self) -> None:
        """Adds the attributes. Recording must not consume the iterator."""
        self.numbers = iter([1, 2])
        self.lines: list[Line] = []


def change_session(deps: Any) -> None:
    """Changes each part of a Session."""
    deps.token, deps.price, deps.note, deps._calls = SecretStr("new"), Price(cents=3, margin=1), "extra", 1


def change_ledger(deps: Any) -> None:
    """Changes the state of a Ledger."""
    deps.totals[1] += 1
    deps.lines.append(Line(Decimal(1)))


CHANGES: dict[str, tuple[Any, Any, Any, Any]] = {
    "model": (Session, {}, change_session, lambda deps: (deps.token.get_secret_value(), repr(deps), deps._calls)),
    "dataclass": (
        Ledger,
        {},
        change_ledger,
        lambda deps: (deps.totals[1], deps.totals[2], deps.lines, [*copy(deps.numbers)]),
    ),
    "numbers as keys": (dict[int, int], {"1": 1}, lambda deps: deps.update({2: deps.pop(1)}), repr),
    "set": (set[int], [1], lambda deps: deps.add(2), repr),
}


@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize("name", CHANGES)
def test_a_replay_restores_what_a_tool_has_stored_in_deps(name: str) -> None:
    """The second tool runs in another process than the first."""
    deps_type, given, change, read = CHANGES[name]

    def create(world: World) -> Agent[Any, Any]:
        async def write(ctx: RunContext[Any]) -> None:
            change(ctx.deps)

        async def look(ctx: RunContext[Any]) -> None:
            world.effects.append(read(ctx.deps))

        return Agent(world.model(calls("write"), calls("look"), "done"), tools=[write, look], deps_type=deps_type)

    feature, plain, durable = Feature(create, given, None, {}, ""), World(), World()
    assert asyncio.run(durably(feature, durable, crashes=True)) == asyncio.run(alone(feature, plain, streams=True))
    assert durable.effects == plain.effects


@pytest.mark.parametrize(
    "value",
    [
        Price(cents=1, margin=2),
        Session(token=SecretStr("a"), price=Price(cents=1)),
        [Line({1: date(2026, 1, 2)})],
        Counter({1: 2}),
        OrderedDict(a=Decimal(1)),
        defaultdict(list, a=[(1, 2)]),
        deque([Decimal(1)], maxlen=2),
    ],
    ids=repr,
)
def test_state_is_decoded_as_it_was(value: Any) -> None:
    """No validator or serializer changes it."""
    found = decode(json.loads(json.dumps(encode_state(value))))
    assert (found, repr(found)) == (value, repr(value))


@pytest.mark.usefixtures("lh_server")
@in_event_loop
async def test_the_model_reads_the_aliases_of_a_result_after_a_replay() -> None:
    """Providers get the text of `model_response_str`."""

    def respond(messages: list[ModelMessage], _info: AgentInfo) -> ModelResponse:
        parts = [part for message in messages for part in message.parts]
        texts = [part.model_response_str() for part in parts if isinstance(part, ToolReturnPart)]
        return ModelResponse(parts=[TextPart(texts[0]) if texts[1:] else ToolCallPart("pay" if texts else "ask")])

    def create(world: World) -> Agent[Any, Any]:
        tools: list[Any] = [world.tool("ask", Price(cents=1)), Tool(world.tool("pay"), requires_approval=True)]
        return Agent(FunctionModel(respond), tools=tools)

    found = await durably(Feature(create, None, None, {"pay()": True}, ""), World(), crashes=False)
    assert found["output"] == '{"Cents":100}'


@pytest.mark.usefixtures("lh_server")
@in_event_loop
async def test_a_tool_finds_an_earlier_result_with_its_type() -> None:
    """Its JSON is text, which Pydantic AI stores in another way than the object."""

    def create(world: World) -> Agent[Any, Any]:
        async def look(ctx: RunContext[Any]) -> None:
            part: Any = ctx.messages[2].parts[0]
            world.effects.append((part.content, part.metadata))

        tools: list[Any] = [world.tool("ask", ToolReturn(Decimal(1), metadata=(1, 2))), look]
        return Agent(world.model(calls("ask"), calls("look"), "done"), tools=tools)

    await durably(Feature(create, None, None, {}, ""), world := World(), crashes=True)
    assert (Decimal(1), (1, 2)) in world.effects


VERDICT = {"orderDay": "2026-01-02", "isFraud": True}


def judge(ctx: RunContext[Verdict]) -> Verdict:
    """Returns the dependencies as the output."""
    return ctx.deps


checker = DurableAgent(Agent(TestModel(), name="checker", deps_type=Verdict, output_type=judge))


@workflow
async def screen(given: Verdict) -> str:
    """Reads a field that has an alias and a default."""
    verdict = await checker("check", given)
    return "fraud" if verdict.is_fraud else "pay"


@pytest.mark.usefixtures("lh_server")
@in_event_loop
async def test_deps_and_outputs_with_aliases_pass_through_a_workflow() -> None:
    """A run without a parent has the aliases in its output, as the model has written them."""
    given = TypeAdapter(Verdict).validate_json(json.dumps(VERDICT))
    await asyncio.to_thread(deploy, screen)
    async with Workers([screen]), AsyncClient() as client:
        assert await (await client.start(screen, given)).result(timeout=30) == await screen(given) == "fraud"
        run = await client.start("checker", inputs={"prompt": "check", "deps": VERDICT})
        assert await run.result(timeout=30) == VERDICT


def test_a_secret_that_has_become_asterisks_is_refused() -> None:
    """Pydantic writes it so if a caller gives an object instead of JSON."""
    dependencies = Dependencies(list[Session], None)
    assert dependencies.create([{"token": "a"}])[0].token.get_secret_value() == "a"
    assert Dependencies(str, None).create("*" * 10) == "*" * 10
    with pytest.raises(InvalidDeps, match="asterisks"):
        dependencies.create([Session().model_dump(mode="json")])


@in_event_loop
async def test_a_call_without_a_server_keeps_the_secrets_of_its_deps() -> None:
    """The run has a copy, as it has on a server."""

    def spend(ctx: RunContext[Session]) -> str:
        ctx.deps._calls += 1
        return ctx.deps.token.get_secret_value()

    given = Session(token=SecretStr("a"))
    assert await DurableAgent(Agent(TestModel(), name="a", deps_type=Session, output_type=spend))("hi", given) == "a"
    assert given._calls == 0


@pytest.mark.parametrize(
    ("types", "reason"),
    [
        ({"output_type": list[Price]}, "output_type.*margin.*exclude"),
        ({"deps_type": Price}, "deps_type.*margin.*exclude"),
    ],
)
def test_a_field_that_a_workflow_would_lose_is_refused(types: dict[str, Any], reason: str) -> None:
    """It would silently get its default."""
    with pytest.raises(ValueError, match=reason):
        DurableAgent(Agent(TestModel(), name="a", **types)).compile()
