"""Applies the passes of the compiler to a workflow.

| Pass | Result | Reason for its position |
|---|---|---|
| freeze | `FrozenWorkflow` | |
| expand, if no worker may be needed | `Expansion` | it inlines helpers, which must be frozen first |
| analyse | `_Analysis` | it reads the source with its names resolved, before its statements are cut apart |
| lower | `LoweredFunctions` | a site records the call sites in its operand; each await then gets its own call site |
| build the nodes | `Graph` | it has a node for each call site |
| mask | `MaskedSources` | it selects the nodes to mask |
| add shortcuts | `ShortcutsResult` | they execute the lowered blocks, and some masks forbid them |
| complete the WfSpec | | shortcuts add variables and copy nodes, and their edges must precede those of the diagram |
| bundle | `Bundle` | assembling adds tracking to the blocks, which shortcuts could not read |

The digests of the bundle go into the WfSpec last. Passes record refusals instead of raising them, so that one error
lists them all.

The passes change the trees and the graph in place, so a route that fails begins again with freezing:

1. If the workflow may be standalone, `_compile` first tries to expand it, and to cover all of its code with shortcuts.
2. If some line needs a worker after all, a pass raises NeedsWorker, and `_compile` runs again without the expansion.
3. If the search for shortcuts fails with an error of its own, everything is repeated with `omits_shortcuts` set.

A *refusal* is a reason why the workflow cannot be deployed. The *expansion* rewrites a workflow that may be standalone
with the few kinds of statements that shortcuts support. A *setting* is a global whose value may differ between
machines.
"""

from __future__ import annotations

import ast
import contextvars
import inspect
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from decimal import Decimal

