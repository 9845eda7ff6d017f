"""Durable agents: runs the loop of any agent library as a workflow. See docs/write/agents.md.

One task runs the loop and records each step in a checkpoint. After a crash, an approval or the delay of a retry, the
loop runs again, and recorded steps return their results without being executed.

| Module | Job |
|---|---|
| `durable_loop`, `loop` | the public classes, on which `openai_agents` and `langgraph` are built |
| `definition`, `agent_workflow` | what is deployed for an agent of any library, and its workflow |
| `agent_tasks`, `failures` | the task functions, and what follows an exception of the loop |
| `paths`, `recorder` | find a step by its path; decide whether it is replayed, executed or retried |
| `steps`, `journal`, `copies` | execute or replay a step; store its record, also for faster reading |
| `followed_text` | shows the model's text to followers, and withdraws what the agent rejects |
| `kept_passes` | keeps a pass that waits for people in memory, so that it needs no replay |
| `resume_points` | lets any other worker skip the earlier turns of a run with many waits |
| `supervisor` | ends a pass that waits for people, has left its recorded path, or hangs |
| `approvals` | describes calls to approvers, and reads their decisions |
| `recorded_values` | converts results and exceptions to JSON |
| `step_context`, `dependencies` | the WorkerContext of a tool; the input `deps` |
| `run_data`, `fingerprints` | find the fields of the dependencies that a step has changed |
| `state_changes`, `passed_values` | record these fields as a task would get them, and restore them in their order |
| `same_objects` | keeps an object that is in two fields one object |
| `losses` | fail or warn if a change cannot be restored |
| `earlier_runs/` | the rules for changes in runs that began before 0.6.0 |
| `in_memory` | the same workflow for a test world |

Only programs with durable agents import this package, since it needs Pydantic.
"""

from importlib.util import find_spec

if find_spec("pydantic") is None:
    raise ModuleNotFoundError("littlehorse.agents needs the package pydantic: pip install pydantic", name="pydantic")

from littlehorse.agents.agent_workflow import StepOptions
from littlehorse.agents.approvals import Decision
from littlehorse.agents.durable_loop import DurableLoop
from littlehorse.agents.in_memory import Answer, ToolApproval
from littlehorse.agents.loop import Loop
from littlehorse.agents.step_context import worker_context

__all__ = ["Answer", "Decision", "DurableLoop", "Loop", "StepOptions", "ToolApproval", "worker_context"]
