"""The worker of a task executes the next activation early, and reports both together."""

import itertools
import operator
import re
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Any
from unittest import mock

import pytest
from anyio.from_thread import start_blocking_portal
from google.protobuf.unknown_fields import UnknownFieldSet

from littlehorse._cli.commands.identity import _acls
from littlehorse._connection.admin.worker_views_pb2 import EncodedReport
from littlehorse._connection.admin.workflow_activation_pb2 import ActivationRequest, ActivationResult, EarlyActivation
from littlehorse._definitions.spec_extensions import RETURN_NODE
from littlehorse.client import Client, Run
from littlehorse.config import LHConfig
from littlehorse.durable.activation import run_state
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.durable.serving.early import EarlyActivation as Preview
from littlehorse.model import (
    ListNodeRunsRequest,
    ListTaskRunsRequest,
    ListVariablesRequest,
    Node,
    ReportTaskRun,
    RunWfRequest,
    ScheduledTask,
    ServerACLs,
    TaskStatus,
    WfRunId,
)
from littlehorse.worker import Workers
from littlehorse.worker.task_definition import put_task_def_request
from tests.durable.activation import early_programs as programs
from tests.durable.activation.early_programs import SECONDS, has_begun, may_end, seen
from tests.server.security.callers import ADMIN, Callers
from tests.server.security.conftest import no_client_settings, provider, server
from tests.support.driver import ANY_PORTS, ServerProcess, eventually
from tests.worker.session.by_hand import session

__all__ = ["no_client_settings", "provider", "server"]

NAMES = "rounds", "pairs", "order", "interrupted", "raced", "too_deep", "slow", "timed", "retried", "gathered"
WORKFLOWS = [getattr(programs, it) for it in NAMES]

REPORTS, ENTRIES = 'received_messages_total{.*"ReportTask"', 'lh_shard_applied_index{.*shard="0"'
CLAIMS, SYNCS = 'subcommands_processed_total{.*"ClaimTask"', "lh_log_write_seconds_count{"


def config_of(server: ServerProcess) -> LHConfig:
    config, (host, _, port) = LHConfig(), server.address.rpartition(":")
    config.load({"LHC_API_HOST": host, "LHC_API_PORT": port})
    return config


@dataclass
class Served:
    client: Client
    stub: Any
    metrics_url: str
    process: ServerProcess

    def counts(self, *patterns: str) -> list[int]:
        """Returns the sums of metrics; by default, the numbers of the reports and of the entries in the runs' log."""
        with urllib.request.urlopen(self.metrics_url, timeout=SECONDS) as response:
            text = response.read().decode()
        patterns = patterns or (REPORTS, ENTRIES)
        return [int(sum(map(float, re.findall(it + r".*} (\S+)", text)))) for it in patterns]

    def history(self, run: Run[Any]) -> list[Any]:
        """Returns what the run has stored, apart from ids and times."""
        id = WfRunId(id=run.id)
        nodes = self.stub.ListNodeRuns(ListNodeRunsRequest(wf_run_id=id)).results
        tasks = self.stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id=id)).results
        variables = self.stub.ListVariables(ListVariablesRequest(wf_run_id=id)).results
        attempts = [(task, it) for task in tasks for it in task.attempts]
        return [
            [(it.id.thread_run_number, it.id.position, it.node_name, it.status) for it in nodes],
            sorted(f"{task.input_variables}{it.status}{it.output}{it.task_worker_id}" for task, it in attempts),
            [(it.id.name, it.value) for it in variables],
        ]


@contextmanager
def serving(process: ServerProcess) -> Iterator[Served]:
    url = eventually(lambda: re.search(r"probes and metrics are at (\S+)", process.log()), "metrics are served")[1]
    config, deployment = config_of(process), Deployment(WORKFLOWS)
    deployment.register(config)
    workers = Workers(deployment.task_functions(), config_of(process))
    with start_blocking_portal() as portal, portal.wrap_async_context_manager(workers), Client(config) as client:
        portal.call(workers.ready)
        for workflow in (programs.rounds, programs.pairs):  # all connections poll after these
            client.start(workflow, 1).result(timeout=SECONDS)
        yield Served(client, config.stub(), f"{url.rstrip('/')}/metrics", process)


