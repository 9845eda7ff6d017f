"""Logs a problem once, however many functions and connections have it and however often they try again (09/E-4630)."""

from __future__ import annotations

import logging
import threading
from typing import NamedTuple
from weakref import WeakKeyDictionary

import grpc

from littlehorse._connection.trouble import explained, is_tls_refusal
from littlehorse.config import LHConfig
from littlehorse.logs import Log
from littlehorse.worker.failover import UNREACHABLE_CODES

_log = Log("worker.connection", former="LHConnection")


class _Problem(NamedTuple):
    """What makes two failures the same problem. The details of an outage change from one try to the next."""

    unavailable_server: str
    reason: str


_lock = threading.Lock()
_problems_by_config: WeakKeyDictionary[LHConfig, dict[ProblemLog, _Problem]] = WeakKeyDictionary()


class ProblemLog:
    """The present problem of a worker or a connection. It is logged unless another with this configuration has it."""

    def __init__(self, config: LHConfig) -> None:
        self._problems = _problems_by_config.setdefault(config, {})

    def on_failure(self, log: Log, text: str, server: str, error: BaseException, level: int = logging.WARNING) -> None:
        """Logs the text and the error of a call to a server if the problem is new. An outage is only a warning."""
        problem = _Problem("", describe(error))
        if isinstance(error, grpc.RpcError) and hasattr(error, "code") and error.code() in UNREACHABLE_CODES:
            problem = _Problem(server, problem.reason if is_tls_refusal(error.details() or "") else "")
            level = logging.WARNING
        with _lock:
            is_new = problem not in self._problems.values()
            self._problems[self] = problem
        log.log(level if is_new else logging.DEBUG, "%s: %s", text, describe(error))

    def on_success(self) -> None:
        """Ends the problem, and logs the end of an outage once all have recovered from it."""
        with _lock:
            problem = self._problems.pop(self, None)
            if problem is None or problem in self._problems.values():
                return
        if problem.unavailable_server:
            _log.info("The server at %s is available again", problem.unavailable_server)

    def close(self) -> None:
        """Forgets the problem, so that it does not hide a later occurrence."""
        with _lock:
            self._problems.pop(self, None)


def describe(error: BaseException) -> str:
    """Describes an error: code and details for RPC errors, with advice on certificates; type and text for others."""
    code, details = getattr(error, "code", None), getattr(error, "details", None)
    if callable(code) and callable(details):
        text = details() or ""
        return f"{code().name}: {explained(text) or text}"
    return str(error) if isinstance(error, grpc.RpcError) else f"{type(error).__name__}: {error}"
