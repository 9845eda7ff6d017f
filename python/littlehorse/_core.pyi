"""Stub of the Rust extension; compared with the built module by stubtest in `make verify`."""

from collections.abc import Callable, Mapping, Sequence
from types import CellType
from typing import Any, Self, TypeAlias, final

from littlehorse._server.cluster.membership.groups import GroupStatus
from littlehorse._server.engine_values import (
    ArchivedLog,
    EndedRuns,
    Finding,
    Identity,
    LogExtent,
    MetaKey,
    MetaRow,
    NodeRunEntry,
    RunRow,
    ShardLoad,
    ShardLogEnd,
    StartKey,
)
from littlehorse._server.ports import AuditRecord, ColdHandler, IdentityProvider, Store

@final
class EngineConfig:
    """Settings of the engine; immutable.

    `settings` is a serialized `EngineSettings` (proto/internal/engine_settings.proto). `identity_provider` is required
    if a listener authenticates by token. Raises OSError if there is no such time zone, ValueError for other invalid
    settings.
    """

    def __new__(
        cls, settings: bytes, identity_provider: IdentityProvider | None = None, tracer: Tracer | None = None, /
    ) -> EngineConfig: ...

@final
class Tracer:
    """Samples the runs of an engine, and queues their spans. `settings` is a serialized `TracerSettings`."""

    def __new__(cls, settings: bytes, /) -> Tracer: ...
    def take_request(self, timeout_ms: int, /) -> tuple[bytes, int]:
        """Returns a serialized OTLP request with the oldest spans, and their number, which may be 0.

        Waits until a batch is full, the time has passed, or `close` was called.
        """
    def counts(self, /) -> tuple[int, int]:
        """Returns the number of queued spans, and that of all spans that were dropped because the queue was full."""
    def close(self, /) -> None:
        """Ends the waiting of `take_request`, now and in later calls."""

