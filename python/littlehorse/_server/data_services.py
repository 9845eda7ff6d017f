"""What searches and moves of runs work with: the caller, the metadata, and the stores of the run shards."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from typing import Protocol

from littlehorse._connection.admin.admin_pb2 import CallerProfile
from littlehorse._server.definitions import Definitions
from littlehorse._server.engine_port import EnginePort, KeyLayout, RunStore
from littlehorse.shard.scan import View


@dataclass(frozen=True, slots=True)
class Call:
    """Caller of an RPC: the tenant and the resolved principal, both checked by the frontend (08/G-1)."""

    tenant: str
    principal: str
    profile: CallerProfile = field(default_factory=CallerProfile)
    # If only the on-call role allows the call: the workflows whose runs it may concern (08/E-5420).
    own_workflows: frozenset[str] | None = None

    def may_see(self, workflow: str) -> bool:
        """Returns whether the response may describe the runs of a workflow."""
        return self.own_workflows is None or workflow in self.own_workflows

    @property
    def principals(self) -> Sequence[str]:
        """Ids of the stored principals whose rights the caller has: `principal`, or those of its groups (08/P-12)."""
        return self.profile.principals or [self.principal]


def wall_clock_ms() -> int:
    """Returns the time in milliseconds since the epoch."""
    return time.time_ns() // 1_000_000


class StoppedShardFinder(Protocol):
    """Returns the run shards that have lost their majority; with `only_remote`, those that this server lacks."""

    def __call__(self, *, only_remote: bool = False) -> list[int]: ...


class ViewSetOpener(Protocol):
    """Opens views of many run shards at once, after a flush if wanted. It leaves out slow or unavailable shards.

    Reads after `until` (s of `time.monotonic`) raise TimeoutError.
    """

    def __call__(
        self, shards: Sequence[int], until: float, *, is_flushed: bool
    ) -> AbstractContextManager[Mapping[int, View]]: ...


@dataclass(frozen=True, slots=True)
class DataServices:
    """Access to the stored data. `stores` has the store of each run shard, in order."""

    engine: EnginePort
    keys: KeyLayout
    definitions: Definitions
    stores: Sequence[RunStore]
    clock_ms: Callable[[], int] = field(default=wall_clock_ms)
    stopped_shards: StoppedShardFinder = field(default=lambda **_: [], kw_only=True)
    open_views: ViewSetOpener = field(default=lambda *_, **__: nullcontext({}), kw_only=True)