from littlehorse._connection.admin.admin_pb2 import WfSpecSource
from littlehorse._definitions.calls import PLAIN_CALLS, binding_variable
from littlehorse._definitions.spec_schemas import set_schemas
from littlehorse._text.class_names import class_name, other_class_names
from littlehorse._values.converter.json_schema import Schema
from littlehorse._values.passing.annotations import has_plain_type
from littlehorse._values.schemas import schema_of
from littlehorse._values.schemas.files import takes_files
from littlehorse._values.schemas.settings import stores_settings
from littlehorse.durable.compiled import Choice, CompiledWorkflow, FreezingChoices
from littlehorse.durable.compiler.bundling import shared_caches, shared_classes, store_code, stored_nodes, uses_context
from littlehorse.durable.compiler.failures import optional_analysis
from littlehorse.durable.compiler.freezing.constants import call_rules, compiled_application, has_validated_result
from littlehorse.durable.compiler.freezing.settings.choices import frozen_choices, settings_in_definitions
from littlehorse.durable.compiler.freezing.settings.provenance import provenance_of, replaced_globals
from littlehorse.durable.compiler.freezing.settings.services import find_services
from littlehorse.durable.compiler.freezing.settings.stored import stored_settings, varying_data
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.compiler.frozen_workflow import FrozenWorkflow, freeze, location_of, stored_types
from littlehorse.durable.compiler.lowering.blocks import LoweringOptions
from littlehorse.durable.compiler.lowering.functions import LoweredFunctions, lower_functions
from littlehorse.durable.compiler.masking.budget import Derivation, declares_masks, derive
from littlehorse.durable.compiler.masking.forecast import MaskForecast
from littlehorse.durable.compiler.masking.masked_sources import (
    MaskedSources,
    find_masked_sources,
    handled_nodes,
    mark_returns,
)
from littlehorse.durable.compiler.shortcuts.annotations import executes_code
from littlehorse.durable.compiler.shortcuts.expansion import Expansion, expand
from littlehorse.durable.compiler.shortcuts.search import NeedsWorker, ShortcutsResult, add_shortcuts, may_stand_alone
from littlehorse.durable.compiler.shortcuts.survey import Survey, survey
from littlehorse.durable.compiler.spec.annotations import Annotation, helper_types
from littlehorse.durable.compiler.spec.call_sites import CallSites
from littlehorse.durable.compiler.spec.closed_handlers import early_closings
from littlehorse.durable.compiler.spec.deferred_work import deferred_work
from littlehorse.durable.compiler.spec.differences import unsent_context_variables, zipped_sets
from littlehorse.durable.compiler.spec.first_attempts import first_attempts
from littlehorse.durable.compiler.spec.flow import Stop, find_flow
from littlehorse.durable.compiler.spec.graph import Graph
from littlehorse.durable.compiler.spec.guessed_types import guess_types
from littlehorse.durable.compiler.spec.interfaces import Interfaces
from littlehorse.durable.compiler.spec.invalid_calls import invalid_calls
from littlehorse.durable.compiler.spec.masked_defaults import hidden_defaults, masked_defaults, without_defaults
from littlehorse.durable.compiler.spec.mistakes import (
    forgotten_awaits,
    nested_definitions,
    refuse_unknown_syntax,
    waits_in_transactions,
)
from littlehorse.durable.compiler.spec.searchable_fields import add_index
from littlehorse.durable.compiler.spec.shown_names import unknown_name
from littlehorse.durable.compiler.spec.signatures import require_signature
from littlehorse.durable.compiler.spec.signing_calls import SigningCalls, call_sites_before_forms, find_signing_calls
from littlehorse.durable.compiler.spec.source_map import map_source
from littlehorse.durable.compiler.spec.undeployed import undeployed_calls
from littlehorse.durable.compiler.spec.untyped_events import annotate_untyped_receives
from littlehorse.durable.compiler.spec.variables import (
    input_definition,
    local_annotations,
    local_definition,
    stated_annotations,
)
from littlehorse.durable.compiler.syntax.resolution import UNKNOWN
from littlehorse.durable.debugging import omits_shortcuts
from littlehorse.durable.definitions import (
    DEFINITION_CLASSES,
    AnyWorkflow,
    TaskDefinition,
    WorkflowDefinition,
)
from littlehorse.durable.format.bundle import Bundle, Code, Interface, Lines, call_key
from littlehorse.durable.format.nodes import CHILD, TASK
from littlehorse.durable.format.own_code import OwnCode
from littlehorse.durable.format.units import Entry
from littlehorse.durable.machine import runtime
from littlehorse.durable.options import RESULT
from littlehorse.durable.refusal import CompileError, Location


@dataclass(frozen=True)
class _Analysis:
    """What is read from the trees before they are lowered."""

    variables: dict[str, str]
    """The Python names of the variables by their names in the WfSpec, including those of the expansion."""
    annotations: dict[str, Annotation]
    guessed_types: dict[str, Annotation]
    stated_types: dict[str, Annotation]
    choices: tuple[Choice, ...]
    awaits_services: bool
    call_sites: CallSites
    signing: SigningCalls
    flow: set[tuple[Stop, Stop]]
    survey: Survey
    derivation: Derivation
    shared_caches: dict[Entry, object]
    shared_classes: dict[Entry, type]


class _ShortcutsFailed(Exception):
    """The search for shortcuts has failed. It may have changed the graph, so all passes must begin again."""


def apply_passes(definition: AnyWorkflow, choices: FreezingChoices) -> CompiledWorkflow:
    """Compiles a workflow once. Raises CompileError for all code that a run could not execute exactly."""
    token = stores_settings.set(choices.stores_defaults)
    application_token = compiled_application.set(definition.application)
    try:
        return _compile_standalone_if_possible(definition, choices)
    except _ShortcutsFailed:
        context = contextvars.copy_context()
        context.run(omits_shortcuts.set, True)
        return context.run(_compile_standalone_if_possible, definition, choices)
    finally:
        compiled_application.reset(application_token)
        stores_settings.reset(token)


def _compile_standalone_if_possible(definition: AnyWorkflow, choices: FreezingChoices) -> CompiledWorkflow:
    try:
        return _compile(definition, choices, may_expand=not choices.has_worker)
    except NeedsWorker as need:  # the expansion has changed the trees, so all passes begin again
        compiled = _compile(definition, choices, may_expand=False)
        return replace(compiled, worker_location=Location(location_of(definition).file, need.line))