@pytest.fixture(scope="module")
def served(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Served]:
    process = ServerProcess(tmp_path_factory.mktemp("early") / "data", "--shards", "1")
    process.environment |= ANY_PORTS
    process.start()
    try:
        with serving(process) as ready:
            yield ready
    finally:
        process.kill()


@pytest.fixture(autouse=True)
def patient_worker(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Keeps a slow machine from deciding whether an activation is early."""
    monkeypatch.setattr("littlehorse.worker.PREVIEW_SECONDS", SECONDS)
    monkeypatch.setattr("littlehorse.worker.EARLY_WAIT_SECONDS", 4)
    for each in (seen, has_begun, may_end):
        each.clear()
    yield
    may_end.set()


def test_a_task_takes_one_message_and_one_log_entry(served: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1180, E-1181: the entry also has the next claims, and the run is the same as with two trips."""

    def measure(workflow: Any, count: int) -> tuple[int, int, list[Any]]:
        seen.clear()
        before, run = served.counts(), served.client.start(workflow, count)
        result = run.result(timeout=SECONDS)
        reports, entries = (now - then for now, then in zip(served.counts(), before, strict=True))
        return reports, entries, [result, list(seen), served.history(run)]

    def in_one_trip(workflow: Any, count: int, expected: int) -> list[Any]:
        """A worker may always take two trips, so one run with the expected counts is the proof."""
        reports, entries, found = measure(workflow, count)
        # Further entries are for the start, and for polls that arrive too late for their batch.
        return found if reports == expected and entries <= expected + 4 else []

    early = eventually(lambda: in_one_trip(programs.rounds, 20, 20), "20 tasks take 20 reports")
    gathered = eventually(lambda: in_one_trip(programs.pairs, 10, 20 + 1), "only the first activation is alone")
    monkeypatch.setattr("littlehorse.worker.USE_EARLY_ACTIVATIONS", False)
    reports, entries, ordinary = measure(programs.rounds, 20)
    assert (reports, ordinary) == (40, early)
    assert entries >= 40
    assert measure(programs.pairs, 10)[2][:2] == gathered[:2]


def test_a_key_that_is_no_id_costs_no_further_trips(served: Served) -> None:
    """03/E-1180, E-6308: only workers read the key as it was given."""
    keys = (f"2026/{number}#a" for number in itertools.count())

    def takes_one_report_per_task() -> bool:
        (before,) = served.counts(REPORTS)
        served.client.workflow(programs.rounds, key=next(keys))(20).result(timeout=SECONDS)
        return served.counts(REPORTS) == [before + 20]

    eventually(takes_one_report_per_task, "20 tasks take 20 reports")


def require_fewest_trips(served: Served) -> None:
    """Waits for a run of `order` in which only the start and the first activation are further trips."""

    def takes_fewest() -> bool:
        before = served.counts(REPORTS, CLAIMS, ENTRIES, SYNCS)
        assert served.client.start(programs.order, 2).result(timeout=SECONDS) == "008"
        reports, claims, entries, syncs = map(operator.sub, served.counts(REPORTS, CLAIMS, ENTRIES, SYNCS), before)
        return reports == claims == 4 + 1 and 0 < syncs <= entries <= 4 + 2

    eventually(takes_fewest, "each report is one log entry, with exactly the next claims")


def test_an_order_takes_one_trip_for_each_task(served: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1860: and its state is never decoded."""
    loaded = mock.Mock(wraps=run_state._decoded)
    monkeypatch.setattr(run_state, "_decoded", loaded)
    require_fewest_trips(served)

    def stays_cached() -> bool:
        loaded.reset_mock()
        served.client.start(programs.order, 2).result(timeout=SECONDS)
        return not loaded.called

    eventually(stays_cached, "the worker keeps the run")


def gather_three(served: Served, a: int, b: int, c: int) -> tuple[int, int, int]:
    """Returns the numbers of a run's reports, of its activations, and of the executions of the code after `gather`."""
    seen.clear()
    before = served.counts()[0]
    run = served.client.start(programs.gathered, a, b, c)
    assert run.result(timeout=SECONDS) == "a" * a + "b" * b + "c" * c
    tasks = served.stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id=WfRunId(id=run.id))).results
    return served.counts()[0] - before, len(tasks) - 3, len(seen)


