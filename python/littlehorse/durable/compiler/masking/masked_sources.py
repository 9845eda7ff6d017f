"""Masks the operations from which the masked variables and the masked result of a workflow derive (03/E-1285).

    @workflow(masked="pin")
    async def unlock() -> bool:
        form = await ask(Unlock, user="ada")        # its answer has the pin, so the user task is masked
        pin = form.pin
        return form.approved

Whatever derives from such an outcome is masked too. The exception is a workflow's result that is only computed from the
outcome. Such a result is *spared*, because the caller must not lose `form.approved` just because `pin` is masked.

A *source* is where data enters a run, such as a parameter or the outcome of a task (`format/flows.py`).
"""

from __future__ import annotations

import ast
from dataclasses import dataclass

from littlehorse._definitions.spec_extensions import MASKED
from littlehorse._values.notes.annotations import has_secrets
from littlehorse.durable.analysis.names import own_nodes
from littlehorse.durable.compiler.lowering.blocks import Blocks
from littlehorse.durable.compiler.masking.budget import Derivation
from littlehorse.durable.compiler.spec.graph import Graph, Step
from littlehorse.durable.compiler.syntax.resolution import static_value
from littlehorse.durable.compiler.syntax.templates import expression
from littlehorse.durable.definitions import DEFINITION_CLASSES, AnyWorkflow
from littlehorse.durable.format.flows import Flows, Source
from littlehorse.durable.format.nodes import ASK, HANDLE, RECEIVE, TASK
from littlehorse.durable.options import RESULT

_EVENTS = (RECEIVE, HANDLE)


@dataclass(frozen=True)
class MaskedSources:
    """The tasks, events and user tasks that give a workflow its masked values."""

    nodes: frozenset[str]
    flows: Flows
    """The flows of the derivation. The sources of a spared result no longer include these operations."""

    @property
    def spares_result(self) -> bool:
        """Whether the result derives from a masked operation, but stays readable.

        Such a workflow gets no shortcuts, because the server would mask everything that it computes from the outcome.
        """
        return "partly_masked" in self.flows

    def mark_nodes(self, graph: Graph) -> None:
        """Marks the nodes, and the copies that shortcuts have made of them."""
        for thread in graph.request.thread_specs.values():
            for name in sorted(self.nodes.intersection(thread.nodes)):
                thread.nodes[name].failure_handlers.add(specific_failure=MASKED)


def find_masked_sources(workflow: AnyWorkflow, graph: Graph, derivation: Derivation) -> MaskedSources:
    """Returns the operations to mask."""
    flows = derivation.flows
    masked = workflow.options.masked
    steps = _steps_to_mask(masked, graph.steps, flows)
    steps.extend(filter(_asks_for_secret, graph.steps))
    nodes = frozenset(step.name for step in steps).union(*(handled_nodes(name, graph, derivation) for name in masked))
    sources = set(map(source_of, steps))
    is_computed = any(masked.isdisjoint(used) and not sources.isdisjoint(used) for used in flows["results"].values())
    # A derivation that is not exact may list a source that is secret for another reason, so it spares no result.
    can_spare = is_computed and derivation.is_exact
    if RESULT in masked or not can_spare or not sources.isdisjoint(derivation.returned):
        return MaskedSources(nodes, flows)
    holders = {name for name, used in flows["variables"].items() if not sources.isdisjoint(used)}
    spared = sources | (holders - masked - workflow.signature.parameters.keys())
    results = {line: sorted(set(used) - spared) for line, used in flows["results"].items()}
    return MaskedSources(nodes, {**flows, "results": results, "partly_masked": sorted(sources)})


def _asks_for_secret(step: Step) -> bool:
    """Returns whether a step is a user task whose form has a secret type in it (03/E-3112)."""
    return step.kind == ASK and has_secrets(step.target)


def handled_nodes(parameter: str, graph: Graph, derivation: Derivation) -> set[str]:
    """Returns the nodes of the events that handlers get in a parameter of this name (03/E-2241)."""
    sources = derivation.parameter_sources(parameter)
    events = {step.target for step in graph.steps if step.kind == HANDLE and source_of(step) in sources}
    return {step.name for step in graph.steps if step.kind in _EVENTS and step.target in events}


def _steps_to_mask(masked: frozenset[str], all_steps: list[Step], flows: Flows) -> list[Step]:
    steps = [step for step in all_steps if step.kind in (TASK, ASK, *_EVENTS)]
    sources = {source for name in masked for source in flows["variables"].get(name, ())}
    if RESULT in masked:
        sources.update(flows["results"][""])
    secrets = {*masked, *sources, *(source_of(step) for step in steps if has_masked_result(step))}
    for step in steps:
        arguments = flows["arguments"].get(source_of(step), {}).values()
        if step.kind == ASK and any(secrets.intersection(given.get("prefill", ())) for given in arguments):
            sources.add(source_of(step))  # the answers repeat the prefilled values
    # Any node that waits for an event may claim it, so all these nodes are masked.
    events = {step.target for step in steps if step.kind in _EVENTS and source_of(step) in sources}
    steps = [step for step in steps if source_of(step) in sources or (step.kind in _EVENTS and step.target in events)]
    return [step for step in steps if not has_masked_result(step)]


def has_masked_result(step: Step) -> bool:
    """Returns whether a step calls a task that always masks its result."""
    return step.kind == TASK and RESULT in step.definition.options.masked


def source_of(step: Step) -> Source:
    """Returns the source that stands for the outcome of a step."""
    name = step.target.name if isinstance(step.target, DEFINITION_CLASSES) else ""
    return f"{name}#{step.call_site.number if step.call_site.unit else ''}"


def mark_returns(function: Blocks) -> None:
    """Makes the workflow function report which `return` statement ends it, since their masks may differ.

    This is needed only if more than one of the statements returns a value.
    """
    actions: list[ast.Tuple] = []
    for node in own_nodes(*(statement for block in function.blocks for statement in block)):
        match node:
            case ast.Return(ast.Tuple([ast.Constant("return"), _]) as action):
                actions.append(action)
    with_values = [action for action in actions if static_value(action.elts[1]) is not None]
    if len(with_values) > 1:
        for action in actions:
            action.elts[0] = expression("_rt_.returning()", action)
