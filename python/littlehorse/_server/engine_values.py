"""The values that the extension returns and takes.

The extension creates them without calling their classes, and raises TypeError if it has other fields or another order
(`rust/lh_python/src/named_tuples.rs`). `cluster/membership/groups.py` has those about Raft groups.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from littlehorse._server.ports import Store


class MetaKey(NamedTuple):
    """The parts of the key of a definition."""

    kind: int
    tenant: str
    name: str
    numbers: tuple[int, ...]
    """The numbers of its version."""


class MetaRow(NamedTuple):
    """An entry of the metadata."""

    key: bytes
    version: int
    value: bytes


class StartKey(NamedTuple):
    """The version of WfRuns, and the day of their start. It is the content of a key of the run counts."""

    wf_spec: str
    major_version: int
    revision: int
    day: int
    """In days since the epoch (UTC)."""


class RunRow(NamedTuple):
    """The serialized messages of a run that lists show, masked as clients may see them."""

    wf_run: bytes
    variables: list[bytes]
    """Those of thread 0."""
    node_runs: list[bytes]
    """The current ones."""
    task_runs: list[bytes]
    """Those of `node_runs`."""


class NodeRunEntry(NamedTuple):
    """A NodeRun as a search orders and returns it."""

    arrival_ms: int
    id_text: str
    id: bytes
    """The serialized NodeRunId."""


class ShardLoad(NamedTuple):
    """The tasks of a TaskDef in one shard."""

    tenant: str
    task_def: str
    waiting: int
    waited_ms: int
    """The wait of the oldest task."""
    running: int
    workers: int


class EndedRuns(NamedTuple):
    """The number of runs of a workflow that have ended with one status."""

    tenant: str
    workflow: str
    status: str
    runs: int


class Identity(NamedTuple):
    """Content of a directory's identity file; `created_ms` is the time of its creation, in ms since the epoch."""

    is_backup: bool
    run_shards: int
    created_ms: int
    cluster: bytes
    server: int
    """Number in the cluster; 1 = its first server."""
    copy_of: bytes | None
    """Cluster from which the data were copied."""


class Finding(NamedTuple):
    """Result of the check of one part of the data directory."""

    is_sound: bool
    part: str
    text: str
    is_damage: bool = False


class LogExtent(NamedTuple):
    """The segments of a log, and where the records of the last one end."""

    first_segment: int
    last_segment: int
    end: int


class ShardLogEnd(NamedTuple):
    """The last entry of a shard in the log of a stopped server."""

    shard: int
    term: int
    entry_index: int


class ArchivedLog(NamedTuple):
    """The archived log of one server, and the copied stores of the shards that are restored from it."""

    directory: str
    first: int
    """Number of the first segment that the stores need."""
    last: int
    """Number of the last segment."""
    end: int
    """Archived bytes of the last segment."""
    stores: Sequence[Store | None]
    """The stores of the run shards in order, then metadata; None = the shard is restored from another server's log."""