def _compile(definition: AnyWorkflow, choices: FreezingChoices, may_expand: bool) -> CompiledWorkflow:
    workflow = freeze(definition, choices)
    freezer = workflow.freezer
    refuse_unknown_syntax(freezer.own_trees(), freezer.refusals)
    mistakes = _find_mistakes(workflow)
    annotate_untyped_receives(freezer.own_trees().values())
    expansion = _expand(workflow) if may_expand and may_stand_alone(freezer) and not _masks_paths(workflow) else None
    analysis = _analyse(workflow, expansion)
    closings = tuple(early_closings(analysis.call_sites, analysis.flow))
    lowered = _lower(workflow, analysis, expansion)
    interfaces = Interfaces(freezer)
    graph = Graph(definition, analysis.call_sites.all, interfaces)
    freezer.refusals.check()
    masks = find_masked_sources(definition, graph, analysis.derivation)
    forecast = MaskForecast(definition, graph, masks, workflow.location)
    _require_masked_names(workflow, graph, analysis.derivation)
    shortcuts = _add_shortcuts(workflow, analysis, lowered, graph, masks, expansion)
    interface = _final_interface(workflow, analysis, shortcuts)
    _complete_spec(workflow, analysis, graph, interfaces, masks, shortcuts)
    source = _source(workflow, analysis, graph, expansion)
    source.form_descriptions.update(interfaces.form_descriptions())
    bundle = _bundle(workflow, interface, analysis, lowered, graph, interfaces, masks, shortcuts)
    graph.finish(bundle.header)
    code = _own_code(workflow, analysis, shortcuts, bundle)
    callees = freezer.definitions.values()
    defaults = settings_in_definitions(definition, freezer, inlines_helpers=expansion is not None)
    return CompiledWorkflow(
        request=graph.request,
        source=source,
        tasks=[callee for callee in callees if isinstance(callee, TaskDefinition)],
        steps={},
        children=[callee for callee in callees if isinstance(callee, WorkflowDefinition)],
        definitions=interfaces.requests,
        code=code,
        exceptions=_exception_classes(workflow),
        stored_settings=stored_settings(freezer),
        awaits_services=analysis.awaits_services,
        stored_choices=analysis.choices,
        stored_defaults=tuple(defaults) if choices.stores_defaults else (),
        embeds_mutable=shortcuts.embeds_mutable,
        written_events=code.event_names,
        untyped_events=interfaces.untyped,
        is_standalone=expansion is not None,
        forgotten_awaits=mistakes,
        warnings=(*closings, *_mask_warnings(workflow, analysis), *dict.fromkeys(forecast.warnings())),
        shown_masks=tuple(forecast.errors()),
        readable_arguments=frozenset(forecast.readable_arguments()),
        has_exact_masks=analysis.derivation.is_exact,
        choices=choices,
    )


def _own_code(workflow: FrozenWorkflow, analysis: _Analysis, shortcuts: ShortcutsResult, bundle: Bundle) -> OwnCode:
    freezer = workflow.freezer
    live = {unit.entry: unit.variable for unit in freezer.units if unit.variable and unit.kind == "live"}
    callees = freezer.definitions.values()
    originals = {(TASK if isinstance(callee, TaskDefinition) else CHILD, callee.name): callee for callee in callees}
    events = frozenset(name for call_site in analysis.call_sites.all for name in call_site.written_names)
    return OwnCode(
        bundle,
        analysis.shared_classes,
        live,
        originals,
        caches=analysis.shared_caches,
        provenance=provenance_of(freezer, freezer.main, shortcuts.embedded),
        stored_data=tuple(varying_data(freezer)),
        event_names=events,
        reading_lines=freezer.reading_lines,
        global_names=freezer.global_names,
        replaced_globals=replaced_globals(freezer),
    )


