"""Stores blobs on a server."""

from __future__ import annotations

import contextlib
import errno
import functools
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import grpc

from littlehorse._connection.blob_calls import MethodOf, call_in_order
from littlehorse._connection.rpc import Rpc
from littlehorse._values.files.name import BlobName
from littlehorse._values.files.stores import CHUNK_BYTES
from littlehorse.config import LHConfig

_ERROR_NUMBERS = {
    grpc.StatusCode.NOT_FOUND: errno.ENOENT,
    grpc.StatusCode.PERMISSION_DENIED: errno.EACCES,
    grpc.StatusCode.UNAUTHENTICATED: errno.EACCES,
    grpc.StatusCode.UNAVAILABLE: errno.ECONNREFUSED,
    grpc.StatusCode.DEADLINE_EXCEEDED: errno.ETIMEDOUT,
}


class ServerBlobs:
    """A `BlobStore`, whose errors have the grpc.RpcError as their cause. `options` are those of each call."""

    def __init__(self, method_of: MethodOf, **options: Any) -> None:
        self._method_of = method_of
        self._options = options

    def write(self, key: str, chunks: Iterable[bytes], name: Callable[[], BlobName]) -> None:
        """See `BlobStore`. The last chunk ends the upload, so a small file takes one call."""
        from littlehorse._connection.admin.blobs_pb2 import PutBlobRequest  # most programs need no such messages
        from littlehorse._connection.rpc_table import RPC

        last = PutBlobRequest(key=key)

        def all_but_last() -> Iterator[PutBlobRequest]:
            nonlocal last
            for number, data in enumerate(chunks):
                if number:
                    yield last
                last = PutBlobRequest(key=key, chunk={"number": number, "data": data})
            last.content.size, last.content.sha256 = name().size, name().sha256

        with _as_os_errors():
            for _ in call_in_order(self._method_of, RPC.PutBlob, all_but_last(), **self._options):
                pass
            next(call_in_order(self._method_of, RPC.PutBlob, [last], **self._options))

    def read(self, name: BlobName, first: int) -> Iterator[bytes]:
        """See `BlobStore`."""
        from littlehorse._connection.admin.blobs_pb2 import GetBlobChunkRequest
        from littlehorse._connection.rpc_table import RPC

        numbers = range(first, -(-name.size // CHUNK_BYTES))
        requests = (GetBlobChunkRequest(name=str(name), number=number) for number in numbers)
        with _as_os_errors():
            for chunk in call_in_order(self._method_of, RPC.GetBlobChunk, requests, **self._options):
                yield chunk.data


class ConfiguredBlobs(ServerBlobs):
    """The blobs on the servers of a config."""

    def __init__(self, config: LHConfig) -> None:
        def method_of(rpc: Rpc[Any, Any]) -> Any:
            from littlehorse._connection.admin.client import rpc_on

            return rpc_on(config.channel(name="files"), rpc)

        super().__init__(method_of)
        self._config = config

    def __reduce__(self) -> tuple[Callable[..., ConfiguredBlobs], tuple[object, ...]]:
        """Lets a task in another process use the servers of its worker."""
        return _with_settings, (tuple(self._config._settings.items()),)


@functools.cache
def _with_settings(settings: tuple[tuple[str, str], ...]) -> ConfiguredBlobs:
    config = LHConfig()
    config.load(dict(settings))
    return ConfiguredBlobs(config)


@contextlib.contextmanager
def as_rpc_errors() -> Iterator[None]:
    """Raises the grpc.RpcError behind an error of `ServerBlobs`. Any other OSError stays as it is."""
    try:
        yield
    except OSError as error:
        if isinstance(error.__cause__, grpc.RpcError):
            raise error.__cause__ from None
        raise


@contextlib.contextmanager
def _as_os_errors() -> Iterator[None]:
    try:
        yield
    except grpc.RpcError as error:
        raise OSError(_ERROR_NUMBERS.get(error.code(), errno.EIO), error.details()) from error
