"""Applies the passes of the compiler to a workflow."""

from __future__ import annotations

import ast
import inspect
from collections.abc import Callable
from dataclasses import dataclass, replace
from decimal import Decimal
from functools import partial
from typing import Any

from littlehorse.connection.admin.admin_pb2 import WfSpecSource
from littlehorse.definitions.spec_extensions import class_name, other_class_names
from littlehorse.definitions.spec_schemas import set_schemas
from littlehorse.durable.activation.program import OwnCode
from littlehorse.durable.compiler.bundling import Bundling, shared_classes
from littlehorse.durable.compiler.freezing.constants import ConstantTable, stand_in
from littlehorse.durable.compiler.freezing.freezer import Freezer, Unit
from littlehorse.durable.compiler.freezing.sources import Project
from littlehorse.durable.compiler.lowering.assembly import Lowering
from littlehorse.durable.compiler.lowering.blocks import Blocks
from littlehorse.durable.compiler.masking.derivation import Derivation, mark_returns
from littlehorse.durable.compiler.masking.masked_sources import MaskedSources
from littlehorse.durable.compiler.refusal import Location
from littlehorse.durable.compiler.shortcuts import NeedsWorker, Shortcuts, may_stand_alone
from littlehorse.durable.compiler.shortcuts.annotations import executes_code
from littlehorse.durable.compiler.shortcuts.expansion import Expansion
from littlehorse.durable.compiler.spec.flow import Flow
from littlehorse.durable.compiler.spec.graph import Graph
from littlehorse.durable.compiler.spec.guessed_types import guess_types
from littlehorse.durable.compiler.spec.interfaces import (
    Interfaces,
    assigned_results,
    helper_types,
    local_annotations,
    local_of,
    stated_annotations,
)
from littlehorse.durable.compiler.spec.masked_defaults import hidden_defaults, masked_defaults, without_defaults
from littlehorse.durable.compiler.spec.places import Place, Places
from littlehorse.durable.compiler.spec.source_map import map_source
from littlehorse.durable.compiler.syntax.names import UNKNOWN, local_names, own_nodes
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.format.outlines import HELPER_TYPES
from littlehorse.durable.serving.worker import step_functions
from littlehorse.model.service_pb2 import PutWfSpecRequest
from littlehorse.values.passing.annotations import type_of
from littlehorse.values.passing.conditions import has_own_code
from littlehorse.values.passing.unset_fields import unset_fields_refusal
from littlehorse.worker.task_definition import input_name


@dataclass(frozen=True)
class CompiledWorkflow:
    """A WfSpec with everything that it needs."""

    request: PutWfSpecRequest
    source: WfSpecSource | None
    tasks: list[TaskDefinition[..., Any]]
    steps: dict[str, Callable[..., Any]]
    """The task functions that execute its code, by the names of their TaskDefs."""
    children: list[WorkflowDefinition[..., Any]]
    definitions: list[Any]
    """Requests that register its events and forms."""
    code: OwnCode | None = None
    """Its frozen code."""
    worker_location: Location | None = None
    """If all its tasks are external: the first line for which it needs a Python worker nevertheless."""
    exceptions: tuple[type, ...] = ()
    """The exception classes of the project that it names."""


def compile_workflow(definition: WorkflowDefinition[..., Any]) -> CompiledWorkflow:
    """Compiles a workflow. Raises CompileError with all places that a run could not execute as Python does."""
    code = inspect.unwrap(definition.function).__code__
    location = Location(code.co_filename, code.co_firstlineno)
    try:
        return _compile(definition, location, may_expand=True)
    except NeedsWorker as need:
        compiled = _compile(definition, location, may_expand=False)
        return replace(compiled, worker_location=Location(location.file, need.args[0]))


