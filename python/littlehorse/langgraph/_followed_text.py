"""Decides when the followers of a graph see the text of its models (11/E-6608)."""

from __future__ import annotations

from collections.abc import Callable

from langchain_core.messages import AIMessageChunk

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
