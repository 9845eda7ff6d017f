"""Compares the runs of the cluster at the end, and those of a restored server, with the records of the load."""

from __future__ import annotations

import contextlib
import json
import shutil
import time
from collections.abc import Callable, Collection, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from littlehorse.model import (
    LHStatus,
    ListExternalEventsRequest,
    ListTaskRunsRequest,
    VariableId,
    VariableValue,
    WfRunId,
)
from tests.faults.backups import lh
from tests.server.cluster.live.growth.calls import Caller
from tests.server.cluster.live.growth.history import (
    STEPS,
    Span,
    faults_of_chain,
    faults_of_entries,
    may_be_lost,
    now_ms,
    outputs_at,
    repeatable,
    step_of,
)
from tests.server.cluster.live.growth.load import STEPS_BEFORE_EVENT, Load, event_request, search, start_request
from tests.server.cluster.live.growth.servers import BUG_IN_LOG
from tests.server.cluster.live.servers import JOIN_SECONDS, MEMORY
from tests.support.driver import ServerProcess

READERS = 64
END_SECONDS = 300.0
POLL_SECONDS = 0.2
NEW_RUNS = 16
"""Enough for most pairs of a few shards."""


def check_end(caller: Caller, load: Load) -> int:
    """Reads all runs after the clients have ended, and adds to `load.violations`. Returns how many tasks were executed
    again after an announced loss."""
    deadline, end = time.monotonic() + END_SECONDS, Span(now_ms() + 1, now_ms() + 1)

    def faults_of_run(id: str) -> Iterator[str]:
        if (status := _await_end(caller, id, deadline)) != LHStatus.COMPLETED:
            yield f"is {LHStatus.Name(status)}"
        if id in load.events:
            tasks = caller.call("ListTaskRuns", ListTaskRunsRequest(wf_run_id=WfRunId(id=id), limit=STEPS + 1)).results
            executions = load.executions[id]
            yield from faults_of_chain(tasks, executions, repeatable(load.losses, id, executions))
            if (events := _events(caller, id)) != [id]:
                yield f"has {len(events)} events instead of its own one"

    found = search(caller)
    load.violations += _faults_of_search(load, found.elements(), end)
    load.violations += _of_each(found.keys() & load.entries, lambda id: _faults_of_ledger(caller, load, id, end))
    load.violations += _of_each(found.keys() - load.entries, faults_of_run)
    return sum(max(0, len(executions) - STEPS) for executions in load.executions.values())


@contextlib.contextmanager
def restored(load: Load, source: Path, cut: Span) -> Iterator[Path]:
    """Restores a backup, or the archive if `cut` is one moment, and asserts that a server on it fits the records.

    Yields the directory of that server, which is deleted after the block unless a check has failed.
    """
    server = ServerProcess(source.with_name("restored"), *MEMORY, "--split", "off")
    server.start_seconds = JOIN_SECONDS
    until = ("--until", "{}.{:03}".format(*divmod(cut.first_ms, 1000))) if cut.first_ms == cut.last_ms else ()
    outcome = lh("backups", "restore", source, server.data_dir, *until)
    assert outcome.returncode == 0, f"{source.name} of {cut} is not restored: {outcome.stderr}"
    try:
        server.start()
        with contextlib.closing(Caller(lambda: [server.address])) as caller:
            faults = faults_of_copy(caller, load, cut) + BUG_IN_LOG.findall(server.log())
        assert not faults, f"{source.name} of {cut} has {len(faults)} faults: {faults[:10]}"
        yield server.data_dir
    finally:
        server.kill()
    shutil.rmtree(server.data_dir)


def faults_of_copy(caller: Caller, load: Load, cut: Span) -> list[str]:
    """Compares a restored server, which has no worker, with what had happened by the time of its copy."""
    deadline = time.monotonic() + END_SECONDS

    def faults_of_run(id: str) -> Iterator[str]:
        if id in load.entries:
            yield from _faults_of_ledger(caller, load, id, cut)
        if id.startswith("chain-"):
            latest, executions = _variable(caller, id, "latest").int, list(load.executions.get(id, ()))
            if latest not in (allowed := outputs_at(cut, executions, repeatable(load.losses, id, executions))):
                yield f"has the output {latest} instead of one of {sorted(allowed)}"
            # The message with the event may have been under way.
            is_due = step_of(latest) == STEPS_BEFORE_EVENT and id in load.events and load.events[id].span.is_before(cut)
            while is_due and not _events(caller, id):
                assert time.monotonic() < deadline, f"{id} does not get its event"
                time.sleep(POLL_SECONDS)

    found = search(caller)
    faults = [*_faults_of_search(load, found.elements(), cut), *_of_each(found, faults_of_run)]
    # A shard drops new messages if it has received more than the copy of their sender has sent.
    new = [f"after-restore-{number}" for number in range(NEW_RUNS)]
    for id in new:
        caller.call("RunWf", start_request("await-event", id, key=id))
        caller.call("PutCorrelatedEvent", event_request(id))
    return faults + [f"{id} misses its event" for id in new if _await_end(caller, id, deadline) != LHStatus.COMPLETED]


def _faults_of_search(load: Load, found: Iterable[str], cut: Span) -> Iterator[str]:
    """Each run exists from its start until its erasure."""
    starts, erasures = dict(load.starts), dict(load.erasures)
    possible = {id for id, start in starts.items() if not cut.is_before(start.span)}
    possible -= {id for id, erasure in erasures.items() if erasure.is_before(cut)}
    required = {id for id, start in starts.items() if start.span.is_before(cut)}
    required -= {id for id, erasure in erasures.items() if not cut.is_before(erasure)}
    for id in found:
        if id not in possible:
            yield f"{id} is found twice, before its start, or after its erasure"
        possible.discard(id)
        required.discard(id)
    yield from (f"{id} is lost" for id in sorted(required))


def _faults_of_ledger(caller: Caller, load: Load, id: str, cut: Span) -> Iterator[str]:
    posted = list(enumerate(write.span for write in load.entries[id]))
    required = [number for number, span in posted if span.is_before(cut) and not may_be_lost(load.losses, id, span)]
    possible = [number for number, span in posted if not cut.is_before(span)]
    return faults_of_entries(json.loads(_variable(caller, id, "entries").json_arr), required, possible)


def _of_each(runs: Collection[str], faults_of: Callable[[str], Iterable[str]]) -> list[str]:
    with ThreadPoolExecutor(READERS) as readers:
        faults = readers.map(lambda id: [f"{id}: {fault}" for fault in faults_of(id)], runs)
        return [fault for of_run in faults for fault in of_run]


def _await_end(caller: Caller, id: str, deadline: float) -> LHStatus.ValueType:
    while True:
        status: LHStatus.ValueType = caller.call("GetWfRun", WfRunId(id=id)).status
        if status != LHStatus.RUNNING or time.monotonic() > deadline:
            return status
        time.sleep(POLL_SECONDS)


def _variable(caller: Caller, id: str, name: str) -> VariableValue:
    variable = VariableId(wf_run_id=WfRunId(id=id), thread_run_number=0, name=name)
    value: VariableValue = caller.call("GetVariable", variable).value
    return value


def _events(caller: Caller, id: str) -> list[str]:
    events = caller.call("ListExternalEvents", ListExternalEventsRequest(wf_run_id=WfRunId(id=id))).results
    return [event.content.str for event in events]
