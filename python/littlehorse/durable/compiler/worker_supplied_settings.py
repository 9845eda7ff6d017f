"""Applies the passes so that as many settings as possible are left to the worker (decision 072).

    API_KEY = os.environ["API_KEY"]     # a run should read the value of its worker
    EVENT = os.environ["EVENT"]         # must be stored if `receive(EVENT)` puts it into the WfSpec

The first compilation stores all settings, and thereby finds them. If there are any, a second compilation makes them
worker-supplied. If that is refused, bisection finds the settings that must stay stored.

A *setting* is a global whose value may differ between machines. A *choice* is a setting that holds code or another
object which the environment has chosen (`freezing/settings/choices.py`).
"""

from __future__ import annotations

from dataclasses import replace

from littlehorse.durable.analysis.variables import VariableKey
from littlehorse.durable.compiled import CompiledWorkflow
from littlehorse.durable.compiler.pipeline import apply_passes
from littlehorse.durable.definitions import AnyWorkflow
from littlehorse.durable.refusal import CompileError


def with_worker_supplied_settings(definition: AnyWorkflow, storing: CompiledWorkflow) -> CompiledWorkflow:
    """Compiles a workflow again, and leaves to the worker each setting that the WfSpec does not need.

    `storing` is the result of the compilation that has stored all settings.
    """
    settings = [setting.key for setting in storing.stored_settings]
    chosen = [
        choice.key
        for choice in storing.stored_choices
        if choice.can_be_worker_supplied and not storing.choices.stores_defaults
    ]

    def with_worker_supplied(compiled: CompiledWorkflow, keys: list[VariableKey]) -> CompiledWorkflow:
        choices = replace(
            compiled.choices,
            worker_supplied_settings=compiled.choices.worker_supplied_settings | set(keys).intersection(settings),
            worker_supplied_choices=compiled.choices.worker_supplied_choices | set(keys).intersection(chosen),
        )
        try:
            return apply_passes(definition, choices)
        except CompileError:  # bisection finds the few settings that must be stored
            middle = len(keys) // 2
            return (
                with_worker_supplied(with_worker_supplied(compiled, keys[:middle]), keys[middle:])
                if middle
                else compiled
            )

    return with_worker_supplied(storing, list(dict.fromkeys([*settings, *chosen]))) if settings or chosen else storing
