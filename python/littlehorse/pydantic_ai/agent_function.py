"""Describes an agent as a function with annotations, so that workflows and clients can call it like any workflow."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Coroutine
from copy import deepcopy
from typing import Any, Literal, get_origin, get_type_hints

from pydantic_ai import DeferredToolRequests, NativeOutput, PromptedOutput, TextOutput, ToolOutput
from pydantic_ai.conversation import ConversationTypeAdapter

from littlehorse.agents.definition import describe_function
from littlehorse.pydantic_ai.agent_tasks import AgentSettings


def agent_function(settings: AgentSettings) -> Callable[..., Coroutine[Any, Any, Any]]:
    """Returns a function with the inputs and the output of the workflow. It runs the agent without a server."""
    dependencies = settings.dependencies

    async def run_agent(prompt: str, deps: Any = None, conversation: Any = None) -> Any:
        if dependencies.are_own and type(deps) is dependencies.annotation:
            own = deepcopy(deps)  # its JSON would lack secrets
        else:
            own = dependencies.create(dependencies.to_input(deps))
        earlier = ConversationTypeAdapter.validate_python(conversation) if conversation else None
        limits = settings.limits_after(earlier)
        result = await settings.agent.run(prompt, deps=own, conversation=earlier, usage_limits=limits)
        return result.output

    describe_function(run_agent, settings, _output_annotation(settings.agent.output_type))
    return run_agent


def _output_annotation(output: Any) -> Any:
    """Returns the type of an output; Any if there are several, since the JSON of the output does not say which."""
    match output:
        case list() | tuple():
            types = [_output_annotation(each) for each in output if each is not DeferredToolRequests]
            return types[0] if types and all(each == types[0] for each in types) else Any
        case ToolOutput():
            return _output_annotation(output.output)
        case NativeOutput() | PromptedOutput():
            return _output_annotation(output.outputs)
        case TextOutput():
            return _output_annotation(output.output_function)
    if inspect.isroutine(output):
        try:
            return _output_annotation(get_type_hints(output).get("return", Any))
        except NameError:  # a name that is imported for type checkers only
            return Any
    if isinstance(output, type) and issubclass(output, dict) and not hasattr(output, "__total__"):
        return dict[str, Any]  # a StructuredDict
    return output if isinstance(output, type) or get_origin(output) in (list, dict, Literal) else Any
