"""Runs a graph until it ends, with the journal as its checkpointer (11/E-5612)."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Unpack

from langchain_core.messages import BaseMessage
from langchain_core.runnables import RunnableConfig
from langgraph.errors import is_invalid_resume
from langgraph.pregel import Pregel
from langgraph.types import Command

from littlehorse.agents.durable_loop import DurableLoop, LoopOptions
from littlehorse.agents.failures import Diverged, Unsupported
from littlehorse.agents.followed_text import Streams, holds_text
from littlehorse.agents.paths import recorder_of_node
from littlehorse.agents.step_context import context_of_node
from littlehorse.langgraph.carried_state import CarriedState
from littlehorse.langgraph.checkpointer import JournalCheckpointer
from littlehorse.langgraph.followed_text import GraphText, Middleware
from littlehorse.langgraph.interrupts import answer
from littlehorse.langgraph.plain_middleware import wrap_nodes
from littlehorse.langgraph.recorded_calls import GraphLoop, current_loop, wrap_langchain

Graph = Pregel[Any, Any, Any, Any]


class DurableGraph(DurableLoop):
    """Runs a compiled graph as a workflow, which replaces the graph's own checkpointer.

    Finished nodes, model requests and tool calls are recorded, and each `interrupt` waits for a user task. The
    dependencies of the run are the `context` of the graph. Raises ValueError for unsupported features.

    Args:
        graph: The graph, such as a result of `create_agent`. Its name is the default name of the workflow.
        input: Builds the input of the graph from the prompt and the dependencies. The result of the run is then the
            whole output of the graph. By default, the prompt is appended to `messages`, and the result is the
            structured response or the text of the last message.
        streams: Whether followers of a run see the model's text. If a middleware may reject a text, they get it only
            once it is accepted. With `"unchecked"`, they get it as it arrives, and a rejected one is withdrawn.
        options: The options of `littlehorse.agents.DurableLoop`.
    """

    _loop_type = GraphLoop
    _asks_questions = True

    def __init__(
        self,
        graph: Graph,
        *,
        input: Callable[[str, Any], object] | None = None,
        streams: Streams = True,
        **options: Unpack[LoopOptions],
    ) -> None:
        if not isinstance(graph, Pregel):
            raise TypeError(f"DurableGraph takes the result of compile(), not a {type(graph).__name__}")
        by_path = {"": graph, **dict(graph.get_subgraphs(recurse=True))}
        graphs = list(by_path.values())
        for each in graphs:
            if getattr(each, "interrupt_before_nodes", ()) or getattr(each, "interrupt_after_nodes", ()):
                raise Unsupported("A durable graph cannot have interrupt_before or interrupt_after: call interrupt()")
        if input is None and "messages" not in graph.channels:
            raise ValueError("The state of the graph has no `messages`: build its input with DurableGraph(input=...)")
        if options.setdefault("name", graph.name or "") == "LangGraph":
            raise ValueError("The graph has no name: give it one, as in DurableGraph(graph, name='support')")
        self._graph = graph
        self._input = input
        self._modes: Any = ["values", "messages", "updates"] if streams else ["values"]
        self._streams = streams
        self._middleware = Middleware.of(by_path, holds_text=holds_text(streams))
        nodes = [node.bound for each in graphs for node in getattr(each, "nodes", {}).values()]
        self._tools = {name: tool for node in nodes for name, tool in getattr(node, "tools_by_name", {}).items()}
        self._state = CarriedState(graphs)
        wrap_langchain()
        wrap_nodes()
        super().__init__(self._run_graph, **options)

    async def _run_graph(self, loop: GraphLoop, prompt: str) -> Any:
        current_loop.set(loop)
        context_of_node.set(loop.node_context)
        recorder_of_node.set(loop.begin_foreign_run)
        loop.tools = self._tools
        await loop.restore_context()
        checkpointer = JournalCheckpointer(loop)
        self._state.require_same_fields(loop, checkpointer)
        self._state.report_lost_fields(loop)
        graph = self._graph.copy({"checkpointer": checkpointer})
        config: RunnableConfig = {"configurable": {"thread_id": loop._steps.journal.records["run"]["id"]}}
        messages = [*loop.messages, {"role": "user", "content": prompt}]
        start = self._input(prompt, loop.deps) if self._input else {"messages": messages}
        if not checkpointer.has_begun():
            self._state.restore(loop, checkpointer, has_messages=self._input is not None)
        has_run, output, problem = False, None, ""
        text = GraphText(loop._steps.text, self._middleware)
        while True:
            loop._rewind()
            if checkpointer.has_begun():
                state = await graph.aget_state(config)
                _keep_messages(loop, state.values)
                if not state.tasks and checkpointer.has_stopped_node():
                    raise Diverged("the graph no longer has the node at which the run has stopped")
                if not state.tasks and has_run:
                    self._state.keep(loop, checkpointer, state.values)
                    output = state.values if output is None else output
                    result = _declared_output(graph, output) if self._input else _final_answer(output)
                    text.accept_answer(has_crashed=loop._steps.context.attempt_number > 0)
                    return result
                waiting = [each for each in state.interrupts if each.id not in checkpointer.used_answers]
                if has_run and not waiting:
                    raise Unsupported("The graph has stopped at a breakpoint: call interrupt() instead")
                answers = await asyncio.gather(*(answer(loop, each, problem) for each in waiting))
                resume = {each.id: value for each, value in zip(waiting, answers, strict=True)}
                loop.tool_paths.note_answers(resume)
                start = Command(resume=resume) if resume else None
            has_run, text = True, GraphText(loop._steps.text, self._middleware)
            try:
                output = await self._continue(loop, graph, start, config, text)
            except ValueError as error:
                if not is_invalid_resume(error):
                    raise
                problem = str(error)

    async def _continue(
        self, loop: GraphLoop, graph: Graph, start: object, config: RunnableConfig, text: GraphText
    ) -> object:
        """Returns the output at the end of the graph, or at its next interrupts."""
        output = None
        # The empty object is the default of the input `deps`, and means that the graph has no context.
        context = loop.deps if loop.deps != {} else None
        events: Any = graph.astream(
            start, config, context=context, stream_mode=self._modes, subgraphs=True, durability="sync"
        )
        async for namespace, mode, content in events:
            if mode == "messages":
                text.on_message(namespace, *content)
            elif mode == "updates":
                text.on_update(namespace, content)
            elif self._streams:
                text.on_state(namespace, content)
            if mode == "values" and not namespace:
                output = content
                _keep_messages(loop, output)
        text.flush()
        return output


def _keep_messages(loop: GraphLoop, state: object) -> None:
    if isinstance(state, dict) and isinstance(state.get("messages"), list):
        loop.messages = state["messages"]


def _declared_output(graph: Graph, state: object) -> object:
    """Returns what `invoke` would. A stream also has the fields that the output schema leaves out."""
    if isinstance(graph.output_channels, str) or not isinstance(state, dict):
        return state
    return {name: state[name] for name in graph.output_channels if name in state}


def _final_answer(state: Any) -> object:
    """Raises Unsupported if the graph has ended without an answer."""
    last = state["messages"][-1]
    if isinstance(last, BaseMessage) and last.response_metadata.get("stop_reason") == "pause_turn":
        raise Unsupported("The provider has paused its response, and the graph has ended instead of asking it again")
    if state.get("structured_response", last) is None:
        raise Unsupported("The graph has ended without its structured response")
    return state.get("structured_response", str(last.text) if isinstance(last, BaseMessage) else last)
