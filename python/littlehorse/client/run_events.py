"""Sends the news of runs to browsers, as server-sent events: an ASGI application that a web application mounts."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, MutableMapping
from dataclasses import asdict
from datetime import datetime
from typing import Any

from littlehorse._values.converter import dump_json
from littlehorse.client.asynchronous.run import AsyncRun
from littlehorse.client.errors import ClientError, InvalidRequest, NotAllowed, NotFound
from littlehorse.client.following import Progress, StepChange
from littlehorse.logs import Log

Scope = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[MutableMapping[str, Any]]]
Send = Callable[[MutableMapping[str, Any]], Awaitable[None]]
FindRun = Callable[[Scope, str], Awaitable[AsyncRun | None]]

SILENCE_SECONDS_MAX = 15.0
"""Interval of comments on a silent connection. Proxies close one that is silent for a minute, and a comment shows
whether the browser is still there."""

_log = Log("client")
ENDED_ID = "end"
STREAM_HEADERS = [
    (b"content-type", b"text/event-stream"),
    (b"cache-control", b"no-store"),
    (b"x-accel-buffering", b"no"),  # nginx would collect the events
]


class RunEvents:
    """An ASGI application that sends steps and progress of a run as they happen.

        async def find(scope: Scope, name: str) -> AsyncRun | None:
            return client.run(name) if may_see(scope["session"], name) else None

        app.mount("/runs", RunEvents(find))

    A page reads them with `new EventSource("/runs/" + name)`. The events are `progress` and `step`, whose data are the
    fields of `Progress` and `StepChange` as JSON, and `end` with the status of the run. A browser that reconnects gets
    what it has missed, as long as the server still has it. During an outage of the server, each connection ends with
    the event `problem`, and the browser keeps reconnecting.

    Args:
        find: Returns the run for a request, or None if the user may not see it. Gets the ASGI scope with the headers
            and what the application's middleware has added, and the path after that of the mount.
    """

    def __init__(self, find: FindRun) -> None:
        self._find = find

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handles a request until the run ends or the browser disconnects."""
        if scope["type"] != "http":
            raise ValueError(f"RunEvents handles HTTP requests, not {scope['type']}")
        headers = dict(scope["headers"])
        last_id = headers.get(b"last-event-id", b"").decode("latin-1")
        if scope["method"] not in ("GET", "HEAD"):
            return await _send_status(send, 405)
        if last_id == ENDED_ID:
            return await _send_status(send, 204)  # the browser does not reconnect after this status
        try:
            run = await self._find(scope, scope["path"].removeprefix(scope.get("root_path", "")).strip("/"))
            if run is None:
                return await _send_status(send, 404)
            await run.status()
        except (NotFound, InvalidRequest, NotAllowed) as error:
            return await _send_status(send, 403 if isinstance(error, NotAllowed) else 404)
        except ClientError as error:
            # After any other status than 200, a browser never reconnects. The user may not be authorised yet, so the
            # reason, which names the server, is only logged.
            _log.warning("The events of a run cannot be read: %s", error.message)
            text = _event("problem", {"message": "The workflow server is unavailable."})
            await send({"type": "http.response.start", "status": 200, "headers": STREAM_HEADERS})
            return await send({"type": "http.response.body", "body": text.encode()})
        await send({"type": "http.response.start", "status": 200, "headers": STREAM_HEADERS})
        if scope["method"] == "HEAD":
            return await send({"type": "http.response.body", "body": b""})
        sender = asyncio.create_task(_send_events(run, last_id, send))
        disconnected = asyncio.create_task(_wait_for_disconnect(receive))
        try:
            await asyncio.wait({sender, disconnected}, return_when=asyncio.FIRST_COMPLETED)
            if sender.done():
                sender.result()
        finally:
            sender.cancel()
            disconnected.cancel()


async def _send_status(send: Send, status: int) -> None:
    await send({"type": "http.response.start", "status": status, "headers": []})
    await send({"type": "http.response.body", "body": b""})


async def _wait_for_disconnect(receive: Receive) -> None:
    while (await receive())["type"] != "http.disconnect":
        pass


async def _send_events(run: AsyncRun, last_id: str, send: Send) -> None:
    async for text in event_stream(run, last_id):
        await send({"type": "http.response.body", "body": text.encode(), "more_body": True})
    await send({"type": "http.response.body", "body": b""})


async def event_stream(run: AsyncRun, last_id: str = "") -> AsyncIterator[str]:
    """Yields the text of the event stream of a run, for frameworks without ASGI.

    Args:
        run: The run.
        last_id: The header `Last-Event-ID` of a browser that reconnects.
    """
    try:
        position = bytes.fromhex(last_id)
    except ValueError:  # not an id of this function
        position = b""
    follower = run.follower(position)
    batches = aiter(follower.batches())
    batch: asyncio.Future[list[StepChange | Progress] | None] | None = None
    try:
        while True:
            batch = batch or asyncio.ensure_future(anext(batches, None))
            await asyncio.wait({batch}, timeout=SILENCE_SECONDS_MAX)
            if not batch.done():
                yield ": nothing new\n\n"
                continue
            if (news := batch.result()) is None:
                break
            yield _events(news, follower.position.hex())
            batch = None
        yield _event("end", {"status": await run.status()}, ENDED_ID)
    except ClientError as error:  # the browser reconnects
        yield _event("problem", {"message": error.message})
    finally:
        if batch is not None:
            batch.cancel()


def _events(news: Iterable[StepChange | Progress], id: str) -> str:
    """Returns a batch of events. Only the last one has an id, so that a browser never skips a part of the batch."""
    news = list(news)
    events = [_event("progress" if isinstance(each, Progress) else "step", asdict(each)) for each in news]
    return "".join(events[:-1]) + f"id: {id}\n{events[-1]}" if events else ""


def _event(kind: str, data: dict[str, Any], id: str = "") -> str:
    line = f"event: {kind}\ndata: {dump_json(data, _text)}\n\n"
    return f"id: {id}\n{line}" if id else line


def _text(value: object) -> str:
    """Formats times in the way that all browsers parse."""
    return value.isoformat() if isinstance(value, datetime) else str(value)