@final
class Engine:
    """Frontend, shards and effects of one server process. Rust owns every thread it starts.

    `stores` are the run shards' stores in order (None = other servers store the shard), then the metadata group's.
    `lock` is that of the data directory; if it is missing, `start` acquires it. Every method releases the GIL while it
    waits. Errors: `DataDamaged`, another `OSError` (directory locked, disk full, address in use), and `EngineStopped`.
    """

    def __new__(
        cls,
        config: EngineConfig,
        stores: Sequence[Store | None],
        cold: ColdHandler,
        lock: DirectoryLock | None = None,
        /,
    ) -> Engine: ...
    def start(self, /) -> list[str]:
        """Recovers every shard, then listens. Returns the HOST:PORT of each listener."""
    def set_erasing(self, is_erasing: bool, /) -> None:
        """While this is set, which it may be before the start, calls get UNAVAILABLE unless they form a cluster."""
    def stop_dispatching(self) -> None:
        """Ends all present and later polls with UNAVAILABLE, and keeps serving every other call."""
    def prepare_stop(self, drain_ms: int, /) -> None:
        """After this time, methods that wait for a slow reply raise RpcError with DEADLINE_EXCEEDED."""
    def stop(self, drain_ms: int, /) -> None:
        """Rejects new calls, ends polls with UNAVAILABLE, finishes proposed commands, flushes, stops all threads."""
    def wait_failed(self, timeout_ms: int, /) -> tuple[str, str] | None:
        """Waits for a fatal error, and returns the name of its `FailureKind` and its reason; None = timeout passed."""
    def meta_get(self, key: bytes, /) -> tuple[int, bytes] | None:
        """Returns version and value of a metadata entry, including every acknowledged write."""
    def meta_scan(self, prefix: bytes, start: bytes, limit: int, /) -> list[MetaRow]:
        """Returns up to `limit` metadata entries with this prefix and key >= start, ascending."""
    def meta_write(
        self,
        expects: list[tuple[bytes, int]],
        writes: list[tuple[bytes, bytes | None]],
        timeout_ms: int,
        /,
        expected_sequence: int | None = None,
    ) -> bool:
        """Writes metadata if the versions match: `expects` are (key, version; 0 = absent), a None value deletes.

        `expected_sequence`: sequence of the latest write of any metadata, see `AppliedRecord.definitions_sequence`.

        Returns True once it is durable and every run shard has applied it, and False if an expected version differs
        (nothing is written).
        """
    def await_meta_delivery(self, timeout_ms: int, /) -> None:
        """Waits until every run shard has applied all metadata that is stored by now, even if not acknowledged."""
    def await_delivery(self, shard: int, timeout_ms: int, /) -> None:
        """Waits until other shards have applied all messages that this one has sent by now, except parked ones."""
    def check(self, rpc: str, tenant: str, request: bytes, now_ms: int, /) -> bytes:
        """Checks the serialized request of an RPC that puts a definition against current metadata.

        Returns the serialized definition to store, which is the stored one if it is unchanged; for PutWfSpec a
        `CheckedWfSpec`. Raises `littlehorse._server.errors.RpcError` with the status that the specification requires.
        """
    def check_struct_def_evolution(self, tenant: str, request: bytes, /) -> bool:
        """Returns whether a serialized ValidateStructDefEvolutionRequest is valid (02/SD-7; errors as above)."""
    def wall_ms(self, /) -> int:
        """Returns the time of the engine's clock in ms since the epoch; EngineStopped if the engine is not running."""
    def profiles(self, tenant: str, sign_ins: list[bytes], /) -> list[bytes]:
        """Returns the serialized CallerProfile that the person of each serialized SignIn has in a tenant now."""
    def check_grant(self, principal: bytes, tenant: str, rpc: str, request: bytes, /) -> None:
        """Checks like the frontend whether a serialized Principal may send this request of an RPC in a tenant.

        Raises `littlehorse._server.errors.RpcError` if not: PERMISSION_DENIED.
        """
    def flush(self, shard: int, /) -> None:
        """Brings the store of run shard `shard` up to everything acknowledged so far."""
    def flush_all(self, shards: list[int], timeout_ms: int, /) -> list[int]:
        """Flushes several run shards at once; returns those that succeed in time. `flush` gives the others' errors."""
    def propose(self, shard: int, commands: list[bytes], timeout_ms: int, /) -> list[str | None]:
        """Applies serialized `lhinternal.Command`s to a run shard; returns for each why it was rejected, or None.

        RpcError: the shard accepts none now, or takes too long. Some may have been applied.
        """
    def read_run(self, shard: int, tenant: str, rpc: str, request: bytes, timeout_ms: int, /) -> bytes | None:
        """Executes GetWfRunHistory, GetTaskRun or ListNodeRuns, with masks. Returns None if nothing is found."""
    def metrics(self, /) -> list[tuple[str, list[tuple[str, str]], float]]:
        """Returns the metrics of this server: names, labels and values. Never waits."""
    def member_metrics(self, /) -> list[tuple[str, list[tuple[str, str]], float]]:
        """Returns only the metrics about its disk space, its clock, its removal and the other servers."""
    def task_loads(self, timeout_ms: int, /) -> list[ShardLoad]:
        """Returns the load of each TaskDef in each shard that this server leads."""
    def ended_runs(self, /) -> list[EndedRuns]:
        """Returns the runs that have ended while this server led their shards."""
    def group_statuses(self, /) -> list[GroupStatus]:
        """Returns the group status of each shard, as this server sees it: run shards by number, then metadata."""
    def known_metadata(self, prefix: bytes, /) -> list[bytes]:
        """Returns values of metadata that this server has applied, by prefix of their keys. Works without a leader."""
    def known_metadata_keys(self, prefix: bytes, /) -> list[bytes]:
        """Returns the keys of these values."""
    def change_members(self, shard: int, changes: list[tuple[str, int]], /) -> None:
        """Proposes that servers become "voter", "learner" or "removed", all in one step; see `group_statuses`.

        Raises `littlehorse._server.errors.RpcError`: UNAVAILABLE if this server does not lead, or another change is
        in progress.
        """
    def leader(self, shard: int, /) -> int | None:
        """Returns the number of the server that leads a shard; None if it is not known."""
    def add_shard(self, shard: int, store: Store | None, /) -> None:
        """Starts the next run shard with its new store; None = only other servers store it.

        The data directory must have the shard already. Harmless if the engine has it. RpcError: it cannot be opened.
        """
    def open_replica(self, shard: int, store: Store, uncommitted: str, /) -> None:
        """Opens a replica of a run shard that this server does not store, with a copy of another replica's store.

        The copy must contain the change of members that adds this server. `uncommitted` is a file that marks the store
        as unused; it is deleted before the replica confirms anything. RpcError: the replica cannot be opened.
        """
    def close_replica(self, shard: int, /) -> None:
        """Closes the replica of a run shard, which this server must not lead. Its store is not used any more then."""
    def call_server(self, server: int, rpc: str, request: bytes, timeout_ms: int, /) -> bytes:
        """Calls `ColdHandler.handle_server_call` on another server; returns its response.

        RpcError: the error of the other server, or UNAVAILABLE if it cannot be reached.
        """
    def call_leader(self, shard: int, server: int, rpc: str, request: bytes, timeout_ms: int, /) -> bytes:
        """Like `call_server`, but raises UNAVAILABLE as soon as another server is known to lead the shard."""
    def call_servers(self, rpc: str, requests: list[tuple[int, bytes]], timeout_ms: int, /) -> list[tuple[int, bytes]]:
        """Calls several servers at once, each with its request; returns those that succeed in time, with responses."""
    def transfer_leadership(self, shard: int, server: int, /) -> None:
        """Starts to transfer the leadership to another voter; see `group_statuses`. Errors as above."""
    def listen_for_peers(self, address: str, advertised: str | None = None, /) -> str:
        """Listens for the other servers on HOST:PORT; port 0 = any free. A second call replaces the listener.

        Returns the address that they get: `advertised`, or that of the listener. OSError: the address cannot be used.
        """
    def set_peer_address(self, server: int, address: str, /) -> None:
        """Sets HOST:PORT at which another server of the cluster was found, in place of the one that is known."""
    def take_audit_records(self, timeout_ms: int, /) -> tuple[list[AuditRecord], int]:
        """Returns the audit records since the last call, by time, and how many were dropped because the queue was full.

        Waits until there is a record, the time has passed, or the engine has stopped.
        """
    def pin_log(self, /) -> LogPin:
        """Keeps the log files unchanged, for a backup, until the returned pin is released."""
    def retain_log(self, first: int | None, /) -> LogExtent | None:
        """Retains the log files from the segment `first` on until the next call, for the archive; None = none of them.

        Returns the range that may be read; None while the log is empty.
        """
    def applied_erasures(self, /) -> int:
        """Returns how many commands that erase personal data this server has applied since its start."""
    def reserve_for_compaction(self, size: int, /) -> None:
        """Sets the free bytes of the disk that new work must leave, so that the stores can be compacted."""
    def slot_load(self, shard: int, /) -> list[tuple[int, int]]:
        """Returns hash slots with their recent load, in proportion to each other, if this server leads the shard."""
    def expire_log(self, timeout_ms: int, /) -> None:
        """Deletes all present entries of the log, once the stores have persisted them.

        Raises RpcError if that takes longer, for example because a backup reads the log.
        """
    def routes(self, /) -> list[tuple[str, str]]:
        """Returns all RPCs of the contract: name and "hot", "cold" or "unimplemented"."""

