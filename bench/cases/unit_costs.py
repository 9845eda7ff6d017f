"""Runs the case `unit_costs`: the server's processor time per unit of work at two sizes, n and 10 n.

`growth` is the time at the larger size ÷ at the smaller, for each row; `worst_growth` is the largest.
"""

import collections
import json
import statistics
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

import grpc

from bench.cases.throughput import progress
from bench.contract import INPUT, TIMEOUT_S, Contract
from bench.process import cpu_seconds, wait_until_idle
from bench.raw_worker import RawWorker
from bench.server import BenchError, running_server
from bench.setting import Setting
from bench.summary import Summary, single_server
from littlehorse import model
from littlehorse.model import LHStatus, RunWfRequest, VariableValue
from littlehorse.workflow import Workflow, WorkflowThread

FACTOR = 10
CALLS_IN_FLIGHT = 32
TASK, EVENT, WF_SPEC = "bench-task", "bench-event", "bench-unit"
TEXT = VariableValue(str="text")

Work = Callable[[], None]


@dataclass(frozen=True)
class Trial:
    """One measurement on a new server. Both sizes do the same number of units, so that their times are comparable."""

    contract: Contract
    size: int
    units: int

    def call_all(self, rpc: str, requests: Iterable[Any]) -> None:
        """Sends these requests, several at a time. Raises BenchError."""
        method, calls = getattr(self.contract.stub, rpc), collections.deque[Any]()
        try:
            for request in requests:
                calls.append(method.future(request, timeout=TIMEOUT_S))
                if len(calls) >= CALLS_IN_FLIGHT:
                    calls.popleft().result()
            for call in calls:
                call.result()
        except grpc.RpcError as error:
            raise BenchError(f"{rpc}: {error}") from error

    def start(self, count: int, **variables: VariableValue) -> None:
        """Starts runs with these inputs."""
        self.call_all("RunWf", [RunWfRequest(wf_spec_name=WF_SPEC, variables=variables)] * count)

    def deploy(self, function: Callable[[WorkflowThread], object], **options: Any) -> None:
        """Registers the WfSpec, with its TaskDef. `options` are fields of the request."""
        self.contract.put_task_def(TASK)
        request = Workflow(WF_SPEC, function).compile()
        request.MergeFrom(model.PutWfSpecRequest(**options))
        self.contract.call("PutWfSpec", request)

    def do_tasks(self, count: int) -> None:
        """Does tasks one after the other."""
        worker = RawWorker(self.contract.stub, TASK)
        for _ in range(count):
            worker.report(worker.take(), TEXT)
        worker.close()

    def repeat(self, rpc: str, request: Any) -> Work:
        """Returns the work of sending a search repeatedly."""
        return lambda: self.call_all(rpc, [request] * (self.units // FACTOR // 2))


def _threads(trial: Trial) -> Work:
    def child(thread: WorkflowThread) -> None:
        thread.execute(TASK, thread.declare_str("INPUT"))

    def parent(thread: WorkflowThread) -> None:
        thread.wait_for_threads(thread.spawn_thread_for_each(thread.declare_json_arr(INPUT), child, "child"))

    def work() -> None:
        for _ in range(trial.units // trial.size):
            trial.start(1, input=VariableValue(json_arr=json.dumps(["item"] * trial.size)))
            trial.do_tasks(trial.size)
        trial.contract.wait_for_ids(WF_SPEC, LHStatus.COMPLETED, trial.units // trial.size)

    trial.deploy(parent)
    return work


def _interrupts(trial: Trial) -> Work:
    def interrupted(thread: WorkflowThread) -> None:
        thread.add_interrupt_handler(EVENT, lambda handler: handler.declare_str("INPUT"))
        thread.sleep(3600)

    def work() -> None:
        for _ in range(trial.units // trial.size):
            run = trial.contract.call("RunWf", RunWfRequest(wf_spec_name=WF_SPEC)).id
            event = model.ExternalEventDefId(name=EVENT)
            request = model.PutExternalEventRequest(wf_run_id=run, external_event_def_id=event, content=TEXT)
            trial.call_all("PutExternalEvent", [request] * trial.size)

    trial.contract.put_external_event_def(EVENT)
    trial.deploy(interrupted)
    return work


def _json_array(trial: Trial) -> Work:
    """Appends to an array and reads an item of it, in each round of a loop."""
    rounds = trial.units // FACTOR

    def loop(thread: WorkflowThread) -> None:
        items, count = thread.declare_json_arr(INPUT), thread.declare_int("count", 0)

        def body(step: WorkflowThread) -> None:
            items.assign(items.add(step.execute(TASK, items.get(7))))
            count.assign(count.add(1))

        thread.do_while(count.is_less_than(rounds), body)

    def work() -> None:
        trial.start(1, input=VariableValue(json_arr=json.dumps(["item"] * max(trial.size, 8))))
        trial.do_tasks(rounds)

    trial.deploy(loop)
    return work


def _correlations(trial: Trial) -> Work:
    def work() -> None:
        for number in range(trial.units // trial.size):
            trial.start(trial.size, input=VariableValue(str=f"key-{number}"))

    config = model.CorrelatedEventConfig()
    trial.contract.call(
        "PutExternalEventDef", model.PutExternalEventDefRequest(name=EVENT, correlated_event_config=config)
    )
    trial.deploy(lambda thread: thread.wait_for_event(EVENT, correlation_id=thread.declare_str(INPUT)))
    return work


def _identities(trial: Trial) -> Work:
    """Adds tenants and principals to those that exist."""

    def put(numbers: range) -> None:
        read = model.ServerACL(resources=[model.ACLResource.ACL_WORKFLOW], allowed_actions=[model.ACLAction.READ])
        acls = model.ServerACLs(acls=[read])
        trial.call_all("PutTenant", (model.PutTenantRequest(id=f"tenant-{it}") for it in numbers))
        trial.call_all("PutPrincipal", (model.PutPrincipalRequest(id=f"user-{it}", global_acls=acls) for it in numbers))

    put(range(trial.size))
    return lambda: put(range(trial.size, trial.size + trial.units // FACTOR))


def _search_among_deleted(trial: Trial) -> Work:
    retention = model.WorkflowRetentionPolicy(seconds_after_wf_termination=1)
    trial.deploy(lambda thread: thread.declare_str(INPUT).searchable(), retention_policy=retention)
    trial.start(FACTOR * trial.size, input=TEXT)
    search = model.SearchWfRunRequest(wf_spec_name=WF_SPEC, limit=20)
    deadline = time.monotonic() + TIMEOUT_S
    while trial.contract.search(search).results:
        if time.monotonic() > deadline:
            raise BenchError("the runs were not deleted")
        time.sleep(0.5)
    return trial.repeat("SearchWfRun", search)


def _search_node_runs(trial: Trial) -> Work:
    trial.deploy(lambda thread: thread.declare_str(INPUT))
    trial.start(trial.size)
    return trial.repeat("SearchNodeRun", model.SearchNodeRunRequest(status=LHStatus.RUNNING, limit=20))


def _search_definitions(trial: Trial) -> Work:
    trial.call_all("PutTaskDef", (model.PutTaskDefRequest(name=f"task-{it}") for it in range(trial.size)))
    return trial.repeat("SearchTaskDef", model.SearchTaskDefRequest(limit=20))


ROWS: dict[str, Callable[[Trial], Work]] = {
    "threads": _threads,
    "interrupts": _interrupts,
    "json_array": _json_array,
    "correlations": _correlations,
    "identities": _identities,
    "search_among_deleted": _search_among_deleted,
    "search_node_runs": _search_node_runs,
    "search_definitions": _search_definitions,
}
"""Each function prepares a server and returns the work to measure."""


def unit_costs(setting: Setting) -> Summary:
    """Measures each row at both sizes. Its growth is the median of the pairs' ratios, the larger size ÷ the smaller."""
    small, large = setting.sizes.unit_size, setting.sizes.unit_size * FACTOR
    growth = {}
    for name, prepare in ROWS.items():
        ratios = []
        for _ in range(setting.effort.rounds):
            small_s, large_s = (_measure(prepare, size, large, setting) for size in (small, large))
            ratios.append(large_s / small_s)
            progress(f"unit_costs: {name} took {small_s:.2f} s and {large_s:.2f} s")
        growth[name] = round(statistics.median(ratios), 2)
    figures = {"growth": growth, "worst_growth": max(growth.values()), "errors": 0, "problems": []}
    return single_server(setting.shards).as_keys() | figures


def _measure(prepare: Callable[[Trial], Work], size: int, units: int, setting: Setting) -> float:
    """Returns the processor time of the work in seconds, with the flushes and compactions that follow it."""
    data, log = setting.out / "unit-data", setting.out / "unit-server.log"
    with running_server(data, setting.shards, log, setting.lh) as server, Contract(server.address) as contract:
        work = prepare(Trial(contract, size, units))
        wait_until_idle(server.process_id)
        before = cpu_seconds(server.process_id)
        work()
        wait_until_idle(server.process_id)
        after = cpu_seconds(server.process_id)
    if before is None or after is None or after == before:
        raise BenchError("the processor time of the server cannot be measured: take a larger --unit-size")
    return after - before
