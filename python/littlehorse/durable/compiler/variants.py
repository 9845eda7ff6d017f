"""Compiles a workflow in today's variant, and offers the variants of earlier releases on demand (decision 101).

Different releases may compile the same source to different bundles, which are its *variants*. A worker without a key
for signed code executes only code that it has compiled itself. So it needs the earlier variants for the runs that began
before its upgrade, and for nothing else.

A *setting* is a global whose value may differ between machines. A variant either stores its value, or leaves it to the
worker.
"""

from __future__ import annotations

import contextvars
from dataclasses import replace
from functools import partial

from littlehorse._values.schemas.files import takes_files
from littlehorse.durable.compiler.failures import refusing_on_failure
from littlehorse.durable.compiler.frozen_workflow import FreezingChoices, location_of
from littlehorse.durable.compiler.pipeline import CompiledWorkflow, apply_passes
from littlehorse.durable.compiler.refusal import CompileError
from littlehorse.durable.compiler.releases import released_code, released_variants
from littlehorse.durable.compiler.standalone import standalone_if_possible
from littlehorse.durable.compiler.worker_supplied_settings import with_worker_supplied_settings
from littlehorse.durable.definitions import AnyWorkflow
from littlehorse.durable.format.own_code import EarlierVariants

_TODAY = FreezingChoices(
    follows_worker=True, has_services=True, follows_holders=True, masks_secret_answers=True, may_stand_alone=False
)


def compile_workflow(definition: AnyWorkflow) -> CompiledWorkflow:
    """Compiles a workflow. Raises CompileError for all code that a run could not execute as Python does."""
    with refusing_on_failure(location_of(definition)):
        return _with_earlier_variants(definition)


def _with_earlier_variants(definition: AnyWorkflow) -> CompiledWorkflow:
    """Compiles the variant to deploy, and attaches the earlier variants, which are compiled on first use."""
    compiled = _deployed_variant(definition)
    assert compiled.code is not None
    # The context has the precision of decimals, which another thread would lack.
    earlier = EarlierVariants(partial(contextvars.copy_context().run, released_code, definition))
    if compiled.has_protocol_methods or compiled.has_untyped_events or compiled.has_tuple_slices:
        earlier = earlier.with_newest(compiled.code)
        compiled = _corrected(definition, compiled)
    assert compiled.code is not None
    former_digest = compiled.code.bundle.code_digest
    if compiled.indirect_tasks:
        earlier = earlier.with_newest(compiled.code)
        compiled = apply_passes(definition, replace(compiled.choices, task_methods=compiled.indirect_tasks))
    assert compiled.code is not None
    if any(task.is_external and takes_files(task.signature) for task in compiled.tasks):
        earlier = earlier.with_newest(compiled.code)
        compiled = apply_passes(definition, replace(compiled.choices, encodes_files=True))
    assert compiled.code is not None
    settings = tuple(setting for setting in compiled.stored_settings if not setting.is_constant)
    code = replace(compiled.code, earlier_variants=earlier)
    return replace(compiled, stored_settings=settings, code=code, former_digest=former_digest)


def _corrected(definition: AnyWorkflow, released: CompiledWorkflow) -> CompiledWorkflow:
    """Compiles a workflow again, without the three wrong results that 0.3.0 gave.

    The corrected code may need a worker. A workflow that was standalone then gets worker-supplied settings.
    """
    choices = replace(released.choices, keeps_protocol_methods=True, reads_untyped_events=True, keeps_tuple_slices=True)
    compiled = apply_passes(definition, choices)
    if released.is_standalone and not compiled.is_standalone:
        return with_worker_supplied_settings(definition, compiled)
    return compiled


def _deployed_variant(definition: AnyWorkflow) -> CompiledWorkflow:
    """Compiles today's variant. Only a workflow that it refuses gets the newest variant of `releases.py`."""
    try:
        served = with_worker_supplied_settings(definition, apply_passes(definition, _TODAY))
    except CompileError:
        served = None
    if served is None:  # a variant that freezes less may succeed, or else raises the error
        return released_variants(definition)[0]
    has_own_task = not all(task.is_external for task in served.tasks)
    return served if has_own_task else standalone_if_possible(definition, served)
