"""Runs an agent of the OpenAI Agents SDK as a workflow. See docs/write/agents.md.

`durable_agent` has the public class and the loop, and `recorded_agents` turns models, tools and handoffs into steps.
`guardrails` records verdicts, for which `followed_text` waits. `inner_runs` records the agents that tools run,
`carried_context` continues a context, and `resumed_runs` skips the past turns of a run with many waits.

Only programs with such agents import this package, since it needs the extra `openai-agents`.
"""

from contextlib import suppress
from importlib.metadata import PackageNotFoundError, version
from importlib.util import find_spec

if find_spec("agents") is None:
    raise ModuleNotFoundError(
        "littlehorse.openai_agents needs the package openai-agents: pip install openai-agents", name="agents"
    )

# The adapter needs private names of the SDK. In another release, it could fail to record a step without any error.
with suppress(PackageNotFoundError):  # a frozen application has no metadata
    if not version("openai-agents").startswith("0.32."):
        raise ImportError(
            f"littlehorse.openai_agents supports openai-agents>=0.32,<0.33, but {version('openai-agents')} is "
            "installed: pip install 'openai-agents>=0.32,<0.33'",
            name="agents",
        )

from littlehorse.agents import StepOptions, worker_context
from littlehorse.openai_agents.durable_agent import DurableAgent

__all__ = ["DurableAgent", "StepOptions", "worker_context"]
