"""Pairs the units, functions and awaits of two versions, and finds the awaits at which no run can move.

    await reserve(order)                await reserve(order)
                                        await score(order)
    await receive("paid")               await receive("paid")

Units are paired by their names, functions by their units and their paths, and the awaits of operations by the plan of
the migration. A run that waits for `paid` then gets the number of the block that follows this await in the new version.
An *obstacle* is a reason why that would change the meaning of what the run has done, such as `score` having moved there
from below.

A `Site` is an await in one version (`versions.py`), and the *plan* maps the nodes of the old version to new nodes.
"""

from __future__ import annotations

import ast
import functools
from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Mapping
from enum import IntEnum
from typing import TypeVar

from littlehorse.durable.format.bundle import Bundle
from littlehorse.durable.format.nodes import CHILD, TASK
from littlehorse.durable.format.units import Entry
from littlehorse.durable.migration.new_handlers import NO_ADDITIONS, Additions, additions_before
from littlehorse.durable.migration.origins import forms_with_other_signers, origin_of_key
from littlehorse.durable.migration.versions import LAMBDA, Binding, Function, Site, Version

T = TypeVar("T")


class _Position(IntEnum):
    """Where an operation lies relative to an await: before it, inside the awaited call, or after it."""

    BEFORE = 0
    WITHIN = 1
    AFTER = 2


class Pairs:
    """What corresponds in two versions. Each mapping leads from the old version to the new one."""

    def __init__(self, old: Bundle, new: Bundle, plan: Mapping[str, str]) -> None:
        self.old = Version(old)
        self.new = Version(new)
        old_nodes = _starting_nodes(self.old)
        new_nodes = _starting_nodes(self.new)
        self.plan = {
            old_nodes[before]: new_nodes[after]
            for before, after in plan.items()
            if before in old_nodes and after in new_nodes
        }
        """The pairs of nodes."""
        self.units = self._paired(
            self.old.units,
            self.new.units,
            lambda version, entry: "main" if entry == version.bundle.code["main"] else None,
            lambda version, entry: version.unit_key(entry, with_module=True),
            lambda version, entry: version.unit_key(entry, with_module=False),
            self._new_class_name,
            Version.record_key,
        )
        self.functions = self._paired(
            self.old.functions.values(),
            self.new.functions.values(),
            lambda version, function: (self._new_path(version, function), function.text),
            lambda version, function: None if function.name == LAMBDA else self._new_path(version, function),
        )
        self.sites: dict[Site, Site] = {}
        for before, after in self.functions.items():
            self.sites |= self._paired(before.sites, after.sites, self._site_key)
        self._additions: dict[Site, Additions] = {}

    def _paired(self, old: Iterable[T], new: Iterable[T], *keys: Callable[[Version, T], Hashable | None]) -> dict[T, T]:
        """Pairs the items that have the same key, in their order, if both versions have equally many with that key.

        The most reliable key function comes first, and each further function is tried for the items that are left.
        """
        pairs: dict[T, T] = {}
        for key in keys:
            taken = set(pairs.values())
            old_groups = _grouped(self.old, [item for item in old if item not in pairs], key)
            new_groups = _grouped(self.new, [item for item in new if item not in taken], key)
            for common, group in old_groups.items():
                if len(group) == len(new_groups[common]):
                    pairs.update(zip(group, new_groups[common], strict=True))
        return pairs

    def _new_class_name(self, version: Version, entry: Entry) -> str | None:
        """Returns the new name of an exception class whose old name is kept as an alias (03/E-1367)."""
        name = version.class_name(entry)
        if version is self.new or name is None:
            return name
        return self.new.bundle.code.get("aliases", {}).get(name)

    def _new_path(self, version: Version, function: Function) -> Hashable:
        unit = function.unit if version is self.new else self.units.get(function.unit)
        return unit, function.path[1:]

    def _site_key(self, version: Version, site: Site) -> Hashable | None:
        """Returns the key that pairs awaits: the new node for an operation, and otherwise the text of the await."""
        if not site.is_operation:
            return site.text, *site.around
        return site.nodes[0] if version is self.new else self.plan.get(site.nodes[0])

    def node_of(self, name: str) -> str | None:
        """Returns the node at which an operation continues. A task keeps running even if it was renamed."""
        old = self.old.nodes[name]
        planned = [self.plan[name]] if name in self.plan else []
        for candidate in (*planned, *sorted(self.new.nodes)):
            new = self.new.nodes[candidate]
            may_be_renamed = candidate in planned and old["kind"] in (TASK, CHILD)
            if new["kind"] == old["kind"] and (new["target"] == old["target"] or may_be_renamed):
                return candidate
        return None

    @functools.cached_property
    def _forms_with_other_signers(self) -> list[str]:
        return forms_with_other_signers(self.old, self.new)

    def obstacle(self, site: Site) -> str:
        """Returns the reason why no run can move while it waits at an await; an empty string if it can."""
        new = self.sites.get(site)
        if new is None:
            return "it has no counterpart in its function" if site.is_operation else "its statement has changed"
        if site.around != new.around:
            return "the statement, loop or call around it has changed"
        if _running_handlers(site) != _running_handlers(new):
            return "the try statement around it has changed"
        if events := self._new_events(site) - {handler.event for handler in self.additions(site).handlers}:
            return f"it would lack the handler of {min(events)}, which is registered on an earlier line"
        # The server already has the correlation key of a waiting `receive`, so it cannot change (03/E-1544).
        if origin_of_key(self.old, site) != origin_of_key(self.new, new):
            return "it would keep waiting with its old key, which the new version computes in another way"
        if forms := self._forms_with_other_signers:  # a state does not show whether a form has been answered
            return f"it might keep an answer to {forms[0]}, for which the new version has other rules on who may sign"
        if rebound := self._rebound(site, new):
            return f"the variable {min(rebound)} would keep a value that now has another name"
        return self._reordered(site, new) if site.is_own else ""

    def _reordered(self, site: Site, new: Site) -> str:
        """Returns the obstacle for an operation that has moved to the other side of an await."""
        new_positions = _positions(self.new, new)
        for part, before in _positions(self.old, site).items():
            counterpart = self.plan.get(part) if isinstance(part, str) else self.sites.get(part)
            after = new_positions.get(counterpart) if counterpart else None
            if not after or before & after:
                continue
            names = [part] if isinstance(part, str) else self.old.reached_nodes(part)
            if names:
                node = self.old.nodes[names[0]]
                verb = "repeat" if min(before) < min(after) else "skip"
                return f"it would {verb} {node['target'] or node['kind']}"
        return ""

    def _new_events(self, site: Site) -> set[str]:
        return self.new.handled_before(self.sites[site]) - self.old.handled_before(site)

    def additions(self, site: Site) -> Additions:
        """Returns the handlers and their variables that a frame gets when it moves at an await."""
        if site not in self._additions:
            self._additions[site] = self._find_additions(site)
        return self._additions[site]

    def _find_additions(self, site: Site) -> Additions:
        events = self._new_events(site)
        if not events:
            return NO_ADDITIONS
        new = self.sites[site]
        assert isinstance(site.function.tree, ast.FunctionDef)
        assert isinstance(new.function.tree, ast.FunctionDef)
        known = {name for node in site.function.tree.body if isinstance(node, ast.Nonlocal) for name in node.names}
        return additions_before(new.function.tree, new.pc, events, self.new.nodes, known)

    def _rebound(self, site: Site, new: Site) -> set[str]:
        """Returns the variables that both versions have, but assign in different statements (03/E-1369).

        If `a = await first()` and `b = await second()` exchange their variables, a run that has passed them would keep
        each value under the wrong name.
        """
        common = _all_names(site.bindings.values()) & _all_names(new.bindings.values())
        moved: set[str] = set()
        for (source, position), before in site.bindings.items():
            counterpart = self.sites.get(source) if isinstance(source, Site) else source
            after = new.bindings.get(Binding(counterpart, position)) if counterpart else None
            if after and before.isdisjoint(after):
                moved |= before | after
        return ((moved & common) | _exchanged(site.literals, new.literals)) & new.readable

    def obstacles(self, defaults: set[str]) -> dict[str, str]:
        """Returns, by the old node, why runs cannot move there. `defaults` are the new parameters that have one."""
        found: dict[str, str] = {}
        for site in self.old.sites:
            if site.is_own and (reason := self.obstacle(site) or self._lacking(site, defaults)):
                for node in self.old.reached_nodes(site):
                    text = reason if node in site.nodes else f"in the call on line {site.line}, {reason}"
                    found.setdefault(self.old.nodes[node]["awaited"], text)
        return found

    def _lacking(self, site: Site, defaults: set[str]) -> str:
        """Returns the obstacle if the new version reads variables that the source shows no value for; else ""."""
        names = [node for node in ast.walk(site.function.tree) if isinstance(node, ast.Name)]
        assigned = {name.id for name in names if isinstance(name.ctx, ast.Store) and name.lineno < site.line}
        lacking = self.newly_read(site) - assigned - site.function.parameters() - defaults
        return f"they would lack a value for {', '.join(sorted(lacking))}" if lacking else ""

    def newly_read(self, site: Site) -> set[str]:
        """Returns the variables that only the new version may read after an await, and that no addition assigns."""
        return set(self.sites[site].stored["live"]) - set(site.stored["live"]) - self.additions(site).variables


