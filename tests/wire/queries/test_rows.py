"""RPCs for lists of many runs: rows by start time, counts by status, waiting tasks. An extension of the contract."""

import base64
import time
from collections.abc import Callable
from typing import Annotated, Any

import grpc
import pytest
from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse.model import (
    ACL_ALL_RESOURCES,
    ACL_TASK,
    ALL_ACTIONS,
    COMPLETED,
    EXCEPTION,
    READ,
    TASK_SCHEDULED,
    TASK_SUCCESS,
    DeleteScheduledWfRunRequest,
    DeleteWfRunRequest,
    ListTaskMetricsRequest,
    NodeRun,
    PutPrincipalRequest,
    ScheduledWfRunId,
    ScheduleWfRequest,
    SearchTaskRunRequest,
    SearchWfRunRequest,
    ServerACL,
    ServerACLs,
    TaskDefId,
    TaskMetrics,
    TaskRun,
    TaskRunId,
    Variable,
    WfRun,
)
from littlehorse.utils import to_variable_value
from littlehorse.worker import LHType
from littlehorse.workflow import WorkflowThread
from tests.support.driver import DEADLINE_SECONDS, Client, EventLoopThread, ServerProcess, eventually

pytestmark = pytest.mark.once


def ask(client: Client, method: str, request: Message | dict[str, Any]) -> dict[str, Any]:
    """Calls an administrative RPC, and returns the JSON form of its response."""
    # The published client, with which this folder is collected too, lacks the administrative messages.
    from tests.support.admin_json import call_admin

    with grpc.insecure_channel(client.address) as channel:
        return call_admin(channel, method, request, DEADLINE_SECONDS)


def rows(client: Client, **filters: Any) -> dict[str, Any]:
    """Calls ListWfRuns."""
    return ask(client, "ListWfRuns", SearchWfRunRequest(**filters))


def oldest(client: Client, **filters: Any) -> dict[str, Any]:
    """Calls ListOldestWfRuns."""
    return ask(client, "ListOldestWfRuns", SearchWfRunRequest(**filters))


def tasks(client: Client, **filters: Any) -> dict[str, Any]:
    """Calls ListOldestTasks."""
    return ask(client, "ListOldestTasks", SearchTaskRunRequest(**filters))


def ids(page: dict[str, Any]) -> list[str]:
    """Returns the ids of the runs in a page."""
    return [WfRun.FromString(base64.b64decode(row["wf_run"])).id.id for row in page["rows"]]


def order(thread: WorkflowThread) -> None:
    """Fails unless its input prevents it."""
    item = thread.declare_str("item").searchable()
    thread.declare_str("card").masked()
    thread.do_if(item.is_not_equal_to("book"), lambda then: then.fail("no-stock", "out of stock"))


@pytest.fixture
def runs(client: Client) -> tuple[str, list[WfRun]]:
    """A WfSpec and its runs, oldest first: two that completed around one that failed."""
    wf_spec = client.deploy("order", order)
    started = []
    for item, status in (("book", COMPLETED), ("pen", EXCEPTION), ("book", COMPLETED)):
        last = started[-1].start_time.ToMilliseconds() if started else 0

        def begin(item: str = item, last: int = last) -> WfRun | None:
            run = client.start(wf_spec, item=item, card="4711")
            if run.start_time.ToMilliseconds() > last:
                return run
            client.stub.DeleteWfRun(DeleteWfRunRequest(id=run.id))
            return None

        started.append(client.wait(eventually(begin, "a run in a millisecond of its own"), status))
    expected = {run.id.id for run in started}
    eventually(lambda: set(ids(rows(client, wf_spec_name=wf_spec))) == expected, "the store has them")
    return wf_spec, started


