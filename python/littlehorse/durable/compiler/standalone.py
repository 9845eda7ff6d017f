"""Decides whether the server executes a workflow alone. That is possible only if all its tasks are external.

    REGION = os.environ["REGION"]

    @workflow
    async def order() -> str:
        return await ship(REGION)     # an external task

Usually a run reads such a *setting* from its worker. But nobody may run a Python worker for this workflow, so its
standalone version stores the deployer's value. A workflow that calls no task at all is different if its module
defines a task, whose worker also serves the workflow. It is then standalone only if it needs nothing from that worker.
"""

from __future__ import annotations

import contextlib
from dataclasses import replace

from littlehorse.durable.compiler.frozen_workflow import FreezingChoices
from littlehorse.durable.compiler.pipeline import CompiledWorkflow, apply_passes
from littlehorse.durable.compiler.refusal import CompileError
from littlehorse.durable.compiler.worker_supplied_settings import has_worker, with_worker_supplied_settings
from littlehorse.durable.definitions import AnyWorkflow

_WITHOUT_WORKER = FreezingChoices(masks_secret_answers=True, may_stand_alone=True)
"""Stores all settings, defaults and services."""


def standalone_if_possible(definition: AnyWorkflow, served: CompiledWorkflow) -> CompiledWorkflow:
    """Returns the standalone version of a workflow without tasks of its own, or else `served`.

    `served` is the workflow as it is compiled for a worker.
    """
    needs_binding = any(callee.call_rules.needs_binding for callee in (definition, *served.tasks, *served.children))
    try:
        compiled = _without_worker(definition, needs_binding)
    except CompileError:  # it has a service that only a worker can supply
        return served
    if not has_worker(definition, compiled):
        return compiled
    if compiled.is_standalone and not needs_binding:
        compiled = with_worker_supplied_settings(definition, compiled)
        if compiled.is_standalone and not _gains_from_worker(compiled, served):
            return compiled
    if compiled.is_standalone:
        return served
    # If `variants.py` compiles the workflow again with corrections, the obstacle may be gone.
    choices = replace(served.choices, may_stand_alone=True)
    return replace(served, worker_location=compiled.worker_location, choices=choices)


def _without_worker(definition: AnyWorkflow, needs_binding: bool) -> CompiledWorkflow:
    """Tries to compile a standalone version. If that is impossible, the result has the line that needs a worker."""
    if not needs_binding:
        with contextlib.suppress(CompileError):  # the reason may be a default that cannot be stored
            return apply_passes(definition, _WITHOUT_WORKER)
    return apply_passes(definition, replace(_WITHOUT_WORKER, follows_worker=True))


def _gains_from_worker(standalone: CompiledWorkflow, served: CompiledWorkflow) -> bool:
    """Returns whether the standalone version stores something that a worker would supply or compare with its own."""
    if standalone.stored_choices or standalone.stored_defaults or standalone.embeds_mutable:
        return True
    if served.awaits_services or served.choices.worker_supplied_choices:
        return True
    # Only `served` recognises that an assignment such as `A, B = "a", "b"` defines constants.
    return served.choices.worker_supplied_settings < standalone.choices.worker_supplied_settings
