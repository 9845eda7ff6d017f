"""Finds the text for followers in the stream of a graph, and what middleware has made of it (11/E-6608)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from types import MethodType
from typing import Any

from langchain_core.messages import AIMessage, AIMessageChunk, BaseMessage, ToolMessage

from littlehorse.agents.followed_text import FollowedText, Passage
from littlehorse.langgraph.plain_middleware import methods_behind
from littlehorse.langgraph.recorded_calls import HOOKS, is_in_hook
from littlehorse.langgraph.stored_classes import LANGCHAIN_PACKAGES

Namespace = tuple[str, ...]

MODEL_NODE = "model"
"""The node in which an agent of LangChain asks its model."""

_HOOKS_AFTER_TEXT = ("after_model", "after_agent")

_KEEPING_TEXT = (
    "HumanInTheLoopMiddleware",
    "ModelCallLimitMiddleware",
    "TodoListMiddleware",
    "ToolCallLimitMiddleware",
)
"""The middleware of LangChain that has such a hook, but never changes a text."""


@dataclass(frozen=True)
class Middleware:
    """What the middleware of a graph and of its subgraphs can do to a response."""

    wraps_model: bool
    """Whether the node of a model may return another text than it has streamed, as after a retry."""

    may_change_text: bool
    """Whether a hook or a wrapper may reject or replace a text, or keep it out of the stream."""

    unguarded: frozenset[str] | None
    """The paths of the graphs that have no such middleware. Unless this is None, any other text is held."""

    @classmethod
    def of(cls, graphs: Mapping[str, object], *, holds_text: bool) -> Middleware:
        """Inspects the nodes of these graphs, which are given by their paths."""
        wraps_model = any(any(_model_wrappers(graph)) for graph in graphs.values())
        unguarded = frozenset(path for path, graph in graphs.items() if not _is_guarded(graph))
        return cls(wraps_model, len(unguarded) < len(graphs), unguarded if holds_text else None)

    def holds_text(self, namespace: Namespace) -> bool:
        """Returns whether the text of a graph's model waits. An agent inside a tool may have any middleware."""
        path = "|".join(part.partition(":")[0] for part in namespace)
        return self.unguarded is not None and path not in self.unguarded


def _is_guarded(graph: object) -> bool:
    return any(map(_may_change_text, getattr(graph, "nodes", ()))) or any(map(_is_applications, _model_wrappers(graph)))


def _may_change_text(node: str) -> bool:
    owner, _, hook = node.rpartition(".")
    return bool(owner) and hook in _HOOKS_AFTER_TEXT and not owner.startswith(_KEEPING_TEXT)


def _model_wrappers(graph: object) -> Iterator[MethodType]:
    node = getattr(getattr(graph, "nodes", {}).get(MODEL_NODE), "bound", None)
    for function in (getattr(node, name, None) for name in ("func", "afunc")):
        for method in methods_behind(function):
            if method in (getattr(method.__self__, name, None) for name in ("wrap_model_call", "awrap_model_call")):
                yield method


def _is_applications(wrapper: MethodType) -> bool:
    is_decorated = getattr(wrapper, "__qualname__", "").startswith("wrap_model_call.")
    return is_decorated or str(wrapper.__module__).partition(".")[0] not in LANGCHAIN_PACKAGES


@dataclass
class _Dialogue:
    """The state of a graph or a subgraph, as far as its stream has shown it."""

    messages: Sequence[object] = ()
    """The objects of the graph, which a hook may change in place."""

    streaming: Passage | None = None
    """The text of the model's node while that is running."""

    latest: Passage | None = None
    """The text of the latest response."""

    earlier_ids: set[str | None] = field(default_factory=set)
    """The ids of the responses before that one."""

    is_judged: bool = False
    """Whether the next state has the changes of a hook."""

    def accepted_text(self) -> str:
        """Returns the text that stands in the place of the latest response."""
        is_answered = False
        for message in reversed(self.messages):
            if isinstance(message, AIMessage):
                is_rejected = message.id in self.earlier_ids or (is_answered and not message.tool_calls)
                return "" if is_rejected else str(message.text)
            is_answered |= not isinstance(message, ToolMessage)
        return ""


