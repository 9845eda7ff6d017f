"""Runs an agent of the OpenAI Agents SDK as a workflow. See docs/write/agents.md.

`durable_agent` has the public class and the loop, and `recorded_agents` turns models, tools and handoffs into steps.

Only programs with such agents import this package, since it needs the extra `openai-agents`.
"""

from importlib.util import find_spec

if find_spec("agents") is None:
    raise ModuleNotFoundError(
        "littlehorse.openai_agents needs the package openai-agents: pip install openai-agents", name="agents"
    )

from littlehorse.agents import StepOptions, worker_context
from littlehorse.openai_agents.durable_agent import DurableAgent

__all__ = ["DurableAgent", "StepOptions", "worker_context"]
