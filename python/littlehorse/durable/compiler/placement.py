"""Compiles a workflow for its workers, or as a *standalone* workflow, which the server executes alone.

    REGION = os.environ["REGION"]

    @workflow
    async def order() -> str:
        return await ship(REGION)     # an external task

Usually a run reads such a *setting* from its worker. But if all tasks are external, nobody may run a Python worker for
the workflow, so its standalone version stores the deployer's value. A workflow that calls no task at all is different
if its module defines a task, whose worker also serves the workflow. It is then standalone only if it needs nothing from
that worker.
"""

from __future__ import annotations

import contextlib
from dataclasses import replace

from littlehorse.durable.compiled import CompiledWorkflow, FreezingChoices
from littlehorse.durable.compiler.failures import refusing_on_failure
from littlehorse.durable.compiler.frozen_workflow import location_of
from littlehorse.durable.compiler.pipeline import apply_passes
from littlehorse.durable.compiler.worker_supplied_settings import with_worker_supplied_settings
from littlehorse.durable.definitions import AnyWorkflow, TaskDefinition
from littlehorse.durable.refusal import CompileError


def compile_workflow(definition: AnyWorkflow) -> CompiledWorkflow:
    """Compiles a workflow. Raises CompileError for all code that a run could not execute as Python does."""
    with refusing_on_failure(location_of(definition)):
        compiled = _for_workers(definition)
        if all(task.is_external for task in compiled.tasks):
            compiled = _standalone_if_possible(definition, compiled)
    return replace(compiled, stored_settings=tuple(it for it in compiled.stored_settings if not it.is_constant))


def _for_workers(definition: AnyWorkflow) -> CompiledWorkflow:
    """Compiles a workflow so that its workers supply as much as possible."""
    try:
        storing = apply_passes(definition, FreezingChoices())
    except CompileError:  # the WfSpec may need a field of a service, as in `receive(bank.event)`
        storing = apply_passes(definition, FreezingChoices(stores_services=True))
    return with_worker_supplied_settings(definition, storing)


def _standalone_if_possible(definition: AnyWorkflow, served: CompiledWorkflow) -> CompiledWorkflow:
    """Returns the standalone version of a workflow, or else `served`, which is compiled for a worker."""
    needs_binding = any(callee.call_rules.needs_binding for callee in (definition, *served.tasks, *served.children))
    try:
        compiled = _without_worker(definition, needs_binding)
    except CompileError:  # it has a service that only a worker can supply
        return served
    if not compiled.is_standalone:
        return replace(served, worker_location=compiled.worker_location)
    if not _has_worker_anyway(definition, compiled):
        return compiled
    if needs_binding:
        return served
    compiled = with_worker_supplied_settings(definition, compiled)
    return compiled if compiled.is_standalone and not _gains_from_worker(compiled, served) else served


def _without_worker(definition: AnyWorkflow, needs_binding: bool) -> CompiledWorkflow:
    """Tries to compile a standalone version. If that is impossible, the result has the line that needs a worker."""
    if not needs_binding:
        with contextlib.suppress(CompileError):  # the reason may be a default that cannot be stored
            return apply_passes(definition, FreezingChoices(has_worker=False, stores_defaults=True))
    return apply_passes(definition, FreezingChoices(has_worker=False))


def _has_worker_anyway(definition: AnyWorkflow, standalone: CompiledWorkflow) -> bool:
    """Returns whether a workflow calls no task, but its module or that of a child defines one that a worker serves."""
    if standalone.tasks:
        return False
    modules = (getattr(workflow.function, "__globals__", {}) for workflow in (definition, *standalone.children))
    values = (value for module in modules for value in module.values())
    return any(issubclass(type(value), TaskDefinition) and not value.is_external for value in values)


def _gains_from_worker(standalone: CompiledWorkflow, served: CompiledWorkflow) -> bool:
    """Returns whether the standalone version stores something that a worker would supply or compare with its own."""
    if standalone.stored_choices or standalone.stored_defaults or standalone.embeds_mutable:
        return True
    if served.awaits_services or served.choices.worker_supplied_choices:
        return True
    # Only `served` recognises that an assignment such as `A, B = "a", "b"` defines constants.
    return served.choices.worker_supplied_settings < standalone.choices.worker_supplied_settings
