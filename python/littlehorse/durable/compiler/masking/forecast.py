"""Predicts where masks will arrive in the runs of a workflow, so that its deployment can say so (01/MSK-3, MSK-8).

    @workflow(masked="card")
    async def pay(card: str) -> str:
        receipt = await charge(card)        # the server will mask this result,
        await emit("paid", receipt)         # so this event would only have stars: an error
        return receipt                      # and no client could read this: a warning

Nothing here masks a value. The server does that, also where only a run can know of a mask, such as one of its parent.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import cast

from littlehorse._definitions.workflow_source import shown_path
from littlehorse._values.notes.secrets import Path
from littlehorse.durable.compiler.masking.masked_sources import MaskedSources, source_of
from littlehorse.durable.compiler.spec.graph import Graph, Step
from littlehorse.durable.definitions import AnyDefinition, AnyWorkflow
from littlehorse.durable.format.flows import FIELD_SEPARATOR, INSIDE, ITSELF, OPTIONS, Flows, Source
from littlehorse.durable.format.nodes import ASK, CHILD, EMIT, HANDLE, SEND, TASK
from littlehorse.durable.options import RESULT
from littlehorse.durable.refusal import CompileError, Location
from littlehorse.worker.task_definition import input_name, is_masked

_READABLE = {EMIT: "event", SEND: "event", ASK: "user task"}
"""The kinds of operations that exist to be read."""
_UNSHOWN_OPTIONS = ("prefill", "exclude", "distinct", "shows")
"""The options of `ask` that do not reveal a masked value."""
_ANY_ITEM = "*"


class MaskForecast:
    """The sources of a workflow that are masked in every run that has them."""

    def __init__(self, workflow: AnyWorkflow, graph: Graph, masks: MaskedSources, location: Location) -> None:
        self._workflow = workflow
        self._steps = graph.steps
        self._flows = masks.flows
        self._location = location
        self._readable_handlers = [step for step in graph.steps if step.kind == HANDLE and step.name not in masks.nodes]
        self._calls = [step for step in graph.steps if step.kind in (TASK, CHILD)]
        self._whole = {name: f"variable {name}" for name in workflow.options.masked - {RESULT}}
        """The sources that are masked as a whole, with their descriptions."""
        self._whole |= {source_of(step): _described(step) for step in graph.steps if step.name in masks.nodes}
        self._whole |= {source_of(it): _described(it) for it in self._calls if RESULT in it.definition.options.masked}
        paths = _masked_paths(workflow)
        self._fields = {name: paths.get(input_name(it), []) for name, it in workflow.signature.parameters.items()}
        """The masked fields of other sources."""
        self._fields |= {source_of(step): _masked_paths(step.definition).get(RESULT, []) for step in self._calls}
        self._receivers: dict[Source, Step] = {}
        """The calls whose results and errors are masked only because they get a masked value, by these sources."""
        pending = [step for step in self._calls if not step.definition.reveals]
        while found := [step for step in pending if self._gets_secret(step)]:
            pending = [step for step in pending if all(step is not other for other in found)]
            for step in found:
                for source, what in ((source_of(step), "result"), (f"!{source_of(step)}", "error")):
                    if source not in self._whole:
                        self._receivers[source] = step
                        self._whole[source] = f"{what} of {step.definition.name}"

    def _gets_secret(self, step: Step) -> bool:
        callee = step.definition
        has_masked_parameter = any(is_masked(it.annotation) for it in callee.signature.parameters.values())
        if has_masked_parameter or callee.options.masked - {RESULT} or _masked_paths(callee).keys() - {RESULT}:
            return True
        return bool(self._given_secrets(step, (OPTIONS,), counts_holders=True))

    def _given_secrets(self, step: Step, ignored: tuple[str, ...], counts_holders: bool) -> list[str]:
        """Describes the secrets in the arguments of a step. A holder is an argument that keeps its masked fields."""
        found = [self._whole[it] for it in _given_sources(step, self._flows, ignored) if it in self._whole]
        if by_field := self._flows.get("by_field"):
            for source in _given_sources(step, by_field, ignored):
                root, *keys = source.removeprefix(ITSELF).split(FIELD_SEPARATOR)
                if counts_holders or not source.startswith(ITSELF):
                    paths = (path for path in self._fields.get(root, ()) if _overlaps(keys, path))
                    found += (f"field {'.'.join(path)} of {root.partition('#')[0]}" for path in paths)
        return sorted(found)

    def _location_of(self, step: Step) -> Location:
        return Location(step.call_site.unit.file, step.call_site.line) if step.call_site.unit else self._location

    def warnings(self) -> Iterator[str]:
        """Describes each call that masks the result of a workflow which has not asked for that."""
        if RESULT in self._workflow.options.masked:
            return
        for source, step in self._receivers.items():
            if source in self._flows["results"][""]:
                place, task = self._location_of(step), step.definition.name
                yield (
                    f"its result is masked, because {task} gets a masked value at "
                    f"{shown_path(place.file)}:{place.line}. If the result of {task} is no secret, give it "
                    'reveals=True. Otherwise, add "return" to the workflow\'s option masked'
                )

    def readable_arguments(self) -> Iterator[tuple[str, str]]:
        """Yields the name of a task and of a masked parameter, if a call may give it a value without a mask."""
        for step in (step for step in self._calls if step.kind == TASK):
            names = {name for call in self._flows["arguments"].get(source_of(step), {}).values() for name in call}
            for parameter in step.definition.options.masked - {RESULT}:
                if not self._given_secrets(step, tuple(names - {parameter}), counts_holders=False):
                    yield step.definition.name, parameter

    def errors(self) -> Iterator[CompileError]:
        """Yields an error for each masked value in an event, a user task or a run's key, or with a public origin."""
        for step in (step for step in self._steps if step.kind in _READABLE):
            if shown := self._given_secrets(step, _UNSHOWN_OPTIONS, counts_holders=False):
                reason = (
                    f"this {_READABLE[step.kind]} is there to be read, but it gets the masked {shown[0]}. "
                    "Leave that out, or let a task with reveals=True return the part that may be shown"
                )
                yield CompileError(reason, self._location_of(step))
        for step in (step for step in self._calls if step.kind == CHILD):
            calls = self._flows["arguments"].get(source_of(step), {}).values()
            arguments = tuple(name for call in calls for name in call if name != OPTIONS)
            if shown := self._given_secrets(step, arguments, counts_holders=False):
                reason = (
                    f"the key of {step.definition.name} becomes the id of its run, which everyone can read, but it "
                    f"gets the masked {shown[0]}. Use another key, or let a task with reveals=True return one"
                )
                yield CompileError(reason, self._location_of(step))
        for name in sorted(self._workflow.options.masked - self._workflow.signature.parameters.keys()):
            yield from self._public_origins(name)
        for step in (step for step in self._calls if step.kind == TASK):
            yield from self._readable_events(step)

    def _readable_events(self, task: Step) -> Iterator[CompileError]:
        """Yields an error for each readable event whose handler gives it to a masked parameter (03/E-2241)."""
        for given in self._flows["arguments"].get(source_of(task), {}).values():
            for parameter in sorted(task.definition.options.masked & given.keys()):
                for handler in (step for step in self._readable_handlers if source_of(step) in given[parameter]):
                    reason = (
                        f"the event {handler.target} is readable, although it reaches the masked parameter "
                        f"{parameter} of {task.definition.name}: add the parameter of its handler to the option masked"
                    )
                    yield CompileError(reason, self._location_of(task))

    def _public_origins(self, variable: str) -> Iterator[CompileError]:
        """Yields errors if a masked variable is computed only from inputs and child runs that everyone can read."""
        origins = set(self._flows["variables"].get(variable, ())) - {variable}
        children = [step for step in self._calls if step.kind == CHILD and source_of(step) in origins]
        has_secret = any(origin in self._whole or self._fields.get(origin) for origin in origins)
        if has_secret or any(map(self._gets_secret, children)):
            return
        for name in sorted(origins & self._workflow.signature.parameters.keys()):
            advice = f"add {name} or {name}.FIELD to the option masked, or compute {variable} in a task"
            yield CompileError(
                f"the masked variable {variable} comes from the readable input {name}: {advice}", self._location
            )
        for step in children:
            child = step.definition.name
            advice = f'give {child} the option masked="return"'
            reason = f"the masked variable {variable} comes from the readable result of {child}: {advice}"
            yield CompileError(reason, self._location_of(step))


def _described(step: Step) -> str:
    if step.kind in (TASK, CHILD):
        return f"result of {step.definition.name}"
    return f"answer of {step.label}" if step.kind == ASK else f"event {step.target}"


def _masked_paths(definition: AnyDefinition) -> dict[str, list[Path]]:
    return cast("dict[str, list[Path]]", definition.masked_fields.get("masked_fields", {}))


def _given_sources(step: Step, flows: Flows, ignored: tuple[str, ...]) -> set[Source]:
    calls = flows["arguments"].get(source_of(step), {}).values()
    given = (sources for call in calls for name, sources in call.items() if name.partition(" ")[0] not in ignored)
    return {source for sources in given for source in sources}


def _overlaps(keys: Iterable[str], path: Path) -> bool:
    """Returns whether the part of a value that the code reads by some keys contains a masked path, or lies in it."""
    read, masked = ([key for key in each if key not in (_ANY_ITEM, INSIDE)] for each in (keys, path))
    return all(one == other for one, other in zip(read, masked, strict=False))
