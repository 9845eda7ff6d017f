"""A handle for whichever run of a key is the latest.

Made of `asynchronous/run_of_key.py` by `python -m tests.client.make_twin`: change that file, not this one.
"""

from __future__ import annotations

import inspect
import time
from collections.abc import Callable, Iterator
from functools import wraps
from typing import Any

from littlehorse.client.connection import Connection
from littlehorse.client.errors import Unreachable
from littlehorse.client.synchronous.run import R, Run
from littlehorse.client.synchronous.sending import history_of
from littlehorse.client.waiting import OUTAGE_SECONDS_MAX, poll_delay
from littlehorse.model import WfRunId


def latest_of_key(connection: Connection, first: WfRunId) -> WfRunId:
    """Returns the id of the latest run of the key whose first run has this id."""
    later = (history_of(connection, first)).runs_of_key
    return WfRunId(id=later[-1].id) if later else first


class RunOfKey(Run[R]):
    """Each call concerns the run that is the latest when it begins. `id` is that of the previous call."""

    def __init__(self, connection: Connection, first: WfRunId, result_type: Any) -> None:
        super().__init__(connection, first, result_type=result_type)
        self._first = first

    def __repr__(self) -> str:
        return repr(Run(self._connection, self.wf_run_id))

    def _latest(self, patience: float = 0) -> Run[R]:
        """Returns a handle that stays with the latest run. Waits for a server for `patience` seconds."""
        began = time.monotonic()
        while self._completed is None:
            try:
                self.wf_run_id = latest_of_key(self._connection, self._first)
                break
            except Unreachable:
                if time.monotonic() >= began + patience:
                    raise
            self._connection.sleep(poll_delay(began))
        run: Run[R] = Run(self._connection, self.wf_run_id, result_type=self._result_type)
        run._completed = self._completed
        return run


def _of_latest(method: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(method)
    def call(self: RunOfKey[Any], /, *args: Any, **named: Any) -> Any:
        return method(self._latest(), *args, **named)

    return call


def _waiting_for_latest(method: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(method)
    def call(self: RunOfKey[Any], /, *args: Any, **named: Any) -> Any:
        timeout = inspect.signature(method).bind(self, *args, **named).arguments.get("timeout")
        patience = OUTAGE_SECONDS_MAX if timeout is None else min(timeout, OUTAGE_SECONDS_MAX)
        return method(self._latest(patience), *args, **named)

    return call


def _iterating_over_latest(method: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(method)
    def iterate(self: RunOfKey[Any], /, *args: Any, **named: Any) -> Iterator[Any]:
        yield from method(self._latest(), *args, **named)

    return iterate


for _name, _method in inspect.getmembers(Run, inspect.isfunction):
    if _name in ("wait", "result"):
        setattr(RunOfKey, _name, _waiting_for_latest(_method))
    elif inspect.isasyncgenfunction(_method) or inspect.isgeneratorfunction(_method):
        setattr(RunOfKey, _name, _iterating_over_latest(_method))
    elif not _name.startswith("_") and _name != "follower":  # which makes no request
        setattr(RunOfKey, _name, _of_latest(_method))
