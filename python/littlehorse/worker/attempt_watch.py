"""Cancels the functions of attempts that must stop: they were cancelled, or they are about to time out.

A worker that is cut off from its servers stops an attempt by its own clock. The server tells how long the attempt may
continue, its lease, and the worker counts that time from the moment of its request. So it never continues longer than
the server assumes, and the next attempt starts after the previous one has stopped.

A delivered task does not contain its timeout, and most attempts end before a call for their lease would pay. Until that
call, the lease is estimated from the timeouts of earlier attempts.

That call, `WatchTaskAttempt`, is made for three reasons:

* `confirm`: an attempt that is late, or has no estimate, needs an answer before its function begins.
* `_watch`: an attempt that two periodic checks in a row have found running renews its lease in a loop. A renewal waits
  at the server, which answers early if the run is stopped. Meanwhile `_cancel_when_overdue` watches the clock.
* `send_heartbeats`: the call also serves as a heartbeat.

`_apply` handles all responses. The *estimate* in `lease_end` becomes a granted lease when `_extend` sets `has_lease`.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING

import grpc

import littlehorse.worker.settings as settings
from littlehorse._connection.rpc_table import RPC
from littlehorse.config import LHConfig
from littlehorse.logs import Log
from littlehorse.worker.attempt import Cancellation, RunningAttempt
from littlehorse.worker.failover import UNREACHABLE_CODES, first_response

if TYPE_CHECKING:
    from littlehorse._connection.admin.admin_pb2 import WatchTaskAttemptRequest, WatchTaskAttemptResponse
    from littlehorse.model.service_pb2_grpc import LittleHorseAsyncStub
    from littlehorse.worker.session.worker_session import WorkerSession

Work = asyncio.Task[None]

_log = Log("worker.connection", former="LHConnection")

_WATCHES_PER_CHANNEL = 500
"""A server accepts a thousand calls on a connection. A call that waited for another would look like a lost server."""

_TIMEOUTS_KEPT = 100
"""Number of attempts whose timeouts count for an estimate. A short one that is no longer used is forgotten."""

_MEASUREMENT_ERROR_MAX_SECONDS = 0.5
"""Timeouts are whole seconds, so a measurement that is this precise gives the exact one."""

_FIRST_RESPONSE_TURNS = 8
"""Number of turns of the event loop that the first response gets, because a blocked loop is no lost server."""


class AttemptWatch:
    """Watches the attempts of one connection that take longer than a moment. Short ones need no call.

    Parameters: `running` has the attempts by their asyncio task; `others` returns the servers to use while `server` is
    unavailable.

    Attributes:
        session: Carries the calls to `server` while it is open.
    """

    def __init__(
        self,
        server: str,
        config: LHConfig,
        channel: str,
        running: Mapping[Work, RunningAttempt],
        others: Callable[[], Iterable[str]] = tuple,
    ) -> None:
        self._server = server
        self._config = config
        self._channel = channel
        self._running = running
        self._others = others
        self._timer: asyncio.TimerHandle | None = None
        self._seen: set[Work] = set()
        """The asyncio tasks of the attempts that were running at the previous check."""
        self._watches: dict[Work, asyncio.Task[None]] = {}
        self._is_supported = True
        # False while no call has ever reached a server, as behind a proxy for the contract alone; None at first.
        self._is_reachable: bool | None = None
        self._timeouts: deque[float] = deque(maxlen=_TIMEOUTS_KEPT)
        self.shortest_timeout = math.inf
        """The shortest timeout among the latest attempts, in seconds."""
        self._old_poll = self._old_poll_until = -math.inf
        """When the latest poll that had waited long was sent, and until when arrivals may belong to that poll."""
        self.is_draining = False
        self.session: WorkerSession | None = None

    @property
    def is_supported(self) -> bool:
        """Whether the server grants leases, as far as is known."""
        return self._is_supported

    def other_clients(self) -> list[LittleHorseAsyncStub]:
        """See `RunningAttempt.other_clients`."""
        servers = self._servers()[0 if self._config._reconnections else 1 :]  # its own may have a new connection
        return [self._config.stub(server, name=self._channel, async_channel=True) for server in servers]

    def read_receipts(self) -> None:
        """See `WorkerSession.read_receipts`."""
        if self.session is not None:
            self.session.read_receipts()

    def on_connected(self) -> None:
        """Must be called when the connection was opened again: the server may have another release now."""
        self._is_supported = True

    def on_received(self, attempt: RunningAttempt, polled: float) -> None:
        """Estimates the lease of an attempt that has arrived. `polled` is the time at which its poll was sent."""
        if not self._is_supported:
            return
        if self.session is not None and self.session.is_open:
            self._is_reachable = True
        # Each attempt is counted against the oldest open poll, but shards respond in any order. So for a moment after a
        # poll that had waited long was used up, further attempts may belong to it, and are assumed to be as old.
        if attempt.received < self._old_poll_until:
            polled = min(polled, self._old_poll)
        elif attempt.received - polled > settings.LATE_START_SECONDS:
            self._old_poll, self._old_poll_until = polled, attempt.received + settings.LATE_START_SECONDS
        attempt.claimed_after = polled
        if attempt.received - polled > settings.WATCH_INTERVAL_SECONDS:
            # The poll has waited, so the time of scheduling may be the better bound. A clock that differs in either
            # direction makes the attempt look older.
            scheduled = attempt.delivered.created_at
            age = abs(time.time() - scheduled.seconds - scheduled.nanos / 1e9)
            attempt.claimed_after = max(polled, attempt.received - age)
        attempt.lease_end = attempt.claimed_after + self.shortest_timeout - settings.LEASE_MARGIN_SECONDS
        if self._timer is None:
            self._schedule_check()

    def on_continued(self) -> None:
        """Must be called when an attempt gets its asyncio task only some time after it has arrived."""
        if self._timer is None and self._is_supported:
            self._schedule_check()

    def needs_confirmation(self, attempt: RunningAttempt) -> bool:
        """Returns whether an attempt must not begin without `confirm`: it is late, or its lease has no estimate."""
        is_late = time.monotonic() - attempt.claimed_after > settings.LATE_START_SECONDS
        # The first timeout, or a shorter one, may have become known only after the attempt has arrived.
        has_estimate = self._timeouts and attempt.lease_end <= attempt.claimed_after + self.shortest_timeout
        return self._is_supported and (is_late or not has_estimate)

    async def confirm(self, attempt: RunningAttempt) -> None:
        """See `RunningAttempt.confirm`."""
        try:
            async with asyncio.timeout(None if self._is_reachable else settings.WATCH_RESPONSE_SECONDS):
                while self._is_supported and self._is_reachable is not False and attempt.cancellation is None:
                    is_needed = await self._update(attempt, f"{self._channel} 0", wait_ms=0)
                    if (attempt.has_lease or not is_needed) and not attempt.is_overdue():
                        break
        except TimeoutError:
            if self._is_reachable is None:
                self._is_reachable = False
                _log.about(attempt.task).warning("%s does not confirm attempts, so they begin without it", self._server)
        await asyncio.sleep(0)  # raises if the response has cancelled the current task

    async def send_heartbeats(self, attempt: RunningAttempt) -> None:
        """Sends heartbeats of an attempt to all servers at the same time, until it is cancelled."""

        async def send_to(server: str) -> None:
            while True:
                sent, request = time.monotonic(), _request(attempt, wait_ms=0)
                with contextlib.suppress(grpc.RpcError):  # the attempt is cancelled if no server responds
                    self._apply(attempt, sent, await self._send(server, request, f"{self._channel} heartbeats"))
                await asyncio.sleep(settings.SESSION_HEARTBEAT_SECONDS)

        await asyncio.gather(*map(send_to, self._servers()))

    def close(self) -> None:
        """Ends all watches."""
        if self._timer is not None:
            self._timer.cancel()
        for watch in self._watches.values():
            watch.cancel()

    def _schedule_check(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(settings.WATCH_INTERVAL_SECONDS, self._check)

    def _check(self) -> None:
        """Starts to watch the attempts that were running at the last check, too."""
        self._timer = None
        for work in self._seen & self._running.keys() - self._watches.keys():
            channel = f"{self._channel} {len(self._watches) // _WATCHES_PER_CHANNEL}"
            self._watches[work] = asyncio.create_task(self._watch(self._running[work], channel))
            work.add_done_callback(self._end)
        self._seen = set(self._running)
        if self._running and self._is_supported:
            self._schedule_check()

    def _end(self, work: Work) -> None:
        self._watches.pop(work).cancel()

    async def _watch(self, attempt: RunningAttempt, channel: str) -> None:
        """Renews the lease of an attempt until it has ended. A function may continue after other cancellations."""
        wait_ms = 0
        while self._is_supported and attempt.cancellation is not Cancellation.ENDED:
            expiry = asyncio.create_task(_cancel_when_overdue(attempt))
            try:
                if not await self._update(attempt, channel, wait_ms):
                    await asyncio.sleep(settings.WATCH_RETRY_MAX_SECONDS)
            finally:
                expiry.cancel()
            if attempt.has_lease:  # a checkpoint extends the lease, so it is renewed well before its end
                half = (attempt.lease_end - time.monotonic()) / 2
                wait_ms = int(min(max(half, 0), settings.WATCH_MAX_SECONDS) * 1000)

    async def _update(self, attempt: RunningAttempt, channel: str, wait_ms: int) -> bool:
        """Calls the servers until one responds, and applies the response. Returns whether the attempt is needed."""
        request, delay = _request(attempt, wait_ms), settings.RECONNECT_MIN_SECONDS
        while True:
            sent = time.monotonic()
            try:
                response = await self._call(request, channel)
                break
            except grpc.RpcError as error:
                if error.code() not in UNREACHABLE_CODES:
                    self._on_refusal(attempt, error.code())
                    return False
            except Exception:  # the channels of a program's own configuration may raise anything; tasks must still run
                _log.about(attempt.task).exception("its lease cannot be requested")
                self._on_refusal(attempt, grpc.StatusCode.UNIMPLEMENTED)
                return False
            await asyncio.sleep(delay)
            delay = min(delay * 2, settings.WATCH_RETRY_MAX_SECONDS)
        return self._apply(attempt, sent, response)

    def _apply(self, attempt: RunningAttempt, sent: float, response: WatchTaskAttemptResponse) -> bool:
        """Applies the response to a request that was sent at this time. Returns whether the attempt is needed."""
        from littlehorse._connection.admin.admin_pb2 import WatchTaskAttemptResponse

        self._is_reachable, remaining = True, response.remaining_ms / 1000
        attempt.is_halted = response.state == WatchTaskAttemptResponse.HALTED
        attempt.is_over = response.state == WatchTaskAttemptResponse.ENDED
        if response.state == WatchTaskAttemptResponse.STOPPED or (attempt.is_halted and _has_no_effect(attempt)):
            attempt.cancel(Cancellation.STOPPED)
        is_overdue = response.state == WatchTaskAttemptResponse.OVERDUE
        if attempt.is_over or is_overdue or remaining <= settings.LEASE_MARGIN_SECONDS:
            # An attempt that the server has ended early may belong to a deleted run, which is no timeout.
            if not attempt.is_over or attempt.has_ended():
                attempt.on_timeout()
            attempt.cancel(Cancellation.ENDED)
        else:
            self._extend(attempt, sent, remaining)
            if attempt.needs_heartbeats:
                attempt.on_heartbeat_confirmed(sent, response.heartbeat_timeout_ms / 1000)
        return response.state == WatchTaskAttemptResponse.NEEDED

    def _extend(self, attempt: RunningAttempt, sent: float, remaining: float) -> None:
        """Applies a lease that the server has counted from some time between `sent` and now."""
        now, end = time.monotonic(), sent + remaining - settings.LEASE_MARGIN_SECONDS
        if attempt.has_lease:
            attempt.lease_end = max(attempt.lease_end, end)
        elif end > now:  # otherwise the call was too slow to prove anything
            attempt.lease_end, attempt.has_lease = end, True
            # The task's timeout lies between these bounds. It is the estimate for the leases of later attempts.
            least, most = sent + remaining - attempt.received, now + remaining - attempt.claimed_after
            if most - least <= _MEASUREMENT_ERROR_MAX_SECONDS:
                self._record_timeout(max(1, round((least + most) / 2)))

    def _on_refusal(self, attempt: RunningAttempt, code: grpc.StatusCode) -> None:
        """Handles a server that works, but says nothing about the attempt."""
        if code is grpc.StatusCode.UNIMPLEMENTED:  # a LittleHorse server
            self._is_supported = False
            for each in self._running.values():
                each.lease_end = math.inf
        elif not attempt.has_lease:
            attempt.lease_end = math.inf
            self._record_timeout(math.inf)

    def _record_timeout(self, seconds: float) -> None:
        self._timeouts.append(seconds)
        self.shortest_timeout = min(self._timeouts)

    async def _call(self, request: WatchTaskAttemptRequest, channel: str) -> WatchTaskAttemptResponse:
        calls = [partial(self._send, server, request, channel) for server in self._servers()]
        return await first_response(calls, request.wait_ms / 1000 + settings.FAILOVER_SECONDS)

    def _servers(self) -> list[str]:
        return [self._server, *(server for server in self._others() if server != self._server)]

    async def _send(self, server: str, request: WatchTaskAttemptRequest, channel: str) -> WatchTaskAttemptResponse:
        from littlehorse._connection.admin.admin_pb2 import WatchTaskAttemptResponse
        from littlehorse._connection.admin.client import rpc_on

        timeout = request.wait_ms / 1000 + settings.WATCH_RESPONSE_SECONDS
        if server == self._server and self.session is not None and self.session.is_open:
            serialized = await self.session.call("watch", request.SerializeToString(), timeout)
            return WatchTaskAttemptResponse.FromString(serialized)
        rpc = rpc_on(self._config.channel(server, channel, async_channel=True), RPC.WatchTaskAttempt)
        response: WatchTaskAttemptResponse = await rpc(request, timeout=timeout)
        return response


def _has_no_effect(attempt: RunningAttempt) -> bool:
    """Returns whether an attempt can be handed back at once. For one in a thread, `begin` decides."""
    return attempt.is_activation or (not attempt.has_begun and attempt.work is not None)


def _request(attempt: RunningAttempt, wait_ms: int) -> WatchTaskAttemptRequest:
    from littlehorse._connection.admin.admin_pb2 import WatchTaskAttemptRequest

    return WatchTaskAttemptRequest(
        task_run_id=attempt.task.task_run_id,
        attempt_number=attempt.task.attempt_number,
        wait_ms=wait_ms,
        is_heartbeat=attempt.needs_heartbeats,
    )


async def _cancel_when_overdue(attempt: RunningAttempt) -> None:
    """Cancels an attempt at the end of its lease. An estimate counts only after a server has had time to respond."""
    if not attempt.has_lease:
        for _ in range(_FIRST_RESPONSE_TURNS):
            await asyncio.sleep(settings.FIRST_LEASE_SECONDS / _FIRST_RESPONSE_TURNS)
    while True:
        if (left := attempt.lease_end - time.monotonic()) > 0:  # `confirm` may extend it
            await asyncio.sleep(min(left, settings.WATCH_MAX_SECONDS))
        elif attempt.is_in_thread and attempt.checkpoint_writes:  # the thread is blocked until a server decides
            await asyncio.wait(attempt.checkpoint_writes)
        else:
            break
    if attempt.has_lease:
        attempt.on_timeout()
    attempt.cancel(Cancellation.ENDED if attempt.has_lease else Cancellation.LOST)