class GraphText:
    """Reads the stream of a graph in the modes `messages`, `updates` and `values`."""

    def __init__(self, text: FollowedText, middleware: Middleware) -> None:
        self._text = text
        self._middleware = middleware
        self._dialogues = defaultdict[Namespace, _Dialogue](_Dialogue)
        self._open: dict[object, Passage] = {}
        """The passages of the current round, by the id of their response or by the namespace of their model."""

    def on_message(self, namespace: Namespace, message: object, metadata: dict[str, Any]) -> None:
        """Shows a piece of a response. The models that a hook asks, such as a judge, do not write the answer."""
        if not isinstance(message, AIMessage) or is_in_hook(metadata):
            return
        is_chunk, is_of_model = isinstance(message, AIMessageChunk), metadata.get("langgraph_node") == MODEL_NODE
        dialogue, middleware = self._dialogues[namespace], self._middleware
        is_held = middleware.holds_text(namespace)
        if is_of_model and (is_held or middleware.may_change_text or (is_chunk and middleware.wraps_model)):
            if dialogue.streaming is None:
                self._accept_beside_calls(dialogue)
                dialogue.streaming = self._text.begin(Passage(is_draft=True, is_held=is_held))
                self._open[namespace] = dialogue.streaming
                if dialogue.latest is not None:
                    dialogue.latest.is_draft = False
            if is_chunk:
                self._text.add(dialogue.streaming, str(message.text))
        elif isinstance(message, AIMessageChunk):
            self._add_chunk(message)
            if is_of_model and message.id in self._open:
                dialogue.latest = self._open[message.id]

    def on_update(self, namespace: Namespace, updates: Mapping[str, object]) -> None:
        """Compares the text that was shown with what a node has returned."""
        dialogue = self._dialogues[namespace]
        if MODEL_NODE in updates and dialogue.streaming is not None:
            self._end_response(dialogue.streaming, _response_in(updates[MODEL_NODE]))
            dialogue.latest, dialogue.streaming = dialogue.streaming, None
        dialogue.is_judged = any(map(_may_change_text, updates))
        if dialogue.is_judged:  # no state follows if the hook has only changed a message in place
            self._settle(dialogue)
        if any(not (node == MODEL_NODE or node.endswith(HOOKS) or node[:2] == "__") for node in updates):
            self._accept_beside_calls(dialogue)

    def on_state(self, namespace: Namespace, state: object) -> None:
        """Notes the state after a round."""
        dialogue = self._dialogues[namespace]
        is_first = not dialogue.messages
        messages = state.get("messages") if isinstance(state, dict) else None
        dialogue.messages = messages if isinstance(messages, list) else ()
        responses = [each for each in dialogue.messages if isinstance(each, AIMessage)]
        if dialogue.is_judged:
            self._settle(dialogue)
        else:
            dialogue.earlier_ids = {each.id for each in responses[:-1]}
        if dialogue.latest is None and responses and (written := dialogue.accepted_text()):
            # An earlier attempt has shown or held this response, which a hook may still reject.
            is_draft = self._middleware.may_change_text and not responses[-1].tool_calls
            dialogue.latest = Passage(written, is_draft, is_complete=True)
            if (
                is_first
                and isinstance(messages, list)
                and messages[-1] is responses[-1]
                and self._middleware.holds_text(namespace)
            ):
                dialogue.latest = Passage(written, not responses[-1].tool_calls, is_held=True, pieces=[written])
            self._text.begin(dialogue.latest)
        for inner in [each for each in self._dialogues if each != namespace and each[: len(namespace)] == namespace]:
            if (passage := self._dialogues.pop(inner).latest) is not None:  # the subgraph has ended
                passage.is_draft = False
                if passage.is_held and _has_text(state, passage.text):  # otherwise it has failed, or is waiting
                    self._text.release(passage)
        if not namespace:
            self.flush()

    def flush(self) -> None:
        """Shows everything, once no request is running. Not every model marks its last piece."""
        self._text.complete(*self._open.values())
        self._open.clear()

    def accept_answer(self, *, has_crashed: bool) -> None:
        """Shows the last response of a graph that has ended. A crash may have come before its report."""
        if (latest := self._dialogues[()].latest) is not None:
            self._text.release(latest)
            if has_crashed:
                self._text.repeat(latest)

    def _accept_beside_calls(self, dialogue: _Dialogue) -> None:
        """Shows the text of a response whose tools the hooks have let run."""
        if dialogue.latest is not None and not dialogue.latest.is_draft:
            self._text.release(dialogue.latest)

    def _add_chunk(self, chunk: AIMessageChunk) -> None:
        if chunk.text:
            if chunk.id not in self._open or self._open[chunk.id].is_complete:
                self._open[chunk.id] = self._text.begin(Passage())
            self._text.add(self._open[chunk.id], str(chunk.text))
        if chunk.chunk_position == "last" and chunk.id in self._open:
            self._text.complete(self._open[chunk.id])

    def _end_response(self, passage: Passage, response: AIMessage) -> None:
        if passage.text:
            self._text.settle(passage, str(response.text))
        else:  # a middleware has kept the pieces out of the stream
            self._text.add(passage, str(response.text))
        passage.is_draft = not response.tool_calls
        self._text.complete(passage)

    def _settle(self, dialogue: _Dialogue) -> None:
        if dialogue.latest is not None:
            self._text.settle(dialogue.latest, dialogue.accepted_text())


def _has_text(state: object, text: str) -> bool:
    """Returns whether a field or a message of a state has a text."""
    if isinstance(state, dict | list):
        return any(_has_text(part, text) for part in (state.values() if isinstance(state, dict) else reversed(state)))
    content = state.text if isinstance(state, BaseMessage) else state
    return isinstance(content, str) and text.strip() in content


def _response_in(update: object) -> AIMessage:
    """Returns the response in what the node of a model has written. Earlier messages may precede it."""
    for part in update if isinstance(update, list) else [update]:
        messages = part.get("messages") if isinstance(part, dict) else None
        responses = [it for it in messages if isinstance(it, AIMessage)] if isinstance(messages, list) else []
        if responses:
            return responses[-1]
    return AIMessage("")
