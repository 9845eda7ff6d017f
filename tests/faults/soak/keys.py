"""Has concurrent callers start, replace and rescue runs of the same keys and send them events, and checks the result.

The callers use our client, and repeat each call until its outcome is known. The checker needs only what they were told
and the final reads.
"""

import itertools
import random
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, TypeVar

from littlehorse.client import Client, Conflict, InvalidRequest, NotFound, SentEvent, TimedOut, Unreachable
from littlehorse.config import LHConfig
from littlehorse.model import (
    LHStatus,
    ListExternalEventsRequest,
    PutExternalEventDefRequest,
    WfRunId,
)
from littlehorse.workflow import Workflow, WorkflowThread

T = TypeVar("T")
WORKFLOW, EVENT = "mailbox", "letter"
CALLERS = 6
# Fewer than a key remembers, so that even a very late repetition is recognised.
REQUESTS_PER_KEY = 40
REQUESTS_MAX = 4_000
PAUSE_SECONDS = 0.1
OUTAGE_SECONDS_MAX = 120


@dataclass
class Request:
    """A start, and what its caller was told. `run` is None if it was refused."""

    id: str
    key: str
    options: dict[str, Any]
    has_event: bool
    run: str | None = None
    is_new: bool = False
    notice: str = ""


@dataclass
class FinalRun:
    """A run after everything has ended. `events` says of each guid whether it was taken."""

    id: str
    request: str
    status: str
    is_replaced: bool
    start_ms: int
    end_ms: int
    events: dict[str, bool]


@dataclass
class KeyHistory:
    """All requests by id, and all runs."""

    requests: dict[str, Request] = field(default_factory=dict)
    runs: list[FinalRun] = field(default_factory=list)


def mailbox(thread: WorkflowThread) -> None:
    """Takes two events, or fails soon, so that it can be rescued."""
    thread.declare_str("request")
    for _ in range(2):
        thread.wait_for_event(EVENT, timeout=1)


def _until_known(call: Callable[[], T]) -> T:
    until = time.monotonic() + OUTAGE_SECONDS_MAX
    while True:
        try:
            return call()
        except (Unreachable, TimedOut):
            if time.monotonic() > until:
                raise
            time.sleep(PAUSE_SECONDS)


def _notice(sent: SentEvent) -> str:
    return "taken" if sent.is_taken else "lost" if sent.is_lost else ""