def test_rows_come_newest_first_and_whole(client: Client, runs: tuple[str, list[WfRun]]) -> None:
    """One response contains variables, current step and error; masked values stay masked."""
    wf_spec, started = runs
    newest = [run.id.id for run in reversed(started)]
    page = rows(client, wf_spec_name=wf_spec)
    assert ids(page) == newest
    completed, failed, _ = page["rows"]
    assert (completed["node_runs"], completed["task_runs"]) == ([], [])
    variables = [Variable.FromString(base64.b64decode(one)) for one in failed["variables"]]
    assert {one.id.name: one.value.str for one in variables} == {"item": "pen", "card": "*****"}
    (node_run,) = [NodeRun.FromString(base64.b64decode(one)) for one in failed["node_runs"]]
    assert node_run.failures[0].message == "out of stock"


def test_pages_and_filters(client: Client, runs: tuple[str, list[WfRun]]) -> None:
    """By status, time and values; a bookmark continues after the end of a page."""
    wf_spec, started = runs
    oldest, failed, newest = (run.id.id for run in started)
    first = rows(client, wf_spec_name=wf_spec, limit=2)
    assert ids(first) == [newest, failed]
    second_page = rows(client, wf_spec_name=wf_spec, limit=2, bookmark=base64.b64decode(first["bookmark"]))
    assert (ids(second_page), "bookmark" in second_page) == ([oldest], False)
    assert ids(rows(client, wf_spec_name=wf_spec, status=EXCEPTION)) == [failed]
    assert ids(rows(client, wf_spec_name=wf_spec, latest_start=started[1].start_time)) == [failed, oldest]
    assert ids(rows(client, wf_spec_name=wf_spec, earliest_start=started[1].start_time)) == [newest, failed]
    match = {"var_name": "item", "value": to_variable_value("book")}
    found = rows(client, wf_spec_name=wf_spec, variable_filters=[match], limit=1)
    assert ids(found) == [newest]
    found = rows(client, wf_spec_name=wf_spec, variable_filters=[match], bookmark=base64.b64decode(found["bookmark"]))
    assert ids(found) == [oldest]


def test_the_oldest_come_first_just_as_whole(client: Client, runs: tuple[str, list[WfRun]]) -> None:
    """The same rows in reverse order, with the same filters; a bookmark continues after the end of a page."""
    wf_spec, started = runs
    newest_first = rows(client, wf_spec_name=wf_spec)["rows"]
    assert oldest(client, wf_spec_name=wf_spec)["rows"] == newest_first[::-1]
    first, failed, last = (run.id.id for run in started)
    page = oldest(client, wf_spec_name=wf_spec, limit=2)
    assert (ids(page), page["until_ms"]) == ([first, failed], started[2].start_time.ToMilliseconds())
    second_page = oldest(client, wf_spec_name=wf_spec, limit=2, bookmark=base64.b64decode(page["bookmark"]))
    assert (ids(second_page), "bookmark" in second_page) == ([last], False)
    assert ids(oldest(client, wf_spec_name=wf_spec, status=EXCEPTION)) == [failed]
    assert ids(oldest(client, wf_spec_name=wf_spec, latest_start=started[1].start_time)) == [first, failed]
    assert ids(oldest(client, wf_spec_name=wf_spec, earliest_start=started[1].start_time)) == [failed, last]
    match = {"var_name": "item", "value": to_variable_value("book")}
    assert ids(oldest(client, wf_spec_name=wf_spec, variable_filters=[match])) == [first, last]


async def charge(item: str, card: Annotated[str, LHType("card", masked=True)]) -> str:
    """Has no worker, unless a test polls it."""
    return f"{item} by {card}"


def charging(client: Client) -> tuple[str, str]:
    """A TaskDef without a worker, and a WfSpec whose runs wait for it."""
    task_def = client.register("charge", charge)

    def entrypoint(thread: WorkflowThread) -> None:
        thread.execute(task_def, thread.declare_str("item"), thread.declare_str("card").masked())

    return task_def, client.deploy("charging", entrypoint)


