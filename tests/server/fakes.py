"""Fakes of the extension and the stores that behave well enough to test cold handlers without Rust."""

from __future__ import annotations

import contextlib
import math
import struct
import time
import zlib
from collections.abc import Callable, Iterator
from typing import TypeVar

from google.protobuf.message import Message

from littlehorse._server.definitions import Definitions, Kind
from littlehorse._server.engine_values import MetaKey, MetaRow, NodeRunEntry, RunRow
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.check_pb2 import CheckedWfSpec
from littlehorse._server.internal.command_pb2 import Command
from littlehorse._server.internal.record_pb2 import IndexEntry, RunRecord, SpecRecord
from littlehorse._server.rpc.table import TABLE, ColdRpcs
from littlehorse._server.search.run_index import Index
from littlehorse._server.services import Services
from littlehorse._text.run_ids import run_name
from littlehorse.model import (
    ExternalEventDef,
    ExternalEventDefId,
    Principal,
    PutExternalEventDefRequest,
    PutStructDefRequest,
    PutTaskDefRequest,
    PutUserTaskDefRequest,
    PutWfSpecRequest,
    PutWorkflowEventDefRequest,
    ReturnType,
    StructDef,
    StructDefId,
    TaskDef,
    TaskDefId,
    UserTaskDef,
    VariableId,
    VariableValue,
    WfRunId,
    WfSpec,
    WfSpecId,
    WorkflowEventDef,
    WorkflowEventDefId,
)
from littlehorse.shard.scan import FORMAT, TIME

Response = TypeVar("Response", bound=Message)

TENANT = "default"
NOW_MS = 1_700_000_000_123


class FakeKeys:
    """A key layout that sorts like the real one."""

    def meta_key(self, kind: int, tenant: str, name: str, numbers: list[int], /) -> bytes:
        return self.meta_prefix(kind, tenant, name) + b"".join(struct.pack(">I", number) for number in numbers)

    def meta_prefix(self, kind: int, tenant: str, name: str | None, /) -> bytes:
        prefix = bytes([kind]) + _text(tenant)
        return prefix if name is None else prefix + _text(name)

    def parse_meta_key(self, key: bytes, numbers: int, /) -> MetaKey:
        tenant, remaining = key[1:].split(b"\0\1", 1)
        name, remaining = remaining.split(b"\0\1", 1)
        return MetaKey(key[0], tenant.decode(), name.decode(), struct.unpack(f">{numbers}I", remaining))

    def index_prefix(self, tenant: str, kind: int, components: list[str], /) -> bytes:
        return b"I" + _text(tenant) + bytes([kind]) + b"".join(_text(component) for component in components)

    def index_value(self, value: bytes, /) -> str | None:
        parsed = VariableValue.FromString(value)
        case = parsed.WhichOneof("value")
        if case not in ("str", "int", "bool", "double"):
            return None
        content = getattr(parsed, case)
        return f"{case}:{str(content).lower() if case == 'bool' else content}"

    def change_key(self, tenant: str, number: int, /) -> bytes:
        return b"E" + _text(tenant) + struct.pack(">Q", number)

    def change_retention_key(self, tenant: str, /) -> bytes:
        return b"F" + _text(tenant)

    def trees_prefix(self, tenant: str, /) -> bytes:
        return b"T" + _text(tenant)

    def node_runs_in(self, _key: bytes, value: bytes, status: int, /) -> list[NodeRunEntry]:
        found = [node.node_run for node in RunRecord.FromString(value[len(FORMAT) :]).nodes]
        return [
            NodeRunEntry(
                node.arrival_time.ToMilliseconds(),
                f"{run_name(node.id.wf_run_id)}/{node.id.position}",
                node.id.SerializeToString(),
            )
            for node in found
            if node.status == status
        ]

    def run_row(self, run_record: bytes, /) -> RunRow | None:
        record = RunRecord.FromString(run_record.removeprefix(FORMAT))
        node_runs = [node.node_run.SerializeToString() for node in record.nodes]
        return RunRow(record.wf_run.SerializeToString(), [], node_runs, [])

    def counts_prefix(self, tenant: str, wf_spec: str | None, /) -> bytes:
        return b"N" + _text(tenant) + _text(wf_spec or "")

    def run_excerpt(self, run_record: bytes, names: list[str], /) -> bytes:
        record = RunRecord.FromString(run_record.removeprefix(FORMAT))
        variables = [variable for variable in record.variables if variable.id.name in names]
        return RunRecord(wf_run=record.wf_run, variables=variables).SerializeToString()

    def rerun_links(self, run_record: bytes, /) -> tuple[str | None, list[str]]:
        history = RunRecord.FromString(run_record.removeprefix(FORMAT)).history
        return history.origin.wf_run_id.id or None, [id.id for id in history.reruns]

    def schedule_row(self, record: bytes, /) -> bytes | None:
        raise NotImplementedError

    def schedule_key(self, tenant: str, id: str, /) -> bytes:
        return self.trees_prefix(tenant) + _text(f"/{id}")

    def run_key(self, tenant: str, wf_run_id: bytes, /) -> bytes:
        return self.trees_prefix(tenant) + _text(run_name(WfRunId.FromString(wf_run_id)))

    def message_in(self, _key: bytes, record: bytes, /) -> tuple[str, bytes]:
        return RunRecord.DESCRIPTOR.full_name, record.removeprefix(FORMAT)

    def large_value_keys(self, _key: bytes, _record: bytes, /) -> list[bytes]:
        return []

    def insert_large_values(self, record: bytes, _values: list[bytes | None], /) -> bytes:
        return record

    def archived_part_keys(self, _key: bytes, _record: bytes, /) -> list[bytes]:
        return []

    def join_run_record(self, record: bytes, _parts: list[bytes], /) -> bytes:
        return record

    def variable_in(self, run_record: bytes, thread: int, name: str, /) -> bytes | None:
        variables = RunRecord.FromString(run_record.removeprefix(FORMAT)).variables
        found = [it for it in variables if (it.id.thread_run_number, it.id.name) == (thread, name)]
        return found[0].value.SerializeToString() if found else None

    def is_masked_in(self, run_record: bytes, thread: int, name: str, /) -> bool:
        variables = RunRecord.FromString(run_record.removeprefix(FORMAT)).variables
        return any(it.masked for it in variables if (it.id.thread_run_number, it.id.name) == (thread, name))

    def wf_spec_prefixes(self, tenant: str, name: str, /) -> list[bytes]:
        return [b"D" + self.meta_prefix(Kind.WF_SPEC, tenant, name), b"D\xff"]

    def shard_of(self, tenant: str, root_id: str, run_shards: int, /) -> int:
        return zlib.crc32(f"{tenant}{root_id}".encode()) % run_shards


