"""Notices when a shown value and a variable that the flows connect with it no longer agree (06/E-8116, E-8117).

In `payment = Payment(iban, amount)`, each of `payment` and `amount` is a *relative* of the other. If a form shows one
of them, and only one of them changes, the relative *deviates*: it has parts that the signer has not seen. The flows
know neither fields nor the order of statements, so the values decide whether a deviation is certain.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Protocol

from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.signed_values import additions, bindings, stale_copies
from littlehorse.durable.activation.signed_values.bindings import TRIVIAL, WHOLE
from littlehorse.durable.activation.signed_values.shown_values import shown_data
from littlehorse.durable.machine.scope import scope
from littlehorse.durable.machine.watches import Binding, Deviation, Digests, Watch

_DEVIATIONS_MAX = 32
"""Number of the latest deviations of one value that a run keeps."""


class Watcher(Protocol):
    """What this module needs of the class in `watcher.py`, which calls it."""

    program: Program
    watch: Watch

    def variable_of(self, binding: Binding) -> str:
        """Returns the variable of the workflow function that a binding is in."""

    def sources_of_variable(self, name: str) -> tuple[str, ...]:
        """Returns what a variable may derive from."""

    def origins(self, sources: Iterable[str]) -> set[str]:
        """Returns some sources with those of the arguments of the calls among them."""

    def arrived_sources(self, binding: Binding, sources: tuple[str, ...] = ()) -> dict[str, str]:
        """Returns the events and answers since a binding that some sources may derive from."""


def value_of(name: str) -> object:
    """Returns the value of a variable of the workflow function; None if it has none."""
    cell = scope.loop.frame.cells().get(name) if scope.loop.frame is not None else None
    try:
        return None if cell is None else cell.cell_contents
    except ValueError:
        return None


def is_number(value: object) -> bool:
    """Returns whether a value could be an amount."""
    return isinstance(value, bindings.NUMBERS) and not isinstance(value, bool)


def watch_relatives(watcher: Watcher, shown: Binding, others: Iterable[Binding]) -> None:
    """Records the relatives of a value whose form opens. `others` are all values of that form."""
    variables = watcher.program.bundle.lines["flows"]["variables"]
    own = {watcher.variable_of(shown), *(watcher.variable_of(it) for it in others if not it.fields)}
    roots = variables.keys() & shown.sources
    shown.relatives, shown.copies = {}, {}
    for name in sorted(variables.keys() - own):
        value = None if roots.isdisjoint(watcher.origins(variables[name])) else value_of(name)
        if value is not None and (digests := bindings.digests_of_value(value)):
            watcher.watch.relatives[name], shown.relatives[name] = digests, digests[WHOLE]
            if copies := set(digests.values()).intersection(shown.digests.values()) - TRIVIAL:
                shown.copies[name] = tuple(sorted(copies))


def compare(watcher: Watcher, branch: int = 0, event: str = "", *, is_accepted: bool = False) -> None:
    """Adds the deviations of the relatives that have changed. `event` is set if `branch` is its handler."""
    watch = watcher.watch
    for name, before in watch.relatives.items():
        after = watch.relatives[name] = bindings.digests_of_value(value_of(name))
        if after.get(WHOLE) == before.get(WHOLE) or is_accepted:
            continue
        grown = additions.grown_collections(value_of(name), before) if after else []
        for shown in (*watch.bindings, *(it for call in watch.calls if call.is_form for it in call.bindings)):
            if name in shown.relatives:
                cause = ("" if branch == shown.branch else event) or _arrived_event(watcher, shown, name)
                _add(shown, _replacement(shown, name, before, after, cause))
                for growth in grown if cause and name in shown.sources else ():
                    for deviation in additions.deviations(watch, shown, name, growth, cause):
                        _add(shown, deviation)


def _arrived_event(watcher: Watcher, shown: Binding, name: str) -> str:
    """Returns an event since a form opened that may have reached a relative, other than through the shown value."""
    known = () if name in shown.sources else watcher.origins(shown.sources)
    arrived = watcher.arrived_sources(shown, watcher.sources_of_variable(name))
    return next((event for source, event in arrived.items() if source not in known), "")


def _replacement(shown: Binding, name: str, before: Digests, after: Digests, cause: str) -> Deviation | None:
    """Returns the deviation of a relative in which new parts have replaced others. To add or move parts is none."""
    value, old = value_of(name), set(before.values())
    is_source, is_collection = name in shown.sources, isinstance(value, (list, dict))
    replaced = {keys: digest for keys, digest in after.items() if keys in before and digest not in old}
    lost = (Counter(before.values()) - Counter(after.values())).keys() & set(shown.digests.values()) - TRIVIAL
    if copies := [keys for keys in before if before[keys] in lost and after.get(keys, before[keys]) != before[keys]]:
        if replaced.keys().isdisjoint(copies) and any(map(_is_in_list, copies)):
            return None
        if not (cause or is_source) and is_number(value):  # a sum may equal the shown value by chance
            return None
        is_item = is_collection or any(map(_is_in_list, copies))
        parts = {after[keys] for keys in copies} - TRIVIAL
        return Deviation(name, cause, tuple(sorted(parts)), is_certain=bool(cause), is_item=is_item)
    if not cause or (shown.digests[WHOLE] in after.values() and not bindings.is_partial(after)):
        return None
    leaves = {replaced[keys] for keys in _leaves(after) & _leaves(before) if keys in replaced} - TRIVIAL
    if bindings.is_partial(after) and not leaves:
        leaves = {after[WHOLE]}
    is_certain = is_source and is_number(value)
    return Deviation(name, cause, tuple(sorted(leaves)), is_certain, is_item=is_collection) if leaves else None


def _is_in_list(keys: str) -> bool:
    return any(isinstance(key, int) for key in json.loads(keys))


def _leaves(digests: Digests) -> set[str]:
    """Returns the keys of the parts that have no parts with digests."""
    return digests.keys() - {json.dumps(json.loads(keys)[:-1]) for keys in digests if keys != WHOLE}


def on_reopened(watcher: Watcher, shown: Binding, earlier: Binding) -> None:
    """Gives the value of a form that opens again the deviations that still apply."""
    shown.deviations = earlier.deviations
    if shown.digests[WHOLE] != earlier.digests[WHOLE]:  # it has followed its sources
        shown.deviations = tuple(it for it in earlier.deviations if it.is_certain and it.name not in shown.sources)
        add_outdated(watcher, shown, earlier)


def add_outdated(watcher: Watcher, shown: Binding, earlier: Binding) -> None:
    """Adds the deviations of the relatives that have not followed a value since a previous form showed it."""
    stale_copies.remember(shown, earlier)
    outdated = [it for it in earlier.deviations if it.is_outdated and it.name != stale_copies.ANY_VARIABLE]
    for deviation in outdated:
        present = bindings.digests_of_value(value_of(deviation.name)).values()
        if deviation not in shown.deviations and not set(deviation.parts).isdisjoint(present):
            _add(shown, deviation)
    # If a loop takes its values from a collection, the next round is no second try, and what has filled it is not old.
    of_round = (it for it in earlier.relatives if earlier.is_past and it in earlier.sources)
    queues = [it for it in of_round if isinstance(value_of(it), (list, tuple, set, dict))]
    if shown.digests[WHOLE] == earlier.digests[WHOLE] or not earlier.copies.keys().isdisjoint(queues):
        return
    queued = {source for it in queues for source in watcher.sources_of_variable(it)}
    seen = {*shown.digests.values(), *TRIVIAL}
    old = {digest for keys, digest in earlier.digests.items() if shown.digests.get(keys) != digest} - seen
    # After an approval, the next round may be about another item.
    is_void = not earlier.is_past or earlier.is_rejected or (bool(earlier.cause) and not earlier.is_used)
    variable, cause = watcher.variable_of(shown), earlier.cause
    for name, whole in earlier.relatives.items():
        if name in queued:
            continue
        value = value_of(name)
        digests = bindings.digests_of_value(value)
        has_followed = shown.digests[WHOLE] in digests.values()
        kept, is_of_loop = old.intersection(digests.values()), name in earlier.assigned
        if earlier.is_past and not any(it.name == name for it in outdated):  # a loop may collect its values
            kept &= set(() if has_followed else earlier.copies.get(name, ()))
        if kept:
            is_history = isinstance(value, list) or (is_of_loop and not earlier.is_rejected)
            _add(shown, Deviation(name, cause, tuple(sorted(kept)), is_void and not is_history, is_outdated=True))
        elif digests.get(WHOLE) == whole and name not in shown.sources and not has_followed:
            if any(it.name == name and it.whole == whole for it in outdated):
                continue
            sources = watcher.sources_of_variable(name)
            is_of_loop |= earlier.is_repeated and not is_number(value)  # an earlier round may have filled it
            if earlier.is_past and (is_of_loop or variable not in watcher.origins(sources)):
                continue
            # A result of a task may be an id. After the first round, a variable may be a sum or a leftover.
            is_computed = is_void and variable in sources and (earlier.is_past or not earlier.is_repeated)
            numbers = set(_numbers(value)) - seen if is_computed else set()
            changed = {it for keys, it in shown.digests.items() if earlier.digests.get(keys) != it}
            is_certain = bool(numbers) and not changed.isdisjoint(_numbers(shown.objects[-1]))
            parts = numbers if is_certain else {digests[keys] for keys in _leaves(digests)} - seen
            _add(shown, Deviation(name, cause, tuple(sorted(parts)), is_certain, is_outdated=True, whole=whole))


def _numbers(value: object) -> Iterator[str]:
    """Yields the digests of the numbers other than zero in a value that a form could show."""
    parts = [shown_data(value)]
    for part in parts:
        if isinstance(part, (dict, list)):
            parts += part.values() if isinstance(part, dict) else part
        elif bindings.is_decimal(part) or (is_number(part) and part):
            yield bindings.digest_of(part)


def _add(shown: Binding, deviation: Deviation | None) -> None:
    if deviation is not None and deviation.parts:
        found = [*shown.deviations, deviation]
        if len(found) > _DEVIATIONS_MAX:  # one busy variable must not displace the deviations of the others
            busiest = Counter(it.name for it in found).most_common(1)[0][0]
            found.remove(next(it for it in found if it.name == busiest))
        shown.deviations = tuple(found)
