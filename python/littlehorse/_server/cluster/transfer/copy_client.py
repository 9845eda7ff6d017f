"""Fetches a copy of the metadata from another server of the cluster in chunks; copy_provider.py is the other side."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path
from types import TracebackType

import grpc
import zstandard

from littlehorse._connection.admin.admin_pb2 import CopyForMemberRequest, CopyForMemberResponse, PieceOfCopyRequest
from littlehorse._connection.admin.client import AdminClient
from littlehorse._connection.rpc import Rpc
from littlehorse._connection.rpc_table import RPC
from littlehorse._server.errors import StartError
from littlehorse._server.storage.data_copy import FREE_SPACE_MIN_BYTES
from littlehorse.config import GRPC_RESOURCE_EXHAUSTED_RETRY, LHConfig
from littlehorse.shard.durable import sync, sync_file
from littlehorse.shard.store_errors import StoreDamaged
from littlehorse.shard.table_check import verify_table

RESPONSE_TIMEOUT = 120.0
"""Copying a long log takes some seconds, and a new server first has to become a member of the group."""


class CopyInterrupted(StartError):
    """The server that sends a copy has stopped or is damaged, or its cluster has no leader at the moment."""


class CopySource:
    """The server from which data are copied. Use it as a context manager; raises StartError."""

    def __init__(self, address: str, *, is_awaited: bool = True, timeout: float = RESPONSE_TIMEOUT) -> None:
        """`is_awaited`: wait while the server sends a copy elsewhere. `timeout`: seconds for each call."""
        self.address = address
        self._timeout = timeout
        # Connects with the certificates and tokens of the LHC_ settings, like every client.
        config = LHConfig()
        config.load({GRPC_RESOURCE_EXHAUSTED_RETRY: str(is_awaited)})
        self._channel: grpc.Channel = config.establish_channel(server=address)
        self._admin = AdminClient(self._channel)

    def __enter__(self) -> CopySource:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._channel.close()

    def call[Request, Response](self, rpc: Rpc[Request, Response], request: Request) -> Response:
        """Calls an administrative RPC; returns its response."""
        try:
            return self._admin.call(rpc, request, self._timeout)
        except grpc.RpcError as error:
            raise self._as_start_error(error) from error

    def wait_reachable(self, seconds: float) -> bool:
        """Waits until the server is reachable; returns False after a timeout."""
        try:
            grpc.channel_ready_future(self._channel).result(timeout=seconds)
        except grpc.FutureTimeoutError:
            return False
        return True

    def _as_start_error(self, error: grpc.RpcError) -> StartError:
        code, details = error.code(), (error.details() or "").rstrip(".")
        match code:
            case grpc.StatusCode.UNIMPLEMENTED | grpc.StatusCode.UNKNOWN:
                text = (
                    f"{self.address} is not a server that others can join ({details}): perhaps it has an older version."
                )
            case grpc.StatusCode.PERMISSION_DENIED | grpc.StatusCode.UNAUTHENTICATED:
                text = (
                    f"{self.address} gives its data only to clients with all rights ({details}): set the LHC_ settings "
                    "of such a client for this server."
                )
            case grpc.StatusCode.UNAVAILABLE:
                return CopyInterrupted(
                    f"The connection to {self.address} broke ({details}): the next attempt will restart the copy."
                )
            case _:
                text = f"{self.address} refused this server: {details}."
        return StartError(text)


def fetch(source: CopySource, server: int, copy: Path, check_cancelled: Callable[[], None], *, with_log: bool) -> int:
    """Updates the files of `copy` to those that the source has now prepared for `server`; returns the bytes copied.

    `check_cancelled` is called between chunks and may raise. Raises StartError, OSError.
    """
    response: CopyForMemberResponse = source.call(
        RPC.CopyForMember, CopyForMemberRequest(server=server, with_log=with_log)
    )
    files = dict(response.files)
    for old in [path for path in copy.rglob("*") if path.is_file()]:
        # Tables are immutable, and their names are unique within a store.
        if old.suffix != ".sst" or files.get(old.relative_to(copy).as_posix()) != old.stat().st_size:
            old.unlink()
    missing = {name: size for name, size in files.items() if not (copy / name).exists()}
    needed, free = sum(missing.values()), shutil.disk_usage(copy).free
    if free < needed + FREE_SPACE_MIN_BYTES:
        raise StartError(
            f"The data of {source.address} need {needed >> 20} MiB, and {FREE_SPACE_MIN_BYTES >> 20} MiB must stay "
            f"free, but the disk under {copy.parent} has only {free >> 20} MiB."
        )
    for name, size in missing.items():
        path = copy / name
        if not path.resolve().is_relative_to(copy.resolve()):
            raise StartError(f"{source.address} named a file outside the data directory: {name!r}.")
        path.parent.mkdir(parents=True, exist_ok=True)
        _fetch_file(source, server, name, path, size, check_cancelled)
    for folder in {path.parent for path in copy.rglob("*")} | {copy}:
        sync(folder)
    return needed


def _fetch_file(
    source: CopySource, server: int, name: str, path: Path, size: int, check_cancelled: Callable[[], None]
) -> None:
    with path.open("xb", buffering=0) as file:
        while (offset := file.tell()) < size:
            check_cancelled()
            try:
                piece = source.call(RPC.PieceOfCopy, PieceOfCopyRequest(server=server, name=name, offset=offset))
            except StartError as error:
                # The source has announced the file but may have lost it in a restart, so a new attempt can succeed.
                raise CopyInterrupted(str(error)) from error
            try:
                chunk = zstandard.ZstdDecompressor().decompress(piece.value)
            except zstandard.ZstdError as error:
                raise StartError(f"{name} was damaged on the way from {source.address}: fetch it again.") from error
            if not chunk:
                raise StartError(f"{source.address} sent less of {name} than it announced: fetch it again.")
            file.write(chunk)
        sync_file(file.fileno())
    try:
        verify_table(path)
    except StoreDamaged as error:
        raise CopyInterrupted(f"{source.address} sent a damaged {name}, which was not used.") from error