def _find_mistakes(workflow: FrozenWorkflow) -> tuple[CompileError, ...]:
    trees = workflow.freezer.own_trees()
    return (
        *first_attempts(workflow.freezer),
        *forgotten_awaits(trees),
        *(() if workflow.is_wrapped else deferred_work(workflow.tree, trees)),  # a decorator may wait after it
        *invalid_calls(trees),
        *nested_definitions(trees),
        *waits_in_transactions(trees),
        *unsent_context_variables(workflow.freezer),
        *zipped_sets(workflow.freezer),
        *undeployed_calls(workflow.freezer),
    )


def _expand(workflow: FrozenWorkflow) -> Expansion:
    if workflow.is_wrapped:
        raise NeedsWorker(workflow.location.line)
    return expand(workflow.freezer, workflow.tree)


def _analyse(workflow: FrozenWorkflow, expansion: Expansion | None) -> _Analysis:
    definition = workflow.definition
    freezer = workflow.freezer
    tree = workflow.tree
    variables = dict(workflow.interface["variables"])
    annotations = dict(workflow.annotations)
    if expansion is not None:
        written = set(variables.values())
        variables |= {name: name for name in expansion.variables}
        annotations |= {
            name: found for name, found in local_annotations(tree, freezer.main).items() if name not in written
        }
    call_sites = CallSites(freezer)
    _require_signatures(workflow, call_sites)
    signing = find_signing_calls(call_sites)
    _require_shown_names(workflow, call_sites, signing)
    parameters = {name: parameter.annotation for name, parameter in definition.signature.parameters.items()}
    flow: set[tuple[Stop, Stop]] = set()
    with optional_analysis(workflow.location, "its diagram has no arrows"):
        flow = find_flow(call_sites, tree)
    return _Analysis(
        variables=variables,
        annotations=annotations,
        guessed_types={} if workflow.is_wrapped else guess_types(tree, annotations | parameters),
        stated_types={} if workflow.is_wrapped else stated_annotations(tree, freezer.main),
        choices=tuple(frozen_choices(freezer)),
        awaits_services=bool(freezer.revisions.services) or any(find_services(freezer)),
        call_sites=call_sites,
        signing=signing,
        flow=flow,
        survey=survey(freezer, tree, parameters, call_sites, is_standalone=expansion is not None),
        derivation=derive(workflow, call_sites, list(variables.values())),
        shared_caches=shared_caches(freezer),
        shared_classes=shared_classes(freezer),
    )


def _masks_paths(workflow: FrozenWorkflow) -> bool:
    """Returns whether the option `masked` names a field. Only a worker can take such a value apart."""
    definitions = (workflow.definition, *workflow.freezer.definitions.values())
    return any("." in name for definition in definitions for name in definition.options.masked)


def _mask_warnings(workflow: FrozenWorkflow, analysis: _Analysis) -> Iterator[str]:
    if not analysis.derivation.is_exact and declares_masks(workflow, analysis.call_sites):
        yield (
            "its helpers call each other in too many ways to follow each masked value, so further values may be "
            "masked, including its result. Move the steps that need secrets into a child workflow"
        )


def _require_signatures(workflow: FrozenWorkflow, call_sites: CallSites) -> None:
    """Refuses the calls of tasks and workflows whose arguments or results cannot be passed."""
    for call_site in call_sites.all:
        location = Location(call_site.unit.file, call_site.line) if call_site.unit else workflow.location
        for target in call_site.targets:
            if isinstance(target, DEFINITION_CLASSES):
                require_signature(target, location, workflow.freezer.refusals)


