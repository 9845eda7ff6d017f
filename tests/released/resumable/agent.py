"""A workflow that waits for an agent, which has used one tool and waits for the approval of another."""

from pydantic_ai import Agent, ModelMessage, ModelResponse, TextPart, Tool, ToolCallPart
from pydantic_ai.models.function import AgentInfo, FunctionModel

from littlehorse.durable import workflow
from littlehorse.pydantic_ai import DurableAgent
from tests.released.workflows import waiting

RUN_ID = "agent"


def respond(messages: list[ModelMessage], _info: AgentInfo) -> ModelResponse:
    """Calls each tool once, and then repeats their results."""
    turn = len(messages) // 2
    waiting.EFFECTS[RUN_ID].append(f"model {turn}")
    if turn < 2:
        return ModelResponse(parts=[ToolCallPart(("find_order", "refund")[turn], {})])
    results = [str(vars(message.parts[-1])["content"]) for message in messages[2::2]]
    return ModelResponse(parts=[TextPart(", ".join(results))])


async def find_order() -> str:
    """A tool."""
    waiting.EFFECTS[RUN_ID].append("find_order")
    return "found"


async def refund() -> str:
    """A tool that needs an approval."""
    waiting.EFFECTS[RUN_ID].append("refund")
    return "refunded"


support = DurableAgent(
    Agent(FunctionModel(respond), name="support", tools=[find_order, Tool(refund, requires_approval=True)]),
    streams=False,
)


@workflow
async def complaint(text: str) -> str:
    """Waits for the agent."""
    answer = await support(text)
    return answer.upper()
