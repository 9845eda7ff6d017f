"""Makes steps of the model requests and tool calls within the nodes of a graph.

A compiled graph does not show which models and tools its nodes use. Four public methods of LangChain are therefore
wrapped for the whole process. Outside a durable graph, they only call the original methods.

A *step* is an operation whose outcome is recorded, so that it is replayed when its node runs again. Node has
LangGraph's meaning here: one function of a graph.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from dataclasses import replace
from functools import cache, partial, wraps
from typing import Any, NamedTuple

from langchain_core.language_models import BaseChatModel
from langchain_core.messages import BaseMessage
from langchain_core.outputs import ChatGeneration, LLMResult
from langchain_core.runnables.config import var_child_runnable_config
from langchain_core.tools import BaseTool, ToolException
from langgraph.checkpoint.serde.jsonplus import JsonPlusSerializer
from langgraph.errors import GraphBubbleUp, GraphRecursionError, is_invalid_resume
from pydantic import ValidationError
from pydantic_core import to_jsonable_python

from littlehorse.agents.failures import Diverged, Unsupported
from littlehorse.agents.inner_langchain import arguments_of, variant_of
from littlehorse.agents.journal import PASSED, Record
from littlehorse.agents.loop import Loop, Result
from littlehorse.agents.losses import refuse_next_step
from littlehorse.agents.paths import digest_of, enclosing_step
from littlehorse.agents.run_data import RunData
from littlehorse.agents.step_context import StepContext
from littlehorse.agents.steps import Step
from littlehorse.langgraph.stored_values import StoredValues
from littlehorse.langgraph.tool_paths import ToolPaths, has_answers

current_loop: ContextVar[GraphLoop | None] = ContextVar("graph_loop", default=None)
current_interrupt = ContextVar("interrupt", default="")

_SERDE = JsonPlusSerializer()
_CONTEXT = "context"
_PARTS_OF_CHANGE = (PASSED, "set", "deleted", "order", "lost", "links")
HOOKS = (".before_agent", ".before_model", ".after_model", ".after_agent")
"""The ends of the names of the nodes that execute a middleware's hooks."""


class DecidedCall(NamedTuple):
    """The call of a tool that an approver has seen."""

    tool: str
    arguments: object
    is_approved: bool
    """Whether it was approved as it was."""


class GraphLoop(Loop):
    """A loop that replays the steps of each execution of a node separately, since only unfinished nodes run again."""

    _final_errors = (GraphRecursionError,)
    _answer_errors = (ValidationError, ToolException)
    _records_langchain = True

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._steps.is_restart = lambda error: isinstance(error, GraphBubbleUp) or is_invalid_resume(error)
        self._node_contexts: dict[str, StepContext] = {}
        self._context_changes: Callable[[], Record] = dict
        self.values = StoredValues(self._steps.journal)
        self.tool_paths = ToolPaths(self._steps.journal, self.values)
        self.tools: dict[str, BaseTool] = {}
        """The tools that the graph shows, by their names."""
        self.decided_calls: list[DecidedCall] = []
        """The calls of the latest response that an approver has seen."""

    def node_context(self) -> StepContext | None:
        """Returns the context of the running node, whose idempotency key is the same in all attempts."""
        if (outer := enclosing_step.get()) is not None and (outer.recorder is not self or outer.scope == self._scope()):
            return None
        step = Step(self._scope(), "node", self._options.tool)
        return self._node_contexts.setdefault(step.key, StepContext(self._steps, step))

    def begin_foreign_run(self) -> GraphLoop:
        """Returns the recorder for an agent of another library that a node runs."""
        if not has_answers():  # as for a request of LangChain
            self._supervisor.allow_other_requests(self._scope())
        return self

    async def restore_context(self) -> None:
        """Repeats what the finished nodes have changed in the context, because they do not run again."""
        if not (self._steps.journal.keeps_whole_state() or self._deps_state.is_built):
            self._deps_state = RunData(self.deps, is_built=True)  # 0.4.0 restored nothing in the context of a graph
        record = self._steps.journal.records.get(_CONTEXT, {})
        self._steps.journal.warn(*record.get("warnings", ()))
        with self._changes.accumulating(self._deps_state) as self._context_changes:
            await self._restore(record)

    def note_context(self) -> None:
        """Stores all changes of the context so far with the next checkpoint."""
        change = self._context_changes()
        noted = self._steps.journal.records.get(_CONTEXT, {}).get("deps", {})
        if any((noted.get(part) or None) != (change.get(part) or None) for part in _PARTS_OF_CHANGE):
            record: Record = {"deps": {"version": self._changes.next_version(), **change}}
            if warnings := self._steps.journal.warnings:  # this record lacks what is lost, and a crash drops the log
                record["warnings"] = list(warnings)
            self._steps.journal.note(_CONTEXT, record)
            refuse_next_step(self._steps, record)

    def from_thread(self, call: Coroutine[Any, Any, Result]) -> Result:
        """Waits for a step in the thread of a node without `async`."""
        if threading.current_thread() is self._thread:
            call.close()
            error = Unsupported("An async node of a durable graph must use `await ...ainvoke()` instead of `invoke()`")
            self._steps.cancel_loop(error)
            raise error
        return self._from_thread(call)

    def _rewind(self) -> None:
        super()._rewind()
        self._node_contexts.clear()

    def _may_discard_response(self) -> bool:
        """A guardrail of LangChain is a hook of a middleware, whose exception is a verdict on the response."""
        return not is_in_hook((var_child_runnable_config.get() or {}).get("metadata", {}))

    def _scope(self) -> str:
        config = var_child_runnable_config.get() or {}
        # Interrupts are answered outside the nodes. A resumed graph skips past ones, so each has a scope of its own.
        return digest_of(config.get("metadata", {}).get("langgraph_checkpoint_ns") or current_interrupt.get())

    def _encode(self, result: object) -> object:
        if isinstance(result, LLMResult):
            choices = [[dict(each) for each in row] for row in result.generations]
            return {"response": self.values.encode([choices, result.llm_output], _SERDE)}
        return self.values.encode(result, _SERDE)

    def _decode(self, recorded: object) -> object:
        if not isinstance(recorded, dict):
            return self.values.decode(recorded, _SERDE)
        choices, output = self.values.decode(recorded["response"], _SERDE)
        return LLMResult(generations=[[ChatGeneration(**each) for each in row] for row in choices], llm_output=output)