def _require_shown_names(workflow: FrozenWorkflow, call_sites: CallSites, signing: SigningCalls) -> None:
    """Refuses a name in the `shows=` of a signed form that no run could show."""
    parameters = {name: parameter.annotation for name, parameter in workflow.definition.signature.parameters.items()}
    for call_site in call_sites.all:
        if not call_site.shows or call_site.unit is None or call_site.call is None:
            continue
        types = stated_annotations(workflow.tree, workflow.freezer.main) | parameters
        for path, owner in signing.variables[call_site.call]:
            annotation = types.get(path.partition(".")[0]) if owner is workflow.tree else None
            if reason := unknown_name(path, owner is not None, annotation):
                workflow.freezer.refusals.add(reason, Location(call_site.unit.file, call_site.line))


def _titles(definition: AnyWorkflow) -> list[str]:
    """Returns the paths of the values that a signed form without `shows=` shows."""
    return sorted(definition.options.searchable) or list(definition.signature.parameters)


def _add_signing_facts(code: Code, workflow: FrozenWorkflow, analysis: _Analysis, graph: Graph) -> None:
    """Adds what a worker needs to watch the values of signed forms."""
    before_forms = call_sites_before_forms(analysis.flow)
    code["machine"], code["titles"] = runtime.VERSION, _titles(workflow.definition)
    code["before_forms"] = [step.name for step in graph.steps if step.call_site in before_forms]
    headers = analysis.signing.loop_headers
    sites = {step.name: step.call_site for step in graph.steps if step.call_site not in before_forms}
    if found := {name: headers[it.call] for name, it in sites.items() if it is not None and it.call in headers}:
        code["loop_headers"] = found
    if analysis.signing.reads_values:
        code["reads_signed_values"] = True


def _require_masked_names(workflow: FrozenWorkflow, graph: Graph, derivation: Derivation) -> None:
    """Refuses a name in the option `masked` that is neither a variable nor a parameter of a handler."""
    code = inspect.unwrap(workflow.definition.function).__code__
    for name in workflow.definition.options.masked - {RESULT, *code.co_varnames, *code.co_cellvars}:
        if "." not in name and not handled_nodes(name, graph, derivation):
            reason = f"masked names {name}, which is no variable and no parameter of a handler"
            workflow.freezer.refusals.add(reason, workflow.location)


def _lower(workflow: FrozenWorkflow, analysis: _Analysis, expansion: Expansion | None) -> LoweredFunctions:
    """Lowers the user's code, and adds the call sites of its awaits."""

    def lower(unit: Unit, tree: ast.AST) -> LoweredFunctions:
        options = LoweringOptions(
            refuse=lambda reason, line: workflow.freezer.refuse(reason, unit, line),
            call_sites=analysis.call_sites.of_calls,
            main=None if workflow.is_wrapped else workflow.tree,
            closures=analysis.survey.closures.keys(),
            is_standalone=expansion is not None,
            outer_breaks=expansion.outer_breaks if expansion else {},
        )
        return lower_functions(tree, options)

    analysis.signing.read_loop_headers(workflow.tree, _titles(workflow.definition))
    analysis.signing.mark_rounds(_titles(workflow.definition))
    lowered: LoweredFunctions = {}
    for unit, tree in workflow.freezer.own_trees().items():
        functions = lower(unit, tree)
        for function in functions.values():
            for site in function.sites.values():
                analysis.call_sites.add_site(unit, function, site)
        lowered |= functions
    return lowered


def _add_shortcuts(
    workflow: FrozenWorkflow,
    analysis: _Analysis,
    lowered: LoweredFunctions,
    graph: Graph,
    masks: MaskedSources,
    expansion: Expansion | None,
) -> ShortcutsResult:
    """Adds the inputs for corrections, and the shortcuts if it can have any. Raises NeedsWorker, _ShortcutsFailed."""
    needs_worker = masks.spares_result or _starts_in_worker(workflow.definition)
    # No shortcut may run before a worker has filled in its defaults, and compared the stored choices with its own.
    has_choices = bool(analysis.choices) and not stores_settings.get()
    only_corrects = needs_worker or has_choices or call_rules(workflow.definition) != PLAIN_CALLS
    # A function under a decorator is a helper, whose arguments no correction reaches.
    if not (workflow.is_wrapped or (only_corrects and expansion is not None) or omits_shortcuts.get()):
        with optional_analysis(workflow.location, "a worker executes all of its code", NeedsWorker):
            return add_shortcuts(
                workflow,
                analysis.survey,
                expansion,
                lowered,
                graph,
                analysis.variables,
                analysis.annotations,
                only_corrects=only_corrects,
                needs_worker=needs_worker,
            )
        # This line is reached only if `optional_analysis` has caught an error of the search.
        raise _ShortcutsFailed
    if expansion is not None:
        raise NeedsWorker(workflow.location.line)
    return ShortcutsResult(stored={}, annotations=analysis.annotations)


