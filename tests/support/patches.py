"""Replaces functions that the whole process shares, such as `time.sleep` or a method of a class, for one thread.

The dashboards, workers and channels of earlier tests keep threads in the process. With a plain patch, a test would
count their calls too, and they would see its frozen clock or its injected errors.
"""

import threading
from collections.abc import Callable
from typing import Any

import pytest


def patch_in_this_thread(
    monkeypatch: pytest.MonkeyPatch, owner: object, name: str, replacement: Callable[..., Any]
) -> None:
    """Replaces a function of a module, or a method of a class, until the test ends. Other threads get the original."""
    original = getattr(owner, name)
    thread_id = threading.get_ident()

    def call_by_thread(*arguments: Any, **options: Any) -> Any:
        function = replacement if threading.get_ident() == thread_id else original
        return function(*arguments, **options)

    monkeypatch.setattr(owner, name, call_by_thread)
