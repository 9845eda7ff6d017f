"""Runs the nodes of middleware without `async` in threads, as LangChain's `invoke` does (11/E-6606).

A durable graph runs with `astream`. There, LangChain refuses a plain `wrap_model_call` or `wrap_tool_call`, and calls
plain hooks in the event loop, where they cannot wait for a step. A compiled graph does not list its middleware, so the
method that runs all nodes is wrapped for the whole process. Outside a durable graph, it only calls the original method.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache, partial, wraps
from types import FunctionType, MethodType
from typing import Any
from weakref import WeakKeyDictionary

from langgraph.prebuilt import ToolNode

from littlehorse.agents.fingerprints import closure_of
from littlehorse.agents.recorder import in_thread
from littlehorse.langgraph.recorded_calls import current_loop

_needs_thread = WeakKeyDictionary[object, bool]()


@cache
def wrap_nodes() -> None:
    """Wraps the method through which all nodes run, once."""
    node_class: Any = next(kind for kind in ToolNode.__mro__ if "ainvoke" in vars(kind))
    original = node_class.ainvoke

    @wraps(original)
    async def call(node: Any, *arguments: object, **options: object) -> object:
        if current_loop.get() is not None:
            if node not in _needs_thread:
                _needs_thread[node] = _is_plain(node)
            if _needs_thread[node]:
                return await in_thread(partial(node.invoke, *arguments, **options))
        return await original(node, *arguments, **options)

    node_class.ainvoke = call


def _is_plain(node: Any) -> bool:
    """Returns whether a node has a middleware that works only without an event loop."""
    if isinstance(node, ToolNode):
        wrapper = vars(node).get("_awrap_tool_call")
        if wrapper is None:
            return vars(node).get("_wrap_tool_call") is not None
        return "AgentMiddleware.awrap_tool_call" in _method_names_behind(wrapper)
    if node.afunc is None:
        owner = getattr(node.func, "__self__", None)
        return any(kind.__name__ == "AgentMiddleware" for kind in type(owner).__mro__)
    is_model = getattr(node.afunc, "__module__", "") == "langchain.agents.factory"
    return is_model and "AgentMiddleware.awrap_model_call" in _method_names_behind(node.afunc)


def _method_names_behind(function: object) -> list[str]:
    return [getattr(each, "__qualname__", "") for each in methods_behind(function)]


def methods_behind(function: object) -> Iterator[MethodType]:
    """Yields the methods that a function has in its closure, or in those of the functions there."""
    pending, seen = [function], set()
    while pending:
        each = pending.pop()
        if isinstance(each, MethodType):
            yield each
        elif isinstance(each, FunctionType) and each not in seen:
            seen.add(each)
            pending += closure_of(each)
