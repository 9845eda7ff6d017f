"""Finds the calls that get an unsigned value by another way than a bound variable (06/E-8116 to E-8118, E-8123).

Such a *detour* is a relative that deviates, a stale copy, a loop whose length has changed, or a later round of a loop
over signers. A certain one is refused. Any other is stored as a change, which outlasts the steps of the run.
"""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Iterator, Sequence
from functools import cached_property
from types import CellType

from littlehorse.durable.activation.signed_values import bindings, relatives, stale_copies
from littlehorse.durable.activation.signed_values.bindings import TRIVIAL, WHOLE
from littlehorse.durable.activation.signed_values.watcher import Watcher
from littlehorse.durable.machine.scope import scope
from littlehorse.durable.machine.watches import Binding, Deviation, Digests


@dataclasses.dataclass
class Argument:
    """An argument of a call, with what it may derive from."""

    name: str
    value: object
    sources: set[str]

    @cached_property
    def digests(self) -> Digests:
        """Those of the value."""
        return bindings.digests_of_value(self.value)

    def has(self, digest: str) -> bool:
        """Returns whether the argument is or contains the value with this digest."""
        return any(True for _ in bindings.keys_of(self.digests, digest))


@dataclasses.dataclass
class Detour:
    """A value in a call that differs from a signature."""

    binding: Binding
    """Has the signature, and the variable with the value."""
    is_certain: bool
    is_relative: bool = False
    is_outdated: bool = False


def is_steered(watcher: Watcher, binding: Binding, node: str) -> bool:
    """Returns whether a call is in a loop whose header reads a changed part of a binding."""
    paths = watcher.program.facts.get("loop_headers", {}).get(node, ())
    own, variable = [*binding.fields, *binding.keys], watcher.variable_of(binding) if paths else ""
    for name, *fields in (path.split(".") for path in paths):
        if name == variable and fields[: len(own)] == own:
            keys = json.dumps(fields[len(own) :])
            if binding.digests.get(keys) != bindings.present_digests(binding).get(keys):
                return True
    return False


def find_detours(watcher: Watcher, node: str, arguments: Sequence[Argument], may_sign: bool) -> Iterator[Detour]:
    """Yields the detours in the arguments of a call. `may_sign` says that it starts a run that may ask again."""
    is_last = node not in watcher.program.facts.get("before_forms", ())
    for shown in watcher.watch.bindings:
        for deviation in shown.deviations:
            if deviation.name == stale_copies.ANY_VARIABLE:
                yield from _through_copy(watcher, shown, deviation, arguments)
            elif deviation.added:
                if (is_last or not shown.is_past) and (deviation.is_certain or not may_sign):
                    yield from _through_addition(watcher, shown, deviation, arguments, is_last)
            elif (deviation.is_item or not shown.is_past) and not (shown.has_changed and shown.cause):
                yield from _through_relative(watcher, shown, deviation, arguments, is_last)
    for earlier in watcher.watch.earlier_rounds:
        if earlier.deviations and bindings.present_digests(earlier)[WHOLE] == earlier.digests[WHOLE]:
            for deviation in earlier.deviations:  # the loop has begun a round, but has kept the value
                yield from _through_relative(watcher, earlier, deviation, arguments, is_last)
        yield from _through_round(watcher, earlier, node, arguments, is_last)


def _signed_by_party(watcher: Watcher, shown: Binding, *, has_rounds: bool = True) -> set[str]:
    """Returns the digests of what the party of a signature has seen in it, or in an approval that is not void."""
    assert shown.signed is not None
    own = (it for it in watcher.watch.bindings if it.signed and it.signed["party"] == shown.signed["party"])
    valid = (it for it in own if not it.has_changed and not it.is_rejected and (has_rounds or not it.is_past))
    return {digest for it in (shown, *valid) for digest in it.digests.values()}