def _starts_in_worker(definition: AnyWorkflow) -> bool:
    """Returns whether only a worker can complete or check the inputs."""
    parameters = definition.signature.parameters.values()
    is_validated = any(
        executes_code(parameter.annotation) or not has_plain_type(parameter.annotation) for parameter in parameters
    )
    return is_validated or bool(hidden_defaults(definition))


def _final_interface(workflow: FrozenWorkflow, analysis: _Analysis, shortcuts: ShortcutsResult) -> Interface:
    """Returns the interface with the variables and types that the expansion and the shortcuts have added."""
    annotations = shortcuts.annotations.items()
    added = {name: annotation for name, annotation in annotations if workflow.annotations.get(name) is not annotation}
    types = workflow.interface["types"] | stored_types(workflow.freezer, added)
    return {**workflow.interface, "variables": analysis.variables, "types": types}


def _complete_spec(
    workflow: FrozenWorkflow,
    analysis: _Analysis,
    graph: Graph,
    interfaces: Interfaces,
    masks: MaskedSources,
    shortcuts: ShortcutsResult,
) -> None:
    """Adds the variables, the masks, the diagram and the schemas. Raises CompileError."""
    definition = workflow.definition
    _declare_variables(workflow, graph, analysis.variables, {**shortcuts.annotations, **analysis.guessed_types})
    workflow.freezer.refusals.check()
    masks.mark_nodes(graph)
    graph.draw(analysis.flow)
    parameters = definition.signature.parameters
    written = [name for name in workflow.interface["variables"] if name not in parameters]
    stated = {name: analysis.stated_types[name] for name in written if name in analysis.stated_types}
    searchable = definition.options.searchable - parameters.keys()
    decimals = [name for name in searchable if analysis.guessed_types.get(name) is Decimal]
    schemas = interfaces.schemas(definition, stated, decimals)
    if shown := _shown_schemas(analysis, written):
        schemas["shown"] = shown
    set_schemas(graph.request, schemas)


def _shown_schemas(analysis: _Analysis, names: list[str]) -> dict[str, Schema]:
    """Returns the schemas of the locals that forms show. No value is checked by them, so a guessed type will do."""
    shown = {path.partition(".")[0] for call_site in analysis.call_sites.all for path in call_site.shows or ()}
    types = {**analysis.guessed_types, **analysis.stated_types}
    known = (name for name in names if analysis.variables[name] in shown and types.get(name, UNKNOWN) is not UNKNOWN)
    return {name: schema for name in known if (schema := schema_of(types[name], is_stored=True))}


def _declare_variables(
    workflow: FrozenWorkflow, graph: Graph, variables: Mapping[str, str], types: Mapping[str, Annotation]
) -> None:
    options = workflow.definition.options
    parameters = workflow.definition.signature.parameters
    hidden = hidden_defaults(workflow.definition)
    rules = call_rules(workflow.definition)
    if rules.needs_binding:
        graph.thread.variable_defs.append(binding_variable(rules.is_masked))
    for name in variables.values():
        is_searchable = name in options.searchable
        if name in parameters:
            declared = input_definition(
                parameters[name], rules, name in hidden, workflow.location, workflow.freezer.refusals
            )
        else:
            declared = local_definition(name, types.get(name, UNKNOWN), is_searchable)
        declared.searchable = is_searchable
        declared.var_def.type_def.masked |= name in options.masked
        for path in sorted(path for path in options.searchable if path.startswith(f"{name}.")):
            annotation = parameters[name].annotation if name in parameters else types.get(name, UNKNOWN)
            try:
                add_index(declared, path, annotation)
            except ValueError as error:
                workflow.freezer.refusals.add(f"{path} cannot be searchable: {error}", workflow.location)
        graph.thread.variable_defs.append(declared)
    # The hidden variables of shortcuts come last.
    graph.thread.variable_defs.sort(key=lambda declared: declared.var_def.name not in variables)


