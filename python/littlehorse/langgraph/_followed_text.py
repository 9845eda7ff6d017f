"""Decides when the followers of a graph see the text of its models (11/E-6608)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from types import MethodType

from langchain_core.messages import AIMessage, AIMessageChunk, ToolMessage

from littlehorse.langgraph._plain_middleware import methods_behind
from littlehorse.langgraph._stored_classes import LANGCHAIN_PACKAGES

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


def may_change_text(graph: object) -> bool:
    """Returns whether a graph has a hook that can replace or reject what a model has written."""
    parts = (name.rpartition(".") for name in getattr(graph, "nodes", ()))
    return any(owner and hook in _HOOKS_AFTER_TEXT and not owner.startswith(_KEEPING_TEXT) for owner, _, hook in parts)


def has_model_wrapper(graph: object) -> bool:
    """Returns whether a graph has a `wrap_model_call` of the application, which can replace a response."""
    node = getattr(getattr(graph, "nodes", {}).get(MODEL_NODE), "bound", None)
    functions = (getattr(node, name, None) for name in ("func", "afunc"))
    return any(_is_model_wrapper(method) for function in functions for method in methods_behind(function))


def _is_model_wrapper(method: MethodType) -> bool:
    if method not in (getattr(method.__self__, name, None) for name in ("wrap_model_call", "awrap_model_call")):
        return False
    is_decorated = getattr(method, "__qualname__", "").startswith("wrap_model_call.")
    return is_decorated or str(method.__module__).partition(".")[0] not in LANGCHAIN_PACKAGES


def accepted_text(messages: Sequence[object]) -> str:
    """Returns the text of the last response, after that of the responses whose tool calls have led to it."""
    texts, is_accepted = [], True
    for message in reversed(messages):
        if isinstance(message, AIMessage):
            if not is_accepted:  # it is from an earlier turn, or a hook has added a message in its place
                break
            texts.append(str(message.text))
        elif not isinstance(message, ToolMessage):
            break
        is_accepted = isinstance(message, ToolMessage)
    return "".join(reversed(texts))


class FollowedText:
    """Shows one response at a time. Those of parallel requests wait for the end of that one."""

    def __init__(self, show: Callable[[str], None]) -> None:
        self._show = show
        self._unshown: dict[str | None, list[str]] = {}
        """The pieces of each response, by its id. The first response is the one that followers are reading."""
        self._ended: set[str | None] = set()

    def add(self, chunk: AIMessageChunk) -> None:
        """Shows a piece of a response, or keeps it for later."""
        if chunk.text:
            self._unshown.setdefault(chunk.id, []).append(str(chunk.text))
        if chunk.chunk_position == "last":
            self._ended.add(chunk.id)
        self._advance()

    def add_update(self, update: object) -> None:
        """Shows the response in what the node of a model has written. Earlier messages may precede it."""
        for part in update if isinstance(update, list) else [update]:
            messages = part.get("messages") if isinstance(part, dict) else None
            responses = [it for it in messages if isinstance(it, AIMessage)] if isinstance(messages, list) else []
            if responses:
                text, id = str(responses[-1].text), responses[-1].id
                self.add(AIMessageChunk(content=text, id=id, chunk_position="last"))
                return

    def flush(self) -> None:
        """Shows everything, once no request is running. Not every model marks its last piece."""
        self._ended.update(self._unshown)
        self._advance()
        self._ended.clear()

    def _advance(self) -> None:
        for id, pieces in list(self._unshown.items()):
            self._show("".join(pieces))
            pieces.clear()
            if id not in self._ended:
                return
            del self._unshown[id]