@final
class DirectoryLock:
    """The right to use a data directory, until it is released or an engine has taken it.

    `shared`: other readers can use the directory, too, and nothing is written. OSError: in use, no permission.
    """

    def __new__(cls, data_dir: str, /, *, shared: bool) -> DirectoryLock: ...
    def release(self, /) -> None:
        """Allows others to use the directory. Harmless if the lock is already released."""

@final
class LogPin:
    """The log of a running engine, whose files are not changed until this is released."""

    def copy(self, stores: Sequence[Store | None], target: str, /, *, for_member: bool = False) -> None:
        """Writes identity and log of a backup: everything acknowledged by now that its stores do not contain.

        `stores` are those of the backup, run shards in order, then metadata. `for_member`: the log is for another
        server of the cluster, which gets its identity by `write_member_identity`. OSError: damage, a full disk.
        """
    def replay(self, stores: Sequence[Store | None], target: str, indexes: dict[int, int], /) -> None:
        """Applies entries to the stores of a backup, and writes its identity and an empty log. Raises OSError.

        Each shard gets the entries up to its index, and later ones that other shards depend on. The log must have
        everything that the cluster had committed when this server had applied those entries.
        """
    def release(self, /) -> None:
        """Allows the engine to change its log files again. Harmless if the pin is already released."""

