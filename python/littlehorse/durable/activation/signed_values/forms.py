"""Gives a signed form its values, and binds them once somebody has signed (06/E-8100, E-8101, E-8110, E-8115)."""

from __future__ import annotations

import copy
import dataclasses
import zlib
from collections.abc import Collection, Iterable
from types import CellType

from littlehorse._connection.admin.signed_forms_pb2 import DeclaredValue
from littlehorse._connection.admin.workflow_activation_pb2 import OperationOutcome, UserTaskPrefill
from littlehorse._runs.signatures import DECISION
from littlehorse._text.run_ids import run_id_of
from littlehorse._values.classes import record_fields
from littlehorse.durable.activation.signed_values import additions, bindings, relatives
from littlehorse.durable.activation.signed_values.shown_values import declared_values
from littlehorse.durable.activation.signed_values.watcher import Watcher
from littlehorse.durable.format.flows import shown_argument
from littlehorse.durable.machine.operations import Operation
from littlehorse.durable.machine.scope import scope
from littlehorse.durable.machine.watches import Binding, SignedValue, SigningCall
from littlehorse.durable.values.signed import objects_along
from littlehorse.durable.values.user_tasks import signing_rules

_FOR_PARENT_MAX = 100
"""Number of the latest signed values of which a child run tells its parent."""


def running_form(watcher: Watcher) -> SigningCall | None:
    """Returns the call of `ask_signed` that is running; None if it was made before a migration from 0.5.0."""
    call = next(watcher.running_calls(), None)
    return call if call is not None and call.is_form else None


def open_form(watcher: Watcher, form: SigningCall, node: str, party: str, prefill: UserTaskPrefill) -> None:
    """Adds the values of a form that opens, and begins to watch them. Raises what `declared_values` raises."""
    is_declared = node in watcher.program.plan.shows
    shown_before = {it.name: it for it in form.bindings if form.watch_id}
    if not is_declared and (titles := _title_bindings(watcher)) is not None:
        form.bindings = titles
    elif not is_declared:
        form.bindings, form.watch_id = [], ""  # the server compares these values instead
        return
    watcher.compare_relatives()
    for binding in form.bindings:
        bindings.compare(binding, is_by_handler=False)
        earlier = shown_before.get(binding.name)
        earlier = earlier and dataclasses.replace(earlier)
        bindings.accept_present(binding)
        binding.since, binding.form_source = watcher.watch.clock, watcher.masks.source_of(node)
        if is_declared:
            binding.sources = watcher.sources_of_argument(node, shown_argument(binding.name))
        binding.is_repeated = earlier.is_repeated if earlier else binding.form_source in watcher.watch.arrivals
        if earlier is not None:
            relatives.on_reopened(watcher, binding, earlier)
        relatives.watch_relatives(watcher, binding, form.bindings)
    if is_declared:
        values = {it.name: objects_along(it.cell, it.fields, it.name)[-1] for it in form.bindings}
        for binding, declared in zip(form.bindings, declared_values(values), strict=True):
            _complete(watcher, declared, binding, node, values[binding.name])
            prefill.shows.append(declared)
    form.operation, form.party = scope.loop.count + 1, party
    request = watcher.request
    form.watch_id = prefill.watch_id = f"{request.now_ms:x}-{zlib.crc32(request.run_id.encode()):x}-{form.operation}"
    prefill.signing.earlier_signers.extend(filter(None, form.stale_signers))


def _title_bindings(watcher: Watcher) -> list[Binding] | None:
    """Returns the values that the server shows with a form without `shows=`; None if the worker cannot read all."""
    if scope.loop.frame is None:
        return None
    cells, found = scope.loop.frame.cells(), []
    for path in watcher.program.facts["titles"]:
        name = path.partition(".")[0]
        binding = watcher.new_binding(path, cells.get(name) or CellType())
        if binding.objects and binding.objects[-1] is not None:  # the form lacks any other value
            if binding.latest == bindings.UNREADABLE:
                return None
            binding.sources = watcher.sources_of_variable(name)
            found.append(binding)
    return found


def _complete(watcher: Watcher, declared: DeclaredValue, binding: Binding, node: str, value: object) -> None:
    """Adds to a shown value whether the run has a Variable for it, and its masks."""
    variable = watcher.variable_of(binding)
    stored = next((it.stored_name for it in watcher.program.plan.variables.values() if it.name == variable), None)
    declared.variable, declared.is_local = stored or declared.variable, stored is None
    written, declared.is_masked = watcher.masks.shown_argument(
        node, shown_argument(binding.name), value, declared.value.SerializeToString()
    )
    declared.value.ParseFromString(written)


def repeated_notes(form: SigningCall, notes: object) -> object:
    """Returns the notes of a form, with the reason if it is asked again."""
    if not form.changed_names or not isinstance(notes, str | None):
        return notes
    reason = f"This form is asked again after a change of {', '.join(form.changed_names)}."
    return f"{notes}\n\n{reason} The text above is older than that." if notes else reason


def accepts_answer(watcher: Watcher, operation: Operation, outcome: OperationOutcome) -> bool:
    """Returns whether the form of an answer still shows the present values. If so, it copies them for the result."""
    form = next((it for it in watcher.watch.calls if it.is_form and it.operation == operation.number), None)
    if form is None or not form.watch_id:
        return True
    form.watch_id = outcome.signature.watch_id or form.watch_id  # a replay has made another one
    if watcher.has_stale_values(form, is_open=True):
        return False
    values = watcher.signed_objects[form.operation] = {}
    for binding in form.bindings if operation.node in watcher.program.plan.shows else ():
        value = binding.objects[-1]
        if watcher.masks.hides_argument(operation.node, shown_argument(binding.name), value):
            # Whatever the code takes from a result with a masked value is masked, including the answer.
            if "reads_signed_values" not in watcher.program.facts:
                continue
            watcher.masks.on_masked_result(operation.node)
        values[binding.name] = copy.deepcopy(value)
    watcher.rules[form.operation] = signing_rules(*operation.detail)
    return True


