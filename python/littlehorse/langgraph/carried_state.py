"""Carries the state of a graph from one run of a conversation to the next, as a thread of LangGraph does (11/E-6607).

The conversation is an input, so its values must not be able to name arbitrary classes. They are read with LangGraph's
strict serializer, which creates only its own safe types and the classes that the graph's state declares.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from langchain_core.messages import messages_from_dict
from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import CheckpointTuple, empty_checkpoint
from langgraph.checkpoint.serde.jsonplus import JsonPlusSerializer

from littlehorse.agents.losses import Loss, dropped_as_before, report_losses
from littlehorse.agents.renamed_fields import require_no_rename
from littlehorse.langgraph.checkpointer import JournalCheckpointer
from littlehorse.langgraph.recorded_calls import GraphLoop
from littlehorse.langgraph.stored_classes import classes_in, require_same_classes
from littlehorse.langgraph.stored_values import InlineValues
from littlehorse.worker.reports import STORED_VALUE_MAX_BYTES

STATE_BYTES_MAX = STORED_VALUE_MAX_BYTES // 6
"""Size of the carried fields. A task stores them twice, and its result also has the messages and the output."""

_PREVIOUS = "__previous__"
"""The channel in which a function with `@entrypoint` keeps its state."""

_DECLARED = "declared"
"""The key of the names of all fields, in the journal and in the conversation."""

_STRUCTURED_RESPONSE = "structured_response"
"""The result of an agent. If it were carried, a run without one would return that of the run before."""


def is_carried(saved: CheckpointTuple) -> bool:
    """Returns whether a checkpoint has only the state of an earlier run, so that the graph has yet to start."""
    return saved.metadata.get("source") == "update"


class CarriedState:
    """Converts between the fields of a graph and the part `state` of a conversation.

    Parameters: `graphs` has the graph and its subgraphs.
    """

    def __init__(self, graphs: list[Any]) -> None:
        self._channels = graphs[0].channels
        channels = [channel for graph in graphs for channel in getattr(graph, "channels", {}).values()]
        declared = classes_in(getattr(channel, "typ", None) for channel in channels)
        self._serde = JsonPlusSerializer(allowed_msgpack_modules=None).with_msgpack_allowlist(declared)
        names = {name for graph in graphs for name in getattr(graph, "channels", {})}
        self._names = sorted(name for name in names if not (":" in name or name.startswith("__")))

    def require_same_fields(self, loop: GraphLoop, checkpointer: JournalCheckpointer) -> None:
        """Raises Renamed if a release may have renamed a field with a value, which LangGraph would drop (11/E-6613)."""
        journal = loop._steps.journal
        require_same_classes(journal)
        noted = journal.records.get(_DECLARED, {}).get("names")
        carried = [name for fields in loop._carried.get("fields", {}).values() for name in fields]
        used, earlier = [*carried, *checkpointer.written_channels()], noted or loop._carried.get(_DECLARED, ())
        require_no_rename("the state of the graph", used, earlier, self._names, "Declare the old field again")
        if noted != self._names:
            journal.note(_DECLARED, {"names": self._names})

    def keep(self, loop: GraphLoop, checkpointer: JournalCheckpointer, config: RunnableConfig, values: object) -> None:
        """Puts the final state into the conversation. A field that another run could not read is listed as lost."""
        inline, space = InlineValues(loop._steps.journal), STATE_BYTES_MAX
        kept: dict[str, dict[str, str]] = {}
        lost = []
        for namespace in checkpointer.namespaces():
            for name, value in self._fields(checkpointer, config, namespace, values).items():
                # As text, so that the server changes no number.
                text = json.dumps(inline.encode(value, self._serde)) if self._is_readable(value) else None
                if text is None or len(json.dumps(text)) > space:
                    lost.append(name)
                else:
                    kept.setdefault(namespace, {})[name] = text
                    space -= len(json.dumps(text))
        loop._carried = ({"fields": kept, _DECLARED: self._names} if kept else {}) | ({"lost": lost} if lost else {})

    def report_lost_fields(self, loop: GraphLoop) -> None:
        """Raises Unsupported, or warns, if the conversation lacks a field (11/E-6619)."""
        remedy = (
            f"Name its class in its annotation, and keep the state below {STATE_BYTES_MAX:,} bytes. To go on without "
            "the field, remove `lost` from the conversation's `state`"
        )
        lost = loop._carried.get("lost", ())
        losses = [Loss(f"The conversation lacks the field {name} of the graph's state", remedy) for name in lost]
        if not loop._steps.journal.keeps_whole_state():
            names = [*lost, *(name for fields in loop._carried.pop("fields", {}).values() for name in fields)]
            losses = [dropped_as_before(f"This turn lacks the field {name} of the graph's state") for name in names]
        report_losses(loop._steps.journal, losses)

    async def restore(
        self, loop: GraphLoop, checkpointer: JournalCheckpointer, config: RunnableConfig, *, has_messages: bool
    ) -> None:
        """Stores the state of the conversation as the first checkpoints.

        Without `has_messages`, the input of the graph has the earlier messages.
        """
        inline = InlineValues(loop._steps.journal)
        states = {
            namespace: {name: inline.decode(json.loads(text), self._serde) for name, text in fields.items()}
            for namespace, fields in loop._carried.get("fields", {}).items()
        }
        if has_messages and loop.messages and "messages" in self._channels:
            states.setdefault("", {})["messages"] = [_message_of(each) for each in loop.messages]
        for namespace in sorted(states.keys() - checkpointer.namespaces()):  # a crash may have come between two
            checkpoint = empty_checkpoint()
            checkpoint["channel_values"] = states[namespace]
            checkpoint["channel_versions"] = dict.fromkeys(states[namespace], 1)
            metadata = {"source": "update", "step": -1, "parents": {}}
            await checkpointer.aput(_in_namespace(config, namespace), checkpoint, metadata, {})

    def _fields(
        self, checkpointer: JournalCheckpointer, config: RunnableConfig, namespace: str, values: object
    ) -> Mapping[str, object]:
        saved = checkpointer.get_tuple(_in_namespace(config, namespace))
        channels = saved.checkpoint["channel_values"] if saved else {}
        own = {name: it for name, it in channels.items() if name == _PREVIOUS or not (":" in name or name[:2] == "__")}
        if namespace or _PREVIOUS in self._channels or not isinstance(values, dict):
            return own
        # A checkpoint may have only the latest changes of a field. The messages are in the conversation already.
        omitted = (_STRUCTURED_RESPONSE, "messages" if isinstance(values.get("messages"), list) else "")
        return {name: value for name, value in (own | values).items() if name not in omitted}

    def _is_readable(self, value: object) -> bool:
        """Returns whether the strict serializer restores a value as a checkpointer of LangGraph would."""
        data = self._serde.dumps_typed(value)
        return self._serde.dumps_typed(self._serde.loads_typed(data)) == data or self._serde.loads_typed(data) == value


def _in_namespace(config: RunnableConfig, namespace: str) -> RunnableConfig:
    return {"configurable": {**config["configurable"], "checkpoint_ns": namespace}}


def _message_of(stored: object) -> object:
    """Returns a message of LangChain as an object again. A graph may also keep plain data as its messages."""
    is_object = isinstance(stored, dict) and "type" in stored and "additional_kwargs" in stored
    return messages_from_dict([{"type": stored["type"], "data": stored}])[0] if is_object else stored  # type: ignore[index]
