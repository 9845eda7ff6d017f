"""Keeps the entries of a `TranscriptChannel`, to which a checkpoint has only a pointer.

LangGraph's own saver checks and reads them. The journal has what that saver was given, so that each pass can fill a new
one. Before release 4.4 of `langgraph-checkpoint`, no checkpoint has a transcript.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import empty_checkpoint
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.checkpoint.serde import types

_WRITE: Any = getattr(types, "_TranscriptWrite", ())
_POINTER: Any = getattr(types, "_TranscriptRef", ())

Writes = Mapping[str, Mapping[str, Any]]
"""What a checkpoint adds to the transcript of each channel, as data that LangGraph can serialize."""


def writes_in(values: Mapping[str, Any]) -> Writes:
    """Returns the writes for the channels of a checkpoint. A bare pointer is a write without entries."""
    writes = {name: _WRITE(it.transcript_id, it.head, it.head) for name, it in values.items() if is_pointer(it)}
    writes |= {name: it for name, it in values.items() if isinstance(it, _WRITE)}
    return {
        name: write._asdict() | {"entries": [[it.seq, it.message_id, it.value] for it in write.entries]}
        for name, write in writes.items()
    }


def pointers_after(writes: Writes) -> dict[str, object]:
    """Returns what a stored checkpoint has in the place of these writes."""
    return {name: _POINTER(write["transcript_id"], write["head"]) for name, write in writes.items()}


def is_pointer(value: object) -> bool:
    """Returns whether the value of a channel stands for a transcript."""
    return isinstance(value, _POINTER)


class Transcripts:
    """The transcripts of one run."""

    def __init__(self) -> None:
        self._saver = InMemorySaver()

    def add(self, namespace: str, parent: str | None, id: str, writes: Writes) -> None:
        """Applies the writes of a checkpoint. Raises TranscriptConflictError, after which LangGraph forks."""
        checkpoint = empty_checkpoint()
        checkpoint["id"], checkpoint["channel_versions"] = id, dict.fromkeys(writes, id)
        for name, write in writes.items():
            entries = [types._TranscriptEntry(*each) for each in write["entries"]]
            checkpoint["channel_values"][name] = _WRITE(**{**write, "entries": entries})
        self._saver.put(_config_of(namespace, parent), checkpoint, {}, checkpoint["channel_versions"])

    def read(self, namespace: str, pointer: Any) -> Any:
        """Returns a transcript up to a pointer."""
        return self._saver.get_transcript(config=_config_of(namespace, None), ref=pointer)


def _config_of(namespace: str, id: str | None) -> RunnableConfig:
    return {"configurable": {"thread_id": "", "checkpoint_ns": namespace, "checkpoint_id": id}}
