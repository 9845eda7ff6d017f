"""Erased data leaves the files of every server soon."""

from __future__ import annotations

import pytest

from littlehorse._server.errors import Code, RpcError
from littlehorse._server.jobs.erased_data import (
    DELAY_SECONDS,
    INCOMPLETE,
    PAUSE_SECONDS,
    SPACE_SECONDS,
    SWEEP_MS,
    ErasedDataRemover,
)
from littlehorse._server.monitoring.metric_samples import Sample


class Files:
    """An engine whose disk has little space at first, and whose log is in use."""

    def __init__(self) -> None:
        self.erasures = 0
        self.steps: list[str] = []
        self.log_is_in_use = True
        self.disk_space = 1.0
        self.now_ms = 0

    def wall_ms(self) -> int:
        return self.now_ms

    def applied_erasures(self) -> int:
        return self.erasures

    def metrics(self) -> list[Sample]:
        return [("lh_disk_space", [], self.disk_space)]

    def flush(self, shard: int) -> None:
        self.steps.append(f"flush {shard}")

    def expire_log(self, _timeout_ms: int) -> None:
        if self.log_is_in_use:
            raise RpcError(Code.DEADLINE_EXCEEDED, "a backup reads the log")
        self.steps.append("log")


class Tables:
    """A store that is compacted in parts, from these keys on."""

    def __init__(self, files: Files, *keys: bytes) -> None:
        self._files = files
        self.is_copy = False
        self._next = dict(zip(keys, (*keys[1:], None), strict=True))

    def remove_deleted(self, start: bytes) -> bytes | None:
        self._files.steps.append(f"store from {start.decode()!r}")
        self.is_copy &= self._next[start] is not None
        return self._next[start]

    def has_copied_erased_data(self) -> bool:
        return self.is_copy


def test_stores_are_compacted_before_the_log() -> None:
    """The log has the erasures, which count again after a restart. If it is in use, only this step is repeated."""
    files = Files()
    stores = [Tables(files, b"", b"k"), Tables(files, b"")]
    remover = ErasedDataRemover(files, lambda: 2, lambda: stores)
    assert remover.step() is None
    files.erasures = 1
    assert [remover.step() for _ in range(2)] == [DELAY_SECONDS, SPACE_SECONDS]
    assert remover.problems == [f"{INCOMPLETE}: the disk has too little space to compact them"]
    files.disk_space = 0.0
    assert [remover.step() for _ in range(3)] == [0.0, 0.0, 0.0]
    files.erasures = 2
    with pytest.raises(RpcError):
        remover.step()
    assert remover.problems == [f"{INCOMPLETE}: a backup reads the log"]
    files.log_is_in_use = False
    assert (remover.step(), remover.problems) == (PAUSE_SECONDS, [])
    assert files.steps == ["flush 0", "flush 1", "store from ''", "store from 'k'", "store from ''", "log"]
    assert remover.step() == DELAY_SECONDS, "another erasure came after the flush"


def test_deleted_data_is_swept_once_in_each_interval() -> None:
    """07/E-8152. A sweep does not delay the next erasure."""
    files = Files()
    files.disk_space, files.log_is_in_use = 0.0, False
    stores = [Tables(files, b"")]
    remover = ErasedDataRemover(files, lambda: 1, lambda: stores, sweep_offset_ms=5)
    files.now_ms = SWEEP_MS - 6
    assert remover.step() is None
    files.now_ms += 1
    assert [remover.step() for _ in range(4)] == [DELAY_SECONDS, 0.0, 0.0, None]
    assert files.steps == ["flush 0", "store from ''", "log"]


def test_no_store_is_skipped_when_a_replica_leaves() -> None:
    """The pass does not depend on the position of a store among the others."""
    files = Files()
    files.erasures, files.disk_space, files.log_is_in_use = 1, 0.0, False
    stores = [Tables(files, b""), Tables(files, b"", b"second")]
    remover = ErasedDataRemover(files, lambda: 0, lambda: stores)
    assert [remover.step() for _ in range(2)] == [DELAY_SECONDS, 0.0]
    del stores[0]
    assert [remover.step() for _ in range(3)] == [0.0, 0.0, PAUSE_SECONDS]
    assert files.steps == ["store from ''", "store from ''", "store from 'second'", "log"]


def test_a_copy_with_erased_data_is_compacted_alone() -> None:
    """07/T-10: this server has applied no erasure, so its other stores and its log stay as they are."""
    files = Files()
    files.disk_space = 0.0
    stores = [Tables(files, b"", b"other"), Tables(files, b"", b"copy")]
    stores[1].is_copy = True
    remover = ErasedDataRemover(files, lambda: 2, lambda: stores)
    assert [remover.step() for _ in range(5)] == [DELAY_SECONDS, 0.0, 0.0, 0.0, None]
    assert files.steps == ["store from ''", "store from 'copy'"]
