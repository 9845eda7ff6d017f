"""Selects one of several servers of a cluster, and another one when it fails, freezes or is cut off (03/E-1330).

The choice changes in two ways:

* After a call has found the server unavailable, `forget` drops the choice. The next call probes the servers again, and
  tries that server later than the others.
* If a call is only late or finds no leader, `check_soon` probes the server in the background. The client leaves it only
  if another server answers and has better health. `left` records that, so that waiting calls can give the server up.
"""

from __future__ import annotations

import enum
import hashlib
import math
import os
import socket
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any

import grpc
import grpc.aio

from littlehorse._connection.proxies import proxy_of
from littlehorse._connection.trouble import NOT_SENT, has_no_leader
from littlehorse.logs import Log

CONNECT_SECONDS = 1.0
"""Time in which a server must answer to be chosen. Others are tried after it."""

SILENCE_SECONDS = 3.0
"""Time without an answer after which the chosen server counts as frozen. Its shards have other leaders by then."""

CHECK_PAUSE_SECONDS = 1.0
"""Minimum time between two checks of the chosen server, however many calls wait."""

# The standard health service, whose messages are too small to justify a dependency.
_CHECK_PATH = "/grpc.health.v1.Health/Check"
_CHECK_REQUEST = b"\x0a\x0elhadmin.Shards"
"""A serialized HealthCheckRequest for the service `lhadmin.Shards`."""
_NOT_SERVING = b"\x08\x02"
"""A serialized HealthCheckResponse with the status NOT_SERVING."""

# The main processes of containers all have the same id, so the id alone would not spread them.
_SALT = os.urandom(8).hex()

_log = Log("config", former="LHConfig")


class Health(enum.IntEnum):
    """The result of a probe, from best to worst."""

    SERVING = 0
    NOT_SERVING = 1
    """The server answers, but cannot do work in some shard."""
    DOWN = 2
    """No connection is possible. Calls in progress end by themselves."""
    SILENT = 3
    """The server does not answer in time, so calls in progress may hang."""


Probe = Callable[[str, float], Health]
"""Probes the server at an address, with a timeout in seconds."""


def probe_channel(channel: grpc.Channel, seconds: float) -> Health:
    """Asks a server whether it can do work. LittleHorse servers and proxies refuse the question, which is an answer."""
    try:
        response: bytes = channel.unary_unary(_CHECK_PATH, None, None)(_CHECK_REQUEST, timeout=seconds)
    except grpc.RpcError as error:
        by_code = {grpc.StatusCode.UNAVAILABLE: Health.DOWN, grpc.StatusCode.DEADLINE_EXCEEDED: Health.SILENT}
        return by_code.get(error.code(), Health.SERVING)
    return Health.NOT_SERVING if response == _NOT_SERVING else Health.SERVING


def _best(addresses: Sequence[str], probe: Probe) -> tuple[Health, str]:
    """Returns the first of the servers with the best health."""
    best = Health.SILENT, addresses[0]
    for address in addresses:
        if (health := probe(address, CONNECT_SECONDS)) < best[0]:
            best = health, address
        if health is Health.SERVING:
            break
    return best


def best_server(addresses: Sequence[str], probe: Probe) -> str:
    """Returns the first server that can do work. If none answers, a call to the returned one shows the reason."""
    if len(addresses) == 1:
        return addresses[0]
    health, address = _best(addresses, probe)
    return address if health < Health.DOWN else first_available(addresses)


def first_available(addresses: Sequence[str]) -> str:
    """Returns the first of these servers (HOST:PORT) that accepts a connection; the first one if none does."""
    for address in addresses if len(addresses) > 1 else ():
        host, _, port = address.rpartition(":")
        try:
            # A proxy decides itself which servers can be reached.
            if proxy_of(address) is None:
                socket.create_connection((host.strip("[]"), int(port)), CONNECT_SECONDS).close()
            return address
        except OSError:
            continue
    return addresses[0]


def order_of_process(addresses: Sequence[str]) -> list[str]:
    """Returns the servers in a random order that is the same throughout this process (03/E-4100).

    Processes thus spread over the servers, also after a failure, while the clients of a process share a connection.
    """
    process = f"{_SALT} {os.getpid()}"
    return sorted(addresses, key=lambda address: hashlib.sha256(f"{process} {address}".encode()).digest())