class FakeEngine:
    """Keeps metadata in a dictionary; the checks accept everything and assign versions like the real ones."""

    def __init__(self, keys: FakeKeys) -> None:
        self.keys = keys
        self.meta: dict[bytes, tuple[int, bytes]] = {}
        # Stores of run shards: they get all WfSpecs and retain deleted ones.
        self.stores: list[FakeStore] = []
        self.flushed: list[int] = []
        # Called with each command for a run shard; may reject it or raise.
        self.apply: Callable[[Command], str | None] = lambda _command: None
        # Called before each compare-and-write, to simulate a concurrent writer.
        self.interfere: Callable[[], None] = lambda: None
        self.cold = set(TABLE)

    def known_metadata(self, prefix: bytes, /) -> list[bytes]:
        return [value for key, (_, value) in sorted(self.meta.items()) if key.startswith(prefix)]

    def meta_get(self, key: bytes, /) -> tuple[int, bytes] | None:
        return self.meta.get(key)

    def meta_scan(self, prefix: bytes, start: bytes, limit: int, /) -> list[MetaRow]:
        found = sorted(key for key in self.meta if key.startswith(prefix) and key >= start)
        return [MetaRow(key, *self.meta[key]) for key in found[:limit]]

    def meta_write(
        self, expects: list[tuple[bytes, int]], writes: list[tuple[bytes, bytes | None]], timeout_ms: int, /
    ) -> bool:
        self.interfere()
        if any(self.meta.get(key, (0, b""))[0] != version for key, version in expects):
            return False
        for key, value in writes:
            if value is None:
                self._hide(key)
                del self.meta[key]
            else:
                self.put(key, value)
        return True

    def await_meta_delivery(self, timeout_ms: int, /) -> None:
        """Returns at once: no delivery is ever pending."""

    def put(self, key: bytes, value: bytes) -> None:
        """Writes without any check, like another writer."""
        self._hide(key)
        self.meta[key] = (self.meta.get(key, (0, b""))[0] + 1, value)
        if key[0] == Kind.WF_SPEC:
            for store in self.stores:
                store.entries[b"D" + key] = FORMAT + SpecRecord(wf_spec=value).SerializeToString()

    def _hide(self, key: bytes) -> None:
        """Retains the previous value of a key for the runs that use it."""
        for store in self.stores:
            if (hidden := store.entries.pop(b"D" + key, None)) is not None:
                store.entries[b"D\xff" + struct.pack(">Q", len(store.entries))] = hidden

    def check(self, rpc: str, tenant: str, request: bytes, now_ms: int, /) -> bytes:
        checks = {
            "PutExternalEventDef": self._check_external_event_def,
            "PutStructDef": self._check_struct_def,
            "PutTaskDef": self._check_task_def,
            "PutUserTaskDef": self._check_user_task_def,
            "PutWfSpec": self._check_wf_spec,
            "PutWorkflowEventDef": self._check_workflow_event_def,
        }
        return checks[rpc](tenant, request, now_ms)

    def _check_task_def(self, tenant: str, request: bytes, now_ms: int) -> bytes:
        put = PutTaskDefRequest.FromString(request)
        task_def = TaskDef(id=TaskDefId(name=put.name), input_vars=put.input_vars, return_type=ReturnType())
        task_def.created_at.FromMilliseconds(now_ms)
        entry = self.meta.get(self.keys.meta_key(Kind.TASK_DEF, tenant, put.name, []))
        if entry is None:
            return task_def.SerializeToString()
        stored = TaskDef.FromString(entry[1])
        task_def.created_at.CopyFrom(stored.created_at)
        if task_def != stored:
            raise RpcError(Code.ALREADY_EXISTS, f"TaskDef [{put.name}] already exists and is immutable.")
        return entry[1]

    def _check_struct_def(self, tenant: str, request: bytes, now_ms: int) -> bytes:
        put = PutStructDefRequest.FromString(request)
        prefix = self.keys.meta_prefix(Kind.STRUCT_DEF, tenant, put.name)
        versions = [StructDef.FromString(row.value) for row in self.meta_scan(prefix, prefix, 1000)]
        if versions and versions[-1].struct_def == put.struct_def:
            return versions[-1].SerializeToString()
        version = versions[-1].id.version + 1 if versions else 0
        struct_def = StructDef(id=StructDefId(name=put.name, version=version), struct_def=put.struct_def)
        struct_def.created_at.FromMilliseconds(now_ms)
        return struct_def.SerializeToString()

    def _check_wf_spec(self, tenant: str, request: bytes, now_ms: int) -> bytes:
        put = PutWfSpecRequest.FromString(request)
        prefix = self.keys.meta_prefix(Kind.WF_SPEC, tenant, put.name)
        stored = self.meta_scan(prefix, prefix, 1000)
        wf_spec = WfSpec(
            id=WfSpecId(name=put.name),
            thread_specs=put.thread_specs,
            entrypoint_thread_name=put.entrypoint_thread_name,
        )
        checked = CheckedWfSpec()
        if stored:
            latest = WfSpec.FromString(stored[-1].value)
            checked.seen.add(key=stored[-1].key, version=stored[-1].version)
            if latest.thread_specs == wf_spec.thread_specs:
                checked.wf_spec.CopyFrom(latest)
                checked.unchanged = True
                return checked.SerializeToString()
            wf_spec.id.major_version = latest.id.major_version
            wf_spec.id.revision = latest.id.revision + 1
        wf_spec.created_at.FromMilliseconds(now_ms)
        checked.wf_spec.CopyFrom(wf_spec)
        return checked.SerializeToString()

    def _check_external_event_def(self, tenant: str, request: bytes, now_ms: int) -> bytes:
        put = PutExternalEventDefRequest.FromString(request)
        event_def = ExternalEventDef(
            id=ExternalEventDefId(name=put.name),
            retention_policy=put.retention_policy,
            type_information=put.content_type if put.HasField("content_type") else None,
        )
        event_def.created_at.FromMilliseconds(now_ms)
        entry = self.meta.get(self.keys.meta_key(Kind.EXTERNAL_EVENT_DEF, tenant, put.name, []))
        if entry is None:
            return event_def.SerializeToString()
        stored = ExternalEventDef.FromString(entry[1])
        expected = ExternalEventDef.FromString(event_def.SerializeToString())
        expected.created_at.CopyFrom(stored.created_at)
        return entry[1] if expected == stored else event_def.SerializeToString()

    def _check_workflow_event_def(self, tenant: str, request: bytes, now_ms: int) -> bytes:
        put = PutWorkflowEventDefRequest.FromString(request)
        event_def = WorkflowEventDef(id=WorkflowEventDefId(name=put.name), content_type=put.content_type)
        event_def.created_at.FromMilliseconds(now_ms)
        entry = self.meta.get(self.keys.meta_key(Kind.WORKFLOW_EVENT_DEF, tenant, put.name, []))
        if entry is None:
            return event_def.SerializeToString()
        if WorkflowEventDef.FromString(entry[1]).content_type != put.content_type:
            raise RpcError(Code.ALREADY_EXISTS, f"WorkflowEventDef [{put.name}] already exists with different type!")
        return entry[1]

    def _check_user_task_def(self, tenant: str, request: bytes, now_ms: int) -> bytes:
        put = PutUserTaskDefRequest.FromString(request)
        prefix = self.keys.meta_prefix(Kind.USER_TASK_DEF, tenant, put.name)
        versions = [UserTaskDef.FromString(row.value) for row in self.meta_scan(prefix, prefix, 1000)]
        if versions and list(versions[-1].fields) == list(put.fields):
            return versions[-1].SerializeToString()
        version = versions[-1].version + 1 if versions else 0
        user_task_def = UserTaskDef(name=put.name, version=version, fields=put.fields)
        user_task_def.created_at.FromMilliseconds(now_ms)
        return user_task_def.SerializeToString()

    def check_struct_def_evolution(self, tenant: str, request: bytes, /) -> bool:
        return True

    def check_grant(self, principal: bytes, tenant: str, rpc: str, request: bytes, /) -> None:
        """Allows everything to a principal with any ACL."""
        stored = Principal.FromString(principal)
        if not stored.global_acls.acls:
            raise RpcError(Code.PERMISSION_DENIED, "Missing permissions")

    def flush(self, shard: int, /) -> None:
        self.flushed.append(shard)

    def propose(self, shard: int, commands: list[bytes], timeout_ms: int, /) -> list[str | None]:
        return [self.apply(Command.FromString(command)) for command in commands]

    def read_run(self, shard: int, tenant: str, rpc: str, request: bytes, timeout_ms: int, /) -> bytes | None:
        return None

    def routes(self, /) -> list[tuple[str, str]]:
        return [("RunWf", "hot"), ("MigrateWfSpec", "unimplemented"), *((name, "cold") for name in sorted(self.cold))]


