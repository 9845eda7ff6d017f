"""Functions that do not match their TaskDef are refused before they do any work."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from littlehorse.exceptions import TaskSchemaMismatchException
from littlehorse.lh_struct import lh_struct_def
from littlehorse.model import TaskDef, TaskDefId
from littlehorse.worker import Workers
from littlehorse.worker.task import LHTask
from littlehorse.worker.task_definition import put_task_def_request
from tests.worker.fake_server import FakeServer, config_for, serving


@lh_struct_def("car")
class Car:
    model: str


@lh_struct_def("house")
class House:
    street: str


def returning(annotation: Any) -> Any:
    """Returns a task function with this result type."""

    async def charge() -> None: ...

    charge.__annotations__["return"] = annotation
    return charge


def task_def_of(annotation: Any) -> TaskDef:
    """Returns the TaskDef of such a function."""
    request = put_task_def_request(returning(annotation), "charge")
    return TaskDef(id=TaskDefId(name="charge"), return_type=request.return_type)


@pytest.mark.parametrize(
    ("declared", "found"),
    [(int, str), (int, float), (bool, int), (str, dict[str, Any]), (list[int], list[str]), (dict, list), (Car, House)],
)
def test_a_changed_result_is_refused(declared: Any, found: Any) -> None:
    """04/TW-46b: the server would reject the result after the card was charged."""
    with pytest.raises(TaskSchemaMismatchException, match=r"The result of the function is .* 'charge' declares .*"):
        LHTask(returning(found), task_def_of(declared))


@pytest.mark.parametrize(
    ("declared", "found"),
    [
        (int, int),
        (float, int),
        (str, int),
        (list, list[str]),
        (dict[str, int], dict),
        (Car, Car),
        (Car, None),
        (None, int),
        (int, Any),
        (int, int | None),
        (list[float], list[int]),
    ],
)
def test_results_that_the_server_accepts(declared: Any, found: Any) -> None:
    """04/TW-46b, TW-46c: it converts some types, and accepts everything without a declaration."""
    LHTask(returning(found), task_def_of(declared))


def test_ready_reports_a_changed_result() -> None:
    """The application does not start, as for other parameters."""

    async def scenario() -> None:
        async with serving(FakeServer(task_def_of(int))) as server:
            config = config_for(server)
            async with Workers({"charge": returning(str)}, config) as workers:
                with pytest.raises(TaskSchemaMismatchException, match="is STR, but TaskDef 'charge' declares INT"):
                    await workers.ready()
            await config.aclose()

    asyncio.run(scenario())


def test_names_that_no_task_def_can_have() -> None:
    """02/N-1: the workers would wait for such a TaskDef for ever."""
    for name, instead in (("charge_card", "charge-card"), ("Charge card!", "Charge-card"), ("-", "")):
        with pytest.raises(ValueError, match=f"cannot be the name of a TaskDef.*{instead}"):
            Workers({name: returning(None)})
