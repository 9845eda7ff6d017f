"""Durable agents: runs an agent of Pydantic AI as a workflow. See docs/agents.md.

One task runs the loop of Pydantic AI and records each step in a checkpoint. After a crash, an approval or the delay of
a retry, the loop runs again from its beginning, and recorded steps return their results without being executed.

| Module | Job |
|---|---|
| `durable_agent`, `agent_workflow` | the public class, and its workflow |
| `agent_tasks`, `failures` | the task functions, and what follows an exception of the loop |
| `durability` | connects the model, tools, outputs and approvals of Pydantic AI to steps |
| `steps`, `journal` | execute or replay a step; store its record |
| `recorded_requests` | keeps past requests as the model has read them |
| `recorded_values`, `run_changes` | convert results and exceptions, and what a tool changes in its run, to JSON |
| `step_context`, `dependencies` | the WorkerContext of a tool; the input `deps` |
| `in_memory` | the same workflow for a test world |

Only programs with durable agents import this package, since it needs the extra `pydantic-ai`.
"""

from importlib.util import find_spec

if find_spec("pydantic_ai") is None:
    raise ModuleNotFoundError(
        "littlehorse.pydantic_ai needs the package pydantic-ai-slim: pip install pydantic-ai-slim", name="pydantic_ai"
    )

from littlehorse.pydantic_ai.agent_workflow import StepOptions
from littlehorse.pydantic_ai.durable_agent import DurableAgent
from littlehorse.pydantic_ai.in_memory import ToolApproval
from littlehorse.pydantic_ai.step_context import worker_context

__all__ = ["DurableAgent", "StepOptions", "ToolApproval", "worker_context"]
