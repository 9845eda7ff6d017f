"""The thread of a batch wakes on the processor of its event loop, and no code stays bound to it (decision 062)."""

import os
import sys
import threading
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from littlehorse.worker.batching import activation_threads
from littlehorse.worker.batching.activation_threads import ActivationThreads
from littlehorse.worker.batching.affinity import Affinity
from littlehorse.worker.calling import threads as pool
from tests.durable.activation.test_threads import SECONDS, Call
from tests.support.driver import eventually

pytestmark = pytest.mark.skipif(
    sys.platform != "linux" or len(os.sched_getaffinity(0)) < 2, reason="needs Linux and two processors"
)


@pytest.fixture(autouse=True)
def allowed(monkeypatch: pytest.MonkeyPatch) -> Iterator[set[int]]:
    monkeypatch.delenv("INVOCATION_ID", raising=False)
    monkeypatch.setattr(activation_threads, "_WAIT_SECONDS", SECONDS)
    monkeypatch.setattr(pool, "_idle", [])  # other tests must not get these threads
    processors = os.sched_getaffinity(0)
    yield processors
    os.sched_setaffinity(0, processors)


def affinities_during_a_call(threads: ActivationThreads) -> tuple[set[int], set[int]]:
    """Returns the processors of the waiting thread, and those of the working thread."""
    waiting = threading.get_native_id()
    seen: list[tuple[set[int], set[int]]] = []
    threads.execute([Call(lambda: seen.append((os.sched_getaffinity(waiting), os.sched_getaffinity(0))))])
    return seen[0]


def processors_after_binding() -> set[int]:
    with ThreadPoolExecutor(1) as executor:
        Affinity().bind(executor.submit(threading.get_native_id).result())
        return executor.submit(os.sched_getaffinity, 0).result()


def test_a_thread_wakes_on_one_processor() -> None:
    assert len(processors_after_binding()) == 1


def test_both_sides_of_a_batch_wake_on_one_processor(monkeypatch: pytest.MonkeyPatch) -> None:
    processors_at_waking: dict[int, int] = {}

    class Observed(Affinity):
        def release(self) -> None:
            processors_at_waking[threading.get_native_id()] = len(os.sched_getaffinity(0))
            super().release()

    monkeypatch.setattr(activation_threads, "unfinished_calls", ())  # earlier tests may have left a task in a thread
    threads = ActivationThreads()
    threads._affinity = Observed()
    threads.execute([Call()])
    assert list(processors_at_waking.values()) == [1, 1]


def test_no_thread_is_bound_during_a_call(allowed: set[int]) -> None:
    assert affinities_during_a_call(ActivationThreads()) == (allowed, allowed)


def test_the_loop_is_released_after_a_batch(allowed: set[int]) -> None:
    ActivationThreads().execute([Call()])
    assert os.sched_getaffinity(0) == allowed


def test_a_loop_that_no_longer_waits_is_not_bound(allowed: set[int], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(activation_threads, "_WAIT_SECONDS", 0.01)
    may_end = threading.Event()
    ActivationThreads().execute([call := Call(lambda: may_end.wait(SECONDS))])
    may_end.set()
    eventually(lambda: call.thread and pool._idle, "the thread of the batch is free again")
    assert os.sched_getaffinity(0) == allowed


def test_a_limit_that_an_operator_sets_later_stays(allowed: set[int]) -> None:
    threads = ActivationThreads()
    affinities_during_a_call(threads)
    limit = {min(allowed)}
    os.sched_setaffinity(0, limit)
    assert affinities_during_a_call(threads) == (limit, limit)
    assert os.sched_getaffinity(0) == limit


def test_calls_run_where_binding_is_refused(allowed: set[int], monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(thread: int, processors: Iterable[int]) -> None:
        raise PermissionError

    with monkeypatch.context() as patches:
        patches.setattr(os, "sched_setaffinity", refuse)
        assert affinities_during_a_call(ActivationThreads()) == (allowed, allowed)


def test_nothing_is_bound_under_a_filter_of_systemd(
    allowed: set[int], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    status = tmp_path / "status"
    status.write_text("NoNewPrivs:\t1\nSeccomp:\t2\nSeccomp_filters:\t1\n")
    monkeypatch.setattr("littlehorse.worker.batching.affinity._STATUS", status)
    monkeypatch.setenv("INVOCATION_ID", "1")
    assert processors_after_binding() == allowed
