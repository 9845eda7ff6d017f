"""Stores the checkpoints of LangGraph in the journal, so that a graph resumes after its last finished nodes.

The *journal* has the records of an agent's run (`agents/journal.py`). Checkpoint and node have LangGraph's meanings
here: the state of a graph between two rounds, and one function of a graph.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Any

from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import WRITES_IDX_MAP, BaseCheckpointSaver, ChannelVersions, Checkpoint, CheckpointTuple
from langgraph.checkpoint.serde.types import ERROR, INTERRUPT, RESUME

from littlehorse.agents.journal import Record
from littlehorse.agents.paths import digest_of
from littlehorse.langgraph.recorded_calls import HOOKS, GraphLoop
from littlehorse.langgraph.tool_paths import shared_namespace

_PREFIX = "graph/"
_RESUMING = "__pregel_resuming"


class JournalCheckpointer(BaseCheckpointSaver[int]):
    """The checkpoints of one run. Each subgraph has a namespace."""

    def __init__(self, loop: GraphLoop) -> None:
        super().__init__()
        self._loop = loop
        self._checkpoints = defaultdict[str, dict[str, Record]](dict)
        self._writes = defaultdict[str, dict[tuple[str, int], tuple[str, object]]](dict)
        self._interrupts: dict[str, set[str]] = {}
        self.used_answers: set[str] = set()
        """The interrupts whose node has since reached a later interrupt, which must not get the same answer."""
        for key, record in loop._steps.journal.records.items():
            if key.startswith(_PREFIX):
                self._index(record)

    def get_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        """Returns a checkpoint with the writes that have followed it; by default the latest."""
        known = self._checkpoints[_memory_of(config["configurable"].get("checkpoint_ns", ""))]
        id = config["configurable"].get("checkpoint_id") or self._latest_id(config)
        if (record := known.get(id)) is None:
            return None
        checkpoint, metadata = self._loop.values.decode(record["checkpoint"], self.serde)
        _start_new_call(config, metadata)
        writes = [
            (task, channel, self._loop.values.decode(value, self.serde))
            for (task, _), (channel, value) in self._writes[id].items()
        ]
        parent = _config_of(config, record["parent"]) if record["parent"] else None
        return CheckpointTuple(_config_of(config, id), checkpoint, metadata, parent, writes)

    async def aget_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        """See `get_tuple`."""
        return self.get_tuple(config)

    async def aput(
        self, config: RunnableConfig, checkpoint: Checkpoint, metadata: object, new_versions: ChannelVersions
    ) -> RunnableConfig:
        """Stores the state between two rounds of nodes."""
        record = {
            "namespace": config["configurable"].get("checkpoint_ns", ""),
            "id": checkpoint["id"],
            "parent": config["configurable"].get("checkpoint_id"),
            "checkpoint": self._loop.values.encode([checkpoint, metadata], self.serde),
        }
        await self._loop._in_own_event_loop(self._store(record))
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
        record = {
            "id": config["configurable"]["checkpoint_id"],
            "task": task_id,
            "writes": [[channel, self._loop.values.encode(value, self.serde)] for channel, value in kept],
            "interrupts": [each.id for channel, value in kept if channel == INTERRUPT for each in value],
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

    def namespaces(self) -> list[str]:
        """Returns the graph and the subgraphs that keep their state from one call to the next."""
        return [name for name, known in self._checkpoints.items() if known and _keeps_state(name)]

    def written_channels(self) -> set[str]:
        """Returns the names of the fields to which a node has given a value."""
        return {channel for writes in self._writes.values() for channel, _ in writes.values()}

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
        for id, record in reversed(list(known.items())):
            _, metadata = self._loop.values.decode(record["checkpoint"], self.serde)
            if _is_of_another_round(config, metadata):
                return id
        return ""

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
        for number, (channel, value) in enumerate(record["writes"]):
            self._writes[record["id"]][record["task"], WRITES_IDX_MAP.get(channel, number)] = channel, value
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
