"""Channels and stubs are reused only while they work (09/PY-12)."""

import asyncio
import copy
import gc
import os
import subprocess
import sys
import threading
import weakref
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import ModuleType
from typing import Any
from unittest import mock

import grpc
import grpc._channel
import grpc.aio
import pytest

from littlehorse._connection.real_time import protect_deadlines
from littlehorse.client_interceptors import AccessToken, OAuthCredentialsProvider
from littlehorse.config import LHConfig
from littlehorse.model import LittleHorseStub
from tests.connection.test_config import REQUEST, Served, loaded, self_signed

SECONDS = 60


@pytest.fixture
def server() -> Iterator[Served]:
    """A server that records the metadata of calls."""
    with Served() as server:
        yield server


@pytest.fixture
def config(server: Served) -> Iterator[LHConfig]:
    """The configuration for that server."""
    with loaded(LHC_API_PORT=server.port) as config:
        yield config


def test_methods_are_built_once(config: LHConfig) -> None:
    """Each stub is still an object of its own, so a replaced method does not reach other callers."""
    first, second = config.stub(), config.stub()
    assert type(first) is LittleHorseStub
    assert first.RunWf is second.RunWf
    first.RunWf = mock.Mock()
    assert config.stub().RunWf is second.RunWf


def test_threads_share_one_channel(config: LHConfig) -> None:
    """Also if they all ask for the first one at once."""
    barrier = threading.Barrier(8)

    def channel(_: int) -> Any:
        barrier.wait(SECONDS)
        config.stub().GetLatestWfSpec(REQUEST, timeout=SECONDS)
        return config.channel()

    with mock.patch.object(config, "establish_channel", wraps=config.establish_channel) as establish:
        with ThreadPoolExecutor(8) as threads:
            assert len(set(threads.map(channel, range(8)))) == 1
        assert establish.call_count == 1


def test_a_closed_channel_is_replaced(config: LHConfig, server: Served) -> None:
    """However it was closed."""
    assert isinstance(config.channel(), grpc.Channel)
    config.channel().close()
    config.stub().GetLatestWfSpec(REQUEST, timeout=SECONDS)
    with config.channel() as channel:
        LittleHorseStub(channel).GetLatestWfSpec(REQUEST, timeout=SECONDS)
    config.stub().GetLatestWfSpec(REQUEST, timeout=SECONDS)
    assert len(server.recorder.metadata) == 3


def test_a_stub_of_a_closed_channel_raises(config: LHConfig) -> None:
    """Also at the first call of a method, at which gRPC would end the process with a segmentation fault."""
    stub = config.stub()
    config.close()
    with pytest.raises(ValueError, match="closed channel"):
        stub.GetLatestWfSpec(REQUEST, timeout=SECONDS)


def test_a_closed_asyncio_channel_is_replaced(config: LHConfig, server: Served) -> None:
    """However it was closed."""

    async def call() -> None:
        assert isinstance(config.channel(async_channel=True), grpc.aio.Channel)
        await config.channel(async_channel=True).close()
        await config.stub(async_channel=True).GetLatestWfSpec(REQUEST, timeout=SECONDS)
        async with config.channel(async_channel=True) as channel:
            await LittleHorseStub(channel).GetLatestWfSpec(REQUEST, timeout=SECONDS)
        await config.stub(async_channel=True).GetLatestWfSpec(REQUEST, timeout=SECONDS)
        await config.aclose()

    asyncio.run(call())
    assert len(server.recorder.metadata) == 3


def test_loops_of_several_threads_keep_their_channels(config: LHConfig) -> None:
    """Neither the use nor `aclose` in one loop replaces the channel of another."""

    async def use_and_close() -> Any:
        channel = config.channel(async_channel=True)
        await config.aclose()
        return channel

    async def compare() -> None:
        own = config.channel(async_channel=True)
        assert await asyncio.to_thread(lambda: asyncio.run(use_and_close())) is not own
        assert config.channel(async_channel=True) is own
        await config.stub(async_channel=True).GetLatestWfSpec(REQUEST, timeout=SECONDS)
        await config.aclose()

    asyncio.run(compare())


def test_channels_of_ended_loops_are_released(config: LHConfig) -> None:
    """A program may call `asyncio.run` for each request, and never close the configuration."""

    async def channel() -> weakref.ref[Any]:
        return weakref.ref(config.channel(async_channel=True))

    channels = [asyncio.run(channel()) for _ in range(5)]
    gc.collect()
    assert [channel() is None for channel in channels] == [True] * 4 + [False]
    asyncio.run(config.aclose())


