"""Reads and changes metadata with compare-and-write (02/G-2, G-3).

A handler evaluates its request against the stored metadata and returns a `MetadataChange`. If another writer has
changed the same entries meanwhile, the handler evaluates again.

A write has two stages: the metadata group stores it, and then *delivers* it to every run shard. `change` and `write`
usually wait for both. A stopped shard would then block them, so a caller may pass `is_delivered`, which returns True
once the delivery has gone far enough. The methods that end in `_unread` are for entries that no run shard reads.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from enum import IntEnum
from typing import TypeVar

from google.protobuf.empty_pb2 import Empty

from littlehorse._server.engine_port import EnginePort, KeyLayout
from littlehorse._server.errors import Code, RpcError, invalid

Response = TypeVar("Response")

# Each lost race means that another writer won, so this many in a row need extreme contention on one name.
EVALUATIONS_MAX = 64
# 02/G-6: a write that takes longer ends with DEADLINE_EXCEEDED.
WRITE_TIMEOUT_MS = 60_000
# A write that need not reach every run shard waits this long at a time, which suffices unless one has stopped.
SHARDS_TIMEOUT_MS = 250
# Maximum length of new names, in bytes: that of ids of runs (`NAME_BYTES_MAX` in rust/lh_machine/src/check/name.rs).
NAME_BYTES_MAX = 4096
# Entries fetched from the extension at once: few at first, because most pages need few.
SCAN_CHUNK_MIN = 32
SCAN_CHUNK = 256
_SIMPLE_NAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")


class Kind(IntEnum):
    """Kinds of metadata; the numbers are those of `MetaKind` in rust/lh_machine/src/key.rs."""

    TASK_DEF = 1
    WF_SPEC = 2
    STRUCT_DEF = 3
    EXTERNAL_EVENT_DEF = 4
    WORKFLOW_EVENT_DEF = 5
    USER_TASK_DEF = 6
    TENANT = 7
    PRINCIPAL = 8
    QUOTA = 9
    SERVER = 10
    BULK_JOB = 11
    MIGRATION_PLAN = 12
    REPAIR = 13
    WEBHOOK = 14
    ACKNOWLEDGEMENT = 15
    REPAIR_RESULTS = 16
    PLACEMENT = 17
    LIMIT = 18
    NOTIFICATION_CHANNEL = 19
    SAVED_VIEW = 21
    SLOT_TABLE = 20
    ARCHIVE = 22
    WF_SPEC_SOURCE = 23
    WF_SPEC_CODE = 24
    TASK_DEF_SCHEMA = 25
    OWNERSHIP = 26
    APPLICATION = 27
    RELEASE = 28
    PERSON = 40
    ABSENCE = 41
    SIGN_IN = 42
    MAILBOX = 43
    ERASURE = 44
    INDEX_KEY = 45

    @property
    def version_numbers(self) -> int:
        """Number of version numbers that follow the name."""
        if self in (Kind.WF_SPEC, Kind.WF_SPEC_SOURCE, Kind.WF_SPEC_CODE):
            return 2
        return {Kind.STRUCT_DEF: 1, Kind.USER_TASK_DEF: 1, Kind.REPAIR_RESULTS: 1}.get(self, 0)


# Tenants, principals and servers belong to no tenant (08/T-7).
CLUSTER_SCOPE = ""


@dataclass(frozen=True, slots=True)
class StoredDefinition:
    """A stored definition: name, version numbers (major first), `version` for compare-and-write, message."""

    key: bytes
    name: str
    numbers: tuple[int, ...]
    version: int
    value: bytes


@dataclass(slots=True)
class MetadataChange[Response]:
    """Decision of a handler: the response, and the writes that it requires (none if `writes` is empty).

    A write with the value None deletes its key. `expects` has the version that each key must still have, where 0 means
    that the key must not exist. `is_stale` means that the metadata changed during the evaluation, which is repeated.
    """

    response: Response
    writes: list[tuple[bytes, bytes | None]] = field(default_factory=list)
    expects: dict[bytes, int] = field(default_factory=dict)
    is_stale: bool = False

    def put(self, key: bytes, value: bytes, seen: StoredDefinition | None) -> None:
        """Writes this entry, provided that it has not changed since it was `seen`."""
        self.writes.append((key, value))
        self.expects.setdefault(key, seen.version if seen else 0)

    def delete(self, seen: StoredDefinition) -> None:
        """Deletes this entry, provided that it has not changed since it was `seen`."""
        self.writes.append((seen.key, None))
        self.expects.setdefault(seen.key, seen.version)


def required(stored: StoredDefinition | None, absent: RpcError) -> StoredDefinition:
    """Returns the entry that a lookup has found. Raises `absent` if there is none."""
    if stored is None:
        raise absent
    return stored


def deletion(stored: StoredDefinition) -> MetadataChange[Empty]:
    """Returns the change that deletes an entry."""
    change = MetadataChange(Empty())
    change.delete(stored)
    return change


def check_name(name: str, noun: str) -> None:
    """Raises INVALID_ARGUMENT unless the name can be that of a webhook or a notification channel."""
    if not _SIMPLE_NAME.fullmatch(name):
        raise invalid(
            f"{name[:100]!r} is not a valid name of a {noun}: use lower-case letters, digits and hyphens, at most 63."
        )


class Definitions:
    """Metadata of all tenants. Reads are linearizable: they see every acknowledged write (02/G-4)."""

    def __init__(self, engine: EnginePort, keys: KeyLayout) -> None:
        self._engine = engine
        self._keys = keys

    def key(self, kind: Kind, tenant: str, name: str, *numbers: int) -> bytes:
        """Returns the key of one definition."""
        return self._keys.meta_key(kind, tenant, name, list(numbers))

    def prefix(self, kind: Kind, tenant: str) -> bytes:
        """Returns the common prefix of a tenant's keys of one kind."""
        return self._keys.meta_prefix(kind, tenant, None)

    def get(self, kind: Kind, tenant: str, name: str, *numbers: int) -> StoredDefinition | None:
        """Returns one definition by its exact version numbers, or None."""
        if any(number < 0 for number in numbers):
            return None
        key = self.key(kind, tenant, name, *numbers)
        entry = self._engine.meta_get(key)
        return None if entry is None else StoredDefinition(key, name, numbers, *entry)

    def versions(self, kind: Kind, tenant: str, name: str) -> list[StoredDefinition]:
        """Returns all versions of one name, ascending."""
        return list(self._scan(kind, self._keys.meta_prefix(kind, tenant, name)))

    def latest(self, kind: Kind, tenant: str, name: str, major: int | None = None) -> StoredDefinition | None:
        """Returns the highest version of a name (within `major`, if given), or None."""
        found = [stored for stored in self.versions(kind, tenant, name) if major in (None, *stored.numbers[:1])]
        return found[-1] if found else None

    def all(self, kind: Kind, tenant: str) -> Iterator[StoredDefinition]:
        """Yields every definition of a kind in a tenant, in the order of keys (names compared without their
        versions)."""
        return self._scan(kind, self._keys.meta_prefix(kind, tenant, None))

    def in_all_tenants(self, kind: Kind) -> Iterator[tuple[str, StoredDefinition]]:
        """Yields every definition of a kind with its tenant."""
        for stored in self._scan(kind, bytes([kind])):
            yield self._keys.parse_meta_key(stored.key, kind.version_numbers).tenant, stored

    def scan(
        self, kind: Kind, tenant: str, name: str, numbers: tuple[int, ...] = (), *, is_after: bool = False
    ) -> Iterator[StoredDefinition]:
        """Yields the definitions of a kind in the order of keys, from this name and version on; reads them on demand.

        With `is_after`, it begins after all versions of the name.
        """
        start = self._keys.meta_key(kind, tenant, name, list(numbers))
        # Version numbers are positive, so their first byte is less than 0xFF.
        return self._scan(kind, self.prefix(kind, tenant), start + b"\xff" if is_after else start)

    def change(
        self, evaluate: Callable[[], MetadataChange[Response]], is_delivered: Callable[[], bool] | None = None
    ) -> Response:
        """Evaluates and writes until no other writer interferes; returns the response of the successful evaluation.

        The wait for the run shards ends early if `is_delivered` returns True.

        Errors: whatever `evaluate` raises; INVALID_ARGUMENT if the name of a new entry is too long; UNAVAILABLE if
        other writers win again and again.
        """
        for _ in range(EVALUATIONS_MAX):
            change = evaluate()
            if change.is_stale:
                continue
            if not change.writes:
                # The entry may stem from a call whose client got no response, and may not have reached all run shards.
                self._await_delivery(is_delivered)
                return change.response
            self._require_short_names(change)
            if self.write(change, is_delivered):
                return change.response
        raise RpcError(Code.UNAVAILABLE, "Other clients keep changing this definition; try again.")

    def change_unread(self, evaluate: Callable[[], MetadataChange[Response]]) -> Response:
        """Like `change`, for entries that no run shard reads: a stopped shard delays it only briefly.

        Two callers that write the same values may both succeed.
        """
        return self.change(evaluate, lambda: True)

    def replace_unread(self, seen: StoredDefinition, value: bytes) -> None:
        """Replaces an entry that no run shard reads, unless it has changed since it was `seen`."""
        self.write(MetadataChange(None, [(seen.key, value)], {seen.key: seen.version}), is_delivered=lambda: True)

    def write(self, change: MetadataChange[Response], is_delivered: Callable[[], bool] | None = None) -> bool:
        """Writes a change once; returns False if an entry has changed since it was seen.

        It waits until all run shards have the change, or until `is_delivered` returns True.
        """
        expects = list(change.expects.items())
        if is_delivered is None:
            return self._engine.meta_write(expects, change.writes, WRITE_TIMEOUT_MS)
        # A timeout does not say which stage was slow, so the entries are then read back. If they are stored, only the
        # delivery is left to wait for. Otherwise the write is repeated with a longer timeout.
        timeout_ms, may_be_stored = SHARDS_TIMEOUT_MS, False
        try:
            while True:
                try:
                    is_written = self._engine.meta_write(expects, change.writes, timeout_ms)
                except RpcError as error:
                    if error.code != Code.DEADLINE_EXCEEDED:
                        raise
                    timeout_ms, may_be_stored = 2 * timeout_ms, True
                    if self._is_stored(change):
                        break
                    if timeout_ms > WRITE_TIMEOUT_MS:
                        raise
                    continue
                # An earlier attempt may have taken effect meanwhile. The expected versions prevent a second write.
                if is_written or not may_be_stored or not self._is_stored(change):
                    return is_written
                break
            self._await_delivery(is_delivered)
        except RpcError as error:
            # RESOURCE_EXHAUSTED tells clients that a call has had no effect and can be repeated. That may be untrue
            # here, so the status is replaced.
            if may_be_stored and error.code == Code.RESOURCE_EXHAUSTED:
                raise RpcError(
                    Code.UNAVAILABLE, "This server cannot confirm the change; it may still take effect."
                ) from error
            raise
        return True

    def _await_delivery(self, is_delivered: Callable[[], bool] | None) -> None:
        if is_delivered is None:
            self._engine.await_meta_delivery(WRITE_TIMEOUT_MS)
            return
        deadline = time.monotonic() + WRITE_TIMEOUT_MS / 1000
        while not is_delivered():
            try:
                self._engine.await_meta_delivery(SHARDS_TIMEOUT_MS)
                return
            except RpcError as error:
                if error.code != Code.DEADLINE_EXCEEDED or time.monotonic() >= deadline:
                    raise

    def _is_stored(self, change: MetadataChange[Response]) -> bool:
        # Of several writes of a key, the last one stays.
        return all((self._engine.meta_get(key) or (0, None))[1] == value for key, value in dict(change.writes).items())

    def _require_short_names(self, change: MetadataChange[Response]) -> None:
        for key, value in change.writes:
            if len(key) <= NAME_BYTES_MAX or value is None or change.expects.get(key) != 0 or key[0] == Kind.QUOTA:
                continue
            name = self._keys.parse_meta_key(key, Kind(key[0]).version_numbers).name
            if (length := len(name.encode())) > NAME_BYTES_MAX:
                raise invalid(f"The name {name[:40]}… has {length} bytes; it can have {NAME_BYTES_MAX}.")

    def _scan(self, kind: Kind, prefix: bytes, start: bytes = b"") -> Iterator[StoredDefinition]:
        chunk = SCAN_CHUNK_MIN
        while True:
            entries = self._engine.meta_scan(prefix, max(start, prefix), chunk)
            for entry in entries:
                parts = self._keys.parse_meta_key(entry.key, kind.version_numbers)
                yield StoredDefinition(entry.key, parts.name, parts.numbers, entry.version, entry.value)
            if len(entries) < chunk:
                return
            start = entries[-1].key + b"\0"
            chunk = min(chunk * 2, SCAN_CHUNK)
