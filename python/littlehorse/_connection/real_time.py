"""Keeps deadlines on the real clocks while a test fakes the time with freezegun or time-machine (09/E-3262).

gRPC adds a timeout to `time.time()`, and compares the sum with the real clock, so that every call from a date in the
past would time out at once. freezegun also stops `time.monotonic()`. Both libraries change the module `time` for the
whole process, so the modules that wait for the server get a stand-in for it. The program's own code is not affected.
"""

from __future__ import annotations

import sys
import time
from typing import Any

_WAITING_PACKAGES = (
    "grpc.",
    "littlehorse.client",
    "littlehorse._connection.",
    "littlehorse.durable.serving.",
    "littlehorse.outbox.",
    "littlehorse.testing.",
    "littlehorse.worker.",
)


class _RealTime:
    """The module `time` with its real clocks."""

    def __getattr__(self, name: str) -> Any:
        value = getattr(time, name)
        if getattr(value, "__module__", None) == "freezegun.api":
            return getattr(sys.modules["freezegun.api"], f"real_{name}")
        escape_hatch = getattr(sys.modules.get("time_machine"), "escape_hatch", None)
        if escape_hatch is not None and escape_hatch.is_travelling():
            return getattr(escape_hatch.time, name, value)
        return value


_real_time = _RealTime()


def monotonic() -> float:
    """Returns the real `time.monotonic()`."""
    return float(_real_time.monotonic())


def protect_deadlines() -> None:
    """Gives the waiting modules the real clocks, if the process has imported a library that fakes them.

    Call it after opening a channel, because gRPC imports some of its modules only then.
    """
    if "freezegun" not in sys.modules and "time_machine" not in sys.modules:
        return
    for name, module in sys.modules.copy().items():
        if name.startswith(_WAITING_PACKAGES) and name != __name__ and vars(module).get("time") is time:
            vars(module)["time"] = _real_time
