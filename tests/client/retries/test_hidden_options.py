"""The options of a task are never dropped silently because of the way in which it is listed."""

from __future__ import annotations

import functools
from types import ModuleType
from typing import Any

import pytest

from littlehorse._cli.commands.deployed.deploy import listed_tasks
from littlehorse.client.starts.job_call import JobCall
from littlehorse.durable import task
from littlehorse.model import TaskDef
from littlehorse.worker import Workers
from littlehorse.worker.task import LHTask
from littlehorse.worker.task_definition import put_task_def_request
from littlehorse.workflow import Workflow


def logged(function: Any) -> Any:
    @functools.wraps(function)
    async def wrapper(*args: Any, **named: Any) -> Any:
        return await function(*args, **named)

    return wrapper


async def remind() -> None: ...


@pytest.mark.parametrize("wrap", [logged, functools.partial, lambda it: logged(functools.partial(logged(it)))])
def test_a_wrapper_that_hides_options_is_refused(wrap: Any) -> None:
    """09/E-1887."""
    hidden = wrap(task(retries=3)(remind))
    for use in (
        lambda: Workers({"remind": hidden}),
        lambda: LHTask(hidden, TaskDef(id={"name": "remind"})),
        lambda: put_task_def_request(hidden, "remind"),
        lambda: JobCall(hidden, (), {}, {}, True),
        lambda: Workflow("reminder", lambda thread: thread.execute(hidden)).compile(),
    ):
        with pytest.raises(TypeError, match=r"hides its options \(retries\): put @task above"):
            use()
    for harmless in (wrap(task(remind)), task(name="remind")(logged(task(retries=3)(remind))).implementation):
        assert put_task_def_request(harmless, "remind").name == "remind"


class Mailer:
    @task(retries=3)
    async def send(self) -> None: ...


def test_tasks_may_list_an_object() -> None:
    """As `Workers` does, it stands for its methods with the decorator."""
    module: Any = ModuleType("jobs")
    module.__file__, module.TASKS = __file__, [Mailer()]
    assert listed_tasks(module)["send"].options.retries == 3
