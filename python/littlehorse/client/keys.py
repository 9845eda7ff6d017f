"""Converts the keys that callers give to the ids of runs, events and user tasks."""

from __future__ import annotations

import os
import time
import uuid

from littlehorse._text.keys import LONGEST_KEPT, Key, id_of_key, key_text
from littlehorse._text.run_ids import run_id_of
from littlehorse.model.object_id_pb2 import UserTaskRunId

__all__ = ["LONGEST_KEPT", "Key", "id_of_event", "id_of_key", "key_text", "new_id", "new_run_id", "user_task_id_of"]


def new_id(key: Key | None) -> str:
    """Returns the id for a key, and a random one for None."""
    return uuid.uuid4().hex if key is None else id_of_key(key)


def new_run_id(key: Key | None = None) -> str:
    """Returns the id for a key, and for None a UUIDv7 as the server generates it (09/E-5000).

    The store sorts runs by their ids. With random ids, it would keep rewriting its old files.
    """
    if key is not None:
        return id_of_key(key)
    milliseconds, nanoseconds = divmod(max(time.time_ns(), 0), 1_000_000)
    fraction = nanoseconds * 4_096 // 1_000_000  # RFC 9562, section 6.2, method 3
    time_and_version = milliseconds << 16 | 7 << 12 | fraction
    variant_and_random = 0b10 << 62 | int.from_bytes(os.urandom(8)) >> 2
    return (time_and_version << 64 | variant_and_random).to_bytes(16).hex()


def id_of_event(event_id: Key | None) -> str | None:
    """Returns the id that the server gets for an `event_id`. Raises ValueError for an empty one."""
    if event_id == "":
        raise ValueError("event_id is empty: give a string that identifies the event, or None for a new one each time")
    return None if event_id is None else id_of_key(event_id)


def user_task_id_of(text: str) -> UserTaskRunId:
    """Parses the text of `UserTask.id`."""
    run, _, guid = text.partition("/")
    return UserTaskRunId(wf_run_id=run_id_of(run), user_task_guid=guid)