class FakeStore:
    """A dictionary with the read interface of a store."""

    views_end = math.inf

    def __init__(self) -> None:
        self.entries: dict[bytes, bytes] = {}
        # Keys that were read or where scans began, in order.
        self.reads: list[bytes] = []

    @contextlib.contextmanager
    def view(self, until: float = math.inf) -> Iterator[FakeView]:
        yield FakeView(dict(self.entries), self.reads, min(until, self.views_end))


class FakeView:
    """Content of a FakeStore at one moment."""

    def __init__(self, entries: dict[bytes, bytes], reads: list[bytes], until: float) -> None:
        self._entries = entries
        self._reads = reads
        self._until = until

    def get(self, key: bytes, /) -> bytes | None:
        self._reads.append(key)
        return self._entries.get(key)

    def scan(self, start: bytes, end: bytes, /) -> Iterator[tuple[bytes, bytes]]:
        self._reads.append(start)
        if time.monotonic() > self._until:
            raise TimeoutError
        return iter(sorted((key, value) for key, value in self._entries.items() if start <= key < end))

    def scan_back(self, start: bytes, end: bytes, /) -> Iterator[tuple[bytes, bytes]]:
        return reversed(list(self.scan(start, end)))


class FakeServer:
    """Calls cold RPCs over fakes like the frontend does."""

    def __init__(self, shards: int = 3) -> None:
        self.keys = FakeKeys()
        self.engine = FakeEngine(self.keys)
        self.stores = [FakeStore() for _ in range(shards)]
        self.engine.stores = self.stores
        self.now_ms = NOW_MS
        definitions = Definitions(self.engine, self.keys)
        self.services = Services(self.engine, self.keys, definitions, self.stores, lambda: self.now_ms)
        self.rpcs = ColdRpcs()
        self.rpcs.serve(self.services)

    def call(self, rpc: str, request: Message, response: type[Response], tenant: str = TENANT) -> Response:
        """Calls a cold RPC and returns the parsed response."""
        return response.FromString(self.rpcs(rpc, request.SerializeToString(), tenant, "anonymous"))

    def index(self, shard: int, index: Index, components: list[str], time_ms: int, found: Message, text: str) -> bytes:
        """Adds an index entry as a flush would; returns its key."""
        key = self.keys.index_prefix(TENANT, index, components) + TIME.pack(time_ms) + text.encode()
        entry = IndexEntry(id=found.SerializeToString(), time_ms=time_ms)
        self.stores[shard].entries[key] = FORMAT + entry.SerializeToString()
        return key

    def add_wf_run(
        self,
        wf_run_id: WfRunId,
        spec: str,
        status: int,
        time_ms: int,
        *,
        version: tuple[int, int] = (0, 0),
        shard: int | None = None,
    ) -> None:
        """Adds the index entries of a WfRun."""
        shard_number = self.shard_of(wf_run_id) if shard is None else shard
        entry = IndexEntry(
            id=wf_run_id.SerializeToString(), time_ms=time_ms, major_version=version[0], revision=version[1]
        )
        suffix = TIME.pack(time_ms) + run_name(wf_run_id).encode()
        prefixes = [self.keys.index_prefix(TENANT, Index.WF_RUN, [spec, str(status)])]
        if wf_run_id.HasField("parent_wf_run_id"):
            parent = run_name(wf_run_id.parent_wf_run_id)
            prefixes.append(self.keys.index_prefix(TENANT, Index.CHILD, [parent]))
        for prefix in prefixes:
            self.stores[shard_number].entries[prefix + suffix] = FORMAT + entry.SerializeToString()

    def set_variable(self, wf_run_id: WfRunId, name: str, value: VariableValue, start_ms: int = 0) -> None:
        """Adds a variable of the entrypoint thread to the record of the WfRun; not to any index."""
        entries = self.stores[self.shard_of(wf_run_id)].entries
        key = self.keys.run_key(TENANT, wf_run_id.SerializeToString())
        record = RunRecord.FromString(entries.get(key, FORMAT).removeprefix(FORMAT))
        record.wf_run.id.CopyFrom(wf_run_id)
        record.wf_run.start_time.FromMilliseconds(start_ms)
        record.variables.add(id=VariableId(wf_run_id=wf_run_id, name=name), value=value)
        entries[key] = FORMAT + record.SerializeToString()

    def index_variable(
        self, wf_run_id: WfRunId, spec: str, name: str, value: VariableValue, time_ms: int, **more: int
    ) -> None:
        """Adds the index entry of a variable; `more` may have `thread` and `revision`."""
        thread = more.get("thread", 0)
        text = self.keys.index_value(value.SerializeToString())
        if text is not None:
            variable_id = VariableId(wf_run_id=wf_run_id, thread_run_number=thread, name=name)
            entry = IndexEntry(id=variable_id.SerializeToString(), time_ms=time_ms, revision=more.get("revision", 0))
            prefix = self.keys.index_prefix(TENANT, Index.VARIABLE, [spec, name, text])
            key = prefix + TIME.pack(time_ms) + f"{run_name(wf_run_id)}/{thread}/{name}".encode()
            self.stores[self.shard_of(wf_run_id)].entries[key] = FORMAT + entry.SerializeToString()

    def shard_of(self, wf_run_id: WfRunId) -> int:
        """Returns the shard of the WfRun's tree."""
        return self.keys.shard_of(TENANT, run_name(wf_run_id).partition("_")[0], len(self.stores))


def _text(text: str) -> bytes:
    return text.encode() + b"\0\1"