def test_a_tenant_that_is_loaded_later_is_sent(config: LHConfig, server: Served) -> None:
    """Stubs from before keep their tenant, and so does a copy of the configuration."""
    config.load({"LHC_TENANT_ID": "first"})
    earlier = config.stub()
    with copy.deepcopy(config) as other:
        config.load({"LHC_TENANT_ID": "second"})
        for stub in (earlier, config.stub(), other.stub()):
            stub.GetLatestWfSpec(REQUEST, timeout=SECONDS)
    assert [metadata["tenantid"] for metadata in server.recorder.metadata] == ["first", "second", "first"]


def test_an_address_that_is_loaded_later_is_used(config: LHConfig) -> None:
    """The parsed address is cached as well."""
    config.stub().GetLatestWfSpec(REQUEST, timeout=SECONDS)
    with Served() as other:
        config.load({"LHC_API_PORT": other.port})
        config.stub().GetLatestWfSpec(REQUEST, timeout=SECONDS)
        assert len(other.recorder.metadata) == 1


def test_tokens_are_refreshed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """09/PY-13: an expired token is replaced on the same channel."""
    tokens = (AccessToken({"access_token": token, "expires_at": end}) for token, end in [("old", 0), ("new", 2**40)])
    monkeypatch.setattr(OAuthCredentialsProvider, "_fetch", lambda _: next(tokens))
    key, certificate = self_signed(tmp_path)
    settings = dict.fromkeys(("LHC_OAUTH_CLIENT_ID", "LHC_OAUTH_CLIENT_SECRET", "LHC_OAUTH_ACCESS_TOKEN_URL"), "x")
    with (
        Served(grpc.ssl_server_credentials([(key.read_bytes(), certificate.read_bytes())])) as server,
        loaded(LHC_API_PORT=server.port, LHC_API_PROTOCOL="TLS", LHC_CA_CERT=certificate, **settings) as config,
    ):
        for _ in range(3):
            config.stub().GetLatestWfSpec(REQUEST, timeout=SECONDS)
    assert [each["authorization"] for each in server.recorder.metadata] == ["Bearer old", "Bearer new", "Bearer new"]


FORKING_PROGRAM = """
import os
from littlehorse.config import LHConfig
from littlehorse.model import GetLatestWfSpecRequest

config = LHConfig()
inherited = config.channel()
config.stub().GetLatestWfSpec(GetLatestWfSpecRequest(), timeout=60)
if (child := os.fork()) == 0:
    config.stub().GetLatestWfSpec(GetLatestWfSpecRequest(), timeout=60)
    os._exit(config.channel() is inherited)
assert os.waitpid(child, 0)[1] == 0
assert config.channel() is inherited
"""


def test_a_forked_process_has_channels_of_its_own(server: Served) -> None:
    """As in a web server that forks its workers after the application has made a call."""
    environment = os.environ | {"LHC_API_PORT": str(server.port)}
    subprocess.run([sys.executable, "-c", FORKING_PROGRAM], env=environment, check=True, timeout=100)
    assert len(server.recorder.metadata) == 2


def test_a_given_keepalive_timeout_applies_to_pings() -> None:
    """gRPC reads another option for it than it used to. Reading the default does not count as giving it."""
    config = LHConfig()
    assert config.grpc_keepalive_timeout_ms == 5000
    assert "grpc.http2.ping_timeout_ms" not in dict(config._channel_options("localhost:1"))
    config.load({"LHC_GRPC_KEEPALIVE_TIMEOUT_MS": "3000"})
    assert dict(config._channel_options("localhost:1"))["grpc.http2.ping_timeout_ms"] == 3000


def test_modules_may_be_imported_while_a_channel_opens(monkeypatch: pytest.MonkeyPatch) -> None:
    """A garbage collection lets other threads run, even in the middle of `list(sys.modules.items())`."""
    imported: list[str] = []

    def import_module(phase: str, details: object) -> None:
        imported.append(f"imported_meanwhile_{len(imported)}")
        sys.modules[imported[-1]] = ModuleType(imported[-1])

    with monkeypatch.context() as patch:
        for name in {"time_machine", *(f"library_{number}" for number in range(10_000))} - sys.modules.keys():
            patch.setitem(sys.modules, name, ModuleType(name))
        thresholds = gc.get_threshold()
        gc.set_threshold(100)
        gc.callbacks.append(import_module)
        try:
            protect_deadlines()
        finally:
            gc.callbacks.remove(import_module)
            gc.set_threshold(*thresholds)
            for name in imported:
                del sys.modules[name]
    assert vars(sys.modules["grpc._channel"])["time"] is not sys.modules["time"]
