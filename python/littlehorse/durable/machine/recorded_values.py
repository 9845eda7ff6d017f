"""Records the clock readings and random values that a workflow draws, so that a replay gets them again (03/E-3005).

Otherwise the replay of `pay(uuid4())` would be another payment. Each value is recorded as a line of JSON: the NodeRun
whose outcome the workflow was reacting to, the kind of the value, and the value.
"""

from __future__ import annotations

import inspect
import json
import os
import random
import threading
import uuid
from collections.abc import Iterator
from types import ModuleType
from typing import Any, NamedTuple, Protocol, TypeVar

from littlehorse.durable.machine.scope import scope

Number = TypeVar("Number", int, float)

TIME = "time"

_DRAWS_MAX = 10_000
"""Maximum number of values that one activation records. A replay notices if later values are missing."""


class Player(Protocol):
    """Replays the activations of a thread."""

    def draw(self, kind: str, fresh: Number) -> Number:
        """Returns the value that the workflow gets in place of a fresh one."""

    def on_reacted(self) -> None:
        """Reports that the workflow has reacted to the outcomes of an activation. Its scope still exists."""


class _Playing(threading.local):
    player: Player | None = None


playing = _Playing()


def drawn[Number: (int, float)](kind: str, value: Number) -> Number:
    """Records a fresh clock reading or random value, and returns it. A replay gets the originally recorded value."""
    if not scope.now:  # outside an activation
        return value
    if playing.player is not None:
        value = playing.player.draw(kind, value)
    if scope.recorded_values is None:
        scope.recorded_values = []
    if len(scope.recorded_values) < _DRAWS_MAX:
        outcome = scope.outcome
        # -1 is no thread's number, and stands for a value that was drawn outside any reaction to an outcome.
        place = "-1,0" if outcome is None else f"{outcome.thread_run_number},{outcome.position}"
        scope.recorded_values.append(f'[{place},"{kind}",{value!r}]\n')
    return value


class RecordedValue(NamedTuple):
    """One line of the recorded values."""

    node_run: tuple[int, int]
    """Its thread and position."""
    kind: str
    value: float


def read_recorded_values(recorded_values: bytes) -> Iterator[RecordedValue]:
    """Parses the lines."""
    for thread, position, kind, value in map(json.loads, recorded_values.splitlines()):
        yield RecordedValue((thread, position), kind, value)


_BITS_MAX = 4_096
"""Size of the largest random number that is recorded. Python refuses to print much longer ones."""


class _RecordedRandom(random.Random):
    """Takes its numbers from the generator of the module `random`."""

    def random(self) -> float:
        return drawn("random", random.random())

    def getrandbits(self, count: int, /) -> int:
        bits = random.getrandbits(count)
        return bits if count > _BITS_MAX else drawn(f"bits{count}", bits)


_RANDOM = _RecordedRandom()

_FUNCTIONS = {
    id(function): getattr(_RANDOM, name)
    for name in set(random.__all__) - {"seed", "getstate", "setstate", "gauss"}  # these depend on the generator's state
    if inspect.isroutine(function := getattr(random, name))
}
"""The recording wrappers for the functions of `random`, by the ids of the original functions."""


class _RandomModule(ModuleType):
    def __getattr__(self, name: str) -> Any:
        return with_recording(getattr(random, name))


_RANDOM_MODULE = _RandomModule("random")


def with_recording(imported: object) -> object:
    """Returns a recording wrapper for the module `random` or one of its functions, and any other object unchanged."""
    return _RANDOM_MODULE if imported is random else _FUNCTIONS.get(id(imported), imported)


class _RecordedOs:
    """Stands for `os` in the module `uuid`."""

    def __getattr__(self, name: str) -> Any:
        return getattr(os, name)

    def urandom(self, size: int) -> bytes:
        data = os.urandom(size)
        return drawn(f"uuid{size}", int.from_bytes(data)).to_bytes(size) if scope.now else data


def record_uuids() -> None:
    """Patches the module `uuid` to record its random bytes, because most UUIDs come from code that is not frozen."""
    if vars(uuid).get("os") is os:
        vars(uuid)["os"] = _RecordedOs()