def test_tasks_that_wait_longest(client: Client) -> None:
    """In the order and with the filters of SearchTaskRun, equal to GetTaskRun; just ids once the run continued."""
    task_def, wf_spec = charging(client)
    for item in ("book", "pen", "cup"):
        client.start(wf_spec, item=item, card="4711")
    found = [client.stub.GetTaskRun(id) for id in searched(client, task_def)]
    page = eventually(lambda: len((page := tasks(client, task_def_name=task_def))["rows"]) == 3 and page, "all wait")
    assert [TaskRun.FromString(base64.b64decode(row["task_run"])) for row in page["rows"]] == found
    assert [row["scheduled_ms"] for row in page["rows"]] == [one.scheduled_at.ToMilliseconds() for one in found]
    assert {one.input_variables[1].value.str for one in found} == {"*****"}
    page = tasks(client, task_def_name=task_def, limit=2)
    assert task_ids(page) == [one.id for one in found[:2]]
    second_page = tasks(client, task_def_name=task_def, limit=2, bookmark=base64.b64decode(page["bookmark"]))
    assert (task_ids(second_page), "bookmark" in second_page) == ([found[2].id], False)
    client.serve(task_def, charge)
    eventually(lambda: not tasks(client, task_def_name=task_def, status=TASK_SCHEDULED).get("rows"), "none waits")
    eventually(lambda: len(tasks(client, task_def_name=task_def, status=TASK_SUCCESS)["rows"]) == 3, "all are done")
    ended = tasks(client, task_def_name=task_def)
    assert task_ids(ended) == [one.id for one in found]
    assert not any("task_run" in row for row in ended["rows"])
    assert not tasks(client).get("rows")


def searched(client: Client, task_def: str) -> list[TaskRunId]:
    """Returns the result of the contract's own search."""
    return list(client.stub.SearchTaskRun(SearchTaskRunRequest(task_def_name=task_def)).results)


def task_ids(page: dict[str, Any]) -> list[TaskRunId]:
    """Returns the ids of the TaskRuns in a page."""
    return [TaskRunId.FromString(base64.b64decode(row["id"])) for row in page["rows"]]


@pytest.mark.parametrize("listed", [rows, oldest, tasks])
def test_shards_write_nothing_for_a_list(client: Client, listed: Callable[..., dict[str, Any]]) -> None:
    """A list may lack the latest writes. If it made the shards flush first, as searches do, it would never lack any."""
    task_def, wf_spec = charging(client)
    filters = {"task_def_name": task_def} if listed is tasks else {"wf_spec_name": wf_spec}

    def lacks_the_last() -> bool:
        run = client.start(wf_spec, item="book", card="4711")
        return not listed(client, earliest_start=run.start_time, **filters).get("rows")

    eventually(lacks_the_last, "an answer without the last run", seconds=10)


def test_a_list_of_tasks_shows_no_more_than_is_allowed(
    fresh_server: ServerProcess, loop_thread: EventLoopThread
) -> None:
    """08/A-5, A-8: a caller with access to one task name sees no others, and no TaskRun, which needs another right."""
    with Client(fresh_server.start(), loop_thread, "allowed") as client:
        task_def, wf_spec = charging(client)
        client.start(wf_spec, item="book", card="4711")
        eventually(lambda: "task_run" in str(tasks(client, task_def_name=task_def)), "the task is listed")
        everything = ServerACL(resources=[ACL_ALL_RESOURCES], allowed_actions=[ALL_ACTIONS])
        of_task = ServerACL(resources=[ACL_TASK], allowed_actions=[READ], name=task_def)
        for name, right in (("root", everything), ("anonymous", of_task)):
            rights = ServerACLs(acls=[right])
            client.stub.PutPrincipal(PutPrincipalRequest(id=name, global_acls=rights, overwrite=True))

        def allowed(name: str) -> Any:
            try:
                return [row.keys() for row in tasks(client, task_def_name=name)["rows"]]
            except grpc.RpcError as error:
                return error.code()

        eventually(lambda: allowed("other") is grpc.StatusCode.PERMISSION_DENIED, "the rights are known")
        assert allowed(task_def) == [{"id", "scheduled_ms"}]


