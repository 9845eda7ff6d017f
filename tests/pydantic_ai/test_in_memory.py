"""A test world executes an agent with its dependencies, retries and rescues (09/E-2915)."""

from dataclasses import dataclass
from unittest import mock

import pytest
from pydantic_ai import Agent, RunContext, UsageLimits

from littlehorse.client import RunFailed
from littlehorse.durable import workflow
from littlehorse.pydantic_ai import DurableAgent, StepOptions
from littlehorse.testing import TaskNotAllowed, World


@dataclass
class Customer:
    name: str


@dataclass
class Verdict:
    score: int


DATABASE = mock.Mock()
agent = Agent("test", name="rater", deps_type=Customer, output_type=Verdict)


@agent.tool
async def look_up(context: RunContext[Customer]) -> str:
    return str(DATABASE(context.deps))


rater = DurableAgent(agent, tool=StepOptions(retries=1))


@workflow
async def rating() -> int:
    verdict: Verdict = await rater("Rate this customer", Customer("Ada"))
    return verdict.score


def test_an_agent_must_be_allowed(world: World) -> None:
    with pytest.raises(TaskNotAllowed, match="real model"):
        world.run(rating)


def test_a_tool_of_a_child_is_retried_and_rescued(world: World) -> None:
    DATABASE.side_effect = [OSError("down"), OSError("still down"), "good"]
    world.allow(rater)
    run = world.run(rating)
    with pytest.raises(RunFailed, match="OSError: still down"):
        run.result()
    run.rescue()
    assert run.result() == 0
    assert DATABASE.call_args_list == [mock.call(Customer("Ada"))] * 3
    assert world.runs(rater)[0].result() == Verdict(0)


@pytest.mark.parametrize("limits", [None, UsageLimits(request_limit=50)], ids=["default", "given"])
def test_only_given_limits_count_the_earlier_runs_of_a_conversation(world: World, limits: UsageLimits | None) -> None:
    chat = DurableAgent(Agent("test", name="chat"), usage_limits=limits)
    world.allow(chat)
    run = world.run(chat, "Hello again", conversation={"messages": [], "usage": {"requests": 50}})
    if limits is None:
        assert run.result()
    else:
        with pytest.raises(RunFailed, match="request_limit of 50"):
            run.result()