def stored_identity(data_dir: str, /) -> Identity | None:
    """Returns the identity of a data directory or backup; None if it is neither. OSError: it is damaged."""

def stored_member(data_dir: str, /) -> tuple[bytes, int] | None:
    """Returns the cluster and the number of a server, also if SHARDS is damaged or a bit of IDENTITY has flipped; None
    if it has no identity. OSError."""

def logged_shards(data_dir: str, /) -> list[int]:
    """Returns the shards that have records in the log of a stopped server. OSError."""

def write_member_identity(
    data_dir: str, /, *, cluster: bytes, copy_of: bytes | None, server: int, run_shards: int
) -> None:
    """Writes the identity of the cluster's server with this number to a directory with stores and log. OSError."""

def carry_over_votes(data_dir: str, copy: str, /) -> bool:
    """Carries over the votes and acknowledgements of this server to a log that another member has copied for it.

    Returns False if the copy lacks acknowledged entries and must not be used. Neither directory may be in use. OSError:
    damage, or an error of the disk.
    """

def inspect_stopped(data_dir: str, stores: Sequence[Store | None], /) -> tuple[bool, list[ShardLogEnd]]:
    """Returns whether a stopped server is the only voter, and where its log ends. OSError: damage."""

def salvage(damaged: Sequence[Store], new: Sequence[Store], /) -> list[str]:
    """Copies everything intact from damaged stores to empty ones; returns what is lost, by kind and id.

    `damaged` skip what they cannot read. Both are run shards in order, then metadata. OSError: a store fails, or lacks
    essential data.
    """

def copied_ms(data_dir: str, /) -> int | None:
    """Returns when the files of a directory were copied there, in ms since the epoch.

    None if they were not, or if the file system does not store creation times.
    """

def is_copied_in_use(data_dir: str, /) -> bool:
    """Returns whether a directory that is not in use is a copy that was made while its server was running."""

def copy_log(data_dir: str, stores: Sequence[Store | None], target: str, /, *, as_backup: bool) -> None:
    """Copies the log like `LogPin.copy`, for a backup or a server, with a new identity. OSError.

    `data_dir` is the original: a backup, or the directory of a stopped server, whose lock the caller holds.
    """

def restore_until(
    archives: Sequence[ArchivedLog], target: str, /, *, cluster: bytes, until_ms: int
) -> list[tuple[int, int, int, bool]]:
    """Brings the copied stores of backups to a later moment; writes log and identity of their directory `target`.

    `archives` has the logs of servers of `cluster`. OSError: damage, a full disk, or an archive that ends too early.

    Returns the places at which the times in a log go back, if they make the moment uncertain: the shard, the times
    before and after that place, and whether the entries before it were applied although their times are later.
    """

def init_logging(as_json: bool, /) -> None:
    """Writes the engine's lines on standard error, including panics, as JSON or as text, like `monitoring.log`."""

def flush_log() -> None:
    """Waits until the engine's log lines are written, at most for a second."""

@final
class SchemaChecks:
    """The schemas of a WfSpec. Each method takes serialized values, and returns the server's refusal, if any."""

    def __new__(cls, wf_spec: bytes, /) -> SchemaChecks: ...
    def inputs(self, values: dict[str, bytes], /) -> str | None: ...
    def child_inputs(self, values: dict[str, bytes], /) -> str | None: ...
    def event(self, name: str, content: bytes, /) -> str | None: ...
    def answer(self, form: str, results: dict[str, bytes], /) -> str | None: ...
    def task_result(self, task: str, output: bytes, /) -> str | None: ...

def certificate_valid_until(path: str, /) -> int:
    """Returns the end of the validity of a PEM file's first certificate, in s since the epoch. OSError."""

def available_processors() -> int:
    """Returns how many processors this process may use at a time, by its affinity and its control groups' quotas."""

def resident_bytes() -> int:
    """Returns the memory of this process, as it counts towards `--memory-limit`. OSError."""

