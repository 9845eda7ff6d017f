"""Chooses the form in which a workflow is compiled, and adds the one that earlier releases gave it (decision 072).

    DRY_RUN = os.environ["DRY_RUN"]     a setting: the workflow reads that of its worker

Earlier releases stored the value of the deploying machine instead. A worker without a key executes only code that it
has compiled itself, so it also compiles that form, for the runs that began before its upgrade.
"""

from __future__ import annotations

import contextlib
from dataclasses import replace

from littlehorse.durable.compiler.frozen_workflow import FreezingChoices
from littlehorse.durable.compiler.pipeline import CompiledWorkflow, apply_passes
from littlehorse.durable.compiler.refusal import CompileError
from littlehorse.durable.definitions import AnyWorkflow, TaskDefinition


def compile_workflow(definition: AnyWorkflow) -> CompiledWorkflow:
    """Compiles a workflow. Raises CompileError with all places that a run could not execute as Python does."""
    storing = apply_passes(definition, FreezingChoices())
    compiled = storing
    if storing.stored_settings and _has_worker(definition, storing):
        compiled = _with_live_settings(definition, storing)
    earlier = _by_folders(definition) if storing.differs_from_folders else storing
    if earlier is None or earlier is compiled:
        return compiled
    assert compiled.code is not None
    return replace(compiled, code=replace(compiled.code, earlier=earlier.code))


def _has_worker(definition: AnyWorkflow, compiled: CompiledWorkflow) -> bool:
    """Returns whether a Python worker is there to read the settings of a workflow."""
    if not compiled.is_standalone:
        return True
    if compiled.tasks:  # they are all external
        return False
    # One that only starts children or waits is served by the workers of the tasks beside it.
    modules = (getattr(workflow.function, "__globals__", {}) for workflow in (definition, *compiled.children))
    values = (value for module in modules for value in module.values())
    return any(issubclass(type(value), TaskDefinition) and not value.is_external for value in values)


def _with_live_settings(definition: AnyWorkflow, storing: CompiledWorkflow) -> CompiledWorkflow:
    """Compiles a workflow with as many live settings as possible. The WfSpec may need one, as the name of an event."""
    settings = [setting.key for setting in storing.stored_settings]
    with contextlib.suppress(CompileError):
        return apply_passes(definition, FreezingChoices(frozenset(settings)))
    compiled = storing
    choices = FreezingChoices()
    for setting in settings:
        further = FreezingChoices(choices.live_settings | {setting})
        with contextlib.suppress(CompileError):
            compiled = apply_passes(definition, further)
            choices = further
    return compiled


def _by_folders(definition: AnyWorkflow) -> CompiledWorkflow | None:
    """Returns what earlier releases made of a workflow with shared packages; None if they have refused it."""
    try:
        return apply_passes(definition, FreezingChoices(goes_by_folders=True))
    except CompileError:
        return None
