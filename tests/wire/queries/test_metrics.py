"""Counts of existing NodeRuns, and metric windows (07 sections 5 and 6)."""

import math
from typing import Any

import grpc
import pytest
from google.protobuf.duration_pb2 import Duration
from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse.model import (
    ERROR,
    HALTED,
    TASK_METRIC,
    WORKFLOW_METRIC,
    CountAndTiming,
    CountNodeRunRequest,
    DeleteWfRunRequest,
    ListTaskMetricsRequest,
    ListWfMetricsRequest,
    MetricWindow,
    MetricWindowId,
    ResumeWfRunRequest,
    SearchWfMetricWindowRequest,
    StopWfRunRequest,
    TaskDefId,
    WfRun,
    WfSpecId,
)
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client, EventLoopThread, ServerProcess, eventually
from tests.wire.calls.test_movable_clock import call as move

MINUTE_MS = 60_000


def code_of(call: Any, request: Any) -> grpc.StatusCode:
    """Returns the status of a call that fails."""
    with pytest.raises(grpc.RpcError) as refused:
        call(request)
    return refused.value.code()


def counted(client: Client, expected: int, **versions: Any) -> None:
    """Waits until CountNodeRun returns this number and checks that it stays the same (07/C-4)."""
    request = CountNodeRunRequest(wf_spec_filter=CountNodeRunRequest.WfSpecFilter(**versions))
    eventually(lambda: client.stub.CountNodeRun(request).value == expected, f"{expected} NodeRuns of {versions}")


def test_node_runs_are_counted_while_they_exist(client: Client) -> None:
    """07/C-1, C-2, C-4: by name, major version and revision; a deleted run does not count."""

    async def work() -> int:
        return 1

    task_def = client.work("work", work)

    def entrypoint(thread: WorkflowThread) -> None:
        thread.execute(task_def)

    wf_spec = client.deploy("three-nodes", entrypoint)
    runs = [client.run(wf_spec) for _ in range(3)]
    counted(client, 9, wf_spec_name=wf_spec)
    counted(client, 9, wf_spec_name=wf_spec, wf_spec_major_version=0, wf_spec_revision=0)
    counted(client, 0, wf_spec_name=wf_spec, wf_spec_major_version=1)
    counted(client, 0, wf_spec_name=client.name("nothing"))
    client.stub.DeleteWfRun(DeleteWfRunRequest(id=runs[0].id))
    counted(client, 6, wf_spec_name=wf_spec)
    assert client.stub.CountNodeRun(CountNodeRunRequest()).value >= 6
    bad = CountNodeRunRequest(wf_spec_filter=CountNodeRunRequest.WfSpecFilter(wf_spec_name=wf_spec, wf_spec_revision=0))
    assert code_of(client.stub.CountNodeRun, bad) == grpc.StatusCode.INVALID_ARGUMENT


def listed(client: Client, wf_spec: str, **times: Any) -> list[MetricWindow]:
    """Returns the ListWfMetrics of the first version."""
    request = ListWfMetricsRequest(wf_spec=WfSpecId(name=wf_spec), **times)
    return list(client.stub.ListWfMetrics(request).windows)


def total(windows: list[MetricWindow], kind: str, field: str) -> int:
    """Returns the sum of one counter over these windows."""
    return sum(getattr(getattr(window, kind), field).count for window in windows)


def assert_well_formed(window: MetricWindow, kind: str) -> None:
    """07/M-1, M-2, M-6."""
    assert window.id.tenant_id.id == "default"
    assert window.id.window_start.ToMilliseconds() % MINUTE_MS == 0
    metrics = getattr(window, kind)
    fields = metrics.DESCRIPTOR.fields
    assert len(fields) == 8
    for field in fields:
        assert metrics.HasField(field.name)
        timing: CountAndTiming = getattr(metrics, field.name)
        assert timing.count * timing.min_latency_ms <= timing.total_latency_ms <= timing.count * timing.max_latency_ms


def test_runs_and_tasks_are_booked_as_they_go(client: Client) -> None:
    """07/M-1 to M-3, M-6 to M-11, 04/TW-55: each status change of a run, each attempt of its tasks."""
    outcomes = iter(["fail", "succeed", "succeed", "fail", "fail"])

    async def work() -> None:
        if next(outcomes) == "fail":
            raise RuntimeError("the printer burns")

    task_def = client.work("work", work)

    def entrypoint(thread: WorkflowThread) -> None:
        thread.execute(task_def, retries=1)

    wf_spec = client.deploy("prints", entrypoint)
    for status in (2, 2, ERROR):
        client.run(wf_spec, status)  # type: ignore[arg-type]

    def is_booked() -> bool:
        windows = listed(client, wf_spec)
        return total(windows, "workflow", "running_to_completed") + total(windows, "workflow", "running_to_error") == 3

    eventually(is_booked, "the shards of all runs have booked them")
    windows = listed(client, wf_spec)
    expected = {"started": 3, "running_to_completed": 2, "running_to_error": 1, "running_to_halted": 0}
    assert {field: total(windows, "workflow", field) for field in expected} == expected
    tasks = list(client.stub.ListTaskMetrics(ListTaskMetricsRequest(task_def=TaskDefId(name=task_def))).windows)
    expected = {
        "taskrun_created_to_completed": 2,
        "taskrun_created_to_error": 1,
        "taskattempt_pending_to_scheduled": 5,
        "taskattempt_scheduled_to_running": 5,
        "taskattempt_running_to_error": 3,
        "taskattempt_running_to_success": 2,
        "taskattempt_running_to_exception": 0,
    }
    assert {field: total(tasks, "task", field) for field in expected} == expected
    for window in windows:
        assert_well_formed(window, "workflow")
        assert client.stub.GetMetricWindow(window.id).id == window.id
    for window in tasks:
        assert_well_formed(window, "task")
    everything = client.stub.ListWfMetrics(ListWfMetricsRequest()).windows
    assert total(list(everything), "workflow", "started") >= 3
    assert {window.id.WhichOneof("id") for window in everything} == {None}


