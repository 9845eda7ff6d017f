"""Has the loop of `agent_workflow.py` as a Python workflow, which a test world can execute (09/E-2915)."""

import asyncio
from dataclasses import asdict, dataclass
from typing import Any

from littlehorse._definitions.spec_schemas import REFUSES_LOSSES
from littlehorse.agents.agent_tasks import AgentTasks, LoopSettings
from littlehorse.agents.agent_workflow import CRASH_RETRIES
from littlehorse.durable import CONTEXT, ask, task, workflow
from littlehorse.durable.definitions import AnyWorkflow
from littlehorse.worker import WorkerContext
from littlehorse.worker.calling.processes import RemoteTraceback


@dataclass
class ToolApproval:
    """The decision on a tool call in a test: `world.answer(ToolApproval(approved=True))`."""

    approved: bool
    reason: str = ""
    arguments: str = ""
    """A JSON object with the arguments that the approver changes."""


@dataclass
class Answer:
    """The answer to an interrupt of LangGraph in a test: `world.answer(Answer("true"))`."""

    answer: str


def python_workflow(settings: LoopSettings, tasks: AgentTasks, approvers: str, reveals: bool) -> AnyWorkflow:
    """Returns a workflow with the inputs, the approvals and the output of an agent."""

    @task(
        name=f"{settings.name}-pass",
        retries=CRASH_RETRIES,
        timeout=settings.options.model.timeout_seconds,
        reveals=reveals,
    )
    async def continue_agent(
        prompt: str, deps: Any, history: Any, earlier: list[Any], decisions: list[Any], context: WorkerContext = CONTEXT
    ) -> Any:
        wrapped_deps = {"value": settings.dependencies.to_input(deps), REFUSES_LOSSES: True}
        return await tasks.run_agent(prompt, wrapped_deps, history or {}, earlier, decisions, context)

    @task(name=f"{settings.name}-failed-pass", retries=0)
    async def fail_until_rescued(failure: dict[str, str], context: WorkerContext = CONTEXT) -> None:
        if not context._scheduled_task.total_observed_checkpoints:
            await context.execute_and_checkpoint(lambda _: "failed")
            raise RuntimeError from RemoteTraceback(failure["traceback"], bytes.fromhex(failure["details"]))

    @workflow(name=settings.name)
    async def agent(prompt: str, deps: Any = None, conversation: Any = None) -> Any:
        history = conversation
        state: dict[str, Any] = {"is_done": False, "tasks": []}
        decisions: list[dict[str, Any]] = []

        async def review(call: dict[str, Any]) -> None:
            answer: ToolApproval | Answer
            if "tool" in call:
                answer = await ask(ToolApproval, group=approvers)
            else:
                answer = await ask(Answer, group=approvers)
            decisions.append(call | {"decision": asdict(answer)})

        while not state["is_done"]:
            result = await continue_agent(prompt, deps, history, state["tasks"], decisions)
            conversation = result["conversation"]
            state = result["state"]
            if state["approvals"]:
                await asyncio.gather(*[review(call) for call in state["approvals"]])
            elif state["delay_seconds"]:
                await asyncio.sleep(state["delay_seconds"])
            elif state["failure"]:
                await fail_until_rescued(state["failure"])
        return state["output"]

    return agent
