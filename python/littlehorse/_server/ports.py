"""Interfaces that Python implements for the extension: stores, cold handlers, listeners, identity providers."""

from pathlib import Path
from typing import Any, NamedTuple, Protocol, TypedDict


class Store(Protocol):
    """Ordered map of one shard with atomic batches; called from Rust threads, with one writer at a time."""

    path: Path
    """Directory of its files."""

    def get_many(self, keys: list[bytes], /) -> list[bytes | None]:
        """Returns the values of these keys, in order."""

    def scan(self, start: bytes, end: bytes, limit: int, /) -> list[tuple[bytes, bytes]]:
        """Returns the first entries with start <= key < end, ascending: at most `limit`, and some MiB.

        Only an empty list means that there are no more.
        """

    def new_batch(self, set_bytes: int, /) -> Any:
        """Creates an empty batch of `set_bytes` bytes; the extension calls its `put(key, value)` and `delete(key)`.

        Keys ascend. BlockingIOError: the store is busy, retry a little later.
        """

    def write(self, batch: Any, /) -> None:
        """Writes the batch atomically, without RocksDB's own log. BlockingIOError: retry a little later with a new
        batch."""

    def persist(self) -> None:
        """Makes all previous writes durable (an explicit RocksDB flush)."""


class ColdHandler(Protocol):
    """Handles the infrequent RPCs: those of deployments, searches and administration."""

    def __call__(self, rpc: str, request: bytes, tenant: str, principal: str, profile: bytes, /) -> bytes:
        """Handles the RPC `rpc` (e.g. "PutTaskDef") on a thread for cold handlers and returns the serialized response.

        `profile`: the serialized CallerProfile.
        Raises `littlehorse._server.errors.RpcError(code, message)` for an error status; any other exception is a bug.
        """

    def handle_server_call(self, rpc: str, request: bytes, /) -> bytes:
        """Handles the call of another server of the cluster, on a thread for such calls. Errors as above."""


class TokenOwner(NamedTuple):
    """What a valid token proves."""

    name: str
    """Name of the person, or client id of the program."""
    expires_at: int
    """In s since the epoch."""
    groups: list[str]
    """Groups and roles, ascending."""
    display_name: str
    has_omitted_groups: bool
    issuer: str = ""
    subject: str = ""
    """With the issuer, it identifies the account under all its names. Either is empty if the token lacks it."""
    email: str = ""


class IdentityProvider(Protocol):
    """Identifies the owner of a bearer token."""

    def __call__(self, token: str, /) -> TokenOwner:
        """Returns the owner. Called on a thread of its own.

        Raises `littlehorse._server.errors.RpcError`: UNAUTHENTICATED if the token is not valid.
        """


class AuditRecord(TypedDict):
    """Audit event of one call, or of `times` rejections that are the same."""

    time_ms: int
    times: int
    rpc: str
    """Empty for a rejected connection."""
    tenant: str
    principal: str
    """Empty if the call was rejected before authentication."""
    identity: str | None
    """Name in the certificate, or owner of the token."""
    address: str
    code: int
    """Number of the gRPC status."""
    reason: str
    request: bytes
    """Serialized, without its large fields; empty if the request was rejected before it was read."""
