"""Streams files between HTTP clients and the server, in constant memory (11/E-9411, E-9412, E-9414).

The calls for chunks block, so they run in threads. Errors of the server are raised as grpc.RpcError.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import grpc
from starlette.datastructures import Headers
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from littlehorse._process.loggers import logger_of
from littlehorse._runs.files import FoundFile
from littlehorse._values.files.name import BlobName
from littlehorse._values.files.reader import checked_chunks
from littlehorse._values.files.server import as_rpc_errors
from littlehorse._values.files.stores import CHUNK_BYTES, BlobStore
from littlehorse._values.files.upload import upload
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.http_listener import NOTE_PROGRESS
from littlehorse._web.request_checks import BINARY
from littlehorse.client.catalog.file_names import safe_file_name

logger = logger_of(__name__)

TRANSFERS_MAX = 64
"""Number of uploads and downloads at a time. Each may take a thread and about 4 MiB."""
_NAME_LENGTH_MAX = 100
_ASCII_WORD = re.compile(r"[A-Za-z0-9]+")
_RANGE = re.compile(r"bytes=([0-9]{0,18})-([0-9]{0,18})")

_threads = ThreadPoolExecutor(TRANSFERS_MAX, thread_name_prefix="transfer")
_transfers: set[object] = set()


@contextlib.contextmanager
def _admitted() -> Iterator[None]:
    if len(_transfers) >= TRANSFERS_MAX:
        raise RequestError(503, "busy", "Too many files are being transferred; try again in a moment.")
    _transfers.add(transfer := object())
    try:
        yield
    finally:
        _transfers.remove(transfer)


class _Body:
    """The body of a request, as a stream for a thread."""

    def __init__(self, request: Request) -> None:
        self._parts: AsyncIterator[bytes] = request.stream()
        self._note_progress = request.scope["state"][NOTE_PROGRESS]
        self._loop = asyncio.get_running_loop()
        self._buffer = bytearray()

    def read(self, size: int, /) -> bytes:
        """Blocks until this many bytes have arrived, or the body has ended."""
        return asyncio.run_coroutine_threadsafe(self._read(size), self._loop).result()

    async def _read(self, size: int) -> bytes:
        while len(self._buffer) < size and (part := await anext(self._parts, b"")):
            self._buffer += part
        self._note_progress()
        chunk = bytes(self._buffer[:size])
        del self._buffer[:size]
        return chunk


async def store_body(request: Request, store: BlobStore) -> str:
    """Stores the body as a blob, and returns the `content` of its `File`. Raises RequestError or ClientDisconnect."""
    with _admitted(), as_rpc_errors():
        content = await asyncio.get_running_loop().run_in_executor(_threads, upload, _Body(request), store)
    return content if isinstance(content, str) else ""


class Download(Response):
    """A response whose parts are read as the client takes them. If one fails, the connection ends before the body."""

    def __init__(self, parts: Iterator[bytes], media_type: str, headers: Mapping[str, str], status: int = 200) -> None:
        self.status_code, self.media_type, self.background = status, media_type, None
        self.init_headers(headers)
        self._parts = parts

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Sends the response. Raises RequestError before its first byte."""
        with _admitted():
            disconnect = asyncio.create_task(_wait_for_disconnect(receive))
            try:
                await send({"type": "http.response.start", "status": self.status_code, "headers": self.raw_headers})
                while scope["method"] != "HEAD" and not disconnect.done() and (part := await self._next()) is not None:
                    await send({"type": "http.response.body", "body": part, "more_body": True})
                    scope["state"][NOTE_PROGRESS]()
                await send({"type": "http.response.body"})
            except (OSError, grpc.RpcError, RequestError) as error:
                logger.warning("A download was cut off: %s", error)
            finally:
                disconnect.cancel()

    async def _next(self) -> bytes | None:
        return await asyncio.get_running_loop().run_in_executor(_threads, lambda: next(self._parts, None))


async def _wait_for_disconnect(receive: Receive) -> None:
    while (await receive())["type"] != "http.disconnect":
        pass


def file_response(file: FoundFile, run: str, store: BlobStore, request: Headers) -> Response:
    """Returns a file in such a way that a browser saves it, and never shows or executes it. It blocks."""
    with as_rpc_errors():
        head = file.head(store)
    headers = {
        "Content-Disposition": _content_disposition(file, head, run),
        "Content-Security-Policy": "default-src 'none'; frame-ancestors 'none'; sandbox allow-downloads",
        "Accept-Ranges": "bytes",
        "ETag": f'"{file.sha256}"',
    }
    wanted = _range_of(request.get("range", ""), file.size)
    if wanted and request.get("if-range", headers["ETag"]) == headers["ETag"]:
        status = 206
        headers["Content-Range"] = f"bytes {wanted.start}-{wanted.stop - 1}/{file.size}"
    else:
        status, wanted = 200, range(file.size)
    if not isinstance(file.content, BlobName):
        return Response(file.content[wanted.start : wanted.stop], status, headers, BINARY)
    headers["Content-Length"] = str(len(wanted))
    return Download(_read_range(store, file.content, wanted), BINARY, headers, status)


def _range_of(header: str, size: int) -> range:
    """Returns the requested bytes; none for several ranges or an invalid one, which a server may ignore."""
    found = _RANGE.fullmatch(header)
    if found is None or not (found[1] or found[2]):
        return range(0)
    if not found[1]:
        return range(max(size - int(found[2]), 0), size)
    return range(int(found[1]), min(int(found[2] or size) + 1, size))


def _read_range(store: BlobStore, blob: BlobName, wanted: range) -> Iterator[bytes]:
    first = wanted.start // CHUNK_BYTES
    offsets = range(first * CHUNK_BYTES, wanted.stop, CHUNK_BYTES)
    for offset, chunk in zip(offsets, checked_chunks(store, blob, first), strict=False):
        yield chunk[max(wanted.start - offset, 0) : wanted.stop - offset]


def _content_disposition(file: FoundFile, head: bytes, run: str) -> str:
    """Returns the header with the name of a download (RFC 6266). A file without a name is named after its field."""
    stem, extension = safe_file_name(file.name, head)
    ascii_stem = "-".join(_ASCII_WORD.findall(stem or f"{file.path} {run}"))[:_NAME_LENGTH_MAX] or "file"
    header = f'attachment; filename="{ascii_stem}.{extension}"'
    return f"{header}; filename*=UTF-8''{quote(stem, safe='')}.{extension}" if stem else header
