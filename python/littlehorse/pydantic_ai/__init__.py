"""Durable agents: runs an agent of Pydantic AI as a workflow. See docs/write/agents.md.

This adapter uses the workflow, tasks and journal of `littlehorse.agents`. It numbers its steps by turns, as the records
of open runs do.

| Module | Job |
|---|---|
| `durable_agent`, `agent_function` | the public class, and its inputs and output |
| `agent_tasks`, `steps`, `failures` | a pass through the loop, its turns, and what follows an exception |
| `durability`, `recorded_calls`, `approvals` | connect the model, tools, outputs and approvals to steps |
| `inner_agents` | records the agents that tools run |
| `recorded_requests` | keeps past requests as the model has read them |
| `resumed_turns` | skips the past turns of a run with many waits |
| `run_changes`, `compaction_requests` | convert what a tool changes in its run to JSON |
| `task_per_call/` | continues the runs of WfSpecs that have a task for each request and each tool call |

Only programs with durable agents import this package, since it needs the extra `pydantic-ai`.
"""

from importlib.util import find_spec

if find_spec("pydantic_ai") is None:
    raise ModuleNotFoundError(
        "littlehorse.pydantic_ai needs the package pydantic-ai-slim: pip install pydantic-ai-slim", name="pydantic_ai"
    )

from littlehorse.agents.agent_workflow import StepOptions
from littlehorse.agents.in_memory import ToolApproval
from littlehorse.agents.step_context import worker_context
from littlehorse.pydantic_ai.durable_agent import DurableAgent

__all__ = ["DurableAgent", "StepOptions", "ToolApproval", "worker_context"]
