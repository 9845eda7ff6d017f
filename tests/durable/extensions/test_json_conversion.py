"""JSON is converted to native arrays, maps and structs where they are needed, and back (01/CST-7)."""

import asyncio
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

import pytest

from littlehorse import create_struct_def
from littlehorse.client import RunFailed
from littlehorse.config import LHConfig
from littlehorse.lh_struct import lh_struct_def
from littlehorse.workflow import Workflow, WorkflowThread
from tests.durable.extensions.building import SECONDS, deployed

pytestmark = [pytest.mark.anyio, pytest.mark.usefixtures("lh_server")]


@lh_struct_def("line")
@dataclass
class Line:
    price: float


async def take(
    names: list[str], grid: list[list[float]], stock: dict[int, bool], times: list[datetime], lines: list[Line]
) -> str:
    return repr((names, grid, stock, [it.astimezone(UTC).isoformat() for it in times], lines))


def passing(thread: WorkflowThread) -> None:
    order = thread.declare_json_obj("order")
    thread.complete(thread.execute(take, *(order[key] for key in ORDER)))


ORDER: dict[str, Any] = {
    "names": ["tea"],
    "grid": [[1, 2.5], []],
    "stock": {"7": True},
    "times": ["2026-01-02T04:04:05.000006+01:00"],
    "lines": [{"price": 3}],
}


async def test_parts_of_json_become_the_inputs_of_a_task() -> None:
    await asyncio.to_thread(create_struct_def, Line, LHConfig())
    async with deployed([take], Workflow("flow", passing)) as client:
        got = await (await client.start("flow", inputs={"order": ORDER})).result(timeout=SECONDS)
        assert got == await take(
            ["tea"], [[1.0, 2.5], []], {7: True}, [datetime(2026, 1, 2, 3, 4, 5, 6, UTC)], [Line(3.0)]
        )
        for wrong, message in [
            ({"names": ["tea", 5]}, "names: item 1: expected STR but got INT"),
            ({"stock": {"many": True}}, "key of entry 0: Cannot parse 'many' as INT"),
            ({"lines": [{}]}, "Missing required field price"),
            ({"grid": {}}, "expected Array<Array<DOUBLE>> but got JSON_OBJ"),
        ]:
            with pytest.raises(RunFailed, match=message):
                await (await client.start("flow", inputs={"order": ORDER | wrong})).result(timeout=SECONDS)


async def test_variables_of_runs_and_threads_take_both_forms() -> None:
    """The SDK adds the casts that the contract needs where both types are known, and appends to an array (09/PY-53)."""

    def child(thread: WorkflowThread) -> None:
        thread.complete(thread.declare_array("numbers", int))

    def flow(thread: WorkflowThread) -> None:
        json, native = thread.declare_json_arr("json", [[1]]), thread.declare_array("native", int)

        def row(each: WorkflowThread) -> None:
            native.assign(each.declare_array("INPUT", int).add(2))

        thread.wait_for_threads(thread.spawn_thread_for_each(json, row, "row"))
        json.assign(native.add(3))
        native.assign(json)
        json.assign(thread.wait_for_child_wf(thread.run_wf("child", {"numbers": json})))
        thread.complete(json.add(native.size()))

    async with deployed([], Workflow("child", child), Workflow("flow", flow)) as client:
        assert await (await client.start("flow")).result(timeout=SECONDS) == [1, 2, 3, 3]
