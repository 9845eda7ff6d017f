"""Makes steps of the requests and tool calls of an agent that a step or a node runs (11/E-6600).

A tool does not show which agents it runs. The three methods of `Runner` are therefore wrapped for the whole process.
Outside durable agents, they only call the original methods.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache, wraps
from typing import Any

from agents import Agent, RunConfig, Runner, RunState
from agents.result import RunResult

from littlehorse.agents.paths import begin_inner_run, enclosing_step
from littlehorse.openai_agents.originals import original_of
from littlehorse.openai_agents.recorded_agents import RecordedAgents, current_agent_tool, has_function_tools, run_of


@cache
def wrap_runner() -> None:
    """Wraps the methods that start a run, once."""
    runner: Any = Runner
    run, run_sync, run_streamed = (vars(Runner)[name].__func__ for name in ("run", "run_sync", "run_streamed"))

    @wraps(run)
    async def call_async(cls: type, starting_agent: Agent[Any], input: Any, **options: Any) -> object:
        agent, options = _recorded(starting_agent, input, options)
        result = await run(cls, agent, input, **options)
        return result if agent is starting_agent else _with_original_agent(result)

    runner.run = classmethod(call_async)  # type: ignore[arg-type]
    runner.run_sync = classmethod(_wrap_plain(run_sync))
    runner.run_streamed = classmethod(_wrap_plain(run_streamed))


def _wrap_plain(method: Callable[..., object]) -> Callable[..., object]:
    @wraps(method)
    def call(cls: type, starting_agent: Agent[Any], input: Any, *positional: object, **options: Any) -> object:
        options |= zip(_POSITIONAL_OPTIONS, positional, strict=False)
        agent, options = _recorded(starting_agent, input, options)
        result = method(cls, agent, input, **options)
        return result if agent is starting_agent else _with_original_agent(result)

    return call


_POSITIONAL_OPTIONS = (
    *("context", "max_turns", "hooks", "run_config"),
    *("previous_response_id", "auto_previous_response_id", "conversation_id", "session"),
)
"""The parameters of `run_streamed` after the input."""


def _recorded(agent: Agent[Any], input: object, options: dict[str, Any]) -> tuple[Agent[Any], dict[str, Any]]:
    """Returns the arguments with which a run is recorded, if a tool starts it."""
    run = _find_run(original_of(agent), input)
    if run is None:
        return agent, options
    config = options.get("run_config") or {}
    own_config = run.config(RunConfig(**config) if isinstance(config, dict) else config)
    return run.agent(agent), options | {"run_config": own_config}


def _find_run(agent: Agent[Any], input: object) -> RecordedAgents | None:
    outer = enclosing_step.get()
    if (tool := current_agent_tool.get()) is not None and tool.enclosing is outer:
        return tool.caller.inner_run(f"{tool.call_id}/{agent.name}")
    if isinstance(input, RunState):  # the caller has decided on approvals itself, and continues a run
        run = next((run_of(each.agent) for each in input.get_interruptions()), None)
        return run if run is not None and run.place is not None else None
    place = begin_inner_run(agent.name, input)
    if place is None or not (place.is_recorded or has_function_tools(agent)):
        return None
    return RecordedAgents(place.recorder, place.path, place=place)


def _with_original_agent(result: object) -> object:
    """Lets a tool compare `last_agent` with its own agents. A run that will continue needs the copy."""
    if isinstance(result, RunResult) and not result.interruptions:
        result._last_agent = original_of(result.last_agent)
    return result