def set_encryption_keys(keys: list[bytes], /) -> None:
    """Replaces the keys of this process, of 32 bytes each. The first one encrypts, also every log that it writes."""

def encryption_key_id(key: bytes, /) -> str:
    """Returns the id of a key."""

def encrypt(place: bytes, content: bytes, /) -> bytes:
    """Returns an envelope that opens only with the same `place`. OSError without a key."""

def decrypt(place: bytes, envelope: bytes, /) -> bytes:
    """Reverses `encrypt`. KeyError if the envelope's key is missing, ValueError if it has changed."""

def keyed_digest(content: bytes, /) -> bytes:
    """Returns an HMAC that depends on the first key. OSError without a key."""

@final
class ValueCipher:
    """Compresses and encrypts the values of one store, each bound to its key."""

    def __new__(cls, data_key: bytes, /) -> Self: ...
    @staticmethod
    def is_readable(stored: bytes, /) -> bool:
        """Returns whether a stored value has content that is not encrypted."""
    def encrypt(self, key: bytes, value: bytes, /) -> bytes:
        """Returns the stored form of a value."""
    def decrypt(self, key: bytes, stored: bytes, /) -> bytes:
        """Returns the value of a stored form, which may be readable already. ValueError if it has changed."""

def machine_version() -> int:
    """Returns the machine version of this program. It can apply log entries of this version and of older ones."""

def routes() -> list[tuple[str, str]]:
    """Returns the same as `Engine.routes`, without an engine."""

def meta_key(kind: int, tenant: str, name: str, numbers: list[int], /) -> bytes:
    """Returns the key of a definition (see `lh_machine::key::MetaKind` for kinds)."""

def meta_prefix(kind: int, tenant: str, name: str | None, /) -> bytes:
    """Returns the prefix of all definitions of a kind in a tenant, or of all versions of one name."""

def parse_meta_key(key: bytes, numbers: int, /) -> MetaKey:
    """Returns the parts of a meta key that has this many version numbers."""

def index_prefix(tenant: str, kind: int, components: list[str], /) -> bytes:
    """Returns the prefix of index entries (see `lh_machine::key::IndexKind`).

    Times (u64 big-endian ms) and ids follow it.
    """

def index_value(value: bytes, /) -> str | None:
    """Returns the text of a serialized VariableValue in its index, e.g. "int:5"; None = not indexed (07/V-5)."""

def counts_prefix(tenant: str, wf_spec: str | None, /) -> bytes:
    """Returns the prefix of the counts of runs of a tenant, or of one WfSpec. Values are RunCounts."""

def parse_counts_key(key: bytes, /) -> StartKey:
    """Returns what these counts belong to."""

def metrics_prefix(tenant: str, kind: int, name: str, numbers: list[int], /) -> tuple[bytes, int]:
    """Returns the prefix of the MetricWindows of a WfSpec or TaskDef (empty: all of the tenant), and their retention.

    The retention is in minutes. The minute since the epoch modulo that number follows the versions (u32 big-endian),
    then a number (u32) that distinguishes windows of the same minute.
    """

def change_key(tenant: str, number: int, /) -> bytes:
    """Returns the key of the Changes of a tenant with this number."""

def change_retention_key(tenant: str, /) -> bytes:
    """Returns the key of the ChangesKept of a tenant."""

def current_minute_key() -> bytes:
    """Returns the key of the CurrentMinute of the current minute."""

def trees_prefix(tenant: str, /) -> bytes:
    """Returns the prefix of the records of all trees of a tenant."""

def node_runs_in(key: bytes, value: bytes, status: int, /) -> list[NodeRunEntry]:
    """Returns the NodeRuns in this status in one record of a tree."""

def run_row(run_record: bytes, /) -> RunRow | None:
    """Returns a run as lists show it; None if the record does not belong to a run."""

def present_values(shown: bytes, variables: list[bytes], /) -> bytes:
    """Returns the serialized `ShownValues` of a signed form with the present values of these serialized Variables."""

def message_in(key: bytes, record: bytes, /) -> tuple[str, bytes] | None:
    """Returns the full name of the message in a whole record of a tree, and that message, NOT masked; None for a record
    that is a part of others."""

