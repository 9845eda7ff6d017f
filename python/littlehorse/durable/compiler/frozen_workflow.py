"""Freezes a workflow function. This is the first pass, and all other passes read its result.

Freezing can find out too late that an earlier decision was wrong, for example that a constant is changed by a module
that it reaches later. It does not undo its work. It records a *revision*, and starts again with that knowledge.

A *setting* is a global whose value may differ between machines, and a *service* is a setting whose code the workflow
awaits.
"""

from __future__ import annotations

import inspect
from collections.abc import Mapping
from dataclasses import dataclass

from littlehorse._values.passing.annotations import is_optional, plain_annotation
from littlehorse.durable.analysis.names import NamedFunction
from littlehorse.durable.analysis.sources import Project
from littlehorse.durable.compiled import FreezingChoices
from littlehorse.durable.compiler.freezing.constants import ConstantTable
from littlehorse.durable.compiler.freezing.freezer import Freezer
from littlehorse.durable.compiler.freezing.task_methods import indirect_tasks
from littlehorse.durable.compiler.freezing.unit_table import Revisions, UnitTable
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.compiler.spec.annotations import Annotation
from littlehorse.durable.compiler.spec.masked_defaults import hidden_defaults
from littlehorse.durable.compiler.spec.signatures import require_signature
from littlehorse.durable.compiler.spec.variables import assigned_results, local_annotations, shown_locals
from littlehorse.durable.decorated import validated_inputs
from littlehorse.durable.definitions import AnyTask, AnyWorkflow
from littlehorse.durable.format.bundle import Interface
from littlehorse.durable.format.rows import ConstantRows
from littlehorse.durable.refusal import Location
from littlehorse.worker.task_definition import input_name


@dataclass(frozen=True)
class FrozenWorkflow:
    """A workflow function with all that it reaches."""

    definition: AnyWorkflow
    location: Location
    freezer: Freezer
    """The units, whose trees later passes change in place, and the refusals of all passes."""
    tree: NamedFunction
    """The syntax tree of the workflow function, inside all its decorators."""
    is_wrapped: bool
    """Whether a run calls a decorator's wrapper instead of that function. Local variables are then not shown."""
    interface: Interface
    annotations: Mapping[str, Annotation]
    """The types that the source shows for its variables."""


def location_of(definition: AnyWorkflow) -> Location:
    """Returns the first line of a workflow's function."""
    code = inspect.unwrap(definition.function).__code__
    return Location(code.co_filename, code.co_firstlineno)


def freeze(definition: AnyWorkflow, choices: FreezingChoices) -> FrozenWorkflow:
    """Returns the frozen workflow.

    Raises CompileError if the function has no usable source or signature. Other refusals are recorded in the freezer.
    """
    workflow = _freeze_packages(definition, choices, ())
    # Which tasks the code may read from a variable is known only when all of the code is.
    tasks = indirect_tasks(workflow.freezer)
    return _freeze_packages(definition, choices, tasks) if tasks else workflow


def _freeze_packages(
    definition: AnyWorkflow, choices: FreezingChoices, task_methods: tuple[AnyTask, ...]
) -> FrozenWorkflow:
    package = str(definition.function.__module__).partition(".")[0]
    shared = definition.options.packages
    while True:
        revisions = Revisions(
            shared_packages=set(shared),
            settings=choices.worker_supplied_settings,
            choices=choices.worker_supplied_choices,
            supplies_services=choices.has_worker and not choices.stores_services,
            task_methods=task_methods,
        )
        workflow = _freeze_project(definition, Project(package, shared), revisions)
        if revisions.shared_packages == shared:
            return workflow
        # The code has reached another shared package, which must be frozen too. So everything begins again.
        shared = frozenset(revisions.shared_packages)


def _freeze_project(definition: AnyWorkflow, project: Project, revisions: Revisions) -> FrozenWorkflow:
    """Repeats the pass until it learns nothing new, such as that a frozen variable must be worker-supplied."""
    while True:
        known_revisions = revisions.count()
        workflow = _freeze_once(definition, Freezer(definition.function, project, revisions))
        if revisions.count() == known_revisions:
            return workflow


def _freeze_once(definition: AnyWorkflow, freezer: Freezer) -> FrozenWorkflow:
    location = location_of(definition)
    tree = freezer.main.tree
    if not isinstance(tree, NamedFunction):
        name = definition.function.__name__
        freezer.refusals.add(f"{name} cannot be deployed: define it with `async def` in a file", location)
        freezer.refusals.check()
    assert isinstance(tree, NamedFunction)
    if freezer.is_worker_supplied(freezer.entry):
        freezer.refusals.add("a run cannot resume a decorator from a package: move it to a task", location)
    if not require_signature(definition, location, freezer.refusals):
        freezer.refusals.check()
    is_wrapped = freezer.main.value is not definition.function
    annotations = {} if is_wrapped else local_annotations(tree, freezer.main)
    variables = _variables(definition, [] if is_wrapped else shown_locals(tree))
    interface = _interface(definition, freezer, tree, variables, annotations)
    freezer.finish()
    return FrozenWorkflow(definition, location, freezer, tree, is_wrapped, interface, annotations)


def _variables(definition: AnyWorkflow, local_names: list[str]) -> dict[str, str]:
    """Returns the names of the parameters and the other variables, by their names in the WfSpec."""
    parameters = definition.signature.parameters
    inputs = {input_name(parameter): name for name, parameter in parameters.items()}
    return inputs | {name: name for name in local_names if name not in parameters and name not in inputs}


def _interface(
    definition: AnyWorkflow,
    freezer: Freezer,
    tree: NamedFunction,
    variables: dict[str, str],
    annotations: Mapping[str, Annotation],
) -> Interface:
    interface = Interface(
        workflow=definition.name,
        signature=ConstantTable(freezer, Unit(None)).signature_rows(definition),
        variables=variables,
        types=stored_types(freezer, {name: annotations[name] for name in annotations if name in variables}),
        results=sorted(assigned_results(tree)),
        masked=sorted(definition.options.masked),
        searchable=sorted({name.partition(".")[0] for name in definition.options.searchable}),
        main=freezer.entry,
    )
    if validated_inputs(definition):
        interface["validated"] = _validated_inputs(definition, freezer)
    # For any other parameter, the caller passes the default, since None is one of its values.
    parameters = definition.signature.parameters
    supplied = [name for name in hidden_defaults(definition) if not is_optional(parameters[name].annotation)]
    return {"hidden_defaults": supplied, **interface} if supplied else interface


def _validated_inputs(definition: AnyWorkflow, freezer: Freezer) -> dict[str, ConstantRows]:
    """Freezes the validators of the parameters, so that a run gets those of its version from any worker."""
    parameters = validated_inputs(definition)
    annotations = {it.name: plain_annotation(it.annotation, {}, keeps_bounds=True) for it in parameters}
    stored = stored_types(freezer, annotations)
    for name in sorted(annotations.keys() - stored.keys()):
        reason = f"a validator of the parameter {name} cannot be stored: call it from a function of your own"
        freezer.refusals.add(reason, location_of(definition))
    return stored


def stored_types(table: UnitTable, annotations: Mapping[str, Annotation]) -> dict[str, ConstantRows]:
    """Returns the rows of each annotation that can be stored, and freezes the classes that it mentions."""
    constants = ConstantTable(table, Unit(None))
    written = {name: constants.rows(annotation) for name, annotation in annotations.items()}
    return {name: rows for name, rows in written.items() if rows}
