"""Tests that failures are examined in parts, so that a page need not wait for all of them."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any

import pytest

from littlehorse._server.engine_values import StartKey
from littlehorse._server.search import failure_counts
from littlehorse._server.search.failure_counts import (
    Cause,
    Failure,
    FailureCounts,
    _Day,
    _DayReader,
    _Examination,
    _examine,
)
from littlehorse.model import ERROR, WfRunId
from littlehorse.shard.scan import FoundEntry, Position, TimeRange

RUNS = 10
PER_REQUEST = 4


class FailedRuns:
    """An index of failed WfRuns, whose records are their numbers."""

    def __init__(self) -> None:
        self.records = dict.fromkeys(range(RUNS), b"first")
        self.of_other_version = set[int]()

    def prefix(self, *_: Any) -> bytes:
        return b""

    def entries_in(
        self, shard: int, _prefixes: Any, _times: TimeRange, start: Position | None, *, newest_first: bool
    ) -> Iterator[FoundEntry]:
        """Yields the WfRuns from a position on."""
        for number in sorted({*self.records, *self.of_other_version}, reverse=newest_first):
            if start is None or number >= start.time_ms:
                yield FoundEntry(shard, Position(number, b""), b"%d %d" % (number, number in self.of_other_version))

    def run_record(self, _shard: int, id: WfRunId) -> bytes:
        return self.records[int(id.id)]


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """A clock that moves on with each failure that is examined. Its only item is the time."""
    now = [0]

    def failure(_services: Any, _index: Any, _shard: int, _wf_spec: str, record: bytes) -> Failure:
        now[0] += 1
        return Failure(hash(record), Cause("orders", ERROR, record.decode(), "", ""), record.decode(), 0, "")

    def decode(value: bytes) -> Any:
        id, revision = value.decode().split()
        return SimpleNamespace(major_version=0, revision=int(revision), id=WfRunId(id=id).SerializeToString())

    monkeypatch.setattr(failure_counts, "_failure", failure)
    monkeypatch.setattr(failure_counts, "decode", decode)
    monkeypatch.setattr(failure_counts, "time", SimpleNamespace(monotonic=lambda: now[0]))
    return now


def test_requests_continue_where_the_last_one_stopped(clock: list[int]) -> None:
    """Each failure is examined once, and again only after its WfRun has changed; rescued ones disappear."""
    keys = SimpleNamespace(parse_counts_key=lambda _key: StartKey("orders", 0, 0, 0))
    services: Any = SimpleNamespace(keys=keys)
    index: Any = FailedRuns()
    day = _Day()
    reader = _DayReader(services, index, 0, b"", {})

    def runs() -> dict[str, int]:
        return {group.last.run: group.runs for group in day.known_groups().values()}

    def request(counts: bytes) -> bool:
        day.examination = day.examination or _Examination(counts)
        return _examine(reader, day, day.examination, clock[0] + PER_REQUEST - 1)

    assert [request(b"one"), runs()["first"]] == [False, PER_REQUEST]
    assert [request(b"one"), runs()["first"]] == [False, 2 * PER_REQUEST]
    assert [request(b"two"), runs()["first"]] == [True, RUNS]
    assert day.counts == b"one", "the counts have changed since, so that the next request looks again"
    examined = clock[0]
    assert examined == RUNS
    index.records[3] = b"again"
    del index.records[5]
    assert request(b"two")
    assert clock[0] == examined + 1
    assert runs() == {"again": 1, "first": RUNS - 2}


@pytest.mark.parametrize("has_other_version", [False, True])
def test_old_failures_do_not_hide_a_new_cause(
    clock: list[int], monkeypatch: pytest.MonkeyPatch, has_other_version: bool
) -> None:
    """It is part of the next response, and each failure is either counted or said to be left out.

    The index also has the failures of other versions, which have counts of their own.
    """
    services: Any = SimpleNamespace(
        keys=SimpleNamespace(parse_counts_key=lambda _key: StartKey("orders", 0, 0, 0), counts_prefix=lambda *_: b"")
    )
    index = FailedRuns()
    index.records = dict.fromkeys(range(100), b"old")
    index.of_other_version = {101} if has_other_version else set()
    monkeypatch.setattr(failure_counts, "EXAMINATION_SECONDS", PER_REQUEST)
    monkeypatch.setattr(failure_counts, "open_stores", lambda *_, **__: nullcontext({}))
    monkeypatch.setattr(failure_counts, "RunIndex", lambda *_: index)

    def failed_days(*_: object) -> list[failure_counts._FailedDay]:
        started, failed = StartKey("orders", 0, 0, day=0), len(index.records)
        return [failure_counts._FailedDay(0, b"", started, counts=b"%d" % failed, failed=failed)]

    monkeypatch.setattr(failure_counts, "_failed_days", failed_days)
    counts = FailureCounts()

    def request() -> tuple[dict[str, int], int]:
        totals = counts.by_cause(services, "default", None, 0)
        found = {cause.step: total.runs for cause, total in totals.causes.items()}
        assert sum(found.values()) + totals.left_out == len(index.records)
        return found, totals.left_out

    assert request()[1] > 50
    index.records[100] = b"new"
    found, left_out = request()
    assert (found["new"], left_out > 50) == (1, True)
    assert [request() for _ in range(30)][-1] == ({"old": 100, "new": 1}, 0)


@pytest.mark.usefixtures("clock")
@pytest.mark.parametrize(("causes", "groups"), [(2, 2), (500, 6)])
def test_memory_does_not_grow_with_the_failures(monkeypatch: pytest.MonkeyPatch, causes: int, groups: int) -> None:
    """08/E-4830: every run is counted, also if all errors differ."""

    def failure(_services: Any, _index: Any, _shard: int, _wf_spec: str, record: bytes) -> Failure:
        return Failure(hash(record), Cause("orders", ERROR, "pay", "", str(int(record) % causes)), "bounded", 0, "")

    monkeypatch.setattr(failure_counts, "_failure", failure)
    monkeypatch.setattr(failure_counts, "REMEMBERED_MAX", 20)
    monkeypatch.setattr(failure_counts, "GROUPS_MAX", 5)
    services: Any = SimpleNamespace(keys=SimpleNamespace(parse_counts_key=lambda _key: StartKey("orders", 0, 0, 0)))
    index: Any = FailedRuns()
    index.records = {number: b"%d" % number for number in range(500)}
    day, reader = _Day(), _DayReader(services, index, 0, b"", {})
    assert _examine(reader, day, _Examination(b"all"), until=1)
    assert sum(group.runs for group in day.groups.values()) == 500
    assert (len(day.groups), len(reader.remembered)) == (groups, 20)
