"""Puts a load on a cluster whose result shows every operation that was lost, doubled or executed out of order.

* A *chain* is a run of tasks, each of which gets the output of the previous one and returns a unique number. In the
  middle it waits for a correlated event, which usually crosses shards, and for a timer.
* A *ledger* is a run that appends the content of each event to a list. Its client posts 0, 1, 2, ….
* Searches must find each ledger once, and a new workflow must be known to all shards at once.

An *operation* is a task that the worker has executed, an acknowledged start, or an acknowledged event.
"""

from __future__ import annotations

import itertools
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from google.protobuf.message import Message

from littlehorse.model import (
    CorrelatedEventConfig,
    ExternalEventDefId,
    PutCorrelatedEventRequest,
    PutExternalEventRequest,
    RunWfRequest,
    SearchWfRunRequest,
    WfRunId,
)
from littlehorse.utils import to_variable_value
from littlehorse.worker import WorkerContext
from littlehorse.workflow import WorkflowThread
from tests.faults.soak import specs
from tests.server.cluster.live.growth.calls import Caller
from tests.server.cluster.live.growth.history import STEPS, Execution, Loss, Span, may_be_lost, now_ms, output_of
from tests.support.driver import Client

LEDGERS = 60
WORKER_SETTINGS = {"LHW_NUM_WORKER_THREADS": "1024"}
CHAINS_AT_ONCE = 200
"""Chains that start together, at most: their tasks share batches, which makes them cheap."""
STEPS_BEFORE_EVENT = STEPS // 2 + 1
TRIES = 100
EVENT_SECONDS = 0.1
SEARCH_SECONDS = 3.0
DEPLOY_SECONDS = 15.0
RUNS_OF_NEW_WORKFLOW = 4
PAGE = 25
NEVER_MS = 1 << 62


@dataclass(slots=True)
class Write:
    """A call that a client has sent."""

    rpc: str
    request: Message
    root: str
    """The run or `EVENT/KEY` that decides its shard."""
    span: Span
    """Ends with the latest acknowledgement; never while there is none."""