def _starting_nodes(version: Version) -> dict[str, str]:
    """Maps the name of each node, and of the node at which it is awaited, to the name that the bundle uses.

    They differ for a child run: a plan names the node that waits for the child, and a bundle the node that starts it.
    """
    return {alias: name for name, node in version.nodes.items() for alias in (name, node["awaited"])}


def _grouped[T](
    version: Version, items: Iterable[T], key: Callable[[Version, T], Hashable | None]
) -> defaultdict[Hashable, list[T]]:
    groups: defaultdict[Hashable, list[T]] = defaultdict(list)
    for item in items:
        groups[key(version, item)].append(item)
    groups.pop(None, None)
    return groups


def _running_handlers(site: Site) -> int:
    return sum(kind == "interrupted" for kind, _ in site.stored["handlers"])


def _all_names(sets: Iterable[set[str]]) -> set[str]:
    return set[str]().union(*sets)


def _exchanged(old: Mapping[str, set[str]], new: Mapping[str, set[str]]) -> set[str]:
    """Returns the variables that have swapped their literals, as when `low, high = 1, 9` becomes `high, low = 1, 9`."""
    common = _all_names(old.values()) & _all_names(new.values())
    givers: set[str] = set()
    takers: set[str] = set()
    for literal in old.keys() & new.keys():
        have_lost = (old[literal] - new[literal]) & common
        have_got = (new[literal] - old[literal]) & common
        if have_lost and have_got:
            givers |= have_lost
            takers |= have_got
    return givers & takers


def _positions(version: Version, site: Site) -> dict[Site | str, set[_Position]]:
    """Returns for the awaits and nodes that a function reaches whether they are before, within or after an await."""
    found: defaultdict[Site | str, set[_Position]] = defaultdict(set)
    position = _Position.BEFORE
    for other in site.function.sites:
        if other is site:
            position = _Position.WITHIN
        for part in version.reached(other):
            found[part].add(position)
        if other is site:
            position = _Position.AFTER
    return dict(found)
