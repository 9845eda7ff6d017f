"""Collects the ids of the objects that the activation in the current thread touches, for `tracking.py`.

Frozen code reports every value that it reads, hundreds of times per run, so the extension has these functions in Rust
(`lh_python/src/heap/recorder.rs`). The Python versions here are used where the extension is missing.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import TYPE_CHECKING, Any


class _Recording(threading.local):
    touched: set[int] | None = None
    """None while nothing is recorded."""
    changed: set[int]


_recording = _Recording()


def set_recording(is_recording: bool, /) -> None:
    """Forgets the recorded ids, and starts or stops the recording."""
    _recording.touched = set() if is_recording else None
    _recording.changed = set()


def recorded_ids() -> tuple[list[int], list[int]] | None:
    """Returns the ids of the touched and of the changed objects; None without a recording."""
    if _recording.touched is None:
        return None
    return list(_recording.touched), list(_recording.changed)


def touch[T](value: T, /) -> T:
    """Records that the workflow may change a value or any object that the value leads to. Returns the value."""
    if (touched := _recording.touched) is not None:
        touched.add(id(value))
    return value


def mark_changed[T](value: T, /) -> T:
    """Records that a value itself may change, but not the objects inside it. Returns the value."""
    if _recording.touched is not None:
        _recording.changed.add(id(value))
    return value


def while_recording[F: Callable[..., Any]](function: F, /) -> F:
    """Decorates a function so that it runs only during a recording, and otherwise just returns its first argument."""

    def call(value: Any, *details: Any) -> Any:
        return value if _recording.touched is None else function(value, *details)

    return call  # type: ignore[return-value]


if not TYPE_CHECKING:
    try:
        from littlehorse._core import WhileRecording as while_recording  # noqa: F401
        from littlehorse._core import mark_changed, recorded_ids, set_recording, touch  # noqa: F401
    except ImportError:
        pass  # the package without the server has no extension