def _through_relative(
    watcher: Watcher, shown: Binding, deviation: Deviation, arguments: Sequence[Argument], is_last: bool
) -> Iterator[Detour]:
    name, frame = deviation.name, scope.loop.frame
    users = [it for it in arguments if name in it.sources]
    present = watcher.watch.relatives.get(name, {})
    if not users or frame is None or name not in frame.cells() or deviation.whole not in ("", present.get(WHOLE)):
        return
    signed = _signed_by_party(watcher, shown, has_rounds=not (deviation.is_outdated and deviation.is_certain))
    parts = set(deviation.parts) - signed
    users = [it for it in users if it.digests.get(WHOLE) not in signed - TRIVIAL]
    is_certain = deviation.is_certain and (is_last or not shown.is_past)
    if not any(it.has(part) for it in users for part in parts):
        # The argument is computed. It is innocent if it has the relative only from the shown value.
        users = [it for it in users if it.digests.get(WHOLE) not in present.values()]
        if name in shown.sources and not deviation.is_item:
            users = [it for it in users if not it.sources.issuperset(shown.sources) or _is_only(watcher, shown, name)]
        if not users or parts.isdisjoint(present.values()):
            return
        is_certain &= not deviation.is_outdated and relatives.is_number(relatives.value_of(name))
    elif deviation.is_outdated and any(it.has(shown.digests[WHOLE]) for it in arguments):
        is_certain = False  # the call has the signed value too, and may only record the old one
    yield _detour(watcher, shown, deviation, is_certain)


def _through_copy(
    watcher: Watcher, shown: Binding, replaced: Deviation, arguments: Sequence[Argument]
) -> Iterator[Detour]:
    """Yields a detour if a call gets a replaced amount in place of the signed one."""
    if shown.is_used or shown.is_past or shown.has_changed or shown.is_rejected:
        return
    signed = _signed_by_party(watcher, shown)
    lost, amounts = set(replaced.parts) - signed, [set(stale_copies.amounts_in(it.value)) for it in arguments]
    watched = {it.name for it in shown.deviations}  # `_through_relative` knows more about these
    if any(it.has(shown.digests[WHOLE]) for it in arguments) or not all(map(signed.isdisjoint, amounts)):
        return
    for argument, own in zip(arguments, amounts, strict=True):
        if own & lost and argument.sources.isdisjoint(watched) and not argument.sources.isdisjoint(shown.sources):
            copy = watcher.new_binding(f"the argument {argument.name}".strip(), CellType(argument.value))
            copy.signed, copy.digests, copy.sources = shown.signed, shown.digests, tuple(sorted(argument.sources))
            yield Detour(copy, is_certain=True, is_outdated=True)


def _through_addition(
    watcher: Watcher, shown: Binding, addition: Deviation, arguments: Sequence[Argument], is_last: bool
) -> Iterator[Detour]:
    """Yields a detour if a call gets an item that an event has added, or computes with its collection."""
    name, item, frame = addition.name, addition.added[0], scope.loop.frame
    if frame is None or name not in frame.cells():
        return
    present, variable = set(watcher.watch.relatives.get(name, {}).values()), shown.name.partition(".")[0]
    is_total = bool(shown.objects) and relatives.is_number(shown.objects[-1])
    signed = set(shown.digests.values()) if is_total else _signed_by_party(watcher, shown)
    for argument in (it for it in arguments if name in it.sources):
        whole = argument.digests.get(WHOLE)
        # The variables through which the argument may have got the items, with their present digests.
        between = {
            it: bindings.digests_of_value(relatives.value_of(it)).get(WHOLE)
            for it in argument.sources.intersection(frame.cells()) - {name}
            if name in watcher.sources_of_variable(it)
        }
        is_through_item = variable not in argument.sources and item in between.values()
        if whole in signed and not is_through_item:
            continue
        is_item = is_through_item or whole in addition.parts
        if not (is_item or is_last or is_total):  # the next rounds may be about the other items
            continue
        if is_item or any(argument.has(part) for part in set(addition.parts) - signed):
            yield _detour(watcher, shown, addition, addition.is_certain and (is_last or is_total))
        elif item in present and whole not in present and variable not in argument.sources:
            old_items = {other for other, it in between.items() if it in present}
            is_earlier = any(between[it] == shown.relatives.get(it, "") for it in between.keys() - old_items)
            if not (is_earlier or (old_items and old_items == between.keys())):
                yield _detour(watcher, shown, addition, addition.is_certain and not isinstance(argument.value, str))


