"""Puts a load on a cluster whose result shows every operation that was lost, doubled or executed out of order.

* A *chain* is a run of tasks, each of which gets the output of the previous one and returns a unique number. In the
  middle it waits for a correlated event, which usually crosses shards, and for a timer.
* A *ledger* is a run that appends the content of each event to a list. Its client posts 0, 1, 2, ….
* Searches must find each ledger once, and a new workflow must be known to all shards at once.
"""

from __future__ import annotations

import itertools
import json
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import pairwise

from littlehorse.model import (
    CorrelatedEventConfig,
    ExternalEventDefId,
    LHStatus,
    ListExternalEventsRequest,
    ListTaskRunsRequest,
    PutCorrelatedEventRequest,
    PutExternalEventRequest,
    RunWfRequest,
    SearchWfRunRequest,
    TaskRun,
    TaskStatus,
    VariableId,
    WfRunId,
)
from littlehorse.utils import to_variable_value
from littlehorse.worker import WorkerContext
from littlehorse.workflow import WorkflowThread
from tests.cluster.growth.calls import Caller
from tests.faults.soak import specs
from tests.support.driver import Client

STEPS = 50
LEDGERS = 60
CHAINS_AT_WORK = 300
TRIES = 100
EVENT_SECONDS = 0.1
SEARCH_SECONDS = 3.0
DEPLOY_SECONDS = 15.0
RUNS_OF_NEW_WORKFLOW = 4
PAGE = 25
READERS = 16
END_SECONDS = 300.0

Executions = Mapping[tuple[str, int], tuple[int, int]]
"""Input and output of each attempt that the worker has executed, by task and number of the attempt."""