def blob_holder(key: bytes, /) -> int:
    """Returns the number by which blobs know the record with this key as their holder."""

def run_path_of(key: bytes, /) -> list[str]:
    """Returns the ids of the run to which the record of a tree with this key belongs, that of the root first."""

def is_masked_in(run_record: bytes, thread: int, name: str, /) -> bool:
    """Returns whether a run record has this Variable, and it is masked."""

def run_excerpt(run_record: bytes, names: list[str], /) -> bytes:
    """Returns a serialized `RunRecord` with the summary of a run and these variables of its thread 0, masked."""

def rerun_links(run_record: bytes, /) -> tuple[str | None, list[str]]:
    """Returns the id of the run from which a run began as a rerun, if any, and the ids of its own reruns."""

def schedule_row(record: bytes, /) -> bytes | None:
    """Returns the record of a schedule as a serialized `lhadmin.Schedule`, masked; None if it is another record."""

def schedule_key(tenant: str, id: str, /) -> bytes:
    """Returns the key of the record of the ScheduledWfRun with this id."""

def node_key(tenant: str, node_run_id: bytes, /) -> bytes:
    """Returns the key of the record that a NodeRun has once it has left the record of its run."""

def run_key(tenant: str, wf_run_id: bytes, /) -> bytes:
    """Returns the key of the record of the WfRun with this serialized WfRunId."""

def large_value_keys(key: bytes, record: bytes, /) -> list[bytes]:
    """Returns the keys of the large values that the record of a tree under this key refers to; mostly none."""

def insert_large_values(record: bytes, values: list[bytes | None], /) -> bytes:
    """Inserts large values into the record that refers to them, in the order of its `large_value_keys`."""

def archived_part_keys(key: bytes, record: bytes, /) -> list[bytes]:
    """Returns the keys of the records that the run record with this key must be joined with; mostly none."""

def join_run_record(record: bytes, parts: list[bytes], /) -> bytes:
    """Joins a run record with the values of its `archived_part_keys`, in their order."""

def variable_in(run_record: bytes, thread: int, name: str, /) -> bytes | None:
    """Returns the serialized VariableValue of a Variable in a run record, NOT masked; None if it does not exist.

    For searches that compare values (07/W-7); it must never be sent to a client.
    """

def wf_spec_prefixes(tenant: str, name: str, /) -> list[bytes]:
    """Returns the prefixes of every WfSpec in a run shard's store that a run of this name can be bound to.

    They are the versions of the name, and the deleted or replaced ones of all names. Values are SpecRecords.
    """

def write_run_shards(data_dir: str, run_shards: int, /) -> None:
    """Increases the number of run shards of a data directory without a running server. Raises OSError."""

def stored_run_shards(data_dir: str, /) -> int | None:
    """Returns the number of run shards of a data directory; None if it is new, OSError if it is damaged."""

def shard_of(tenant: str, root_id: str, run_shards: int, /) -> int:
    """Returns the run shard that owns the tree with this root id."""

def examine(data_dir: str, stores: list[Store | None], whole_log: str | None, /) -> list[Finding]:
    """Examines log, stores, indexes and their agreement in the directory of a stopped server; changes nothing.

    `stores` are the run shards' in order, then the metadata group's; None = could not be opened. `whole_log` is a
    directory with every segment that the log ever had: if it is given, a replay from the first entry is compared, too.
    OSError: no data directory, in use, identity or log lost.
    """

_Status: TypeAlias = tuple[int, str, bytes, bool, bool]
"""Code, message and details of an error, whether a server may have accepted the call, and whether this client has
refused the server's certificate."""

