"""Stores events and answers until calls take them (05/E-23, E-86)."""

from __future__ import annotations

import itertools
import json
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from littlehorse._connection.admin.inbox_pb2 import AnswerAuthor
from littlehorse._connection.admin.workflow_activation_pb2 import OperationOutcome
from littlehorse._values.converter import json_text
from littlehorse._values.notes.format import notes_of, with_notes
from littlehorse.durable.format.nodes import ASK, HANDLE, RECEIVE
from littlehorse.durable.memory.calls import OpenCall, value_of
from littlehorse.durable.values.prefill import kept_values
from littlehorse.durable.values.user_tasks import prefilled_results_in
from littlehorse.model import VariableValue

if TYPE_CHECKING:
    from littlehorse.testing.in_memory.runs import ServedRun


@dataclass(frozen=True)
class Event:
    """An event or the answer to a form. `key` is the correlation key, or the user whose form it answers."""

    name: str
    content: VariableValue
    key: str = ""
    is_answer: bool = False
    group: str = ""
    """Limits an answer to the forms of this group."""
    actor: str = ""
    form: type | None = None
    omitted: frozenset[str] = frozenset()
    """The keys in an answer that only have their defaults."""

    def with_prefill(self, call: OpenCall | None) -> Event:
        """Returns it as a call gets it: an omitted field keeps its prefilled value (06/E-5320)."""
        if call is None or not self.omitted:
            return self
        kept = kept_values(self.form, self.omitted, prefilled_results_in(call.node))
        content = VariableValue(json_obj=json_text(json.loads(self.content.json_obj) | kept))
        return replace(self, content=with_notes(content, notes_of(self.content)))

    def is_for(self, run: ServedRun, call: OpenCall) -> bool:
        """Returns whether a call can take it."""
        return self.is_addressed_to(run, call) and not self.refusal(run, call)

    def refusal(self, run: ServedRun, call: OpenCall) -> str:
        """Returns why a signed form refuses it; otherwise nothing."""
        return run.signed_forms.refusal(call, self.key, self.actor) if call in run.signed_forms else ""

    def is_addressed_to(self, run: ServedRun, call: OpenCall) -> bool:
        """Returns whether its name, its group and its key fit a call."""
        if call.target != self.name or call.kind not in ((ASK,) if self.is_answer else (RECEIVE, HANDLE)):
            return False
        if self.group and self.group != value_of(call.node.user_task.user_group).str:
            return False
        if call in run.signed_forms:
            return not self.key or run.signed_forms.holder_of(call) in ("", self.key)
        return not self.key or self.key == _key_of(call)


def _key_of(call: OpenCall) -> str:
    node = call.node
    return value_of(node.user_task.user_id if call.kind == ASK else node.external_event.correlation_key).str


class Mailboxes:
    """Delivers the events of a world to the calls that wait for them.

    An event for one run is *posted*, and waits in that run's `unclaimed`. An event with a correlation key is
    *published*, and waits here until a run uses it up. A broadcast gets it in any case.
    """

    def __init__(self) -> None:
        self._sequence = itertools.count(1)
        self.published: list[int] = []
        """The sequence numbers of the events with correlation keys."""
        self._series = defaultdict[tuple[str, str], list[tuple[int, Event]]](list)
        """The events of each name and correlation key."""
        self._taken = defaultdict[str, set[int]](set)
        """The sequence numbers of the taken events of all series, by run id. The id is empty but for broadcasts."""

    def post(self, run: ServedRun, event: Event) -> None:
        """Stores an event for a run."""
        run.unclaimed[next(self._sequence)] = event
        self._offer(run, event)

    def publish(self, runs: Iterable[ServedRun], event: Event) -> None:
        """Stores an event for the runs that wait for its correlation key, now or later."""
        sequence = next(self._sequence)
        self.published.append(sequence)
        self._series[event.name, event.key].append((sequence, event))
        for run in runs:
            self._offer(run, event)

    def return_unread(self, run: ServedRun, runs: Collection[ServedRun]) -> None:
        """Offers the events that an ended run has got from keys, but has not read, to other runs (05/E-8010)."""
        unread = Counter((run.calls[outcome.operation].target, outcome.key) for outcome in run.inbox if outcome.key)
        unread.update((event.name, event.key) for event in (run.last_step.unread if run.last_step else ()))
        returned = []
        while run.key_events:
            sequence, event = run.key_events.pop()
            unread[event.name, event.key] -= 1
            if unread[event.name, event.key] >= 0:
                self._taken[""].remove(sequence)
                returned.append(event)
        for event in returned:
            for other in runs:
                self._offer(other, event)

    def _offer(self, run: ServedRun, event: Event) -> None:
        if (call := run.call_for(event)) is not None:
            self.claim(run, call)

    def claim(self, run: ServedRun, call: OpenCall) -> None:
        """Gives a call the oldest event that it can take. The listener of a handler takes all of them."""
        key = "" if call.kind == ASK else _key_of(call)
        while found := next((item for item in run.unclaimed.items() if item[1].is_for(run, call)), None):
            sequence, event = found
            del run.unclaimed[sequence]
            label = "" if key or event.is_answer else f"{event.name}/{sequence}"
            signature = run.signed_forms.sign(call, event.key, event.actor) if call in run.signed_forms else None
            author = AnswerAuthor(user=signature.user) if signature else None
            fields = {"key": key, "event": label, "signature": signature, "author": author}
            run.finish(call, OperationOutcome.FINISHED, event.with_prefill(call).content, **fields)
            run.put_in_order(sequence)
            if call.kind != HANDLE:
                return
        series = self._series.get((call.target, key), ())
        reader = run.id if run.version.is_broadcast(call.step.node_name) else ""
        if found := next((item for item in series if item[0] not in self._taken[reader]), None):
            sequence, event = found
            self._taken[reader].add(sequence)
            if not reader:
                run.key_events.append(found)
            run.finish(call, OperationOutcome.FINISHED, event.content, key=key)
            run.put_in_order(sequence)
