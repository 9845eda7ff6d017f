"""Keeps the channels of a configuration, each with its stub, for as long as they can be used (09/PY-12)."""

from __future__ import annotations

import asyncio
import copy
import os
import threading
import weakref
from collections.abc import Callable, Hashable
from typing import Any, NamedTuple, Self

import grpc
import grpc.aio

from littlehorse._connection.real_time import protect_deadlines
from littlehorse.model.service_pb2_grpc import LittleHorseStub


class _SharedChannel:
    """A channel that records when it is closed, which gRPC does not reveal. Other attributes are the channel's."""

    def __init__(self, channel: Any, certificate_times: list[int] | None) -> None:
        self.wrapped = channel
        self.certificate_times = certificate_times
        self.is_closed = False
        self._stub: Any = None

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "wrapped"), name)

    def new_stub(self) -> Any:
        """Returns a copy of the stub: building its methods takes longer than a call, and callers may replace some."""
        if self._stub is None:
            self._stub = LittleHorseStub(self.wrapped)
        return copy.copy(self._stub)


@grpc.Channel.register  # type: ignore[attr-defined]  # the stubs lack its metaclass
class _SyncChannel(_SharedChannel):
    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.is_closed = True
        self.wrapped.close()


@grpc.aio.Channel.register  # type: ignore[attr-defined]
class _AsyncChannel(_SharedChannel):
    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self, grace: float | None = None) -> None:
        self.is_closed = True
        await self.wrapped.close(grace)


class _Key(NamedTuple):
    id: Hashable
    is_async: bool
    loop: asyncio.AbstractEventLoop | None
    """An asyncio channel is bound to the loop in which it was created."""


def _running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


class ChannelCache:
    """The open channels of a configuration. It is thread-safe, and empty in a forked process and in a copy."""

    generation = 0
    """Is incremented when a connection has failed. It is an option of each channel, so gRPC gives later channels a new
    connection, without the backoff of the failed one."""

    def __init__(self) -> None:
        self._channels: dict[_Key, Any] = {}
        self._lock = threading.RLock()
        self._process_id = os.getpid()
        _caches.add(self)

    def __reduce__(self) -> tuple[type[ChannelCache], tuple[()]]:
        """Supports `copy.deepcopy` of a configuration."""
        return ChannelCache, ()

    def find(self, id: Hashable, is_async: bool, certificate_times: list[int] | None) -> _SharedChannel | None:
        """Returns the channel that `get` would return, if it exists. It takes no lock."""
        self.forget_inherited()
        key = id, is_async, _running_loop() if is_async else None  # equal to a `_Key`, which is slow to create
        channel: _SharedChannel | None = self._channels.get(key)  # type: ignore[call-overload]
        if channel is None or channel.is_closed or certificate_times not in (None, channel.certificate_times):
            return None
        return channel

    def get(
        self, id: Hashable, is_async: bool, certificate_times: list[int] | None, establish: Callable[[], Any]
    ) -> _SharedChannel:
        """Returns the channel with this id. Calls `establish` if there is none, or if it was closed.

        A channel keeps the certificates that it started with, so it is also replaced if `certificate_times` has
        changed; None means that they are unknown. Calls in progress continue on the previous channel.
        """
        self.forget_inherited()
        with self._lock:
            channel = self.find(id, is_async, certificate_times)
            if channel is None:
                key = _Key(id, is_async, _running_loop() if is_async else None)
                if is_async:
                    self._forget_stopped_loops(key.loop)
                channel = (_AsyncChannel if is_async else _SyncChannel)(establish(), certificate_times)
                self._channels[key] = channel
                protect_deadlines()
            return channel

    def _forget_stopped_loops(self, current: asyncio.AbstractEventLoop | None) -> None:
        """Drops the channels of loops that do not run, since a program may create a loop for each call."""
        self._remove(lambda key: key.is_async and key.loop is not current and not (key.loop and key.loop.is_running()))

    def _remove(self, is_selected: Callable[[_Key], bool]) -> list[Any]:
        self.forget_inherited()
        with self._lock:
            return [self._channels.pop(key) for key in list(self._channels) if is_selected(key)]

    def forget_running_loop(self) -> None:
        """Has the asyncio channels of the running loop replaced. Calls in progress continue on the previous ones."""
        loop = _running_loop()
        self._remove(lambda key: key.is_async and key.loop is loop)

    def close(self) -> None:
        """Closes the synchronous channels."""
        for channel in self._remove(lambda key: not key.is_async):
            channel.close()

    async def aclose(self) -> None:
        """Closes the asyncio channels of the running loop. Those of other running loops stay open."""
        loop = _running_loop()
        self._forget_stopped_loops(loop)
        for channel in self._remove(lambda key: key.is_async and key.loop is loop):
            await channel.close()

    def forget_inherited(self) -> None:
        """Empties the cache in a new process, where the thread that held the lock may not exist.

        Each use checks this, because a program that forks in C, such as uWSGI, does not call Python's hooks.
        """
        if self._process_id != os.getpid():
            _inherited.append(self._channels)
            self._channels, self._lock, self._process_id = {}, threading.RLock(), os.getpid()


_caches: weakref.WeakSet[ChannelCache] = weakref.WeakSet()

_inherited: list[Any] = []
"""Channels of the parent process. Their finalizers must not run, because they would close the parent's connections."""


def _on_fork() -> None:
    for cache in _caches:
        cache.forget_inherited()


if hasattr(os, "register_at_fork"):  # not on Windows
    os.register_at_fork(after_in_child=_on_fork)
