"""Compiles a workflow as the releases up to 0.2.0 did. Open runs depend on these results, which must never change.

A worker without a key for signed code executes only code whose digest it has compiled itself. To continue a run that an
earlier release has started, it must therefore reproduce that release's bundle from today's source.

Each constant below selects the behaviour of some earlier releases. For most workflows, they all give the same bundle.
So a further variant is compiled only if a result shows that it would differ.

A *setting* is a global whose value may differ between machines, such as a value from the environment. A variant either
*stores* its value in the bundle, or leaves it to the worker. A *service* is a setting whose code the workflow awaits. A
variant that *goes by folders* tells the project's modules from libraries by their folders alone.
"""

from __future__ import annotations

import sys
from dataclasses import replace

from littlehorse._text.installed import is_in_library_folder
from littlehorse.durable.compiler.frozen_workflow import FreezingChoices
from littlehorse.durable.compiler.pipeline import CompiledWorkflow, apply_passes
from littlehorse.durable.compiler.refusal import CompileError
from littlehorse.durable.compiler.worker_supplied_settings import has_worker, with_worker_supplied_settings
from littlehorse.durable.debugging import omits_shortcuts
from littlehorse.durable.definitions import AnyWorkflow
from littlehorse.durable.format.own_code import OwnCode

# The variants, the oldest first. Each but the first also exists with worker-supplied settings (decision 072).
_BY_FOLDERS = FreezingChoices(goes_by_folders=True, replaces_decorators=False)
_ORIGINAL_DECORATORS = FreezingChoices(replaces_decorators=False)  # shared packages are frozen
_STORING = FreezingChoices()  # the decorators of libraries are replaced
_FOLLOWING_WORKER = FreezingChoices(
    follows_worker=True
)  # calls keep their argument binding, and workers supply defaults
_MASKING_ANSWERS = replace(_FOLLOWING_WORKER, masks_secret_answers=True)


def released_variants(definition: AnyWorkflow) -> list[CompiledWorkflow]:
    """Returns the variants, the newest first. Raises CompileError if all those releases have refused the workflow."""
    try:
        variants = _without_call_rules(definition)
    except CompileError:  # the reason may be a default that only the older variants store
        return [_following_worker(definition, _MASKING_ANSWERS)]
    newest = variants[0]
    is_served = has_worker(definition, newest)
    needs_binding = any(callee.call_rules.needs_binding for callee in (definition, *newest.tasks, *newest.children))
    stores_too_much = newest.stored_choices or newest.stored_defaults or newest.embeds_mutable
    if needs_binding or (is_served and (stores_too_much or any(variant.awaits_services for variant in variants))):
        choices = replace(
            _FOLLOWING_WORKER, replaces_decorators=bool(newest.replaced_packages), may_stand_alone=not is_served
        )
        variants.insert(0, _following_worker(definition, choices))
    if variants[0].asks_for_secrets:
        variants.insert(0, apply_passes(definition, replace(variants[0].choices, masks_secret_answers=True)))
    return variants


def released_code(definition: AnyWorkflow) -> list[OwnCode]:
    """Returns the code of every version that the releases up to 0.2.0 may have deployed from this source."""
    try:
        variants = released_variants(definition)
    except CompileError:
        return []
    # Those releases analysed masks without a budget. A more exact result could only have forbidden all shortcuts.
    uncertain = [variant for variant in variants if not variant.has_exact_masks]
    token = omits_shortcuts.set(True)
    try:
        variants += [apply_passes(definition, variant.choices) for variant in uncertain]
    finally:
        omits_shortcuts.reset(token)
    return [variant.code for variant in variants if variant.code is not None]


def _following_worker(definition: AnyWorkflow, choices: FreezingChoices) -> CompiledWorkflow:
    """Returns the variant that leaves as many settings, defaults and services as possible to the worker."""
    try:
        storing = apply_passes(definition, choices)
    except CompileError:  # the reason may be a service that cannot be stored
        if (compiled := _with_services(definition, choices)) is None:
            raise
        return compiled
    if not has_worker(definition, storing):
        return storing
    compiled = _with_services(definition, choices) if storing.awaits_services else None
    return compiled or with_worker_supplied_settings(definition, storing)


def _with_services(definition: AnyWorkflow, choices: FreezingChoices) -> CompiledWorkflow | None:
    """Returns the variant in which workers supply the services, or None if there are none or it is refused."""
    choices = replace(choices, has_services=True, may_stand_alone=False)
    try:
        storing = apply_passes(definition, choices)
    except CompileError:
        return None
    return with_worker_supplied_settings(definition, storing) if storing.awaits_services else None


def _without_call_rules(definition: AnyWorkflow) -> list[CompiledWorkflow]:
    """Returns the variants of the releases from before `CallRules`, the newest first."""
    try:
        variants = _variants(definition, _STORING)
    except CompileError:  # the reason may be in a decorated function that the workflow holds, but never awaits
        variants = _with_original_decorators(definition)
        if not variants:
            raise
    compiled = variants[0]
    differs_from_folders = variants[-1].differs_from_folders
    if compiled.replaced_packages:
        variants = [compiled, *_with_original_decorators(definition)]
    if differs_from_folders and not _has_tenacity_by_folder(compiled):
        variants += _by_folders(definition)
    return variants


def _variants(definition: AnyWorkflow, choices: FreezingChoices) -> list[CompiledWorkflow]:
    """Returns the variant with worker-supplied settings, if there is one, and then the variant that stores them."""
    storing = apply_passes(definition, choices)
    compiled = storing
    if storing.stored_settings and has_worker(definition, storing):
        compiled = with_worker_supplied_settings(definition, storing)
    if storing.differs_from_folders:  # the releases that stored settings went by folders
        return [replace(compiled, differs_from_folders=True)]
    return [storing] if compiled is storing else [compiled, storing]


def _with_original_decorators(definition: AnyWorkflow) -> list[CompiledWorkflow]:
    """Returns the variants of the releases from before `library/decorators`, or none if they refuse the workflow."""
    try:
        return _variants(definition, _ORIGINAL_DECORATORS)
    except CompileError:
        return []


def _has_tenacity_by_folder(compiled: CompiledWorkflow) -> bool:
    """Returns whether the variant `_BY_FOLDERS` would freeze tenacity's own retry loop.

    That variant is then skipped, because compiling it takes minutes and no run could store the loop.
    """
    if compiled.replaced_packages.isdisjoint(("stamina", "tenacity")):
        return False
    return not is_in_library_folder(str(sys.modules["tenacity"].__file__))


def _by_folders(definition: AnyWorkflow) -> list[CompiledWorkflow]:
    """Returns the variant that selects the project's modules by their folders, or none if it is refused."""
    try:
        return [apply_passes(definition, _BY_FOLDERS)]
    except CompileError:
        return []