def is_rejection(answer: object) -> bool:
    """Returns whether the only bool of an answer is a required decision, and says no (06/E-8119)."""
    flags = [it for it in record_fields(type(answer)).values() if isinstance(getattr(answer, it.name, None), bool)]
    if len(flags) != 1 or not flags[0].is_required or not DECISION.fullmatch(flags[0].name):
        return False
    return not getattr(answer, flags[0].name)


def bind_signature(watcher: Watcher, signer: str, answer: object) -> dict[str, object]:
    """Binds the values of the running form, whose answer is valid. Returns them for its result."""
    form = running_form(watcher)
    if form is None or form.operation not in watcher.signed_objects:
        return {}
    rules = watcher.rules[form.operation]
    added = []
    for shown in form.bindings:
        is_masked = watcher.masks.hides_derived(shown.sources, shown.objects[-1:])
        signed = SignedValue(
            watch_id=form.watch_id,
            name=shown.name,
            digests=shown.digests,
            is_masked=is_masked,
            signer=signer,
            party=form.party,
            distinct=rules.distinct,
            is_rejection=is_rejection(answer),
        )
        added.append(own := dataclasses.replace(shown, signed=signed))
        if shown.has_changed:  # another branch has run since the answer arrived
            watcher.on_changed(own, shown.cause)
        added += (of_callers := bound_in_callers(watcher, signed, form.outer, shown.sources, shown.form_source))
        for binding in of_callers:
            _share_relatives(watcher, own, binding)
        remember_for_parent(watcher, [signed])
    add_bindings(watcher, added, rules.excluded)
    return watcher.signed_objects.pop(form.operation)


def _share_relatives(watcher: Watcher, shown: Binding, of_caller: Binding) -> None:
    """Moves the relatives of a helper's value to the caller's variable, whose binding outlasts the helper."""
    if variable := watcher.variable_of(of_caller):
        of_caller.relatives = {name: digest for name, digest in shown.relatives.items() if name != variable}
        of_caller.deviations = tuple(it for it in shown.deviations if it.name != variable)
        of_caller.copies, of_caller.is_repeated = shown.copies, shown.is_repeated
        shown.relatives, shown.deviations = {}, ()


def remember_for_parent(watcher: Watcher, values: Iterable[SignedValue]) -> None:
    """Keeps signed values for the return of a child run."""
    if run_id_of(watcher.request.run_id).HasField("parent_wf_run_id"):
        watcher.watch.for_parent = [*watcher.watch.for_parent, *values][-_FOR_PARENT_MAX:]


def bound_in_callers(
    watcher: Watcher, signed: SignedValue, handed: Iterable[Binding], sources: tuple[str, ...], form_source: str
) -> list[Binding]:
    """Returns bindings for the variables that held a signed value when they were passed to a helper or a child."""
    found = []
    for argument in handed:
        variable = watcher.variable_of(argument)
        argument.sources = watcher.sources_of_variable(variable) if variable else sources
        argument.form_source = form_source
        watcher.compare(argument)
        for binding in bindings.narrowed(argument, signed["digests"]):
            binding.signed, binding.objects, binding.cause = signed, (), ""
            if bindings.compare(binding, is_by_handler=True):
                watcher.on_changed(binding, argument.cause)
            found.append(binding)
    return found


def add_bindings(watcher: Watcher, added: list[Binding], excluded: Collection[str] = ()) -> None:
    """Adds the bindings of new signatures. Each signature takes the place of one void signature of its party."""
    watch = watcher.watch
    for own in bindings.signatures_of(added):
        repeated = {
            old: new for old in (*watch.bindings, *watch.earlier_rounds) for new in own if _repeats(new, old, excluded)
        }
        rejected = [it for it in watch.bindings if it in repeated and it.is_rejected]
        void = [it for it in watch.bindings if it in repeated and (it.has_changed or it.is_inherited)]
        void = next(iter(bindings.signatures_of(it for it in void if not it.is_rejected)), [])
        rounds = [it for it in watch.earlier_rounds if it in repeated]
        for old in (*(it for it in (*rejected, *void) if not it.is_past and (it.cause or it.is_rejected)), *rounds):
            if (repeated[old].fields, repeated[old].keys) == (old.fields, old.keys):
                relatives.add_outdated(watcher, repeated[old], old)
        ended = {*void, *rounds, *(it for it in rejected if it.has_changed)}
        watch.bindings = [it for it in watch.bindings if it not in ended]
        watch.earlier_rounds = [it for it in watch.earlier_rounds if it not in ended]
        additions.forget_shown(watch, own)
    for binding in added:
        binding.signed_at = watch.clock
    watch.bindings += added
    watcher.has_new_bindings = True


def _repeats(new: Binding, old: Binding, excluded: Collection[str]) -> bool:
    """Returns whether a signature repeats an earlier one, instead of being the second of two that the code demands."""
    if new.signed is None or old.signed is None:
        return False
    if old.is_rejected or new.is_rejected:  # any answer ends a rejection, and a rejection ends no approval
        return old.is_rejected and bindings.covers(new, old)
    needs_both = old.signed["signer"] in excluded or "" != old.signed["distinct"] == new.signed["distinct"]
    return not needs_both and old.signed["party"] == new.signed["party"] and bindings.covers(new, old)
