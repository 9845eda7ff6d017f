"""Derives the sources of a workflow's values as exactly as a budget allows (03/E-4500).

Any run may get a masked value from its parent or from an operator, so every workflow needs an answer. The exact
analysis can take cubic time, so there are three attempts. Each is cheaper than the one before, and masks at least as
much:

1. A helper has variables of its own for each chain of calls.
2. All calls of a helper share its variables.
3. Every value derives from every source, which needs no interpretation. It is also the answer if an attempt fails.

A *source* is where data enters a run, such as a parameter or the outcome of a task (`format/flows.py`).
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection
from typing import NamedTuple, cast

from littlehorse._values.classes import is_row_class
from littlehorse._values.registry.hooks import orm
from littlehorse.durable.analysis.trees import walk
from littlehorse.durable.compiler.failures import optional_analysis
from littlehorse.durable.compiler.frozen_workflow import FrozenWorkflow
from littlehorse.durable.compiler.masking.derivation import Interpreter
from littlehorse.durable.compiler.masking.derived_values import OverBudget
from littlehorse.durable.compiler.masking.fields import FieldInterpreter
from littlehorse.durable.compiler.spec.call_sites import CallSites
from littlehorse.durable.compiler.spec.interfaces import receives_secrets
from littlehorse.durable.definitions import DEFINITION_CLASSES
from littlehorse.durable.format.flows import Flows, Source
from littlehorse.durable.format.nodes import ASK

_BUDGET = 5_000_000
"""What each attempt may spend on any workflow. It takes about 0.15 s; a usual workflow needs a tenth of it."""

_BUDGET_PER_NODE = 2_000
"""The additional budget for each node of the syntax trees. Code without helpers needs half of it."""

_DECLARED_FACTOR = 6
"""The factor for a workflow that declares masks itself, because a coarser answer would affect all its runs."""


class Derivation(NamedTuple):
    """The sources of one workflow's values."""

    flows: Flows
    returned: set[Source]
    """The sources that the result is or contains, as opposed to those that it is only computed from."""
    parameter_sources: Callable[[str], set[Source]]
    """Returns the sources of all parameters with a given name, in all functions except the workflow function."""
    is_exact: bool
    """Whether the first attempt has succeeded."""


def declares_masks(workflow: FrozenWorkflow, call_sites: CallSites) -> bool:
    """Returns whether a workflow or one of its callees has the option `masked` or a secret type."""
    definitions = (workflow.definition, *workflow.freezer.definitions.values())
    return any(definition.options.masked for definition in definitions) or _has_masked_fields(workflow, call_sites)


def _has_masked_fields(workflow: FrozenWorkflow, call_sites: CallSites) -> bool:
    definitions = (workflow.definition, *workflow.freezer.definitions.values())
    classes = [cast(type, unit.value) for unit in workflow.freezer.units if issubclass(type(unit.value), type)]
    if any(is_row_class(cls) and orm().encrypted_columns(cls) for cls in classes):
        return True
    return any(definition.masked_fields for definition in definitions) or any(map(receives_secrets, call_sites.all))


def derive(workflow: FrozenWorkflow, call_sites: CallSites, variables: Collection[str]) -> Derivation:
    """Interprets a workflow whose code is not lowered yet."""
    derivation = None
    with optional_analysis(workflow.location, "a masked value masks all other values of its run"):
        derivation = _interpret(workflow, call_sites, variables)
    return derivation or _from_everything(workflow, call_sites, variables)


def _interpret(workflow: FrozenWorkflow, call_sites: CallSites, variables: Collection[str]) -> Derivation | None:
    """Makes the first two attempts. Returns None if both exceed the budget."""
    budget = _BUDGET + _BUDGET_PER_NODE * sum(len(walk(tree)) for tree in workflow.freezer.own_trees().values())
    if declares_masks(workflow, call_sites):
        budget *= _DECLARED_FACTOR

    def interpret(cls: type[Interpreter]) -> Interpreter | None:
        for is_exact in (True, False):
            with contextlib.suppress(OverBudget):
                interpreter = cls(workflow.freezer, call_sites.of_calls, workflow.tree, budget, is_exact)
                interpreter.run(workflow.definition.function, variables)
                return interpreter
        return None

    whole = interpret(Interpreter)
    if whole is None:
        return None
    flows = whole.flows()
    # Without the fields, a run masks such a value as a whole.
    if _has_masked_fields(workflow, call_sites) and (by_field := interpret(FieldInterpreter)):
        flows["by_field"] = by_field.flows()
    return Derivation(flows, whole.returned_sources(), whole.parameter_sources, whole.is_exact)


def _from_everything(workflow: FrozenWorkflow, call_sites: CallSites, variables: Collection[str]) -> Derivation:
    """Returns the third attempt, in which every value derives from every source.

    It lists only the values that the compiler itself looks up. A run assumes all sources for a value that is not
    listed.
    """
    outcomes = {"#", *(f"{callee.name}#" for callee in workflow.freezer.definitions.values())}
    for call_site in call_sites.all:
        callees = [target.name for target in call_site.targets if isinstance(target, DEFINITION_CLASSES)]
        outcomes.update(f"{name}#{call_site.number}" for name in ("", *callees))
    sources = sorted({*variables, *outcomes, *(f"!{outcome}" for outcome in outcomes)})
    flows = Flows(
        results={"": sources},
        variables=dict.fromkeys(sorted(workflow.definition.options.masked.intersection(variables)), sources),
        arguments={
            f"#{call_site.number}": {"": {"prefill": sources}} for call_site in call_sites.all if call_site.kind == ASK
        },
        lines={},
        unnamed=sorted(outcomes),
    )
    return Derivation(flows, set(sources), lambda _: outcomes, is_exact=False)
