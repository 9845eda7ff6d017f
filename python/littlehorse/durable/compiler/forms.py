"""Chooses the form in which a workflow is compiled, and adds the one that earlier releases gave it (decision 072).

    DRY_RUN = os.environ["DRY_RUN"]     a setting: the workflow reads that of its worker

Earlier releases stored the value of the deploying machine instead. A worker without a key executes only code that it
has compiled itself, so it also compiles that form, for the runs that began before its upgrade. The same holds
for the form in which the decorators of libraries were not replaced (decision 075), and for the form in which calls
lost their spelling, and the deployer decided about defaults and about chosen code (decision 077).

Most workflows have only one form. Each later form is compiled only if the earlier form shows that it would differ.
"""

from __future__ import annotations

import contextlib
import sys
from dataclasses import replace

from littlehorse.durable.compiler.freezing.origins import VariableKey
from littlehorse.durable.compiler.frozen_workflow import FreezingChoices
from littlehorse.durable.compiler.pipeline import CompiledWorkflow, apply_passes
from littlehorse.durable.compiler.refusal import CompileError
from littlehorse.durable.definitions import AnyWorkflow, TaskDefinition
from littlehorse.text.installed import is_in_library_folder


def compile_workflow(definition: AnyWorkflow) -> CompiledWorkflow:
    """Compiles a workflow. Raises CompileError with all places that a run could not execute as Python does."""
    try:
        forms = _earlier_forms(definition)
    except CompileError:  # the reason may be a default that only these would store
        return _following_worker(definition, FreezingChoices(follows_worker=True, masks_secret_answers=True))
    newest = forms[0]
    has_worker = _has_worker(definition, newest)
    is_spelled = any(callee.call_rules.is_spelled for callee in (definition, *newest.tasks, *newest.children))
    stores_too_much = newest.stored_choices or newest.stored_defaults or newest.embeds_mutable
    if is_spelled or (has_worker and (stores_too_much or any(form.awaits_services for form in forms))):
        choices = FreezingChoices(
            replaces_decorators=bool(newest.replaced_packages), follows_worker=True, may_stand_alone=not has_worker
        )
        forms.insert(0, _following_worker(definition, choices))
    if forms[0].asks_for_secrets:  # earlier releases left these answers readable
        assert forms[0].choices is not None
        forms.insert(0, apply_passes(definition, replace(forms[0].choices, masks_secret_answers=True)))
    code = None
    for form in reversed(forms):
        assert form.code is not None
        code = replace(form.code, earlier=code)
    return replace(forms[0], code=code)


def _following_worker(definition: AnyWorkflow, choices: FreezingChoices) -> CompiledWorkflow:
    """Returns the form that leaves all that it can to the worker."""
    try:
        storing = apply_passes(definition, choices)
    except CompileError:  # the reason may be a service that cannot be stored
        if (compiled := _with_services(definition, choices)) is None:
            raise
        return compiled
    if not _has_worker(definition, storing):
        return storing
    compiled = _with_services(definition, choices) if storing.awaits_services else None
    return compiled or _with_live_settings(definition, storing, choices)


def _with_services(definition: AnyWorkflow, choices: FreezingChoices) -> CompiledWorkflow | None:
    """Returns the form in which workers supply the services; None if it has none, or would be refused."""
    choices = replace(choices, has_services=True, may_stand_alone=False)
    try:
        storing = apply_passes(definition, choices)
    except CompileError:
        return None
    return _with_live_settings(definition, storing, choices) if storing.awaits_services else None


def _earlier_forms(definition: AnyWorkflow) -> list[CompiledWorkflow]:
    """Returns what the releases without call rules have made of a workflow, the newest first."""
    try:
        forms = _forms(definition, FreezingChoices())
    except CompileError:  # the reason may be in a decorated function that the workflow holds, but never awaits
        forms = _with_original_decorators(definition)
        if not forms:
            raise
    compiled = forms[0]
    differs_from_folders = forms[-1].differs_from_folders
    if compiled.replaced_packages:
        forms = [compiled, *_with_original_decorators(definition)]
    if differs_from_folders and not _has_tenacity_by_folder(compiled):
        forms += _by_folders(definition)
    return forms


def _forms(definition: AnyWorkflow, choices: FreezingChoices) -> list[CompiledWorkflow]:
    """Returns the form with live settings, if there is one, and then the one that stores them."""
    storing = apply_passes(definition, choices)
    compiled = storing
    if storing.stored_settings and _has_worker(definition, storing):
        compiled = _with_live_settings(definition, storing, choices)
    if storing.differs_from_folders:  # the releases that stored settings went by folders
        return [replace(compiled, differs_from_folders=True)]
    return [storing] if compiled is storing else [compiled, storing]


def _with_original_decorators(definition: AnyWorkflow) -> list[CompiledWorkflow]:
    """Returns what releases without `library/decorators` made of a workflow; nothing if they have refused it."""
    try:
        return _forms(definition, FreezingChoices(replaces_decorators=False))
    except CompileError:
        return []


def _has_tenacity_by_folder(compiled: CompiledWorkflow) -> bool:
    """Returns whether going by folders would freeze tenacity's own loop, which takes minutes and no run can store."""
    if compiled.replaced_packages.isdisjoint(("stamina", "tenacity")):
        return False
    return not is_in_library_folder(str(sys.modules["tenacity"].__file__))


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


def _with_live_settings(
    definition: AnyWorkflow, storing: CompiledWorkflow, choices: FreezingChoices
) -> CompiledWorkflow:
    """Compiles a workflow with as many live settings as possible. The WfSpec may need one, as the name of an event."""
    settings = [setting.key for setting in storing.stored_settings]
    chosen = [choice.key for choice in storing.stored_choices if choice.can_be_live and choices.follows_worker]

    def with_live(before: FreezingChoices, keys: set[VariableKey]) -> FreezingChoices:
        live_settings = before.live_settings | keys.intersection(settings)
        return replace(
            before, live_settings=live_settings, live_choices=before.live_choices | keys.intersection(chosen)
        )

    if not (settings or chosen):
        return storing
    with contextlib.suppress(CompileError):
        return apply_passes(definition, with_live(choices, {*settings, *chosen}))
    compiled = storing
    for key in dict.fromkeys([*settings, *chosen]):
        further = with_live(choices, {key})
        with contextlib.suppress(CompileError):
            compiled = apply_passes(definition, further)
            choices = further
    return compiled


def _by_folders(definition: AnyWorkflow) -> list[CompiledWorkflow]:
    """Returns what earlier releases made of a workflow with shared packages; nothing if they have refused it."""
    try:
        return [apply_passes(definition, FreezingChoices(goes_by_folders=True, replaces_decorators=False))]
    except CompileError:
        return []
