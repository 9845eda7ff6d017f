"""Executes one at a time of the attempts that the server has *quarantined* (04/E-2311, decision 069).

Such a task was lost twice with its worker. Any of the tasks that were lost together may have killed the process. So a
worker runs them one by one, and tells the server before each begins. If the process dies again, the server knows which
task to blame.
"""

from __future__ import annotations

import asyncio
import threading
import time

import grpc

import littlehorse.worker.settings as settings
from littlehorse._connection.admin.task_claims_pb2 import ClaimSettlement, TaskClaim
from littlehorse.logs import Log
from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.failover import UNREACHABLE_CODES
from littlehorse.worker.session.claims import Claims

_log = Log("worker.connection", former="LHConnection")

_WAIT_SECONDS = 0.5
"""Time for which an attempt waits for another one before it returns to its queue. It gets no heartbeats meanwhile."""

_CHECK_SECONDS = 0.02
"""Interval at which it tries the lock. An asyncio lock would not cover the other event loops of the process."""

_turn = threading.Lock()


async def begin_quarantine(attempt: RunningAttempt, claims: Claims) -> bool:
    """Returns True when an attempt may begin; `end_quarantine` must follow. Otherwise, it has returned to its queue."""
    deadline = time.monotonic() + _WAIT_SECONDS
    while attempt.is_draining or not _turn.acquire(blocking=False):
        if attempt.is_draining or time.monotonic() >= deadline:
            await _announce(attempt, claims, ClaimSettlement.DEFERRED)
            return False
        await asyncio.sleep(_CHECK_SECONDS)
    attempt.is_quarantined = True
    _log.about(attempt.task).warning(
        "its last workers have died; it is quarantined, so only one such task runs at a time"
    )
    await _announce(attempt, claims, ClaimSettlement.BEGINS_APART)
    await attempt.confirm()  # from now on, the heartbeats of the session count for it
    return True


def end_quarantine(attempt: RunningAttempt) -> None:
    """Lets the next quarantined attempt begin. Deliver the report first: that attempt may kill the process."""
    attempt.is_quarantined = False
    _turn.release()


async def _announce(attempt: RunningAttempt, claims: Claims, outcome: ClaimSettlement.Outcome) -> None:
    settlement = ClaimSettlement(claim=TaskClaim.FromString(attempt.delivered.apart_claim), outcome=outcome)
    while True:
        try:
            await claims.send([settlement])
            return
        except grpc.RpcError as error:
            if error.code() not in UNREACHABLE_CODES or not attempt.may_be_open():
                _log.about(attempt.task).warning("the server cannot be told whether it begins: %s", error)
                return
        await asyncio.sleep(settings.WATCH_RETRY_MAX_SECONDS)