class KeyCallers:
    """The callers, which begin at once."""

    def __init__(self, address: str, seed: int) -> None:
        host, _, port = address.rpartition(":")
        self._config = LHConfig()
        self._config.load({"LHC_API_HOST": host, "LHC_API_PORT": port})
        self._client = Client(self._config)
        self._config.stub().PutExternalEventDef(PutExternalEventDefRequest(name=EVENT))
        self._config.stub().PutWfSpec(Workflow(WORKFLOW, mailbox).compile())
        self.history = KeyHistory()
        self._numbers = itertools.count()
        self._is_calm = threading.Event()
        self._pool = ThreadPoolExecutor(CALLERS)
        self._callers = [self._pool.submit(self._call, random.Random(seed + number)) for number in range(CALLERS)]

    def _call(self, rng: random.Random) -> None:
        while not self._is_calm.wait(rng.random() * PAUSE_SECONDS) and (number := next(self._numbers)) < REQUESTS_MAX:
            options = {
                "if_open": rng.choice(["join", "join", "refuse", "replace"]),
                "if_ended": rng.choice(["join", "start", "start", "start-if-failed"]),
                "delay": rng.choice([0, 0, 0, 0.1]),
            }
            key = f"key-{number // (4 * REQUESTS_PER_KEY)}-{number % 4}"
            request = self.history.requests[str(number)] = Request(str(number), key, options, rng.random() < 0.6)
            with suppress(Conflict):
                for _ in range(rng.choice([1, 1, 1, 2])):  # as if the first reply had been lost
                    _until_known(lambda: self._send(request))  # noqa: B023
            earlier = self.history.requests.get(str(number - rng.randrange(2 * REQUESTS_PER_KEY)))
            if earlier is not None and earlier.run is not None and rng.random() < 0.3:
                with suppress(Conflict):
                    _until_known(self._client.run_by_id(earlier.run).rescue)

    def _send(self, request: Request) -> None:
        starter = self._client.workflow(WORKFLOW, key=request.key, request_id=request.id, **request.options)
        if request.has_event:
            try:
                run, sent = starter.prepare(request=request.id).start_with_event(EVENT)
            except Conflict as conflict:
                if "will never take the event" not in conflict.message:
                    raise
                run = self._client.run_by_id(conflict.message.split()[1])
                request.run, request.is_new, request.notice = run.id, run.variable("request") == request.id, "lost"
                return
            request.notice = _notice(sent)
        else:
            try:
                run = starter(request=request.id)
            except InvalidRequest as refusal:
                # Each request has other inputs, and this option does not join a run that has completed.
                if request.options["if_ended"] != "start-if-failed" or "other inputs" not in refusal.message:
                    raise
                return
        request.run, request.is_new = run.id, run.is_new

    def start_after_failure(self) -> None:
        """Lets the run of another key fail, and starts its successor. The callers rarely wait long enough for that."""
        options = {"if_open": "refuse", "if_ended": "start-if-failed"}
        failing, following = (Request(id, "key-of-failure", options, False) for id in ("failing", "following"))
        self.history.requests.update(failing=failing, following=following)
        _until_known(lambda: self._send(failing))
        self._client.run(failing.key).wait(OUTAGE_SECONDS_MAX)
        _until_known(lambda: self._send(following))

    def check(self) -> int:
        """Raises the error of a caller that has failed; returns the number of requests so far."""
        for caller in self._callers:
            if caller.done():
                caller.result()
        return len(self.history.requests)

    def finish(self) -> KeyHistory:
        """Ends all runs, lets the senders ask about events whose fate is open, and reads everything."""
        self._is_calm.set()
        for caller in self._callers:
            caller.result()
        for key in {request.key for request in self.history.requests.values()}:
            with suppress(Conflict, NotFound):  # it has completed, or the key has had no run
                _until_known(self._client.run(key).cancel)
        runs = _until_known(lambda: list(self._client.runs(WORKFLOW)))
        for request in self.history.requests.values():
            if request.has_event and request.run is not None and not request.notice:
                request.notice = _notice(
                    self._client.run_by_id(request.run).send_event(EVENT, event_id=request.id, if_missing="keep")
                )
        self.history.runs = [self._read(run.id) for run in runs]
        return self.history

    def _read(self, id: str) -> FinalRun:
        stub, wf_run_id = self._config.stub(), WfRunId(id=id)
        run = stub.GetWfRun(wf_run_id)
        events = stub.ListExternalEvents(ListExternalEventsRequest(wf_run_id=wf_run_id)).results
        return FinalRun(
            id,
            self._client.run_by_id(id).variable("request"),
            LHStatus.Name(run.status),
            "has taken the place" in run.thread_runs[0].error_message,
            run.start_time.ToMilliseconds(),
            run.end_time.ToMilliseconds(),
            {event.id.guid: event.claimed for event in events},
        )

    def close(self) -> None:
        """Stops the callers."""
        self._is_calm.set()
        self._pool.shutdown()
        self._config.close()


def violations(history: KeyHistory) -> list[str]:
    """Returns a sentence for each broken rule."""
    return [*_of_keys(history), *_of_requests(history)]


def _of_keys(history: KeyHistory) -> Iterator[str]:
    def key_of(run: FinalRun) -> str:
        return history.requests[run.request].key

    ordered = sorted(history.runs, key=lambda run: (key_of(run), run.start_ms, run.end_ms))
    for _, runs in itertools.groupby(ordered, key_of):
        for earlier, later in itertools.pairwise(runs):
            options = history.requests[later.request].options
            if later.start_ms < earlier.end_ms:
                yield f"two open runs for one key: {earlier.id} and {later.id}"
            if earlier.start_ms == later.start_ms:  # their order is unknown
                continue
            if earlier.is_replaced:
                is_allowed = options["if_open"] == "replace"
            else:
                has_failed = earlier.status != "COMPLETED"
                is_allowed = options["if_ended"] == "start" or (options["if_ended"] == "start-if-failed" and has_failed)
            if not is_allowed:
                yield f"a start against its options: {later.id} with {options} after {earlier}"


def _of_requests(history: KeyHistory) -> Iterator[str]:
    starts = Counter(run.request for run in history.runs)
    copies = Counter(guid for run in history.runs for guid in run.events)
    reads = Counter(guid for run in history.runs for guid, is_claimed in run.events.items() if is_claimed)
    holders = Counter(guid for _, guid in {(run.id, guid) for run in history.runs for guid in run.events})
    for request in history.requests.values():
        is_doubled = copies[request.id] > holders[request.id] or reads[request.id] > 1
        # A repetition returns the run that has inherited the event, which the request has not started.
        if not request.is_new <= starts[request.id] <= (request.is_new or copies[request.id] > 1):
            yield f"a request has started {starts[request.id]} runs: {request}"
        if bool(copies[request.id]) != (request.has_event and request.run is not None) or is_doubled:
            yield f"an event is stored {copies[request.id]} times, and read {reads[request.id]} times: {request}"
        elif request.has_event and request.run is not None:
            is_taken = reads[request.id]
            if request.notice != ("taken" if is_taken else "lost"):
                yield f"an event is unread without notice, or read despite one: {request}"
