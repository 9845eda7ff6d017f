"""Workflows as ordinary Python functions, which a run stores between their awaits.

    @task(retries=5)
    async def charge(order: Order) -> Receipt: ...

    @workflow
    async def checkout(order: Order) -> str:
        receipt = await charge(order)
        return receipt.number

| File | Contents |
|---|---|
| `definitions.py`, `external_workflows.py`, `decorated.py` | the decorators, and the objects that they return |
| `deployer.py` | connects these objects with the compiler and deployments |
| `applications.py` | names the application that owns them |
| `decorator_arguments.py`, `options.py`, `task_defaults.py` | their options |
| `misuse.py` | checks the arguments of the functions for workflows |
| `limit.py`, `schedule.py` | the limits and schedules that decorators declare |
| `primitives.py` | what workflows use besides asyncio: events, requests, conditions, forms |
| `discovery.py`, `declarations.py` | find the tasks and workflows of a program |
| `mocks/` | executes a mock as the task that it replaces |
| `signatures.py`, `wrappers.py`, `written_values.py` | read the parameters and defaults of decorated functions |
| `policies.py`, `policy_settings.py` | read the options of libraries' decorators, such as `@retry` |
| `awaited_calls.py` | reports a direct call of a task that lacks its `await` |
| `debugging.py` | shows every line to debuggers |
| `services/` | gives an object of the worker the frozen code in which a run waits |
| `direct.py` | runs a workflow as plain Python, for unit tests |
| `deploying/` | registers a workflow with everything that it uses, and checks what that does to open runs |
| `compiler/` | freezes a function with the code that it reaches, and builds its WfSpec |
| `compiled.py`, `refusal.py` | the compiler's result, and its error |
| `serving/` | gets the code and the state of a run on a worker, and returns the result of its activation |
| `activation/` | executes frozen code for a run |
| `memory/` | keeps a run in memory in place of the server |
| `analysis/` | reads the source of a program, and decides which values follow from it |
| `library/`, `machine/` | asyncio, frames and operations in a form that can be stored |
| `state/` | stores objects as rows |
| `migration/` | moves a run to another version |
| `replay/` | executes a fixed version against the recorded steps of a run |
| `format/` | declares what is stored. Its `README.md` follows a workflow through all of it: begin there |
| `values/` | builds the assignments, failures and user tasks that WfSpecs and runs store |
| `first_compiler/` | executes the steps of WfSpecs that earlier releases have compiled |
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

from littlehorse._values.registry import register_context_variable, register_type
from littlehorse.durable import deployer
from littlehorse.durable.applications import application
from littlehorse.durable.definitions import (
    TaskDefinition,
    TaskMethod,
    WorkflowDefinition,
    _set_deployer,
    external_task,
    task,
    workflow,
)
from littlehorse.durable.direct import CONTEXT, DirectRun, RunIdentity
from littlehorse.durable.external_workflows import external_workflow
from littlehorse.durable.limit import Limit
from littlehorse.durable.options import Backoff
from littlehorse.durable.primitives import (
    UserTaskCancelled,
    ask,
    ask_signed,
    current_run,
    each,
    emit,
    finish_handlers,
    on,
    on_request,
    receive,
    send_event,
    shielded,
    started_by,
    until,
    wait_for_handlers,
)
from littlehorse.durable.schedule import Schedule
from littlehorse.durable.task_defaults import set_task_defaults
from littlehorse.durable.values._form_file import File
from littlehorse.durable.values.signed import Signed
from littlehorse.exceptions import RetryAfter

if TYPE_CHECKING:
    from littlehorse.durable.compiler import CompileError
    from littlehorse.durable.deploying.deployment import DeploymentError, deploy

_set_deployer(deployer)

__all__ = [
    "CONTEXT",
    "Backoff",
    "CompileError",
    "DeploymentError",
    "DirectRun",
    "File",
    "Limit",
    "RetryAfter",
    "RunIdentity",
    "Schedule",
    "Signed",
    "TaskDefinition",
    "TaskMethod",
    "UserTaskCancelled",
    "WorkflowDefinition",
    "application",
    "ask",
    "ask_signed",
    "current_run",
    "deploy",
    "each",
    "emit",
    "external_task",
    "external_workflow",
    "finish_handlers",
    "on",
    "on_request",
    "receive",
    "register_context_variable",
    "register_type",
    "send_event",
    "set_task_defaults",
    "shielded",
    "started_by",
    "task",
    "until",
    "wait_for_handlers",
    "workflow",
]

_LATE_NAMES = {"CompileError": "compiler", "DeploymentError": "deploying.deployment", "deploy": "deploying.deployment"}

if not TYPE_CHECKING:

    def __getattr__(name: str) -> Any:
        """Imports the compiler on first use, so that programs that only start runs do not load it."""
        if name not in _LATE_NAMES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(f"{__name__}.{_LATE_NAMES[name]}"), name)
