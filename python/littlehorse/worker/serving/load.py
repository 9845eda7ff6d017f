"""Measures how busy the functions of a process are, and says when only their concurrency holds tasks back."""

from __future__ import annotations

import asyncio
import math
import time
from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass

import grpc

import littlehorse.worker.settings as settings
from littlehorse.config import LHConfig
from littlehorse.logs import Log
from littlehorse.model.common_enums_pb2 import TaskStatus
from littlehorse.model.service_pb2 import CountTaskRunRequest
from littlehorse.worker.concurrency.slots import Slots
from littlehorse.worker.transport import HEARTBEAT_CHANNEL

_log = Log("worker")

_BUSY_CHECKS = 3
"""Number of checks in a row at which all slots of a function must be in use before its queue is counted."""

_PROCESSOR_SHARE_MAX = 0.5
"""Share of a processor above which more concurrent tasks would gain little."""

_ADVICE_INTERVAL_SECONDS = 3600
"""Time before the log repeats its advice for a function."""


@dataclass(frozen=True, slots=True)
class FunctionLoad:
    """The work of one function in this process.

    Attributes:
        running: Number of the attempts that it has at present.
        concurrency: Number of the attempts that it may execute at a time.
        ended: Number of the attempts that have ended so far.
        failed: Number of those that have ended with a technical error or a timeout.
        is_limited: Whether tasks wait in its queue only because of `concurrency`.
    """

    running: int
    concurrency: int
    ended: int
    failed: int
    is_limited: bool


def _total_in_use(slots: Slots) -> int | None:
    """Returns the total limit if it holds back the polls of a function."""
    is_held_back = slots.wanted_polls() > 0 and not slots.open_polls()
    return slots.total.limit if slots.total is not None and is_held_back else None


class ConcurrencyWatch:
    """Finds the functions whose tasks wait at the server while all their slots are in use and the process is idle.

    Attributes:
        limited: The names of those functions.
    """

    def __init__(self, config: LHConfig, slots: dict[str, Slots], chosen: Collection[str]) -> None:
        """`chosen` names the functions whose concurrency the program has set. Their advice is no warning."""
        self.limited: set[str] = set()
        self._config = config
        self._slots = slots
        self._chosen = chosen
        self._busy_checks: Counter[str] = Counter()
        self._advised: dict[str, float] = {}

    async def run(self) -> None:
        """Checks at intervals until it is cancelled."""
        while True:
            began, used = time.monotonic(), time.process_time()
            await asyncio.sleep(settings.LOAD_CHECK_SECONDS)
            processor_share = (time.process_time() - used) / (time.monotonic() - began)
            for name, slots in self._slots.items():
                # A slot is free for a moment between a report and the next task.
                is_full = slots.unfinished >= math.ceil(0.75 * slots.limit) or _total_in_use(slots) is not None
                is_busy = is_full and processor_share < _PROCESSOR_SHARE_MAX
                self._busy_checks[name] = self._busy_checks[name] + 1 if is_busy else 0
                waiting = await self._count_waiting(name) if self._busy_checks[name] >= _BUSY_CHECKS else 0
                if waiting >= slots.limit:
                    self.limited.add(name)
                    self._advise(name, waiting, processor_share)
                else:
                    self.limited.discard(name)

    async def _count_waiting(self, name: str) -> int:
        client = self._config.stub(name=HEARTBEAT_CHANNEL, async_channel=True)
        request = CountTaskRunRequest(task_def_name=name, status=TaskStatus.TASK_SCHEDULED)
        try:
            return (await client.CountTaskRun(request, timeout=settings.LOAD_CHECK_SECONDS)).value
        except grpc.RpcError as error:  # a worker needs no right to it
            _log.of(name).debug("its queue cannot be counted: %s", error)
            return 0

    def _advise(self, name: str, waiting: int, processor_share: float) -> None:
        total = _total_in_use(self._slots[name])
        flag = "--total-concurrency N" if total else f"--concurrency {name}=N"
        if time.monotonic() < self._advised.get(flag, -math.inf) + _ADVICE_INTERVAL_SECONDS:
            return
        self._advised[flag] = time.monotonic()
        log = _log.of(name).info if name in self._chosen else _log.of(name).warning
        log(
            "%d tasks wait only because this worker runs %d at a time; it uses %.0f %% of a processor. If the systems "
            "that the task calls can take more, raise its concurrency: lh work %s",
            waiting,
            total or self._slots[name].limit,
            100 * processor_share,
            flag,
        )