def test_what_tasks_did_is_added_up(client: Client) -> None:
    """Each TaskDef has the sums of its ListTaskMetrics; one without activity in the period is omitted."""
    task_def, wf_spec = charging(client)
    idle = client.register("idle", charge)
    client.serve(task_def, charge)
    for item in ("book", "pen"):
        client.run(wf_spec, item=item, card="4711")

    def done(**filters: Any) -> dict[str, int]:
        sums = ask(client, "SumTaskMetrics", ListTaskMetricsRequest(**filters)).get("sums", {})
        found = {name: TaskMetrics.FromString(base64.b64decode(encoded)) for name, encoded in sums.items()}
        return {name: metrics.taskattempt_running_to_success.count for name, metrics in found.items()}

    eventually(lambda: done().get(task_def) == 2, "both are booked")
    assert idle not in done()
    assert done(task_def=TaskDefId(name=task_def)) == {task_def: 2}
    windows = client.stub.ListTaskMetrics(ListTaskMetricsRequest(task_def=TaskDefId(name=task_def))).windows
    assert sum(window.task.taskattempt_running_to_success.count for window in windows) == 2
    assert done(window_end=Timestamp(seconds=windows[0].id.window_start.seconds - 60)).get(task_def) is None


def test_runs_are_counted_by_status_and_step(client: Client, runs: tuple[str, list[WfRun]]) -> None:
    """By the step at which they failed; a deleted run does not count."""
    wf_spec, started = runs
    request = {"wf_spec": wf_spec}

    def counted() -> list[Any]:
        found = ask(client, "CountWfRuns", request)["counts"]
        return [(row["runs"], [(at["status"], at["threads"]) for at in row["standing"]]) for row in found]

    eventually(lambda: counted() == [({"COMPLETED": 2.0, "EXCEPTION": 1.0}, [("EXCEPTION", 1.0)])], "all are counted")
    client.stub.DeleteWfRun(DeleteWfRunRequest(id=started[1].id))
    eventually(lambda: counted() == [({"COMPLETED": 2.0}, [])], "the deleted one is not")


def test_what_starts_next(client: Client) -> None:
    """The schedule with the earliest next start comes first, of all WfSpecs or of one."""
    wf_spec = client.deploy("counted", lambda thread: thread.declare_int("number"))
    other = client.deploy("other", lambda thread: thread.declare_int("number"))
    started_ms = time.time_ns() // 1_000_000
    for name, cron, started in (
        ("late", "0 0 1 JAN *", wf_spec),
        ("soon", "* * * * *", wf_spec),
        ("else", "0 0 1 1 *", other),
    ):
        variables = {"number": to_variable_value(3)}
        request = ScheduleWfRequest(
            id=client.name(name), wf_spec_name=started, cron_expression=cron, variables=variables
        )
        client.stub.ScheduleWf(request)

    def schedules(**filters: Any) -> list[dict[str, Any]]:
        request = {"exact": True} | filters
        return ask(client, "ListSchedules", request)["schedules"]  # type: ignore[no-any-return]

    soon, late = schedules(wf_spec=wf_spec)
    assert [row["schedule"]["id"]["id"] for row in (soon, late)] == [client.name("soon"), client.name("late")]
    assert started_ms < soon["next_ms"] < late["next_ms"]
    assert soon["next_ms"] % 60_000 == 0
    assert late["schedule"]["variables"] == {"number": {"int": "3"}}
    assert client.name("else") in {row["schedule"]["id"]["id"] for row in schedules()}
    assert len(schedules(limit=1)) == 1
    for name in ("late", "soon", "else"):
        client.stub.DeleteScheduledWfRun(DeleteScheduledWfRunRequest(id=ScheduledWfRunId(id=client.name(name))))
    request = {"wf_spec": wf_spec, "exact": True}
    assert not ask(client, "ListSchedules", request).get("schedules")
