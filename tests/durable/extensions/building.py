"""Builds WfSpecs with the names of `spec_extensions`, without the compiler of Python workflows."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from typing import Any

from littlehorse import create_workflow_spec
from littlehorse._definitions.spec_extensions import RAISE, cancel_by, store_in, use_python_rules
from littlehorse.client import AsyncClient
from littlehorse.config import LHConfig
from littlehorse.model import FailureHandlerDef, PutWfSpecRequest, WfRun, WfRunId
from littlehorse.worker import Workers
from littlehorse.workflow import WfRunVariable, Workflow, WorkflowThread

SECONDS = 60


class PythonWorkflow(Workflow):
    """A workflow of the builder with Python rules."""

    def compile(self) -> PutWfSpecRequest:
        request = super().compile()
        use_python_rules(request)
        return request


def catch(thread: WorkflowThread, error: WfRunVariable, cancelled_by: WfRunVariable | None = None) -> None:
    """Stores any failure of the latest node in `error`."""
    handlers = thread.last_node().failure_handlers
    handlers.append(FailureHandlerDef(handler_spec_name=store_in(error.name)))
    if cancelled_by is not None:
        name = cancel_by(cancelled_by.name)
        handlers.append(FailureHandlerDef(handler_spec_name=store_in(error.name), specific_failure=name))


def clean_up(thread: WorkflowThread, name: str, cleanup: Callable[[WorkflowThread], Any]) -> None:
    """Has a failure of the latest node run `cleanup`, and raises it again."""
    error, caught = thread.declare_json_obj(f"{name}-error"), thread.declare_json_obj(f"{name}-caught")
    catch(thread, error)

    def failed(then: WorkflowThread) -> None:
        caught.assign(error)
        error.assign(None)
        cleanup(then)
        then.fail(RAISE, "", caught)

    thread.do_if(error.is_not_equal_to(None), failed)


@contextlib.asynccontextmanager
async def deployed(tasks: list[Callable[..., Any]], *workflows: Workflow) -> AsyncIterator[AsyncClient]:
    """Starts workers for the tasks, and registers the workflows in order."""
    async with contextlib.AsyncExitStack() as stack:
        if tasks:
            await (
                await stack.enter_async_context(Workers({it.__name__.replace("_", "-"): it for it in tasks}))
            ).ready()
        for workflow in workflows:
            await asyncio.to_thread(create_workflow_spec, workflow, LHConfig())
        yield await stack.enter_async_context(AsyncClient())


def record_of(id: WfRunId) -> WfRun:
    """Returns the WfRun."""
    return LHConfig().stub().GetWfRun(id)


async def until(condition: Callable[[], Any]) -> None:
    """Waits until a condition holds."""
    async with asyncio.timeout(SECONDS):
        while not condition():  # noqa: ASYNC110
            await asyncio.sleep(0.02)
