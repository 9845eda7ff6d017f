"""Defines what the compiler makes of a workflow, for deployments and workers."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from littlehorse._connection.admin.admin_pb2 import WfSpecSource
from littlehorse.durable.analysis.variables import VariableKey
from littlehorse.durable.definitions import AnyTask, AnyWorkflow
from littlehorse.durable.format.own_code import OwnCode
from littlehorse.durable.refusal import CompileError, Location
from littlehorse.model import (
    PutExternalEventDefRequest,
    PutUserTaskDefRequest,
    PutWfSpecRequest,
    PutWorkflowEventDefRequest,
)

DefinitionRequest = PutExternalEventDefRequest | PutWorkflowEventDefRequest | PutUserTaskDefRequest


class Setting(NamedTuple):
    """A variable whose value may differ between machines."""

    key: VariableKey
    name: str
    is_constant: bool = False
    """Whether the variable is really a constant, but assigned as in `A, B = "a", "b"`."""


class Choice(NamedTuple):
    """A variable that is frozen, although its object may differ between machines."""

    key: VariableKey
    name: str
    can_be_worker_supplied: bool


@dataclass(frozen=True)
class FreezingChoices:
    """What one application of the passes leaves to the worker, and what it stores."""

    has_worker: bool = True
    """If not, the compiler stores everything, and tries to make the workflow standalone."""
    stores_services: bool = False
    """Whether services and the settings in closures are stored although there is a worker, which could supply them."""
    stores_defaults: bool = False
    """Whether the settings in defaults and classes are stored, so that the server can pass all arguments by name.

    Otherwise workers supply them, and calls keep their argument binding (decision 072).
    """
    worker_supplied_settings: frozenset[VariableKey] = frozenset()
    """The variables that a run reads from its worker, instead of from the bundle."""
    worker_supplied_choices: frozenset[VariableKey] = frozenset()
    """Like `worker_supplied_settings`, for the variables that `compiler/freezing/settings/choices.py` finds."""


@dataclass(frozen=True)
class CompiledWorkflow:
    """A WfSpec with everything that it needs."""

    request: PutWfSpecRequest
    source: WfSpecSource | None
    tasks: list[AnyTask]
    steps: dict[str, Callable[..., object]]
    """The task functions that execute the workflow, by TaskDef name. `WorkflowDefinition.compile` adds them."""
    children: list[AnyWorkflow]
    definitions: list[DefinitionRequest]
    """Requests that register its events and forms."""
    code: OwnCode | None = None
    """Its frozen code."""
    worker_location: Location | None = None
    """If all tasks are external: the first line for which the workflow needs a Python worker nevertheless."""
    exceptions: tuple[type, ...] = ()
    """The exception classes of the project that it names."""
    stored_settings: tuple[Setting, ...] = ()
    """The variables whose values it stores, although they may differ between machines."""
    awaits_services: bool = False
    """Whether the workflow waits inside the code of a setting. Such a setting is a service (`durable/services/`)."""
    stored_choices: tuple[Choice, ...] = ()
    stored_defaults: tuple[str, ...] = ()
    """The defaults and enum values that it stores, although they may differ between machines."""
    embeds_mutable: bool = False
    """Whether a shortcut may contain a value that a program can change without assigning a global."""
    written_events: frozenset[str] = frozenset()
    """The names of its events as the source has them."""
    untyped_events: Mapping[str, Location] = field(default_factory=dict)
    """The events whose contents it reads as they come, each with a line that does so."""
    is_standalone: bool = False
    """Whether the server executes it without a Python worker."""
    forgotten_awaits: tuple[CompileError, ...] = ()
    """Forgotten awaits, and other code that is certain to fail.

    These errors refuse a deployment, but workers still serve a version that is already deployed.
    """
    warnings: tuple[str, ...] = ()
    shown_masks: tuple[CompileError, ...] = ()
    """The masked values that go into events or user tasks."""
    readable_arguments: frozenset[tuple[str, str]] = frozenset()
    """The tasks and masked parameters whose arguments only a mask in the TaskDef hides."""
    has_exact_masks: bool = True
    """Whether the most exact analysis of masks has finished within its budget."""
    choices: FreezingChoices = field(default_factory=FreezingChoices)
    """The choices with which the workflow was compiled."""
