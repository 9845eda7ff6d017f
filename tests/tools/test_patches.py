"""A patch for one thread is invisible to the others."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.patches import patch_in_this_thread


class Connection:
    def call(self, rpc: str, *, times: int) -> str:
        return rpc * times


def test_calls_of_other_threads_reach_the_original(monkeypatch: pytest.MonkeyPatch) -> None:
    calls = []
    connection = Connection()
    patch_in_this_thread(monkeypatch, Connection, "call", lambda *given, times: calls.append((*given, times)))
    with ThreadPoolExecutor(1) as other_thread:
        assert other_thread.submit(connection.call, "other", times=2).result() == "otherother"
    connection.call("own", times=3)
    assert calls == [(connection, "own", 3)]
