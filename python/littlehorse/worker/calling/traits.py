"""Describes a function to a worker: its kind, and what the decorators of `littlehorse.durable` say about it."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

from littlehorse._definitions.calls import PLAIN_CALLS, CallRules

if TYPE_CHECKING:
    from littlehorse.config import LHConfig
    from littlehorse.worker.calling.activations import ActivationFunction

_ATTRIBUTE = "_lh_traits"


@dataclass(frozen=True, slots=True)
class TaskTraits:
    """The options of a function with `@task`, or the activations of a workflow. Any other function has the defaults."""

    schemas: Callable[[], Mapping[str, Any]] | None = None
    """Returns the JSON Schemas of the inputs and the result. Every function with `@task` has it."""
    result_name: str = ""
    """How errors refer to the result, as in "the result of charge"."""
    masks_result: bool = False
    follows_masks: bool = False
    """Whether a masked input hides the whole text of its errors and logs (01/MSK-8)."""
    call_rules: CallRules = PLAIN_CALLS
    leading_parameters: int | None = None
    """The number of parameters that a worker can pass by position, if the function has others than its inputs."""
    heartbeat_timeout: float | None = None
    is_final: Callable[[BaseException], bool] | None = None
    """Returns whether a retry is useless after an exception."""
    store_options: Callable[[LHConfig], None] | None = None
    """Stores the options for the jobs of the task, unless a deployment has."""
    activations: ActivationFunction | None = None
    """Executes the activations of a Python workflow, whose tasks have a further input (03/E-1102)."""


_DEFAULTS = TaskTraits()


def traits_of(function: object) -> TaskTraits:
    """Returns the traits of any function. A wrapper has those of its function if it has copied the attributes."""
    traits = getattr(function, _ATTRIBUTE, None)
    return traits if isinstance(traits, TaskTraits) else _DEFAULTS


def set_traits(function: object, traits: TaskTraits) -> None:
    """Gives a function its traits."""
    setattr(function, _ATTRIBUTE, traits)


def is_coroutine_function(function: Callable[..., Any]) -> bool:
    """Returns whether calling the object returns a coroutine. This includes objects with an `async def __call__`."""
    while isinstance(function, partial):
        function = function.func
    return inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)
