"""Stores the checkpoints of LangGraph in the journal, so that a graph resumes after its last finished nodes.

The *journal* has the records of an agent's run (`agents/journal.py`). Checkpoint and node have LangGraph's meanings
here: the state of a graph between two rounds, and one function of a graph.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import (
    WRITES_IDX_MAP,
    BaseCheckpointSaver,
    ChannelVersions,
    Checkpoint,
    CheckpointTuple,
    empty_checkpoint,
    writes_sort_key,
)
from langgraph.checkpoint.serde.types import ERROR, INTERRUPT, RESUME
from langgraph.types import Interrupt

from littlehorse.agents.journal import Record
from littlehorse.agents.paths import digest_of
from littlehorse.langgraph.recorded_calls import HOOKS, GraphLoop
from littlehorse.langgraph.tool_paths import shared_namespace
from littlehorse.langgraph.transcripts import Transcripts, is_pointer, pointers_after, writes_in

_PREFIX = "graph/"
_RESUMING = "__pregel_resuming"

_UPDATE_COUNTS = "counters_since_delta_snapshot"
"""The metadata that names the channels of which a checkpoint has no value, because their writes stand for it."""


class ChannelStates(NamedTuple):
    """All that a checkpointer knows about the channels of a graph, by their names."""

    values: dict[str, object]
    writes: dict[str, list[object]]
    """What LangGraph applies to the value of a channel when it loads that, the oldest first."""


class _Write(NamedTuple):
    """A value that a node has sent to a channel."""

    order: tuple[str, str, int]
    task: str
    channel: str
    encoded: object


class JournalCheckpointer(BaseCheckpointSaver[int]):
    """The checkpoints of one run. Each subgraph has a namespace."""

    def __init__(self, loop: GraphLoop) -> None:
        super().__init__()
        self._loop = loop
        self._checkpoints = defaultdict[str, dict[str, Record]](dict)
        self._writes = defaultdict[str, dict[tuple[str, int], _Write]](dict)
        self._transcripts = Transcripts()
        self._interrupts: dict[str, set[str]] = {}
        self.used_answers: set[str] = set()
        """The interrupts whose node has since reached a later interrupt, which must not get the same answer."""
        for key, record in loop._steps.journal.records.items():
            if key.startswith(_PREFIX):
                self._index(record)
                if "transcripts" in record:
                    writes = loop.values.decode(record["transcripts"], self.serde)
                    self._transcripts.add(_memory_of(record["namespace"]), record["parent"], record["id"], writes)

    def get_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        """Returns a checkpoint with the writes that have followed it; by default the latest."""
        known = self._checkpoints[_memory_of(config["configurable"].get("checkpoint_ns", ""))]
        id = config["configurable"].get("checkpoint_id") or self._latest_id(config)
        if (record := known.get(id)) is None:
            return None
        checkpoint, metadata = self._loop.values.decode(record["checkpoint"], self.serde)
        _start_new_call(config, metadata)
        ordered = sorted(self._writes[id].values(), key=lambda write: write.order)
        writes = [(it.task, it.channel, self._loop.values.decode(it.encoded, self.serde)) for it in ordered]
        parent = _config_of(config, record["parent"]) if record["parent"] else None
        return CheckpointTuple(_config_of(config, id), checkpoint, metadata, parent, writes)

    async def aget_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        """See `get_tuple`."""
        return self.get_tuple(config)

    def get_transcript(self, *, config: RunnableConfig, ref: Any) -> Any:
        """Returns the entries to which a checkpoint points."""
        return self._transcripts.read(_memory_of(config["configurable"].get("checkpoint_ns", "")), ref)

    async def aget_transcript(self, *, config: RunnableConfig, ref: Any) -> Any:
        """See `get_transcript`."""
        return self.get_transcript(config=config, ref=ref)

    async def aput(
        self, config: RunnableConfig, checkpoint: Checkpoint, metadata: object, new_versions: ChannelVersions
    ) -> RunnableConfig:
        """Stores the state between two rounds of nodes."""
        namespace, parent = config["configurable"].get("checkpoint_ns", ""), config["configurable"].get("checkpoint_id")
        record = self._record_of(namespace, parent, checkpoint, metadata)
        await self._loop._in_own_event_loop(self._store(record))
        await self._loop._in_own_event_loop(self._loop._steps.raise_refusal())  # any next node may have an effect
        return _config_of(config, checkpoint["id"])

    async def aput_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        """Stores the outcome of a node. A failed node keeps its interrupt, and gets the answer again."""
        has_failed = any(channel == ERROR for channel, _ in writes)
        if not has_failed:
            # The node has used the latest response, and a person may see it. So a later error must not discard it.
            self._loop._positions.last_response = None
        kept = [(channel, value) for channel, value in writes if not (has_failed and channel == RESUME)]
        asked = [each for channel, value in kept if channel == INTERRUPT for each in value]
        record = {
            "id": config["configurable"]["checkpoint_id"],
            "task": task_id,
            "path": task_path,
            "writes": [[channel, self._loop.values.encode(value, self.serde)] for channel, value in kept],
            "interrupts": [each.id for each in asked if isinstance(each, Interrupt)],
        }
        has_finished = not (has_failed or record["interrupts"])
        # A hook may have changed a message in place, as a guardrail does, which only the next checkpoint shows.
        is_hook = task_path.endswith(HOOKS) and all(channel != RESUME for channel, _ in writes)
        await self._loop._in_own_event_loop(self._store(record, has_finished, is_deferred=has_finished and is_hook))

    def put(self, *arguments: Any, **options: Any) -> RunnableConfig:
        """See `aput`."""
        return self._loop.from_thread(self.aput(*arguments, **options))

    def put_writes(self, *arguments: Any, **options: Any) -> None:
        """See `aput_writes`."""
        self._loop.from_thread(self.aput_writes(*arguments, **options))

    def has_begun(self) -> bool:
        """Returns whether the graph has a checkpoint besides those with the state of an earlier run."""
        latest = next(reversed(self._checkpoints[""].values()), None)
        return latest is not None and self._metadata_of(latest).get("source") != "update"

    def has_stopped_node(self) -> bool:
        """Returns whether a node has been interrupted or has failed since the latest checkpoint of the graph."""
        writes = self._writes[next(reversed(self._checkpoints[""]))]
        return any(write.channel in (INTERRUPT, ERROR) for write in writes.values())

    def namespaces(self) -> list[str]:
        """Returns the graph and the subgraphs that keep their state from one call to the next."""
        return [name for name, known in self._checkpoints.items() if known and _keeps_state(name)]

    def export(self, namespace: str) -> ChannelStates:
        """Returns the latest state of one of the `namespaces`. A transcript becomes a list of its messages."""
        config: RunnableConfig = {"configurable": {"checkpoint_ns": namespace}}
        saved = self.get_tuple(config)
        assert saved is not None
        values, versions = saved.checkpoint["channel_values"], saved.checkpoint["channel_versions"]
        names = [name for name in saved.metadata.get(_UPDATE_COUNTS) or () if name in versions and name not in values]  # type: ignore[attr-defined]
        histories = self.get_delta_channel_history(config=saved.config, channels=names)
        values |= {name: history["seed"] for name, history in histories.items() if "seed" in history}
        for name, value in values.items():
            if is_pointer(value):
                values[name] = [entry.value for entry in self.get_transcript(config=config, ref=value).entries]
        return ChannelStates(values, {name: [it for _, _, it in each["writes"]] for name, each in histories.items()})

    def begin_with(self, namespace: str, states: ChannelStates) -> None:
        """Reverses `export`. The state is stored as a whole with the next checkpoint."""
        parent = None
        if states.writes:
            parent = self._note_checkpoint(namespace, None, states.values, {})
            writes = [
                [name, self._loop.values.encode(it, self.serde)] for name, all in states.writes.items() for it in all
            ]
            self._note({"id": parent, "task": parent, "path": "", "writes": writes, "interrupts": []})
        values = {name: value for name, value in states.values.items() if name not in states.writes}
        self._note_checkpoint(namespace, parent, values, states.writes)

    def written_channels(self) -> set[str]:
        """Returns the names of the fields to which a node has given a value."""
        return {write.channel for writes in self._writes.values() for write in writes.values()}

    def _latest_id(self, config: RunnableConfig) -> str:
        """Returns the id of the checkpoint from which a graph continues; empty if there is none.

        A subgraph with `checkpointer=True` has a namespace for each tool call, so that parallel calls do not resume
        each other. A new call begins with the state that the calls of earlier rounds have left.
        """
        namespace = config["configurable"].get("checkpoint_ns", "")
        memory = _memory_of(namespace)
        known = self._checkpoints[memory]
        if memory == namespace:
            return next(reversed(known), "")
        if own := [id for id, record in list(known.items()) if record["namespace"] == namespace]:
            return own[-1]
        latest_first = reversed(list(known.values()))
        return next((it["id"] for it in latest_first if _is_of_another_round(config, self._metadata_of(it))), "")

    def _metadata_of(self, record: Record) -> Any:
        return self._loop.values.decode_second(record["checkpoint"], self.serde)

    def _record_of(self, namespace: str, parent: str | None, checkpoint: Checkpoint, metadata: object) -> Record:
        record: Record = {"namespace": namespace, "id": checkpoint["id"], "parent": parent}
        if writes := writes_in(checkpoint["channel_values"]):
            self._transcripts.add(_memory_of(namespace), parent, checkpoint["id"], writes)
            record["transcripts"] = self._loop.values.encode(writes, self.serde)
            checkpoint = {**checkpoint, "channel_values": checkpoint["channel_values"] | pointers_after(writes)}
        return record | {"checkpoint": self._loop.values.encode([checkpoint, metadata], self.serde)}

    def _note_checkpoint(
        self, namespace: str, parent: str | None, values: dict[str, object], writes: Mapping[str, Sequence[object]]
    ) -> str:
        checkpoint = empty_checkpoint()
        checkpoint["channel_values"], checkpoint["channel_versions"] = values, dict.fromkeys([*values, *writes], 1)
        counts = {name: (len(each), 1) for name, each in writes.items()}
        metadata = {"source": "update", "step": -1, "parents": {}, _UPDATE_COUNTS: counts}
        self._note(self._record_of(namespace, parent, checkpoint, metadata))
        return checkpoint["id"]

    def _note(self, record: Record) -> None:
        self._loop._steps.journal.note(_PREFIX + digest_of(record), record)
        self._index(record)

    async def _store(self, record: Record, has_finished_node: bool = False, *, is_deferred: bool = False) -> None:
        """A record that `is_deferred` is stored together with the next one."""
        key = _PREFIX + digest_of(record)
        if key in self._loop._steps.journal.records:  # a node has run again, with the same outcome
            return
        if has_finished_node:
            self._loop.note_context()
        if is_deferred:
            self._loop._steps.journal.note(key, record)
        else:
            with self._loop._supervisor.running():
                await self._loop._steps.write("", {"end": key, "record": record})
        self._index(record)

    def _index(self, record: Record) -> None:
        if "checkpoint" in record:
            self._checkpoints[_memory_of(record["namespace"])][record["id"]] = record
            return
        task, known = record["task"], self._writes[record["id"]]
        for number, (channel, value) in enumerate(record["writes"]):
            index = WRITES_IDX_MAP.get(channel, number)
            # Records before 0.6.0 lack the path, and keep the order of their arrival.
            order = writes_sort_key(record["path"], task, index) if "path" in record else ("", "", 0)
            known[task, index] = _Write(order, task, channel, value)
        if waiting := set(record["interrupts"]):
            self.used_answers |= self._interrupts.get(record["task"], set())
            self.used_answers -= waiting
            self._interrupts[record["task"]] = waiting


def _start_new_call(config: RunnableConfig, metadata: dict[str, Any]) -> None:
    """Keeps a subgraph from resuming a checkpoint that an earlier call has left, as `checkpointer=True` lets it.

    After a crash, LangGraph tells every subgraph to resume. It would then ignore its input, and return its old output.
    """
    options = config["configurable"]
    if _keeps_state(options.get("checkpoint_ns", "")) and _is_of_another_round(config, metadata):
        options.pop(_RESUMING, None)


def _is_of_another_round(config: RunnableConfig, metadata: dict[str, Any]) -> bool:
    """Returns whether the graphs around a subgraph have moved on since it has written a checkpoint."""
    return bool(metadata["parents"] != config["configurable"].get("checkpoint_map", {}))


def _memory_of(namespace: str) -> str:
    """Returns the name under which the checkpoints of a namespace are found."""
    return shared_namespace(namespace) if _keeps_state(namespace) else namespace


def _keeps_state(namespace: str) -> bool:
    """Returns whether a namespace serves all calls of its graph. Any other has the id of one call."""
    return ":" not in namespace


def _config_of(config: RunnableConfig, checkpoint_id: str) -> RunnableConfig:
    location = {key: config["configurable"].get(key, "") for key in ("thread_id", "checkpoint_ns")}
    return {"configurable": {**location, "checkpoint_id": checkpoint_id}}