def _source(workflow: FrozenWorkflow, analysis: _Analysis, graph: Graph, expansion: Expansion | None) -> WfSpecSource:
    inlined = expansion.inlined_calls if expansion else {}
    source = map_source(workflow.freezer.main, graph, analysis.call_sites.all, workflow.interface["variables"], inlined)
    for function in source.functions:
        if function.name == workflow.definition.__name__:
            function.text = without_defaults(function.text, masked_defaults(workflow.definition))
    return source


def _exception_classes(workflow: FrozenWorkflow) -> tuple[type, ...]:
    classes = [unit.value for unit in workflow.freezer.units if isinstance(unit.value, type) and not unit.is_library]
    return tuple(cls for cls in classes if issubclass(cls, BaseException) and workflow.freezer.project.has_class(cls))


def _bundle(
    workflow: FrozenWorkflow,
    interface: Interface,
    analysis: _Analysis,
    lowered: LoweredFunctions,
    graph: Graph,
    interfaces: Interfaces,
    masks: MaskedSources,
    shortcuts: ShortcutsResult,
) -> Bundle:
    freezer = workflow.freezer
    if workflow.tree in lowered:
        mark_returns(lowered[workflow.tree])
    stored = store_code(freezer, lowered, analysis.call_sites, analysis.signing)
    tasks = [callee for callee in freezer.definitions.values() if isinstance(callee, TaskDefinition)]
    exceptions = _exception_classes(workflow)
    code: Code = {
        **interface,  # type: ignore[typeddict-item]  # mypy asks for the optional keys here
        "shortcuts": shortcuts.stored,
        "external": sorted(task.name for task in tasks if task.is_external),
        "aliases": {alias: class_name(cls) for cls in exceptions for alias in other_class_names(cls)},
        "machine": 1,  # the lowest version of `machine/` that suffices, so older workers can serve it
        "units": stored.units,
        "namespaces": freezer.namespaces,
        "functions": stored.functions,
        "main_step": stored.main_step,
        "nodes": stored_nodes(graph),
        "packages": sorted(freezer.packages),
        "uses_context": uses_context(freezer),
    }
    for callee in (workflow.definition, *freezer.definitions.values()):
        if call_rules(callee) != PLAIN_CALLS:
            key = call_key(TASK if isinstance(callee, TaskDefinition) else CHILD, callee.name)
            code.setdefault("calls", {})[key] = call_rules(callee).to_stored()
            code["machine"] = 2
    if validated := [it for it in freezer.definitions.values() if has_validated_result(it)]:
        code["validated_results"] = sorted(call_key(TASK if it in tasks else CHILD, it.name) for it in validated)
    if freezer.revisions.services:
        code["machine"] = 2
    if analysis.signing.variables:
        _add_signing_facts(code, workflow, analysis, graph)
    if exceptions and any(callee.is_external and callee not in tasks for callee in freezer.definitions.values()):
        code["declares_children"] = True
    if any(task.is_external and takes_files(task.signature) for task in tasks):
        code["encodes_files"] = True
    if interfaces.unchecked:
        code["unchecked_events"] = sorted(interfaces.unchecked)
    lines = Lines(
        units=stored.unit_lines,
        sites=stored.site_lines,
        awaits=stored.awaits,
        flows=masks.flows,
        helper_types=helper_types(freezer, freezer.main),
    )
    return Bundle(code, {unit.entry: unit.data for unit in freezer.units if unit.data is not None}, lines)
