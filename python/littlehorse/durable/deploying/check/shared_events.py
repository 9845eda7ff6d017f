"""Keeps applications from receiving each other's events by accident (02/E-4260).

An event with a key reaches any run of the tenant that waits for its name and that key. An event for a run reaches
only that run, so its name needs no protection.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, NamedTuple

from littlehorse._connection.admin.owners import Owners
from littlehorse._definitions.spec_extensions import BROADCAST, PYTHON_RULES
from littlehorse._definitions.spec_schemas import schemas_of
from littlehorse._values.converter.json_schema import Schema
from littlehorse._values.schemas.comparison import Kind
from littlehorse.durable.applications import shares_event
from littlehorse.durable.deploying.check import boundaries
from littlehorse.durable.deploying.check.findings import BreakingChange, Findings, Problem
from littlehorse.model import PutWfSpecRequest, WfSpec

if TYPE_CHECKING:
    from littlehorse.durable.deploying.deployment import Deployment


class Receiver(NamedTuple):
    """A version that waits for an event by a key. Its `schema` is empty if it takes any content."""

    event: str
    workflow: str
    application: str
    schema: Schema
    uses_events_up: bool

    def __str__(self) -> str:
        return f"{self.workflow} of the application {self.application}" if self.application else self.workflow


def _receivers(spec: WfSpec | PutWfSpecRequest, workflow: str, application: str) -> Iterator[Receiver]:
    nodes = [node for thread in spec.thread_specs.values() for node in thread.nodes.values()]
    keyed = [node for node in nodes if node.external_event.HasField("correlation_key")]
    exclusive = {
        node.external_event.external_event_def_id.name
        for node in keyed
        if PYTHON_RULES in spec.thread_specs and all(it.specific_failure != BROADCAST for it in node.failure_handlers)
    }
    for event in sorted({node.external_event.external_event_def_id.name for node in keyed}):
        schema = schemas_of(spec).get("events", {}).get(event, {})
        yield Receiver(event, workflow, application, schema, event in exclusive)


def new_receivers(deployment: Deployment) -> Iterator[Receiver]:
    """Yields the receivers that a deployment registers."""
    for workflow in deployment.registrations:
        yield from _receivers(workflow.compiled.request, workflow.name, workflow.definition.application)
    for request in deployment.source.requests:
        yield from _receivers(request, request.name, deployment.source.application)


def check_receivers(new: list[Receiver], specs: Iterable[WfSpec], owners: Owners, findings: Findings) -> None:
    """Adds to `findings` the events that the `new` receivers share with other applications.

    `specs` are the versions in use, and the versions that the deployment replaces.
    """
    adopters = {receiver.workflow: receiver.application for receiver in new}
    stored: list[Receiver] = []
    for spec in specs if new else ():
        name = spec.id.name
        stored += _receivers(spec, name, adopters.get(name) or owners.of("workflow", name))
    for own in new:
        earlier = [it.schema for it in stored if (it.event, it.workflow) == (own.event, own.workflow)]
        others = [it for it in (*stored, *new) if it.event == own.event and it.application != own.application]
        if others and not shares_event(own.application, own.event):
            # A workflow that already receives the event only gets a note, because its application must stay deployable.
            (findings.notes if earlier else findings.conflicts).append(_collision_text(own, others[0]))
        rivals = [it for it in new if it.event == own.event and it.uses_events_up and it.workflow > own.workflow]
        if own.uses_events_up and rivals:
            findings.notes.append(
                f"The workflows {own.workflow} and {rivals[0].workflow} both receive the event {own.event} by a key, "
                "and only one run gets each event. If a run needs them all, write receive(..., broadcast=True)."
            )
        if own.schema not in earlier:
            problems = dict.fromkeys(problem for other in others for problem in _disagreements(own, other))
            findings.breaking_changes += [BreakingChange(own.workflow, "", 0, "", problem) for problem in problems]


def _collision_text(own: Receiver, other: Receiver) -> str:
    return (
        f"The workflows {own.workflow} and {other} both receive the event {own.event} by a key, so they get each "
        "other's events. Give yours another name, or share it with "
        f'application("{own.application or "NAME"}", shared_events=["{own.event}"]).'
    )


def _disagreements(own: Receiver, other: Receiver) -> Iterator[Problem]:
    """Yields what either receiver would refuse or misread of an event that was written for the other."""
    if not (own.schema and other.schema):
        return
    for writer, reader in ((own, other), (other, own)):
        found = boundaries.sent_differences(writer.schema, reader.schema)
        is_misread = boundaries.may_be_misread(found)
        for difference in found:
            if difference.kind is Kind.REFUSED or (is_misread and difference.kind is Kind.DROPPED):
                text = difference.sentence("", f"the senders for {writer}", str(reader))
                yield Problem(f"shared event {own.event}", text, "Give it the same type in both, or use two names")