class ServerChoice:
    """The server that a configuration calls. It needs no lock: a race costs one more probe."""

    def __init__(self, chosen: str = "", order: Callable[[Sequence[str]], list[str]] = list) -> None:
        """`order` ranks servers of equal health; by default as they are listed."""
        self._chosen = chosen
        self._order = order
        self._process_id = os.getpid()
        self._failed = ""
        self._next_check = -math.inf
        self.left: dict[str, Health] = {}
        """The servers that a check has replaced, each with the reason, until they are chosen again."""

    def server(self, addresses: Sequence[str], probe: Probe) -> str:
        """Returns the chosen server; chooses one if there is none."""
        if self._process_id != os.getpid():
            # Otherwise, all processes that a web server forks would call the server of their parent.
            self._process_id = os.getpid()
            self._chosen = ""
        if (chosen := self._chosen) not in addresses:
            # A server that was left would delay each choice if it came first. One at which a call has just failed may
            # not know yet that it is cut off.
            ranked = sorted(self._order(addresses), key=lambda address: (address in self.left, address == self._failed))
            chosen = self._choose(best_server(ranked, probe))
        return chosen

    def _choose(self, server: str) -> str:
        self.left.pop(server, None)
        self._chosen = server
        return server

    def has_left(self, server: str) -> bool:
        """Returns whether a check has replaced this server."""
        return server in self.left

    def forget(self, server: str) -> None:
        """Chooses again before the next call, preferably another one, if this is the chosen server."""
        if self._chosen == server:
            self._chosen, self._failed = "", server

    def check_soon(self, server: str, addresses: Sequence[str], probe: Probe) -> None:
        """Probes a server in the background, and leaves it if another one is better."""
        if self.left.get(server) is not Health.SILENT and server in addresses and time.monotonic() >= self._next_check:
            self._next_check = time.monotonic() + SILENCE_SECONDS + len(addresses) * CONNECT_SECONDS
            threading.Thread(target=self._check, args=(server, addresses, probe), name="lh-probe", daemon=True).start()

    def _check(self, server: str, addresses: Sequence[str], probe: Probe) -> None:
        try:
            if (health := probe(server, SILENCE_SECONDS)) is Health.SERVING:
                return
            others = [each for each in self._order(addresses) if each != server]
            other_health, other = _best(others or addresses, probe)
        except (OSError, ValueError) as error:  # the channels were closed, or the certificates are being replaced
            _log.debug("The server at %s cannot be probed: %s", server, error)
            return
        finally:
            self._next_check = time.monotonic() + CHECK_PAUSE_SECONDS
        if other_health < min(health, Health.DOWN):
            if self._chosen in (server, ""):
                _log.warning("Leaving the server at %s (%s) for %s", server, health.name, self._choose(other))
            self.left[server] = health


def only_reads(rpc: str) -> bool:
    """Returns whether an RPC changes nothing."""
    return rpc.startswith(("Get", "List", "Search", "Await", "Follow"))


def had_no_effect(error: grpc.RpcError) -> bool:
    """Returns whether a call has failed because no server has received it, or none has had a leader for it."""
    details = error.details() or ""
    return error.code() is grpc.StatusCode.UNAVAILABLE and (details.startswith(NOT_SENT) or has_no_leader(details))


def can_try_another(rpc: str, error: grpc.RpcError) -> bool:
    """Returns whether a failed call can be sent to another server: it has had no effect, or it only reads."""
    if not isinstance(error, (grpc.Call, grpc.aio.AioRpcError)):
        return False
    return had_no_effect(error) or (only_reads(rpc) and error.code() is grpc.StatusCode.UNAVAILABLE)


class _Observer:
    """Parameters: `on_failure` is called if the server is unavailable, `on_doubt` if it is late or has no leader."""

    def __init__(self, on_failure: Callable[[], None], on_doubt: Callable[[], None] = lambda: None) -> None:
        self._on_failure = on_failure
        self._on_doubt = on_doubt

    def _observe(self, code: grpc.StatusCode, details: str | None) -> None:
        if code is grpc.StatusCode.UNAVAILABLE:
            self._on_failure()
        elif code is grpc.StatusCode.DEADLINE_EXCEEDED or has_no_leader(details):
            self._on_doubt()


class FailureObserver(_Observer, grpc.UnaryUnaryClientInterceptor):  # type: ignore[type-arg]  # generic in the stubs only
    """Observes the synchronous calls to one server."""

    def intercept_unary_unary(self, continuation: Any, client_call_details: Any, request: Any) -> Any:
        outcome = continuation(client_call_details, request)
        outcome.add_done_callback(lambda done: self._observe(done.code(), done.details()))
        return outcome


class AsyncFailureObserver(_Observer, grpc.aio.UnaryUnaryClientInterceptor):  # type: ignore[type-arg]  # generic in the stubs only
    """Observes the asyncio calls to one server."""

    async def intercept_unary_unary(self, continuation: Any, client_call_details: Any, request: Any) -> Any:
        call = await continuation(client_call_details, request)
        self._observe(await call.code(), await call.details())
        return call
