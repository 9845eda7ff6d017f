"""Returns the attempts to their queues that were claimed for this worker but never arrived (04/E-2300, decision 069).

Each claim records the worker and the poll stream for which it was made. After a stream has broken, the worker asks for
its claims, in several *rounds*. If a claim belongs to a stream that has ended and the worker does not hold its attempt,
the attempt cannot begin here any more: responses for an ended stream are dropped. So it is safe to return it without
using a retry.

Each round lists the worker's claims, and answers as follows:

| The worker has or had the attempt | The claim's stream | Answer |
|---|---|---|
| yes | is disconnected, according to the server | HELD |
| no | has ended | MISSING, which returns the attempt |
| no | is open | none, because the attempt may still arrive |

Another broken stream makes the rounds begin again. A round is repeated until all shards have taken part in it.

An attempt that arrives and is reported as usual costs nothing here.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import math
import secrets
import time
from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import partial

import grpc

import littlehorse.worker.settings as settings
from littlehorse._connection.admin.client import rpc_on
from littlehorse._connection.admin.task_claims_pb2 import (
    ClaimSettlement,
    PollOrigin,
    SettleClaimsRequest,
    SettleClaimsResponse,
    TaskClaim,
)
from littlehorse._connection.rpc_table import RPC
from littlehorse.config import LHConfig
from littlehorse.logs import Log
from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.failover import first_response
from littlehorse.worker.transport import HEARTBEAT_CHANNEL

_log = Log("worker.connection", former="LHConnection")

_PAUSES_SECONDS = (0.02, 1.0, 1.5, 4.0, 10.0)
"""Pauses before the rounds that follow a broken stream. A server may notice the break 1.5 s later, and claims attempts
for the stream until then. The last rounds are for servers that were slow."""

_ROUNDS_BEFORE_EXIT = 3
"""Number of these rounds for which a worker that stops waits."""

_EXIT_WAIT_SECONDS = 5
"""Maximum time for which a worker that stops waits for these rounds."""

CALL_SECONDS = 5
"""Deadline of a call. A server waits 1.5 s for a shard without a leader."""

CLAIMS_PER_CALL = 1000
"""Maximum number of claims that a server accepts in one call."""

_OLD_RESULT_SECONDS = 10
"""Age of an unreported attempt from which a server may have given it up."""

_UNCONFIRMED_MAX = 1000
"""Number of the attempts without an acknowledged report after which a round finds out which of them have ended."""

_LASTING_CODES = (grpc.StatusCode.UNIMPLEMENTED, grpc.StatusCode.PERMISSION_DENIED)
"""Refusals of a server with only the contract, of a proxy, or for a worker without the right."""

_AttemptKey = tuple[str, int]
Servers = Callable[[], Sequence[str]]

_shared: dict[tuple[asyncio.AbstractEventLoop, int, str | None], Claims] = {}

number_listeners: list[Callable[[int], None]] = []
"""Functions that get each number under which this process is about to claim attempts, for its supervisor."""


class Claims:
    """The claims of all connections of an event loop that have the same configuration."""

    def __init__(self, config: LHConfig) -> None:
        self._config = config
        self._key = (asyncio.get_running_loop(), id(config), config.tenant_id)
        self._worker = secrets.randbits(64) or 1
        self._last_stream = 0
        self._open_streams: set[int] = set()
        self._last_abandoned_stream = 0
        """The claims of the streams up to this number are never returned: after a refusal of the server, the worker has
        forgotten which of their attempts it has executed."""
        self._connections: dict[Servers, Collection[RunningAttempt]] = {}
        self._unconfirmed: set[_AttemptKey] = set()
        """Attempts that have arrived, that no connection holds any more, and that a server may consider running."""
        self._unlisted: set[_AttemptKey] = set()
        """The unconfirmed attempts that the latest complete round did not list."""
        self._rounds: asyncio.Task[None] | None = None
        self._rounds_done = 0
        self._is_cut_off = False
        """Whether the latest try of a round has failed, so that the next try is awaited."""
        self._cut_off_since = math.inf
        """When the first of these tries failed; infinite once a server has responded again."""
        self._others_report_until = -math.inf
        """After a long outage, the time until which new polls wait, so that other workers can report first."""
        self._has_broken = asyncio.Event()
        """Set by `reconcile_soon`, and cleared at the end of each pause."""
        self._may_exit = asyncio.Event()
        """Cleared by `reconcile_soon`, and set after enough rounds or a failed try. A stopping worker waits for it."""
        self._may_exit.set()

    @classmethod
    def acquire(cls, config: LHConfig, servers: Servers, unreported: Collection[RunningAttempt]) -> Claims:
        """Adds a connection, whose `unreported` attempts count as held. `release` must follow."""
        new = cls(config)
        claims = _shared.setdefault(new._key, new)
        for listener in number_listeners if claims is new else ():
            listener(claims._worker)
        claims._connections[servers] = unreported
        return claims

    def release(self, servers: Servers) -> None:
        """Removes a connection."""
        unreported = self._connections.pop(servers)
        if self._connections:
            for attempt in unreported:
                self.keep(attempt)
            return
        del _shared[self._key]
        if self._rounds is not None:
            self._rounds.cancel()

    def keep(self, attempt: RunningAttempt) -> None:
        """Must be called for an attempt that ends without an acknowledged report, so that it does not begin again."""
        self._unconfirmed.add(_key_of(attempt))
        if len(self._unconfirmed) > _UNCONFIRMED_MAX and self._rounds is None:
            self.reconcile_soon()

    def on_stream_opened(self) -> PollOrigin:
        """Returns the origin of a new stream."""
        self._last_stream += 1
        self._open_streams.add(self._last_stream)
        return PollOrigin(worker=self._worker, stream=self._last_stream)

    def on_stream_ended(self, origin: PollOrigin) -> None:
        """Must be called once no more tasks of a stream can arrive."""
        self._open_streams.discard(origin.stream)

    def reconcile_soon(self) -> None:
        """Begins the rounds in which lost attempts are returned, or begins them again."""
        if not self._connections:
            return
        self._rounds_done = 0
        self._may_exit.clear()
        self._has_broken.set()
        if self._rounds is None:  # in the caller's context, it would log as part of an attempt
            self._rounds = asyncio.create_task(self._run_rounds(), context=contextvars.Context())

    async def wait_until_reconciled(self) -> None:
        """Returns when no lost attempt is likely to be left, or no server responds."""
        if self._is_cut_off:  # a server may have returned since the last try
            self.reconcile_soon()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_EXIT_WAIT_SECONDS):
                await self._may_exit.wait()

    async def wait_for_old_results(self) -> None:
        """Lets the results from before an outage precede new polls, which could get the retries of their tasks.

        That includes the results of other workers, which the same outage may have cut off (04/E-2832).
        """
        self._on_contact()
        now = time.monotonic()

        def has_old_result() -> bool:
            unreported = (attempt for attempts in self._connections.values() for attempt in attempts)
            return any(it.output is not None and it.received < now - _OLD_RESULT_SECONDS for it in unreported)

        if now < self._others_report_until:
            await asyncio.sleep(self._others_report_until - now)
        deadline = time.monotonic() + _reporting_seconds()
        while has_old_result() and time.monotonic() < deadline:  # noqa: ASYNC110  # an event would cost each report
            await asyncio.sleep(settings.RECONNECT_MIN_SECONDS)

    def _on_contact(self) -> None:
        now = time.monotonic()
        if now - self._cut_off_since >= _OLD_RESULT_SECONDS:
            self._others_report_until = now + _reporting_seconds()
        self._cut_off_since = math.inf

    async def send(self, settlements: Sequence[ClaimSettlement]) -> None:
        """Tells the servers what has become of claims. Raises grpc.RpcError."""
        for start in range(0, len(settlements), CLAIMS_PER_CALL):
            await self._call(SettleClaimsRequest(settlements=settlements[start : start + CLAIMS_PER_CALL]))

    async def _run_rounds(self) -> None:
        try:
            while self._rounds_done < len(_PAUSES_SECONDS):
                await self._pause(_PAUSES_SECONDS[self._rounds_done])
                if not await self._reconcile_completely():
                    return
                self._rounds_done = 0 if self._has_broken.is_set() else self._rounds_done + 1
                if self._rounds_done >= _ROUNDS_BEFORE_EXIT:
                    self._may_exit.set()
        finally:
            self._rounds = None
            self._may_exit.set()

    async def _pause(self, seconds: float) -> None:
        """Sleeps until the time is over or a stream breaks. The streams that break together get one round."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._has_broken.wait()
        await asyncio.sleep(_PAUSES_SECONDS[0])
        self._has_broken.clear()

    async def _reconcile_completely(self) -> bool:
        """Repeats a round until all shards have taken part. Returns False if the servers refuse it."""
        delay = settings.RECONNECT_MIN_SECONDS
        while True:
            try:
                self._is_cut_off = False
                if await self._reconcile():
                    return True
            except Exception as error:  # the channels of a program's own configuration may raise anything
                if not isinstance(error, grpc.RpcError) or error.code() in _LASTING_CODES:
                    _log.debug("attempts that a broken stream has lost will time out: %s", error)
                    self._last_abandoned_stream = self._last_stream
                    self._unconfirmed.clear()
                    return False
                self._is_cut_off = True
                self._cut_off_since = min(self._cut_off_since, time.monotonic())
                self._may_exit.set()
            await self._pause(delay)
            delay = min(delay * 2, settings.RECONNECT_MAX_SECONDS)

    async def _reconcile(self) -> bool:
        """Executes one round. Returns whether all shards have listed their claims. Raises grpc.RpcError."""
        unconfirmed_before = set(self._unconfirmed)
        listed = await self._call(SettleClaimsRequest(worker=self._worker))
        self._on_contact()
        held = {_key_of(attempt) for attempts in self._connections.values() for attempt in attempts}
        held |= self._unconfirmed
        settlements = []
        for claim in listed.claims:
            if _key_of_claim(claim) in held:
                if claim.is_disconnected:
                    settlements.append(ClaimSettlement(claim=claim, outcome=ClaimSettlement.HELD))
            elif claim.origin.stream > self._last_abandoned_stream and claim.origin.stream not in self._open_streams:
                settlements.append(ClaimSettlement(claim=claim, outcome=ClaimSettlement.MISSING))
        await self.send(settlements)
        if not listed.is_partial:
            self._forget_ended(unconfirmed_before - set(map(_key_of_claim, listed.claims)))
        return not listed.is_partial

    def _forget_ended(self, unlisted: set[_AttemptKey]) -> None:
        """Forgets the unconfirmed attempts that two rounds in a row have not listed.

        A single round proves nothing, because it may miss a run that is moving between shards.
        """
        self._unconfirmed -= unlisted & self._unlisted
        self._unlisted = unlisted

    async def _call(self, request: SettleClaimsRequest) -> SettleClaimsResponse:
        def call(server: str) -> Awaitable[SettleClaimsResponse]:
            rpc = rpc_on(self._config.channel(server, HEARTBEAT_CHANNEL, async_channel=True), RPC.SettleClaims)
            response: Awaitable[SettleClaimsResponse] = rpc(request, timeout=CALL_SECONDS)
            return response

        servers = dict.fromkeys(server for list_servers in self._connections for server in list_servers())
        return await first_response([partial(call, server) for server in servers], settings.FAILOVER_SECONDS)


def _reporting_seconds() -> float:
    """Returns the time in which a worker delivers its reports once it can reach a server again."""
    return 2 * settings.REPORT_TASK_RETRIES_INTERVAL_SECONDS


def _key_of(attempt: RunningAttempt) -> _AttemptKey:
    return attempt.task.task_run_id.task_guid, attempt.task.attempt_number


def _key_of_claim(claim: TaskClaim) -> _AttemptKey:
    return claim.task_run_id.task_guid, claim.attempt_number