def _compile(definition: WorkflowDefinition[..., Any], location: Location, may_expand: bool) -> CompiledWorkflow:
    freezer, annotations, facts = _freeze(definition, location)
    main, interfaces, is_wrapped = freezer.main, Interfaces(freezer), freezer.main.value is not definition.function
    named, declared, expansion = dict(facts["variables"]), dict(annotations), None
    if may_expand and may_stand_alone(freezer):
        if is_wrapped:
            raise NeedsWorker(location.line)
        expansion = Expansion(freezer)
        facts["variables"] |= {name: name for name in expansion.variables}
        annotations |= {name: it for name, it in local_annotations(main).items() if name not in named.values()}
    places, shared = Places(freezer), shared_classes(freezer)
    for place in places.all:
        for target in (it for it in place.targets if isinstance(it, (TaskDefinition, WorkflowDefinition))):
            interfaces.require_signature(target, Location(place.unit.file, place.line) if place.unit else location)
    flow, shortcuts = Flow(places, main.tree), Shortcuts(definition, freezer, places, expansion)
    _require_no_unset_fields(definition, freezer, location)
    given = {name: each.annotation for name, each in definition.signature.parameters.items()}
    guessed = {} if is_wrapped else guess_types(main.tree, annotations | given)
    derivation = Derivation(freezer, definition.function, facts["variables"].values())
    stated = {} if is_wrapped else stated_annotations(main)
    sites = _lower(freezer, places, None if is_wrapped else main)
    graph = Graph(definition, places.all, interfaces)
    freezer.refusals.check()
    flows = derivation.data()
    masked_sources = MaskedSources(graph, definition, flows, derivation.returned_sources())
    has_no_shortcuts = is_wrapped or masked_sources.spares_result or _starts_in_worker(definition)
    if expansion and has_no_shortcuts:
        raise NeedsWorker(location.line)
    facts["shortcuts"] = {} if has_no_shortcuts else shortcuts.add_to(graph, facts["variables"], annotations)
    facts["types"] |= _types(freezer, {name: it for name, it in annotations.items() if declared.get(name) is not it})
    _declare_variables(definition, graph, interfaces, facts["variables"], annotations | guessed, location)
    freezer.refusals.check()
    masked_sources.mark_nodes()
    graph.draw(flow)
    typed = {name: stated[name] for name in named if name in stated and name not in given}
    decimals = {it for it in definition.options.searchable if guessed.get(it) is Decimal and it not in given}
    set_schemas(graph.request, interfaces.schemas(definition, typed, decimals))
    facts |= {"unchecked_events": sorted(interfaces.unchecked)} if interfaces.unchecked else {}
    source = map_source(main, graph, places.all, named)
    for each in (it for it in source.functions if it.name == definition.__name__):
        each.text = without_defaults(each.text, masked_defaults(definition))
    mark_returns(main.tree)
    facts["external"] = sorted(it.name for it in freezer.definitions.values() if getattr(it, "is_external", False))
    classes = (it.value for it in freezer.units if isinstance(it.value, type) and not it.is_library)
    exceptions = tuple(it for it in classes if issubclass(it, BaseException) and freezer.project.has_class(it))
    facts["aliases"] = {alias: class_name(cls) for cls in exceptions for alias in other_class_names(cls)}
    bundle = Bundling(freezer, sites).bundle(graph, facts)
    bundle.lines["flows"] = flows
    bundle.lines[HELPER_TYPES] = helper_types(freezer)
    graph.finish(bundle.code_digest, bundle.data_digest)
    own = OwnCode(
        bundle, shared, {it.name: it.variable for it in freezer.units if it.variable and freezer.is_live(it.name)}
    )
    used = list(freezer.definitions.values())
    return CompiledWorkflow(
        request=graph.request,
        source=source,
        tasks=[each for each in used if isinstance(each, TaskDefinition)],
        steps=step_functions(definition, own),
        children=[each for each in used if isinstance(each, WorkflowDefinition)],
        definitions=interfaces.requests,
        code=own,
        exceptions=exceptions,
    )


def _freeze(
    definition: WorkflowDefinition[..., Any], location: Location
) -> tuple[Freezer, dict[str, Any], dict[str, Any]]:
    """Returns the units, the types of the variables, and the facts. Raises CompileError if the function is unfit."""
    function = definition.function
    project, findings = Project(str(function.__module__).partition(".")[0]), set[Any]()
    while True:
        count, freezer = len(findings), Freezer(function, project, findings)
        main = freezer.main
        if main.tree is None:
            freezer.refusals.add(
                f"{function.__name__} cannot be deployed: define it with `async def` in a file", location
            )
        elif freezer.is_live(freezer.entry):
            freezer.refusals.add("a run cannot resume a decorator from a package: move it to a task", location)
        if main.tree is None or not Interfaces(freezer).require_signature(definition, location):
            freezer.refusals.check()
        annotations = local_annotations(main) if main.value is function else {}
        facts = _facts(definition, freezer, main, annotations) | {"main": freezer.entry}
        freezer.finish()
        if len(findings) == count:
            return freezer, annotations, facts


