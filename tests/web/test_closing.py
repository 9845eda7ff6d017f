"""A listener that closes leaves no socket open."""

import asyncio
import gc
import socket
import threading
import warnings

import pytest
from starlette.responses import Response

from littlehorse._web.http_listener import HttpListener


@pytest.mark.parametrize("turns", range(6))
def test_a_client_connects_just_before_the_end(turns: int, caplog: pytest.LogCaptureFixture) -> None:
    """The listener begins to close `turns` iterations of its event loop after the client has connected."""
    listening = socket.create_server(("127.0.0.1", 0))
    listener = HttpListener(Response(), listening)
    is_closing = threading.Event()

    async def connect_and_close() -> None:
        await asyncio.sleep(0.01)
        client.connect(listening.getsockname())
        for _ in range(turns):
            await asyncio.sleep(0)
        listener._closing.set()
        is_closing.set()

    with socket.socket() as client, warnings.catch_warnings(record=True, action="always") as warned:
        asyncio.run_coroutine_threadsafe(connect_and_close(), listener._loop)
        assert is_closing.wait(60)
        listener._thread.join()
        gc.collect(1)
    assert [str(warning.message) for warning in warned] == []
    assert caplog.messages == []