def _detour(watcher: Watcher, shown: Binding, deviation: Deviation, is_certain: bool) -> Detour:
    name, frame = deviation.name, scope.loop.frame
    assert frame is not None
    binding = watcher.new_binding(name, frame.cells()[name])
    binding.signed, binding.cause, binding.sources = shown.signed, deviation.cause, watcher.sources_of_variable(name)
    binding.digests = shown.digests
    return Detour(binding, is_certain, is_relative=True, is_outdated=deviation.is_outdated)


def _is_only(watcher: Watcher, shown: Binding, name: str) -> bool:
    """Returns whether the flows cannot tell a relative from the shown value, as for a variable of a helper."""
    return set(watcher.sources_of_variable(name)).issuperset(shown.sources)


def _through_round(
    watcher: Watcher, earlier: Binding, node: str, arguments: Sequence[Argument], is_last: bool
) -> Iterator[Detour]:
    """Yields a detour if a call gets the value of a later round, which the signer of this round has not seen."""
    watch, variable = watcher.watch, watcher.variable_of(earlier)
    if variable:
        users = [it for it in arguments if variable in it.sources]
    else:
        users = [it for it in arguments if not watcher.origins(it.sources).isdisjoint(earlier.sources)]
    if not users or node in earlier.nodes:  # a call in every round is about one item
        return
    watcher.compare_earlier(earlier)
    if not earlier.has_changed or any(it.signed == earlier.signed and it.cell is earlier.cell for it in watch.bindings):
        return
    present = bindings.present_digests(earlier)
    unchanged = {earlier.digests[WHOLE], *(it for keys, it in present.items() if earlier.digests.get(keys) == it)}
    users = [it for it in users if it.digests.get(WHOLE) not in unchanged and not it.has(earlier.digests[WHOLE])]
    current = (it for it in (*watch.bindings, *watch.earlier_rounds) if it.cell is earlier.cell)
    signatures = [it.signed for it in current if it.signed and it.digests[WHOLE] == earlier.latest]
    assert earlier.signed is not None
    approvals = [it for it in signatures if not it.get("is_rejection")]
    has_signed_again = any(it["party"] == earlier.signed["party"] for it in approvals)
    if not users or (has_signed_again and len({it["signer"] for it in approvals}) > 1):
        return
    is_item = bindings.is_in_source(watch, earlier)
    changed = set(present.values()) - unchanged
    is_passed = any(it.has(digest) for it in users for digest in changed)
    has_rejected = any(it.get("is_rejection") and it["party"] == earlier.signed["party"] for it in signatures)
    if is_last and not is_item:
        is_collected = all(_may_be_collected(earlier, it) for it in users)
        is_direct = not is_collected and (is_passed or any(it.sources.issubset(earlier.sources) for it in users))
        if is_direct or (earlier.cause and not (is_collected and has_rejected)):
            yield Detour(earlier, is_certain=bool(earlier.cause) and is_direct)
    elif earlier.cause and signatures and not has_rejected and not _chooses_signers(watcher, earlier):
        yield Detour(earlier, is_certain=False)


def _may_be_collected(earlier: Binding, argument: Argument) -> bool:
    """Returns whether an argument may come from a sum or a list to which each round adds its value."""
    values = map(relatives.value_of, argument.sources.intersection(earlier.relatives).difference(earlier.sources))
    return any(relatives.is_number(it) or isinstance(it, (list, dict)) for it in values)


def _chooses_signers(watcher: Watcher, shown: Binding) -> bool:
    """Returns whether the party of a form may derive from what it shows, as in a loop over items."""
    calls = watcher.program.bundle.lines["flows"]["arguments"].get(shown.form_source, {}).values()
    sources = (source for call in calls for name in ("group", "user") for source in call.get(name, ()))
    return not watcher.origins(sources).isdisjoint(shown.sources)
