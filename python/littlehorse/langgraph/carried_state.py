"""Carries the state of a graph from one run of a conversation to the next, as a thread of LangGraph does (11/E-6607).

The conversation is an input, so its values must not be able to name arbitrary classes. They are read with LangGraph's
strict serializer, which creates only its own safe types and the classes that the graph's state declares.
"""

from __future__ import annotations

import json
from typing import Any

from langchain_core.messages import messages_from_dict
from langgraph.checkpoint.serde.jsonplus import JsonPlusSerializer

from littlehorse.agents.losses import Loss, dropped_as_before, report_losses
from littlehorse.agents.renamed_fields import require_no_rename
from littlehorse.langgraph.checkpointer import ChannelStates, JournalCheckpointer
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

_WRITTEN = "written"
"""The key of what follows the value of a field that LangGraph restores from its writes, such as a `DeltaChannel`."""

_STRUCTURED_RESPONSE = "structured_response"
"""The result of an agent. If it were carried, a run without one would return that of the run before."""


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
        carried = _names_in(loop._carried)
        used, earlier = [*carried, *checkpointer.written_channels()], noted or loop._carried.get(_DECLARED, ())
        require_no_rename("the state of the graph", used, earlier, self._names, "Declare the old field again")
        if noted != self._names:
            journal.note(_DECLARED, {"names": self._names})

    def keep(self, loop: GraphLoop, checkpointer: JournalCheckpointer, output: object) -> None:
        """Puts the final state into the conversation. A field that another run could not read is listed as lost."""
        inline, space = InlineValues(loop._steps.journal), STATE_BYTES_MAX
        kept: dict[str, Any] = {}
        lost = []
        for namespace in checkpointer.namespaces():
            states = checkpointer.export(namespace)
            omitted = () if namespace else self._omitted_fields(output)
            for name in filter(_is_field, [it for it in states.values | states.writes if it not in omitted]):
                parts = {
                    part: it[name] for part, it in (("fields", states.values), (_WRITTEN, states.writes)) if name in it
                }
                if not all(map(self._is_readable, parts.values())):
                    lost.append(name)
                    continue
                # As text, so that the server changes no number.
                texts = {part: json.dumps(inline.encode(value, self._serde)) for part, value in parts.items()}
                if (size := len(json.dumps(texts))) > space:
                    lost.append(name)
                    continue
                space -= size
                for part, text in texts.items():
                    kept.setdefault(part, {}).setdefault(namespace, {})[name] = text
        loop._carried = (kept | {_DECLARED: self._names} if kept else {}) | ({"lost": lost} if lost else {})

    def report_lost_fields(self, loop: GraphLoop) -> None:
        """Raises Unsupported, or warns, if the conversation lacks a field (11/E-6619)."""
        remedy = (
            f"Name its class in its annotation, and keep the state below {STATE_BYTES_MAX:,} bytes. To go on without "
            "the field, remove `lost` from the conversation's `state`"
        )
        lost = loop._carried.get("lost", ())
        losses = [Loss(f"The conversation lacks the field {name} of the graph's state", remedy) for name in lost]
        if not loop._steps.journal.keeps_whole_state():
            names = [*lost, *_names_in(loop._carried)]
            loop._carried = {key: part for key, part in loop._carried.items() if key not in ("fields", _WRITTEN)}
            losses = [dropped_as_before(f"This turn lacks the field {name} of the graph's state") for name in names]
        report_losses(loop._steps.journal, losses)

    def restore(self, loop: GraphLoop, checkpointer: JournalCheckpointer, *, has_messages: bool) -> None:
        """Makes the state of the conversation the first checkpoints.

        Without `has_messages`, the input of the graph has the earlier messages.
        """
        inline = InlineValues(loop._steps.journal)

        def read(part: str) -> dict[str, dict[str, Any]]:
            return {
                namespace: {name: inline.decode(json.loads(text), self._serde) for name, text in fields.items()}
                for namespace, fields in loop._carried.get(part, {}).items()
            }

        values, writes = read("fields"), read(_WRITTEN)
        if has_messages and loop.messages and "messages" in self._channels:
            values.setdefault("", {})["messages"] = [_message_of(each) for each in loop.messages]
        for namespace in sorted((values | writes).keys() - checkpointer.namespaces()):
            checkpointer.begin_with(namespace, ChannelStates(values.get(namespace, {}), writes.get(namespace, {})))

    def _omitted_fields(self, output: object) -> tuple[str, ...]:
        """The messages are in the conversation already."""
        if _PREVIOUS in self._channels or not isinstance(output, dict):
            return ()
        return _STRUCTURED_RESPONSE, "messages" if isinstance(output.get("messages"), list) else ""

    def _is_readable(self, value: object) -> bool:
        """Returns whether the strict serializer restores a value as a checkpointer of LangGraph would."""
        data = self._serde.dumps_typed(value)
        return self._serde.dumps_typed(self._serde.loads_typed(data)) == data or self._serde.loads_typed(data) == value


def _is_field(channel: str) -> bool:
    return channel == _PREVIOUS or not (":" in channel or channel.startswith("__"))


def _names_in(carried: dict[str, Any]) -> list[str]:
    names = (name for part in ("fields", _WRITTEN) for fields in carried.get(part, {}).values() for name in fields)
    return list(dict.fromkeys(names))


def _message_of(stored: object) -> object:
    """Returns a message of LangChain as an object again. A graph may also keep plain data as its messages."""
    is_object = isinstance(stored, dict) and "type" in stored and "additional_kwargs" in stored
    return messages_from_dict([{"type": stored["type"], "data": stored}])[0] if is_object else stored  # type: ignore[index]
