"""Masks the operations from which the masked variables and the masked result of a workflow derive (03/E-1285)."""

from __future__ import annotations

from typing import Any

from littlehorse.definitions.spec_extensions import MASKED
from littlehorse.durable.compiler.spec.graph import Graph, Step
from littlehorse.durable.definitions import WorkflowDefinition
from littlehorse.durable.machine.operations import ASK, HANDLE, RECEIVE, TASK
from littlehorse.durable.options import RESULT


class MaskedSources:
    """The tasks, events and user tasks that give a workflow its masked values. `flows` are those of `Derivation`.

    Whatever derives from their outcomes is masked, too, except a result that is only computed from one: the answer
    `form.approved` must not be lost to the caller because `pin = form.pin` is masked.
    """

    def __init__(
        self, graph: Graph, definition: WorkflowDefinition[..., Any], flows: dict[str, Any], returned: set[str]
    ) -> None:
        """`returned` are the sources that the result is or contains as a whole."""
        self._graph, options = graph, definition.options
        named = {it for name in options.masked for it in flows["variables"].get(name, ())}
        named |= set(flows["results"][""] if RESULT in options.masked else ())
        steps = [it for it in graph.steps if it.place.kind in (TASK, RECEIVE, HANDLE, ASK)]
        secrets = {*options.masked, *named, *(_source_of(it) for it in steps if _has_masked_result(it))}
        for source in (_source_of(it) for it in steps if it.place.kind == ASK):  # the answers have the prefill
            if any(secrets.intersection(it.get("prefill", ())) for it in flows["arguments"].get(source, {}).values()):
                named.add(source)
        # Any of the nodes of an event may claim it.
        events = {it.target for it in steps if it.place.kind in (RECEIVE, HANDLE) and _source_of(it) in named}
        self._steps = [
            it
            for it in steps
            if (_source_of(it) in named or (it.place.kind in (RECEIVE, HANDLE) and it.target in events))
            and not _has_masked_result(it)
        ]
        sources = set(map(_source_of, self._steps))
        is_returned = not sources.isdisjoint(returned)
        self.spares_result = not is_returned and any(
            options.masked.isdisjoint(each) and not sources.isdisjoint(each)
            for each in (flows["results"].values() if RESULT not in options.masked else ())
        )
        """Whether a result derives from an outcome without being masked. Shortcuts could not tell it from the rest."""
        if self.spares_result:
            holders = {name for name, it in flows["variables"].items() if not sources.isdisjoint(it)}
            holders -= {*options.masked, *definition.signature.parameters}
            flows["results"] = {line: sorted(set(it) - sources - holders) for line, it in flows["results"].items()}
            flows["partly_masked"] = sorted(sources)

    def mark_nodes(self) -> None:
        """Marks the nodes, and the copies that shortcuts have made of them."""
        for thread in self._graph.request.thread_specs.values():
            for name in sorted({step.name for step in self._steps}.intersection(thread.nodes)):
                thread.nodes[name].failure_handlers.add(specific_failure=MASKED)


def _has_masked_result(step: Step) -> bool:
    return step.place.kind == TASK and RESULT in step.target.options.masked


def _source_of(step: Step) -> str:
    name = step.target.name if step.place.kind == TASK else ""
    return f"{name}#{step.place.number if step.place.unit else ''}"