def is_in_hook(metadata: dict[str, Any]) -> bool:
    """Returns whether the metadata of a call are those of a middleware's hook, such as a guardrail."""
    return str(metadata.get("langgraph_node", "")).endswith(HOOKS)


@cache
def wrap_langchain() -> None:
    """Wraps the methods through which all requests and tool calls go, once."""
    _wrap(BaseChatModel, "generate", _request)
    _wrap(BaseTool, "run", _tool_call)


def _wrap(kind: type, name: str, step: Callable[..., Coroutine[Any, Any, object]]) -> None:
    plain, asynchronous = getattr(kind, name), getattr(kind, f"a{name}")

    @wraps(plain)
    def call(*arguments: object, **options: object) -> object:
        if (loop := current_loop.get()) is None:
            return plain(*arguments, **options)
        return loop.from_thread(step(loop, partial(plain, *arguments, **options), *arguments, **options))

    @wraps(asynchronous)
    async def call_async(*arguments: object, **options: object) -> object:
        if (loop := current_loop.get()) is None:
            return await asynchronous(*arguments, **options)
        original = partial(asynchronous, *arguments, **options)
        return await loop._in_own_event_loop(step(loop, original, *arguments, **options))

    setattr(kind, name, call)
    setattr(kind, f"a{name}", call_async)


async def _request(
    loop: GraphLoop,
    send: partial[object],
    model: object,
    /,
    messages: list[list[BaseMessage]],
    *_: object,
    **__: object,
) -> object:
    if not loop._is_in_step:
        loop.decided_calls.clear()
        if not has_answers():  # otherwise, the person may have judged an earlier response
            loop._supervisor.allow_other_requests(loop._scope())
    variant = variant_of(model, send.keywords)
    texts = [[each.type, each.content] for row in messages for each in row]
    dialogue = [each for each in texts if each[0] != "system"]
    outline = digest_of(to_jsonable_python([variant, dialogue], bytes_mode="base64")) if dialogue else ""
    return await loop._step(replace(loop._request([variant, texts], send), outline=outline))


async def _tool_call(
    loop: GraphLoop, call: partial[object], tool: BaseTool, /, tool_input: object, *_: object, **options: object
) -> object:
    arguments = arguments_of(tool, tool_input)
    # A release may have dropped the approval while its form was open. A call that was refused or edited must not run.
    same_tool = (it for it in loop.decided_calls if it.tool == tool.name)
    same_calls = (it for it in same_tool if arguments_of(tool, it.arguments) == arguments)
    if {it.is_approved for it in same_calls} == {False}:
        await loop._steps.interrupt(Diverged(f"it calls {tool.name} with arguments that an approver has not accepted"))
    function = loop.tool_paths.isolate(call)
    step = loop._tool_call(tool.name, arguments, function, str(options.get("tool_call_id") or ""))
    if isinstance(tool_input, dict):
        await loop._require_same_parameters(step, tool.name, tool_input, tool.args)
    return await loop._step(replace(step, is_retried_first=True))