def test_a_stopped_run_is_booked_once_each_way(client: Client) -> None:
    """07/M-7: to HALTED, then to RUNNING."""

    def entrypoint(thread: WorkflowThread) -> None:
        thread.sleep(3600)

    wf_spec = client.deploy("sleeps", entrypoint)
    run = client.start(wf_spec)
    client.stub.StopWfRun(StopWfRunRequest(wf_run_id=run.id))
    client.wait(run, HALTED)
    client.stub.ResumeWfRun(ResumeWfRunRequest(wf_run_id=run.id))

    def seen() -> list[int]:
        fields = ("started", "running_to_halted", "halted_to_running")
        return [total(listed(client, wf_spec), "workflow", field) for field in fields]

    eventually(lambda: seen() == [1, 1, 1], "all changes are booked")


def test_requests_for_metrics_that_make_no_sense(client: Client) -> None:
    """07/M-9, M-10, M-13."""
    missing = [
        MetricWindowId(),
        MetricWindowId(metric_type=WORKFLOW_METRIC, window_start=Timestamp(seconds=61)),
        MetricWindowId(metric_type=TASK_METRIC, window_start=Timestamp(seconds=60)),
    ]
    assert {code_of(client.stub.GetMetricWindow, id) for id in missing} == {grpc.StatusCode.NOT_FOUND}
    blank = SearchWfMetricWindowRequest(wf_spec_name=" ")
    assert code_of(client.stub.SearchWfMetricWindow, blank) == grpc.StatusCode.INVALID_ARGUMENT
    assert listed(client, client.name("nothing")) == []


@pytest.mark.once
def test_windows_of_minutes_long_past(fresh_server: ServerProcess, loop_thread: EventLoopThread) -> None:
    """07/M-4, M-5, M-12, M-13: over a hundred windows in one response, also after a crash; deleted after 14 days."""
    fresh_server.arguments = ("--movable-clock",)
    minutes = 103
    with Client(fresh_server.start(), loop_thread, "minutes") as client:
        wf_spec = client.deploy("nothing", lambda thread: None)
        began = move(fresh_server, "Skip", Duration(seconds=0))
        runs: list[WfRun] = []
        for _ in range(minutes):
            runs.append(client.run(wf_spec))
            move(fresh_server, "Skip", Duration(seconds=60))
        last = client.run(wf_spec)
        start = Timestamp(seconds=began.seconds - 60)

        def is_complete() -> bool:
            return total(listed(client, wf_spec, window_start=start), "workflow", "started") == minutes + 1

        eventually(is_complete, "all runs are booked")
        fresh_server.kill()
        fresh_server.start()
        eventually(client.is_reached, "the server is back")
        windows = listed(client, wf_spec, window_start=start)
        assert total(windows, "workflow", "started") == minutes + 1
        assert len(windows) > 100
        times = [window.id.window_start.ToMilliseconds() for window in windows]
        assert times == sorted(set(times))
        # The default is the last hour (07/M-10), and the clock advances during the test.
        before_ms = move(fresh_server, "Skip", Duration(seconds=0)).ToMilliseconds() - 60 * MINUTE_MS
        default = {window.id.window_start.ToMilliseconds() for window in listed(client, wf_spec)}
        after_ms = move(fresh_server, "Skip", Duration(seconds=0)).ToMilliseconds() - 60 * MINUTE_MS
        assert {time for time in times if time >= after_ms} <= default <= {time for time in times if time >= before_ms}
        assert default != set(times)
        page = client.stub.SearchWfMetricWindow(SearchWfMetricWindowRequest(wf_spec_name=wf_spec, limit=100))
        rest = client.stub.SearchWfMetricWindow(
            SearchWfMetricWindowRequest(wf_spec_name=wf_spec, limit=100, bookmark=page.bookmark)
        )
        found = [id.window_start.ToMilliseconds() for id in (*page.results, *rest.results)]
        assert (found, rest.HasField("bookmark")) == (times, False)
        latest = SearchWfMetricWindowRequest(wf_spec_name=wf_spec, latest_only=True)
        newest = client.stub.SearchWfMetricWindow(latest).results
        assert [id.window_start.ToMilliseconds() for id in newest] == times[-1:]
        assert math.isclose(last.start_time.ToMilliseconds(), times[-1], abs_tol=MINUTE_MS)
        move(fresh_server, "Skip", Duration(seconds=14 * 24 * 60 * 60))
        assert listed(client, wf_spec, window_start=start) == []
