"""Compares the bindings of a run during one activation, and records what has changed them (06/E-8111, E-8120).

The bindings are compared before each call, around each step of a handler, and whenever all branches wait. A change
counts as an event's if a handler has made it, or if the value may derive from an event or an answer that has arrived
since the binding was made. Any other change is the workflow's own.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Iterator, Mapping
from types import CellType

from littlehorse._connection.admin.signed_forms_pb2 import ForcedChange, SigningRules
from littlehorse._connection.admin.workflow_activation_pb2 import ActivationRequest, OperationOutcome
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.signed_values import bindings, relatives
from littlehorse.durable.activation.signed_values.shown_values import variable_value
from littlehorse.durable.format.nodes import ASK, HANDLE, RECEIVE
from littlehorse.durable.machine.frames import Frame
from littlehorse.durable.machine.futures import Future, Task
from littlehorse.durable.machine.operations import Call
from littlehorse.durable.machine.scope import scope
from littlehorse.durable.machine.tracking import touch
from littlehorse.durable.machine.watches import Binding, SigningCall, Watch
from littlehorse.model import VariableValue
from littlehorse.worker.calling.masked_texts import MASK

CORRECTION = "a correction"
"""The cause of a change by an operator, who has needed an override for it."""

_EARLIER_ROUNDS_MAX = 100
"""Number of the latest signed values of earlier rounds that a run keeps. A loop over signers has fewer."""


class Watcher:
    """Implements `Watching` of `machine/scope.py`. Creating it gives the run a watch if it has none."""

    def __init__(self, program: Program, request: ActivationRequest, masks: Masks) -> None:
        self.program, self.request, self.masks = program, request, masks
        loop = scope.loop
        watch = bindings.watch_of(loop)
        if watch is None:
            touch(loop).conditions += ((Future(), watch := Watch()),)
        self.watch = touch(watch)
        self.changes: list[ForcedChange] = []
        """What the result of the activation reports."""
        self.signed_objects: dict[int, dict[str, object]] = {}
        """Copies of the values of the forms that were answered in this activation, by operation."""
        self.rules: dict[int, SigningRules] = {}
        """The rules of these forms."""
        self.has_new_bindings = False
        self._calls = {id(call.call): call for call in watch.calls}

    def call_of(self, call: object) -> SigningCall | None:
        """Returns the record of a call that may lead to a signature."""
        return self._calls.get(id(call))

    def running_calls(self) -> Iterator[SigningCall]:
        """Yields the recorded calls in which the running code is, the innermost first."""
        frames = [frame for stack in scope.stacks for frame in stack]
        return filter(None, map(self.call_of, reversed(frames)))

    def new_binding(self, name: str, cell: CellType) -> Binding:
        """Returns a binding for the present value at a path such as `invoice.iban`."""
        branch = 0 if scope.task is None else scope.task.branch
        binding = Binding(name, cell, tuple(name.split(".")[1:]), branch, self.watch.clock)
        bindings.accept_present(binding)
        return binding

    def add_call(self, call: object, cells: Mapping[str, CellType], is_form: bool) -> None:
        """See `Watching`."""
        if not isinstance(call, Frame | Call):  # a plain function, or the mock of a test
            return
        own = [self.new_binding(name, cell) for name, cell in cells.items()]
        if not is_form:
            own = [binding for binding in own if binding.latest != bindings.UNREADABLE]
        caller = next((it for it in self.running_calls() if not it.is_form), None)
        record = SigningCall(call, is_form, own, [*caller.bindings, *caller.outer] if caller else [])
        self._calls[id(call)] = record
        self.watch.calls.append(record)

    def begin_round(self, cells: Mapping[str, CellType], assigned: tuple[str, ...]) -> None:
        """See `Watching`. A change that the loop's own branch has made belongs to the round that has ended."""
        for name, cell in cells.items():
            fields = tuple(name.split(".")[1:])
            for binding in self._all_bindings():
                if binding.cell is cell and binding.fields[: len(fields)] == fields:
                    if binding.signed is not None and not binding.is_past:
                        binding.is_past = True
                        outdated = tuple(it for it in binding.deviations if it.is_outdated)
                        earlier = dataclasses.replace(binding, deviations=outdated, assigned=assigned)
                        self.watch.earlier_rounds = [*self.watch.earlier_rounds, earlier][-_EARLIER_ROUNDS_MAX:]
                    depth = binding.round_depth
                    binding.round_depth = len(fields) if depth is None else min(depth, len(fields))
        self.watch.bindings = [
            binding
            for binding in self.watch.bindings
            if binding.round_depth is None or not binding.has_changed or self._is_handled(binding.cause)
        ]

    def _is_handled(self, event: str) -> bool:
        return any(it["kind"] == HANDLE and it["target"] == event for it in self.program.facts["nodes"].values())

    def _all_bindings(self) -> Iterator[Binding]:
        yield from self.watch.bindings
        # A helper may end before the branch that it has started, so `outer` has bindings of no other call.
        yield from dict.fromkeys(it for call in self.watch.calls for it in (*call.bindings, *call.outer))

    def on_outcome(self, outcome: OperationOutcome) -> None:
        """Records that an event or an answer arrives."""
        node = self.program.facts["nodes"].get(outcome.node_name)
        if node is not None and node["kind"] in (RECEIVE, HANDLE, ASK):
            self.watch.clock += 1
            self.watch.arrivals[self.masks.source_of(outcome.node_name)] = self.watch.clock, node["target"] or ""

    def execute(self, callback: object, arguments: tuple[object, ...]) -> None:
        """See `Watching`."""
        assert callable(callback)
        if not (isinstance(callback, Task) and (callback.event or callback.branch in scope.handlers)):
            callback(*arguments)
            return
        event = (callback.event or scope.handlers[callback.branch]).partition("/")[0]
        for binding in list(self._all_bindings()):
            self.compare(binding)
        relatives.compare(self)
        callback(*arguments)
        relatives.compare(self, callback.branch, event or "an event")
        for binding in list(self._all_bindings()):
            self.compare(binding, "" if binding.branch == callback.branch else event or "an event")

    def compare_relatives(self) -> None:
        """Compares the relatives of the bindings while a branch is running."""
        relatives.compare(self, 0 if scope.task is None else scope.task.branch, self.running_event(None))

    def running_event(self, binding: Binding | None) -> str:
        """Returns the event whose handler is running, unless that handler has made the binding."""
        task = scope.task
        if (
            task is None
            or (binding and task.branch == binding.branch)
            or not (task.event or task.branch in scope.handlers)
        ):
            return ""
        return (task.event or scope.handlers[task.branch]).partition("/")[0] or "an event"

    def on_corrected(self) -> None:
        """Compares all bindings with the variables that an operator has just set."""
        relatives.compare(self, is_accepted=True)
        for binding in list(self._all_bindings()):
            self.compare(binding, CORRECTION)

    def compare(self, binding: Binding, cause: str = "") -> None:
        """Notices a change of a binding. `cause` is the event of the handler that has run, or CORRECTION."""
        if not cause and binding.is_repeated and not binding.is_past and bindings.is_reassigned(binding):
            self._follow_batch(binding)
        if bindings.compare(binding, is_by_handler=bool(cause)):
            self.on_changed(binding, cause)

    def _follow_batch(self, last: Binding) -> None:
        """Ends the last round of a batch if its variables now have another approved item of it (06/E-8121)."""
        of_form = (it for it in self.watch.bindings if it.form_source == last.form_source and not it.has_changed)
        signatures = bindings.signatures_of(of_form)
        own = next((it for it in signatures if last in it), [])
        own = [it for it in own if bool(self.variable_of(it)) == bool(self.variable_of(last)) and not it.is_past]
        if not (own and (last.is_rejected or any(bindings.is_in_source(self.watch, it) for it in own))):
            return
        present = {(it.name, bindings.present_digests(it)[bindings.WHOLE]) for it in own}
        approved = (it for it in signatures if last not in it and not it[0].is_rejected)
        if any(present <= {(it.name, it.latest) for it in other} for other in approved):
            for binding in filter(bindings.is_reassigned, own):
                binding.is_past = True
                if not binding.is_rejected:
                    self.watch.earlier_rounds.append(dataclasses.replace(binding, deviations=()))
                binding.round_depth = 0

    def compare_earlier(self, binding: Binding) -> None:
        """Notices a change of a value of an earlier round, which counts only once a call uses it (06/E-8122)."""
        if bindings.compare(binding, is_by_handler=False):
            clock, form = self.watch.arrivals.get(binding.form_source, (0, ""))
            is_answer = clock > binding.signed_at and binding.form_source in self.origins(binding.sources)
            cause = next(iter(self.arrived_sources(binding).values()), form if is_answer else "")
            binding.cause = cause or (binding.cause if binding.has_changed else "")

    def on_changed(self, binding: Binding, cause: str) -> None:
        """Records the cause of a change, and reports the change of a signed value."""
        cause = cause or next(iter(self.arrived_sources(binding).values()), "")
        if binding.signed is not None and cause == CORRECTION:
            bindings.accept_present(binding)
            return
        binding.cause = cause or (binding.cause if binding.has_changed else "")
        if binding.signed is not None and not binding.is_unreported:
            self.report(binding, binding.signed["watch_id"], binding.signed["name"], cause)

    def report(self, binding: Binding, watch_id: str, name: str, cause: str) -> None:
        """Adds the present value of a binding to the changes of a form."""
        try:
            data = bindings.present_data(binding)
        except Exception:  # the variable has no value, or one that no form could show
            data = None
        is_masked = self.masks.hides_derived(binding.sources, data) or (binding.signed and binding.signed["is_masked"])
        value = VariableValue(str=MASK) if is_masked else variable_value(data)
        kind = ForcedChange.EVENT if cause else ForcedChange.STATEMENT
        self.changes.append(ForcedChange(cause=kind, watch_id=watch_id, source=cause, name=name, value=value))

    def arrived_sources(self, binding: Binding, sources: tuple[str, ...] = ()) -> dict[str, str]:
        """Returns the names of the events and answers since a binding that its value may derive from, by source.

        With `sources`, the question is about the value that has those.
        """
        arrivals = self.watch.arrivals
        later = {source: name for source, (clock, name) in arrivals.items() if clock > binding.since}
        later.pop(binding.form_source, None)  # the signer knows their own answer
        origins = self.origins(sources or binding.sources) if later else ()
        return {source: name for source, name in later.items() if source in origins}

    def origins(self, sources: Iterable[str]) -> set[str]:
        """Returns some sources with those of the arguments of the tasks and children among them."""
        found = list(sources)
        for source in found:
            is_call = not source.startswith("#")
            for given in self.program.bundle.lines["flows"]["arguments"].get(source, {}).values() if is_call else ():
                found += {it for its_sources in given.values() for it in its_sources}.difference(found)
        return set(found)

    def variable_of(self, binding: Binding) -> str:
        """Returns the name of the workflow function's variable that a binding is in; empty for any other cell."""
        name, frame = binding.name.partition(".")[0], scope.loop.frame
        return name if frame is not None and frame.cells().get(name) is binding.cell else ""

    def sources_of_argument(self, node: str, name: str) -> tuple[str, ...]:
        """Returns what an argument may derive from. If the compiler does not know that, it is everything."""
        sources = self.masks.sources_of_argument(node, name)
        if sources is None:
            sources = [*self.program.facts["variables"].values(), *map(self.masks.source_of, self._nodes())]
        return tuple(sorted(set(sources)))

    def sources_of_variable(self, name: str) -> tuple[str, ...]:
        """Returns what a variable of the workflow function may derive from."""
        known = self.program.bundle.lines["flows"]["variables"].get(name)
        return tuple(known or (name, *map(self.masks.source_of, self._nodes())))

    def _nodes(self) -> Iterable[str]:
        return self.program.facts["nodes"]

    def on_idle(self) -> None:
        """See `Watching`."""
        for binding in self.watch.bindings:
            self.compare(binding)
        for binding in self.watch.earlier_rounds:
            self.compare_earlier(binding)
        relatives.compare(self)
        for call in self.watch.calls:
            operation = scope.loop.operations.get(call.operation) if call.is_form and call.watch_id else None
            if operation is not None and self.has_stale_values(call, is_open=operation.arguments is None):
                operation.set_result(None)  # `ask_signed` asks again

    def has_stale_values(self, form: SigningCall, is_open: bool) -> bool:
        """Returns whether the values of a form have changed, and records that. `is_open` says that people see it."""
        for binding in form.bindings:
            self.compare(binding)
        changed = [binding for binding in form.bindings if binding.has_changed]
        if changed and is_open:
            for binding in changed:
                if binding.cause != CORRECTION:  # the server has recorded that
                    self.report(binding, form.watch_id, binding.name, binding.cause)
            form.changed_names = tuple(dict.fromkeys((*form.changed_names, *(it.name for it in changed))))
            for outcome in self.request.outcomes:
                if outcome.operation == form.operation:
                    form.stale_signers += outcome.signature.user, outcome.signature.actor
        return bool(changed)

    def forget_ended(self) -> None:
        """Drops what the next activation does not need."""
        self.watch.calls = [call for call in self.watch.calls if not _has_ended(call.call)]
        if self.has_new_bindings:
            bindings.forget_unreachable(self.watch, scope.loop)
            needed = {name for it in (*self._all_bindings(), *self.watch.earlier_rounds) for name in it.relatives}
            self.watch.relatives = {name: it for name, it in self.watch.relatives.items() if name in needed}


def _has_ended(call: object) -> bool:
    return call.args is None and call.operation is None if isinstance(call, Call) else getattr(call, "pc", 0) is None
