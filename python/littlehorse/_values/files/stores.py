"""Finds the store of a blob: the server from which this program has got its name, or else that of the running task."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator
from contextvars import ContextVar
from typing import Protocol

from littlehorse._values.files.name import PATTERN, PREFIX, BlobName
from littlehorse.model.type_definition_pb2 import VariableValue

CHUNK_BYTES = 256 << 10
"""Size of every chunk of a blob but the last."""
_SOURCES_MAX = 100_000
"""Number of blobs whose store a client remembers. An older file must be read from its run again."""


class BlobStore(Protocol):
    """A place with blobs. Both methods block, and raise OSError."""

    def write(self, key: str, chunks: Iterable[bytes], name: Callable[[], BlobName]) -> None:
        """Stores the chunks of a new blob. `name` is known after the last one."""

    def read(self, name: BlobName, first: int) -> Iterator[bytes]:
        """Yields the chunks from the one with this number."""


current_store: ContextVar[BlobStore | None] = ContextVar("littlehorse_blob_store", default=None)
"""The store of the running worker, or of a test's world."""

_sources: dict[str, BlobStore] = {}
_sources_lock = threading.Lock()


def remember_source(key: str, store: BlobStore) -> None:
    """Notes the store of a blob that has reached this program outside a task."""
    with _sources_lock:
        _sources.pop(key, None)
        _sources[key] = store
        if len(_sources) > _SOURCES_MAX:
            del _sources[next(iter(_sources))]


def forget_sources(store: BlobStore) -> None:
    """Forgets the blobs of a store that has ended."""
    with _sources_lock:
        for key in [key for key, source in _sources.items() if source is store]:
            del _sources[key]


def keys_in(value: VariableValue) -> list[str]:
    """Returns the keys of the blobs that a value names."""
    is_container = value.WhichOneof("value") in ("array", "map")
    text = value.json_obj or value.json_arr or value.str  # a form stores the JSON of a field as a text
    text = value.SerializeToString().decode("latin-1") if is_container else text
    return [found[3] for found in PATTERN.finditer(text)] if PREFIX in text else []


def store_of(name: BlobName) -> BlobStore:
    """Returns the store of a blob. Raises RuntimeError if there is none."""
    store = _sources.get(name.key) or current_store.get()
    if store is None:
        raise RuntimeError(
            "The server of this file is unknown here: read it in a task, or get it from a client of this process. "
            "A thread that a task starts needs the task's context, which asyncio.to_thread and copy_context() pass on"
        )
    return store
