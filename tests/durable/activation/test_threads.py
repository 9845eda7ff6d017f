"""Activations share a thread, unless one of them blocks."""

import threading
from collections.abc import Callable
from functools import partial

import pytest

from littlehorse.worker.batching import activation_threads
from littlehorse.worker.batching.activation_threads import ActivationThreads
from tests.support.driver import eventually

SECONDS = 30


class Call:
    """Calls a function in each of two stages. Notes the thread that has ended it, or why it was given up."""

    def __init__(self, function: Callable[[], object] = int) -> None:
        self._function = function
        self._stages = 2
        self.thread: int | None = None
        self.error: BaseException | None = None

    def advance(self, pauses: bool) -> bool:
        while self._stages:
            self._function()
            self._stages -= 1
            if pauses:
                return True
        self.thread = threading.get_ident()
        return False

    def fail(self, error: BaseException) -> None:
        self.error = error


def test_the_calls_of_a_batch_take_one_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(activation_threads, "_WAIT_SECONDS", SECONDS)
    calls = [Call() for _ in range(20)]
    ActivationThreads().execute(calls)
    (thread,) = {call.thread for call in calls}
    assert thread not in (None, threading.get_ident())


@pytest.mark.parametrize(("names", "expected"), [("ab", "aabb"), ("abcd", "abcdabcd")])
def test_the_calls_of_a_large_batch_take_turns(names: str, expected: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(activation_threads, "_WAIT_SECONDS", SECONDS)
    stages: list[str] = []
    ActivationThreads().execute([Call(partial(stages.append, name)) for name in names])
    assert "".join(stages) == expected


def test_a_call_that_blocks_holds_up_no_other() -> None:
    may_end = threading.Event()
    blocking = [Call(lambda: may_end.wait(SECONDS)) for _ in range(2)]
    quick = [Call() for _ in range(3)]
    ActivationThreads().execute([quick[0], blocking[0], quick[1], blocking[1], quick[2]])
    eventually(lambda: all(call.thread for call in quick), "the quick calls have ended")
    assert [call.thread for call in blocking] == [None, None]
    may_end.set()
    eventually(lambda: all(call.thread for call in blocking), "the blocking calls have ended")


def test_calls_fail_if_the_process_gets_no_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(activation_threads, "start_in_thread", refuse)
    calls = [Call(), Call()]
    ActivationThreads().execute(calls)
    assert [str(call.error) for call in calls] == ["can't start new thread"] * 2