class Load:
    """The clients and the worker, with all that the cluster has acknowledged to them."""

    def __init__(self, caller: Caller, rate: int, stopping: threading.Event) -> None:
        """`rate` limits the tasks per second. The clients end when `stopping` is set."""
        self.rate = rate
        self.violations: list[str] = []
        self.starts: dict[str, Write] = {}
        """By id of the run."""
        self.events: dict[str, Write] = {}
        """The correlated events, by id of their chain."""
        self.entries: dict[str, list[Write]] = {f"ledger-{number}": [] for number in range(LEDGERS)}
        self.executions: dict[str, list[Execution]] = defaultdict(list)
        self.erasures: dict[str, Span] = {}
        """By id of the run."""
        self.losses: list[Loss] = []
        self.recovering = threading.Lock()
        """Held from the loss of a shard until `resend` has returned."""
        self.lost_calls = 0
        self._caller = caller
        self._stopping = stopping
        self._tasks = 0

    @property
    def operations(self) -> int:
        """The number of tasks, starts and events so far."""
        return self._tasks + len(self.starts) + len(self.events) + sum(map(len, self.entries.values()))

    @property
    def clients(self) -> list[Callable[[], None]]:
        """The work of the clients, each for a thread of its own."""
        return [self.start_chains, self.post_entries, self.search_ledgers, self.deploy_workflows]

    def prepare(self, client: Client, timeout_seconds: int) -> None:
        """Deploys the workflows, and starts the worker and the ledgers. Tasks time out after `timeout_seconds`."""

        def await_event(thread: WorkflowThread) -> None:
            config, key = CorrelatedEventConfig(delete_after_first_correlation=False), thread.declare_str("key")
            thread.wait_for_event("go", correlation_id=key, return_type=str, correlated_event_config=config)

        def chain(thread: WorkflowThread) -> None:
            latest = thread.declare_int("latest", 0)
            for step in range(1, STEPS + 1):
                latest.assign(thread.execute("next", latest, timeout_seconds=timeout_seconds, retries=TRIES))
                if step == STEPS_BEFORE_EVENT:
                    await_event(thread)
                    thread.sleep(1)

        def ledger(thread: WorkflowThread) -> None:
            entries = thread.declare_json_arr("entries", [])
            thread.do_while(
                thread.declare_bool("open", True).is_equal_to(True),
                lambda body: entries.assign(entries.add(body.wait_for_event("entry", return_type=int))),
            )

        def account(thread: WorkflowThread) -> None:
            thread.declare_str("customer")

        client.work("next", self._next)
        for workflow in (chain, ledger, account, await_event):
            client.deploy(workflow.__name__.replace("_", "-"), workflow)
        for id in self.entries:
            self.start("ledger", id)

    async def _next(self, latest: int, context: WorkerContext) -> int:
        self._tasks += 1
        output = output_of(self._tasks, latest)
        execution = Execution(context.task_run_id.task_guid, context.attempt_number, latest, output, now_ms())
        self.executions[context.wf_run_id.id].append(execution)
        return output

    def start(self, wf_spec: str, id: str, **variables: str) -> None:
        """Starts a run."""
        self.starts[id] = _write("RunWf", start_request(wf_spec, id, **variables), id)
        self._send(self.starts[id])

    def _post_event(self, id: str) -> None:
        self.events[id] = _write("PutCorrelatedEvent", event_request(id), f"go/{id}")
        self._send(self.events[id])

    def _send(self, write: Write, *, is_repeated: bool = False) -> bool:
        """Returns False if an earlier attempt has had the effect."""
        response = self._caller.call(write.rpc, write.request, is_repeated=is_repeated)
        write.span = Span(write.span.first_ms, now_ms())
        return response is not None

    def resend(self, losses: Sequence[Loss]) -> None:
        """Repeats the starts and correlated events that these shards may have lost, and no others. Entries stay lost,
        since later ones may have arrived."""
        self.losses += losses
        for write in [*self.starts.values(), *self.events.values()]:
            if write.span.last_ms != NEVER_MS and may_be_lost(losses, write.root, write.span):
                self.lost_calls += self._send(write, is_repeated=True)

    def _paced(self, seconds: float) -> Iterator[int]:
        """Counts from 0 until the load stops, with at least this time between two numbers."""
        for number in itertools.count():
            began = time.monotonic()
            yield number
            if self._stopping.wait(max(0.0, began + seconds - time.monotonic())):
                return

    def start_chains(self) -> None:
        """Starts chains, and posts the event of each one before or after that."""

        def start(number: int) -> None:
            id = f"chain-{number}"
            calls = [lambda: self.start("chain", id, key=id), lambda: self._post_event(id)]
            for call in calls[:: 1 if number % 2 else -1]:
                call()

        started, began = 0, time.monotonic()
        with ThreadPoolExecutor(CHAINS_AT_ONCE) as clients:
            while not self._stopping.is_set():
                # A slow round is followed by a larger one.
                seconds, began = max(1.0, time.monotonic() - began), time.monotonic()
                # So many chains at work reach the rate even on a busy machine, where a task takes a second.
                room = max(0, self.rate - (started - self._tasks // STEPS))
                count = min(max(1, int(seconds * self.rate) // STEPS), CHAINS_AT_ONCE, room)
                list(clients.map(start, range(started, started + count)))
                started += count
                self._stopping.wait(max(0.0, began + max(1.0, STEPS / self.rate) - time.monotonic()))

    def post_entries(self) -> None:
        """Posts the next number to each ledger in turn."""
        for _, (id, entries) in zip(self._paced(EVENT_SECONDS), itertools.cycle(self.entries.items())):
            request = PutExternalEventRequest(
                wf_run_id=WfRunId(id=id),
                external_event_def_id=ExternalEventDefId(name="entry"),
                guid=str(len(entries)),
                content=to_variable_value(len(entries)),
            )
            entries.append(_write("PutExternalEvent", request, id))
            self._send(entries[-1])

    def search_ledgers(self) -> None:
        """Searches for all ledgers, page by page."""
        for _ in self._paced(SEARCH_SECONDS):
            self._check_search("ledger", list(self.entries))

    def deploy_workflows(self) -> None:
        """Deploys new workflows, and starts runs of each at once."""
        for number in self._paced(DEPLOY_SECONDS):
            name = f"short-{number}"
            self._caller.call("PutWfSpec", specs.wf_spec(name, lambda thread: None))
            runs = [f"{name}-{run}" for run in range(RUNS_OF_NEW_WORKFLOW)]
            for id in runs:
                self.start(name, id)
            self._check_search(name, runs)

    def _check_search(self, wf_spec: str, expected: Sequence[str]) -> None:
        found, wanted = search(self._caller, wf_spec, PAGE), Counter(expected)
        if found != wanted:
            with self.recovering:
                lacking = [id for id in wanted - found if not may_be_lost(self.losses, id, self.starts[id].span)]
            if (extra := sorted(found - wanted)) or lacking:
                text = f"a search lacks {lacking[:5]}, and has too many of {extra[:5]}"
                self.violations.append(f"{time.strftime('%X')}: {text}")


def _write(rpc: str, request: Message, root: str) -> Write:
    return Write(rpc, request, root, Span(now_ms(), NEVER_MS))


def start_request(wf_spec: str, id: str, **variables: str) -> RunWfRequest:
    """Returns the request that starts a run."""
    values = {name: to_variable_value(value) for name, value in variables.items()}
    return RunWfRequest(wf_spec_name=wf_spec, id=id, variables=values)


def event_request(key: str) -> PutCorrelatedEventRequest:
    """Returns the request that puts the correlated event with this key."""
    go = ExternalEventDefId(name="go")
    return PutCorrelatedEventRequest(key=key, external_event_def_id=go, content=to_variable_value(key))


def search(caller: Caller, wf_spec: str = "", limit: int = 1000) -> Counter[str]:
    """Returns how often a search finds each run of a workflow, or of all."""
    found, request = Counter[str](), SearchWfRunRequest(wf_spec_name=wf_spec, limit=limit)
    while True:
        page = caller.call("SearchWfRun", request)
        found.update(id.id for id in page.results)
        if not page.HasField("bookmark"):
            return found
        request.bookmark = page.bookmark