@final
class SessionClient:
    """A worker's session with one server. Its messages and heartbeats move outside the interpreter; no call blocks.

    Parameters: `server` is HOST:PORT; `tenant` is sent with every call (None = the server's default);
    `waits_when_exhausted`: a call that an overloaded server rejects is sent again after the delay that the server
    requests (09/PY-14); `tls` has the trusted roots, and the client's key and certificate, in PEM form (None = plain
    text). ValueError: server or tenant cannot be encoded in a request.
    """

    def __new__(
        cls,
        server: str,
        *,
        tenant: str | None,
        keepalive_ms: int,
        keepalive_timeout_ms: int,
        waits_when_exhausted: bool,
        tls: tuple[bytes, tuple[bytes, bytes] | None] | None = None,
    ) -> SessionClient: ...
    def fileno(self, /) -> int:
        """Returns a descriptor that is readable while `take` has something to return."""
    def open(self, heartbeat_interval_ms: int, now_seconds: float, metadata: Sequence[tuple[str, str]], /) -> None:
        """Opens the WorkerSession, with heartbeats on the clock of `now_seconds`, which is `time.monotonic()`."""
    def send(self, message: bytes, /) -> None:
        """Sends a serialized request."""
    def take(self, /) -> tuple[bytes | None, _Status | None]:
        """Returns the new responses, one after the other, and the status if the session has ended after them."""
    def cancel(self, /) -> None:
        """Cancels the session."""

@final
class UnaryClient:
    """A client's connection to one server. The parameters are those of `SessionClient`.

    The result of a call is its serialized response, or its status. Each attempt may take `timeout_s`. ValueError: path,
    metadata or timeout is invalid.
    """

    def __new__(
        cls,
        server: str,
        *,
        tenant: str | None,
        keepalive_ms: int,
        keepalive_timeout_ms: int,
        waits_when_exhausted: bool,
        tls: tuple[bytes, tuple[bytes, bytes] | None] | None = None,
    ) -> UnaryClient: ...
    def call_all(
        self, path: str, messages: list[bytes], metadata: Sequence[tuple[str, str]], timeout_s: float, /
    ) -> list[bytes | _Status]:
        """Makes concurrent calls and waits for their results. The exception of a signal handler cancels them."""
    def start(self, /, calls: list[tuple[int, str, bytes, Sequence[tuple[str, str]], float]]) -> None:
        """Starts all calls or none: number, path, message, metadata and timeout. `take` returns their results."""
    def cancel(self, /, number: int) -> None:
        """Cancels a call of `start`; its result may still arrive."""
    def fileno(self, /) -> int:
        """Returns a descriptor that is readable while `take` has something to return."""
    def take(self, /) -> list[tuple[int, bytes | _Status]]:
        """Returns the results that have arrived."""

@final
class HeapRules:
    """The constants and functions that all heaps share; see `littlehorse.durable.state.heaps`."""

    def __new__(cls, given: Mapping[str, object], /) -> HeapRules: ...

@final
class NativeHeap:
    """Implements `littlehorse.durable.state.heaps.RunHeap`, which describes the methods."""

    count: int
    has_absent: bool
    def __new__(cls, rules: HeapRules, table: object, /) -> NativeHeap: ...
    @property
    def lost(self) -> dict[int, str]: ...
    @property
    def long_texts(self) -> list[tuple[int, str]]: ...
    def omit_long_texts(self) -> None: ...
    def forget_text(self, number: int, /) -> None: ...
    @property
    def visited_parts(self) -> int: ...
    def __len__(self) -> int: ...
    def write_all(self, root: object, /) -> None: ...
    def write_changes(self, reads: object, /) -> None: ...
    def encode(self, header: object, /) -> bytes: ...
    def load(self, rows: Mapping[int, Any], /) -> Any: ...
    def update(self, change: Mapping[int, Any], /) -> bool: ...
    def changed_cells(self, cells: Sequence[CellType | None], /) -> list[int]: ...
    def is_written(self, value: object, /) -> bool: ...
    def measure(self, cell: CellType, limit: int | None, /) -> int | None: ...
    def parts_of(self, value: object, /) -> list[Any] | None: ...
    def objects(self, /) -> dict[int, Any]: ...

# The counterparts of the functions in `littlehorse.durable.machine.recorder`, which describes them.
def set_recording(is_recording: bool, /) -> None: ...
def recorded_ids() -> tuple[list[int], list[int]] | None: ...
def touch[T](value: T, /) -> T: ...
def mark_changed[T](value: T, /) -> T: ...

@final
class WhileRecording:
    def __new__(cls, function: Callable[..., Any], /) -> WhileRecording: ...
    def __call__(self, /, *arguments: Any) -> Any: ...