class Load:
    """The clients and the worker, with all that the cluster has acknowledged to them."""

    def __init__(self, caller: Caller, rate: int, stopping: threading.Event) -> None:
        """`rate` limits the tasks per second. The clients end when `stopping` is set."""
        self.violations: list[str] = []
        self._caller = caller
        self._rate = rate
        self._stopping = stopping
        self._executions: dict[str, dict[tuple[str, int], tuple[int, int]]] = defaultdict(dict)
        self._tasks = 0
        self._chains = 0
        self._entries = Counter[str]()
        self._short_runs: list[str] = []
        self._ledgers = sorted(f"ledger-{number}" for number in range(LEDGERS))

    @property
    def operations(self) -> int:
        """The number of tasks, starts and events so far."""
        return self._tasks + 2 * self._chains + LEDGERS + self._entries.total() + len(self._short_runs)

    def prepare(self, client: Client, timeout_seconds: int) -> None:
        """Deploys the workflows, and starts the worker and the ledgers. Tasks time out after `timeout_seconds`."""

        def chain(thread: WorkflowThread) -> None:
            key, latest = thread.declare_str("key").required(), thread.declare_int("latest", 0)
            for step in range(STEPS):
                latest.assign(thread.execute("next", latest, timeout_seconds=timeout_seconds, retries=TRIES))
                if step == STEPS // 2:
                    config = CorrelatedEventConfig(delete_after_first_correlation=False)
                    thread.wait_for_event("go", correlation_id=key, return_type=str, correlated_event_config=config)
                    thread.sleep(1)

        def ledger(thread: WorkflowThread) -> None:
            entries = thread.declare_json_arr("entries", [])
            thread.do_while(
                thread.declare_bool("open", True).is_equal_to(True),
                lambda body: entries.assign(entries.add(body.wait_for_event("entry", return_type=int))),
            )

        client.work("next", self._next)
        client.deploy("chain", chain)
        client.deploy("ledger", ledger)
        for id in self._ledgers:
            self._caller.call("RunWf", RunWfRequest(wf_spec_name="ledger", id=id))

    async def _next(self, latest: int, context: WorkerContext) -> int:
        attempt = (context.task_run_id.task_guid, context.attempt_number)
        executions = self._executions[context.wf_run_id.id]
        if attempt in executions:
            self.violations.append(f"{context.wf_run_id.id}: attempt {attempt} was delivered twice")
        self._tasks += 1
        executions[attempt] = latest, self._tasks
        return self._tasks

    def _paced(self, seconds: float) -> Iterator[int]:
        """Counts from 0 until the load stops, with at least this time between two numbers."""
        for number in itertools.count():
            began = time.monotonic()
            yield number
            if self._stopping.wait(max(0.0, began + seconds - time.monotonic())):
                return

    def start_chains(self) -> None:
        """Starts chains, and posts the event of each one before or after that."""
        for _ in self._paced(STEPS / self._rate):
            if self._chains - self._tasks // STEPS > CHAINS_AT_WORK:
                continue
            id = f"chain-{self._chains}"
            key, go = to_variable_value(id), ExternalEventDefId(name="go")
            calls = [
                ("RunWf", RunWfRequest(wf_spec_name="chain", id=id, variables={"key": key})),
                ("PutCorrelatedEvent", PutCorrelatedEventRequest(key=id, external_event_def_id=go, content=key)),
            ]
            for rpc, request in calls[:: 1 if self._chains % 2 else -1]:
                self._caller.call(rpc, request)
            self._chains += 1

    def post_entries(self) -> None:
        """Posts the next number to each ledger in turn."""
        for number in self._paced(EVENT_SECONDS):
            id = self._ledgers[number % LEDGERS]
            request = PutExternalEventRequest(
                wf_run_id=WfRunId(id=id),
                external_event_def_id=ExternalEventDefId(name="entry"),
                guid=str(self._entries[id]),
                content=to_variable_value(self._entries[id]),
            )
            self._caller.call("PutExternalEvent", request)
            self._entries[id] += 1

    def search_ledgers(self) -> None:
        """Searches for all ledgers, page by page."""
        for _ in self._paced(SEARCH_SECONDS):
            self._check_search("ledger", self._ledgers, PAGE)

    def deploy_workflows(self) -> None:
        """Deploys new workflows, and starts runs of each at once."""
        for number in self._paced(DEPLOY_SECONDS):
            name = f"short-{number}"
            self._caller.call("PutWfSpec", specs.wf_spec(name, lambda thread: None))
            runs = [f"{name}-{run}" for run in range(RUNS_OF_NEW_WORKFLOW)]
            for id in runs:
                self._caller.call("RunWf", RunWfRequest(wf_spec_name=name, id=id))
                self._short_runs.append(id)
            self._check_search(name, runs, PAGE)

    def _check_search(self, wf_spec: str, expected: Sequence[str], limit: int) -> None:
        found, request = Counter[str](), SearchWfRunRequest(wf_spec_name=wf_spec, limit=limit)
        while True:
            page = self._caller.call("SearchWfRun", request)
            found.update(id.id for id in page.results)
            if not page.HasField("bookmark"):
                break
            request.bookmark = page.bookmark
        if found != (wanted := Counter(expected)):
            lacking, extra = sorted(wanted - found)[:5], sorted(found - wanted)[:5]
            self.violations.append(f"{time.strftime('%X')}: a search lacks {lacking}, and has too many of {extra}")

    def verify(self) -> None:
        """Reads all runs after the clients have ended, and adds what is wrong to `violations`."""
        deadline = time.monotonic() + END_SECONDS
        chains = [f"chain-{number}" for number in range(self._chains)]
        with ThreadPoolExecutor(READERS) as readers:
            list(readers.map(partial(self._verify_end, deadline=deadline), chains + self._short_runs))
            list(readers.map(self._verify_chain, chains))
        for id in self._ledgers:
            variable = VariableId(wf_run_id=WfRunId(id=id), thread_run_number=0, name="entries")
            entries = json.loads(self._caller.call("GetVariable", variable).value.json_arr)
            if entries != list(range(self._entries[id])):
                self.violations.append(f"{id} has {entries} after {self._entries[id]} events")
        self._check_search("chain", chains, 1000)

    def _verify_end(self, id: str, deadline: float) -> None:
        while (status := self._caller.call("GetWfRun", WfRunId(id=id)).status) == LHStatus.RUNNING:
            if time.monotonic() > deadline:
                break
            time.sleep(0.2)
        if status != LHStatus.COMPLETED:
            self.violations.append(f"{id} is {LHStatus.Name(status)}")

    def _verify_chain(self, id: str) -> None:
        run = WfRunId(id=id)
        tasks = self._caller.call("ListTaskRuns", ListTaskRunsRequest(wf_run_id=run, limit=STEPS + 1)).results
        self.violations.extend(f"{id}: {fault}" for fault in faults_of_chain(tasks, self._executions[id]))
        events = self._caller.call("ListExternalEvents", ListExternalEventsRequest(wf_run_id=run)).results
        if [event.content.str for event in events] != [id]:
            self.violations.append(f"{id} has {len(events)} events instead of its own one")


def faults_of_chain(tasks: Sequence[TaskRun], executions: Executions) -> Iterator[str]:
    """Compares the tasks that the cluster has for a run with those that the worker has executed."""
    if len(tasks) != STEPS or len(executions) != STEPS:
        yield f"the cluster has {len(tasks)} tasks of {STEPS}, and the worker has executed {len(executions)}"
    for task in tasks:
        _, output = executions.get((task.id.task_guid, len(task.attempts) - 1), (None, None))
        if task.status != TaskStatus.TASK_SUCCESS or task.attempts[-1].output.int != output:
            yield f"task {task.id.task_guid} lacks the output of the worker, {output}"
    for (_, output), (given, _) in pairwise([(0, 0), *sorted(executions.values(), key=lambda one: one[1])]):
        if given != output:
            yield f"a task got {given}, but the previous one had returned {output}"