def _starts_in_worker(definition: WorkflowDefinition[..., Any]) -> bool:
    """Returns whether only a worker can complete or check the inputs."""
    parameters = definition.signature.parameters.values()
    is_validated = any(has_own_code(each) or executes_code(each.annotation) for each in parameters)
    return is_validated or bool(hidden_defaults(definition))


def _require_no_unset_fields(definition: WorkflowDefinition[..., Any], freezer: Freezer, location: Location) -> None:
    """Refuses tasks, and code of the workflow, that would ask an arriving model which of its fields were set."""
    used = list(freezer.definitions.values())
    own = [it.value for it in freezer.units if it.tree and not (it.is_library or isinstance(it.value, type))]
    results = [each.signature.return_annotation for each in used]
    for each in (definition, *used):
        annotations = [it.annotation for it in each.signature.parameters.values()]
        arguments = (own, annotations + results) if each is definition else ([each.function], annotations)
        if reason := unset_fields_refusal(*arguments):
            freezer.refusals.add(reason, location)


def _facts(
    definition: WorkflowDefinition[..., Any], freezer: Freezer, main: Unit, annotations: dict[str, Any]
) -> dict[str, Any]:
    """Returns what a worker must know of the workflow function. `variables` has its names by those in the WfSpec."""
    parameters = definition.signature.parameters
    variables = {input_name(each): name for name, each in parameters.items()}
    if main.value is definition.function:
        hidden = {
            getattr(it, "name", None)
            for it in own_nodes(*main.tree.body)
            if isinstance(it, (ast.stmt, ast.alias, ast.ExceptHandler))
        }
        variables |= {
            name: name for name in local_names(main.tree) if name not in {*parameters, *variables, *hidden, "_"}
        }
    table = ConstantTable(freezer, Unit("", None))
    # For any other parameter, the caller passes the default, since None is one of its values.
    supplied = [name for name in hidden_defaults(definition) if not type_of(parameters[name].annotation).is_optional]
    return {
        **({"hidden_defaults": supplied} if supplied else {}),
        "workflow": definition.name,
        "signature": table.signature_rows(stand_in(definition)),
        "variables": variables,
        "types": _types(freezer, {name: each for name, each in annotations.items() if name in variables}),
        "results": sorted(assigned_results(main)),
        "masked": sorted(definition.options.masked),
        "searchable": sorted(definition.options.searchable),
    }


def _types(freezer: Freezer, annotations: dict[str, Any]) -> dict[str, Any]:
    table = ConstantTable(freezer, Unit("", None))
    return {name: rows for name, each in annotations.items() if (rows := table.rows(each))}


def _lower(freezer: Freezer, places: Places, main: Unit | None) -> dict[tuple[Blocks, int], Place]:
    """Lowers the user's code, and returns the places of its awaits."""
    sites: dict[tuple[Blocks, int], Place] = {}
    for unit in (each for each in freezer.units if each.tree is not None and not each.is_library):
        refuse = partial(lambda unit, reason, node: freezer.refuse(reason, unit, node.lineno), unit)
        lowering = Lowering(refuse, main.tree if main else None, False)
        lowering.visit(unit.tree)
        for function in lowering.functions:
            sites |= {(function, pc): places.add_site(unit, function, site) for pc, site in function.sites.items()}
    return sites


def _declare_variables(
    definition: WorkflowDefinition[..., Any],
    graph: Graph,
    interfaces: Interfaces,
    variables: dict[str, str],
    annotations: dict[str, Any],
    location: Location,
) -> None:
    options, parameters = definition.options, definition.signature.parameters
    for name in variables.values():
        is_searchable = name in options.searchable
        declared = (
            interfaces.input_of(parameters[name], location, name in hidden_defaults(definition))
            if name in parameters
            else local_of(name, annotations.get(name, UNKNOWN), is_searchable)
        )
        declared.searchable = is_searchable
        declared.var_def.type_def.masked |= name in options.masked
        graph.thread.variable_defs.append(declared)
    graph.thread.variable_defs.sort(key=lambda it: it.var_def.name not in variables)  # those of shortcuts come last