@pytest.mark.parametrize(("sizes", "activations"), [((1, 2, 3), 2), ((1, 5000, 3), 3), ((5000, 5000, 5000), 4)])
def test_a_small_gather_shares_its_early_activations(served: Served, sizes: tuple[int, ...], activations: int) -> None:
    """03/E-5080, E-5081: a large result ends the join, so no activation is executed in vain."""
    # A worker may always take two trips, so one run with the expected counts is the proof.
    eventually(lambda: gather_three(served, *sizes) == (4, activations, 1), "only the first activation is alone")


def test_a_small_gather_has_one_activation_without_previews(served: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-5081"""
    monkeypatch.setattr("littlehorse.worker.USE_EARLY_ACTIVATIONS", False)
    assert gather_three(served, 1, 2, 3) == (5, 2, 1)


@pytest.mark.parametrize(
    "falsify",
    [lambda outcomes: setattr(outcomes[0].value, "str", "wrong"), lambda outcomes: outcomes.insert(1, outcomes.pop(0))],
    ids=["value", "order"],
)
def test_the_server_checks_the_joined_results(
    served: Served, monkeypatch: pytest.MonkeyPatch, falsify: Callable[[Any], None]
) -> None:
    """03/E-5080"""
    add_joined_results = Preview._add_joined_results

    def add_wrong_results(preview: Preview) -> None:
        add_joined_results(preview)
        falsify(preview.request.outcomes)

    monkeypatch.setattr(Preview, "_add_joined_results", add_wrong_results)
    eventually(lambda: gather_three(served, 1, 2, 3) == (5, 2, 2), "the early activation is discarded")


def stop_and_resume(run: Run[int]) -> None:
    run.stop()
    may_end.set()
    eventually(lambda: run.status() == "HALTED", "the task has ended")
    run.resume()


@pytest.mark.parametrize(
    ("change", "result"),
    [(lambda run: run.set_variable("factor", 3), 42), (stop_and_resume, 28), (lambda run: run.cancel(), None)],
    ids=["correction", "stop", "cancellation"],
)
def test_a_change_during_the_task_counts(served: Served, change: Callable[..., Any], result: int | None) -> None:
    """03/E-1181: the server takes only the report."""
    run = served.client.start(programs.interrupted, 2)
    assert has_begun.wait(SECONDS)
    change(run)
    may_end.set()
    if result is None:
        run.wait(SECONDS)
        assert not [it for it in served.history(run)[0] if "double" in it[2]]
    else:
        assert run.result(timeout=SECONDS) == result


def test_code_sees_no_outcome_that_the_run_may_not_get(served: Served) -> None:
    """03/E-1183: one that an event could overtake, and one that the server refuses."""
    may_end.set()
    before = served.counts()[0]
    assert served.client.start(programs.raced).result(timeout=SECONDS) == "task"
    assert served.counts()[0] - before >= 3  # the first activation, the task, and its activation
    assert served.client.start(programs.too_deep).wait(SECONDS) == "ERROR"
    assert seen == ["task"]


def test_a_retry_is_reported_before_the_code_continues(served: Served) -> None:
    """03/E-1183: code that ends its worker would otherwise have the task executed again and again."""

    def count_reports(number: int) -> int:
        seen.clear()
        before = served.counts()[0]
        served.client.start(programs.retried, number).result(timeout=SECONDS)
        assert seen == [number]
        return served.counts()[0] - before

    # A worker may always take an extra trip, which could hide a missing report. So each side counts with its minimum.
    with_retry: list[int] = []
    without_retry: list[int] = []

    def measure_both() -> bool:
        has_begun.clear()  # the next attempt fails
        with_retry.append(count_reports(0))
        without_retry.append(count_reports(1))
        return len(with_retry) >= 5 and min(with_retry) - min(without_retry) == 2

    eventually(measure_both, "a run without a retry takes two reports less")


def test_a_slow_activation_delays_no_report_and_runs_once(served: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1183"""
    monkeypatch.setattr("littlehorse.worker.EARLY_WAIT_SECONDS", 0.01)
    run = served.client.start(programs.slow)
    request = ListTaskRunsRequest(wf_run_id=WfRunId(id=run.id))
    expected = {TaskStatus.TASK_SUCCESS, TaskStatus.TASK_RUNNING}
    eventually(lambda: {it.status for it in served.stub.ListTaskRuns(request).results} == expected, "it is reported")
    may_end.set()
    assert (run.result(timeout=SECONDS), seen) == (2, [2])


def test_an_early_activation_follows_its_task_in_time_but_not_in_its_context(served: Served) -> None:
    """03/E-1183"""
    assert served.client.start(programs.timed).result(timeout=SECONDS)
    assert seen == ["none"]


def test_the_server_checks_the_right_and_the_assumptions(server: ServerProcess) -> None:
    """03/E-1180, E-1181, E-1182"""
    step = "slow-python-step"
    compiled = programs.slow.compile()

    def is_taken(
        caller: str, change: Callable[[ActivationRequest], Any] = repr, reporter: str = "", polled: str = step
    ) -> bool | None:
        """Returns whether an early activation ends a run; None if there is no preview."""
        run = callers.call(ADMIN, "RunWf", RunWfRequest(wf_spec_name="slow"))
        with session(server.address, ("authorization", f"Bearer {caller}")) as polling:
            polling.poll(polled, credits=0)
            polling.poll("double")
            polling.read_until(lambda: polling.tasks)
        fields: Any = UnknownFieldSet(task := polling.tasks[0])
        previews = [ScheduledTask.FromString(it.data) for it in fields if it.field_number == 1060]
        if not previews:
            return None
        request = ActivationRequest.FromString(previews[0].variables[-1].value.bytes)
        change(request)
        last = {"branch": 1, "node_name": RETURN_NODE, "arguments": Node(exit={}).SerializeToString()}
        result = ActivationResult(steps=[last]).SerializeToString()
        report = ReportTaskRun(task_run_id=task.task_run_id, status=TaskStatus.TASK_SUCCESS, output={"int": 2})
        early = EarlyActivation(task_def_name=step, request=request, result=result).SerializeToString()
        report.MergeFromString(EncodedReport(early_activation=early).SerializeToString())
        for _ in range(2):  # a repetition has no effect
            callers.call(reporter or caller, "ReportTask", report)
        return bool(callers.call(ADMIN, "GetWfRun", run.id).HasField("end_time"))

    with Callers(server.address) as callers:
        for name, function in {**compiled.steps, **programs.double.task_functions()}.items():
            callers.call(ADMIN, "PutTaskDef", put_task_def_request(function, name))
        callers.call(ADMIN, "PutWfSpec", compiled.request)
        for name, rights in {"both": f"task:run:double,task:run:{step}", "task": "task:run:double"}.items():
            callers.put(ADMIN, name, ServerACLs(acls=_acls(rights)))
        assert is_taken("both")
        assert is_taken("both", reporter="task") is False
        assert is_taken("both", lambda it: setattr(it, "state", b"other")) is False
        assert is_taken("both", lambda it: setattr(it, "now_ms", int(time.time() - 60) * 1000)) is False
        assert is_taken("both", lambda it: setattr(it.outcomes[0], "is_masked", True)) is False
        assert is_taken("task") is None
        assert is_taken(ADMIN, polled="other-python-step") is None, "a worker of another workflow gets no state"


def test_a_run_stays_with_the_worker_that_has_its_state(served: Served) -> None:
    """04/E-2001: each new run goes to the oldest poll, and its tasks follow it."""
    deployment = Deployment([programs.rounds])
    with start_blocking_portal() as portal, ExitStack() as stack:
        for _ in range(2):
            workers = Workers(deployment.task_functions(), config_of(served.process))
            stack.enter_context(portal.wrap_async_context_manager(workers))
            portal.call(workers.ready)
        workers_seen = set()

        def stays() -> bool:
            run = served.client.start(programs.rounds, 20)
            run.result(timeout=SECONDS)
            tasks = served.stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id=WfRunId(id=run.id))).results
            workers_of_run = {attempt.task_worker_id for task in tasks for attempt in task.attempts}
            if len(workers_of_run) == 1:  # on a slow machine, a poll may be late
                workers_seen.update(workers_of_run)
            return len(workers_seen) == 3

        eventually(stays, "each worker has served a whole run")
