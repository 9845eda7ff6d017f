"""Pairs the definitions, functions and awaits of two versions, and finds the awaits at which no run can move."""

from __future__ import annotations

import ast
import functools
import json
import re
from collections import defaultdict
from collections.abc import Callable, Hashable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, TypeVar

from littlehorse.durable.format.bundle import Bundle
from littlehorse.durable.format.functions import FUNCTION_LINE
from littlehorse.durable.format.trees import tree_of
from littlehorse.durable.machine.operations import RECEIVE
from littlehorse.durable.migration.new_handlers import NO_ADDITIONS, Additions, additions_before

T = TypeVar("T")
ENTRY = re.compile(r"\bu:\d+")
_TEMPORARY = re.compile(r"_t\d+_")
_KEY = re.compile(r"\bkey=(.*)", re.DOTALL)
_VARIABLE = re.compile(r"""'[^'{]*'|"[^"{]*"|\.?\w+""")
"""A name. Plain texts and attributes match as a whole, so that they are not taken for one."""
_SOURCES_DEPTH = 4
"""Number of the assignments through which the key of an event is followed."""
_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)
_BEFORE, _WITHIN, _AFTER = range(3)


@dataclass(eq=False)
class Function:
    """A function of a version. The one with `sites` is the step of a coroutine, and `parent` is what people wrote."""

    number: int
    unit: str
    path: tuple[str, ...]
    tree: Any
    parent: Function | None
    sites: list[Site] = field(default_factory=list)

    @property
    def name(self) -> str:
        """Its name in the source."""
        return next(each for each in reversed(self.path) if each != "_step_")

    @functools.cached_property
    def text(self) -> str:
        """Its code, without the numbers that change with other functions."""
        for node in ast.walk(self.tree):
            if isinstance(node, ast.Call) and getattr(node.func, "attr", "") == "placed":
                del node.args[1:]
        return re.sub(r"\bu:\d+|_place_=\d+", "", ast.unparse(self.tree))

    def parameters(self) -> set[str]:
        """Returns the names of the parameters of the function that people wrote."""
        return {it.arg for it in ast.walk((self.parent or self).tree.args) if isinstance(it, ast.arg)}


@dataclass(eq=False)
class Site:
    """An await. `around` has the statements whose hidden values a frame holds there, such as its loops."""

    function: Function
    pc: int
    line: int
    facts: dict[str, Any]
    text: str
    around: list[str]
    nodes: list[str]
    """The nodes of the calls in its operand, and its own one if it waits for other branches."""
    is_operation: bool

    @property
    def is_repeatable(self) -> bool:
        """Whether its statement can be executed again, and takes no further item from a collection then."""
        return (
            self.is_operation
            and self.facts["again"] is not None
            and not re.search(r"\b(pop|popleft|popitem|next)\(", self.text)
        )

    @functools.cached_property
    def readable(self) -> set[str]:
        """The variables that may be read after it, also by inner functions."""
        inner = (
            it for it in ast.walk(self.function.tree) if isinstance(it, _FUNCTIONS) and it is not self.function.tree
        )
        return {*self.facts["live"], *(it.id for each in inner for it in ast.walk(each) if isinstance(it, ast.Name))}

    @functools.cached_property
    def bindings(self) -> dict[tuple[Site | str, int], set[str]]:
        """The variables that may be assigned before it, by their await or expression and their place in a tuple."""
        found: dict[tuple[Site | str, int], set[str]] = defaultdict(set)
        temporaries: dict[str, Site | str] = {}
        for node in _own_nodes(self.function.tree):
            match node:
                case ast.If(ast.Compare(ast.Attribute(ast.Name("_f_"), "pc"), [ast.Eq()], [ast.Constant(pc)])):
                    temporaries["_v_"] = next((it for it in self.function.sites if it.pc == pc), "")
            if isinstance(node, ast.Assign):
                text = re.sub(r"\bu:\d+|_place_=\d+", "", ast.unparse(node.value))
                source = temporaries.get(text, text)
                is_computed = any(isinstance(it, ast.Name) for it in ast.walk(node.value))
                for target in node.targets:
                    for position, item in enumerate(getattr(target, "elts", [target]), hasattr(target, "elts")):
                        if _TEMPORARY.fullmatch(name := getattr(item, "id", "")):
                            temporaries[name] = source
                        elif name and source and is_computed and (node.lineno < self.line or self.around):
                            found[source, position].add(name)
        return dict(found)

    @functools.cached_property
    def literals(self) -> dict[str, set[str]]:
        """The variables to which a literal may be assigned before it, by that."""
        found: dict[str, set[str]] = defaultdict(set)
        for node in _own_nodes(self.function.tree):
            if isinstance(node, ast.Assign) and (node.lineno < self.line or self.around):
                for name, value in (it for target in node.targets for it in _assignments(target, node.value)):
                    if name[0] + name[-1] != "__" and not any(isinstance(it, ast.Name) for it in ast.walk(value)):
                        found[ast.unparse(value)].add(name)
        return dict(found)


def _assignments(target: Any, value: Any) -> Iterator[tuple[str, ast.AST]]:
    """Yields the variables of an assignment whose values are written out."""
    if isinstance(target, ast.Name):
        yield target.id, value
    elif len(targets := getattr(target, "elts", ())) == len(values := getattr(value, "elts", ())):
        for each in zip(targets, values, strict=True):
            yield from _assignments(*each)


def _own_nodes(node: ast.AST) -> Iterator[ast.AST]:
    """Yields the statements of a function in their order, without those of inner functions and classes."""
    for child in ast.iter_child_nodes(node):
        if not isinstance(child, (*_FUNCTIONS, ast.ClassDef, ast.expr)):
            yield child
            yield from _own_nodes(child)


class Version:
    """The functions and awaits in a bundle."""

    def __init__(self, bundle: Bundle) -> None:
        self.bundle, self.units = bundle, dict[str, Any]()
        self.nodes: dict[str, Any] = bundle.code["nodes"]
        self.functions: dict[int, Function] = {}
        self._nodes_at = defaultdict(list)
        for name, node in sorted(self.nodes.items()):
            self._nodes_at[node["place"]].append(name)
        for at, unit in enumerate(bundle.code["units"]):
            self.units[entry := f"u:{at}"] = unit
            if "tree" in unit:
                self._add(tree_of(unit["tree"], iter(bundle.lines["units"][entry]["lines"])), entry, (), None)

    def _add(self, node: Any, unit: str, path: tuple[str, ...], parent: Function | None) -> None:
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda, ast.ClassDef)):
            path += (getattr(node, "name", "<lambda>"),)
        if isinstance(node, _FUNCTIONS):
            number = node.lineno - FUNCTION_LINE
            parent = self.functions[number] = Function(number, unit, path, node, parent)
            parent.sites = [self._site(parent, *each) for each in self.bundle.lines["awaits"][number]]
        for child in ast.iter_child_nodes(node):
            self._add(child, unit, path, parent)

    def _site(self, function: Function, pc: int, text: str, around: list[str], places: list[int], own: bool) -> Site:
        facts = self.bundle.code["functions"][function.number]["sites"][str(pc)]
        nodes = [name for place in (*places, facts["place"]) if place is not None for name in self._nodes_at[place]]
        line, around = self.bundle.lines["sites"][function.number][str(pc)], [ENTRY.sub("", it) for it in around]
        return Site(function, pc, line, facts, ENTRY.sub("", text), around, nodes, own and bool(nodes))

    def unit_key(self, entry: str, with_module: bool) -> Hashable:
        """Returns what a definition is called, or the value of a constant."""
        unit = self.units[entry]
        if unit["kind"] in ("value", "member", "decorated"):
            stored = json.dumps([unit, self.bundle.data.get(entry)], sort_keys=True)
            return ENTRY.sub(lambda it: str(self.units[it[0]].get("qualname") or self.units[it[0]].get("path")), stored)
        namespace = self.bundle.code["namespaces"][unit["namespace"]] if "namespace" in unit else unit
        module = namespace["module"] if with_module or unit["kind"] == "import" else ""
        name = unit.get("qualname") or unit.get("name") or unit["path"]
        is_lambda = name.endswith("<lambda>")
        texts = (it.text for it in self.functions.values() if is_lambda and it.unit == entry)
        return unit["kind"], module, name, next(texts, "")

    def class_name(self, entry: str) -> str:
        """Returns the name of a class in failures; nothing for another definition."""
        unit = self.units[entry]
        if unit["kind"] != "class":
            return ""
        return f"{self.bundle.code['namespaces'][unit['namespace']]['module']}.{unit['qualname'].rpartition('.')[2]}"

    def record_key(self, entry: str) -> Hashable:
        """Returns the statement of a class with fields and the lines that use it, without its name; else nothing."""
        if not (name := self.class_name(entry).rpartition(".")[2]):
            return None
        tree = tree_of(self.units[entry]["tree"], iter(self.bundle.lines["units"][entry]["lines"]))
        if not any(isinstance(it, ast.AnnAssign) for it in ast.walk(tree)):
            return None
        pattern = re.compile(rf"\b{name}\b")
        lines = (line.strip() for it in self.functions.values() for line in it.text.splitlines())
        uses = frozenset(pattern.sub("", it) for it in lines if pattern.search(it))
        return pattern.sub("", ENTRY.sub("", ast.unparse(tree))), uses

    def handled_before(self, site: Site) -> set[str]:
        """Returns the events for which the lines above an await register handlers, also in functions that they name."""
        events = {it["place"]: it["target"] for it in self.nodes.values() if it["kind"] == "handle"}
        nodes: list[Any] = [it for it in ast.walk(site.function.tree) if getattr(it, "lineno", site.line) < site.line]
        unseen = [it for it in self.functions.values() if it not in (site.function, site.function.parent)]
        while events:
            names = {getattr(it, "id", None) or getattr(it, "attr", None) for it in nodes}
            if not (named := [it for it in unseen if it.name in names]):
                break
            unseen = [it for it in unseen if it not in named]
            nodes += (node for it in named for node in ast.walk(it.tree))
        places = (
            getattr(it.value, "value", None) for it in nodes if isinstance(it, ast.keyword) and it.arg == "_place_"
        )
        return {events[place] for place in places if place in events}

    def origin_of_arguments(self, node: str) -> Hashable:
        """Returns the code that an await executes for the arguments of a node, with the definitions that it uses."""
        site = next((it for each in self.functions.values() for it in each.sites if node in it.nodes), None)
        if site is None:  # the call was made earlier, and is a value like any other
            return None
        return self._origin(site, site.text.partition("(")[2] if site.is_operation else site.text)

    def origin_of_key(self, site: Site) -> Hashable:
        """Returns the same for the key of the event that an await receives, whatever its variables are called."""
        is_event = site.is_operation and self.nodes[site.nodes[0]]["kind"] == RECEIVE
        if not is_event or not (key := _KEY.search(site.text)):
            return None
        sources = defaultdict[str, set[str]](set)
        for (source, position), names in site.bindings.items():
            called = [self.nodes[it]["target"] for it in source.nodes] if isinstance(source, Site) else []
            for name in names:
                sources[name].add(f"{position}: {source if isinstance(source, str) else called}")
        for literal, names in site.literals.items():
            for name in names:
                sources[name].add(literal)

        def expanded(text: str, seen: tuple[str, ...]) -> str:
            def replaced(found: re.Match[str]) -> str:
                if (name := found[0]) not in sources or name in seen or len(seen) == _SOURCES_DEPTH:
                    return name
                return str(sorted(expanded(it, (*seen, name)) for it in sources[name]))

            return _VARIABLE.sub(replaced, _TEMPORARY.sub("", text))

        return self._origin(site, expanded(key[1], ()))

    def _origin(self, site: Site, text: str) -> Hashable:
        own = [it for it in self.functions.values() if self.bundle.lines["units"][it.unit]["file"] != "<littlehorse>"]
        coroutines = {it.parent for it in own if it.sites}
        found: dict[str, Hashable] = {}
        pending = [(site.function.unit, text)]
        while pending:
            user, code = pending.pop()
            names = self.bundle.code["namespaces"][self.units[user]["namespace"]]["names"]
            for name in sorted(set(re.findall(r"\w+", code))):
                entry = names.get(name, "")
                functions = [it for it in own if it.unit == entry] or [it for it in own if it.name == name]
                if name in found or any(it.sites or it in coroutines for it in functions):
                    continue
                if functions:
                    found[name] = tuple(it.text for it in functions)
                    pending += [(it.unit, it.text) for it in functions]
                elif entry in self.units:
                    found[name] = self.unit_key(entry, False)
        return text, frozenset(found.items())

    def reached(self, site: Site, seen: set[Site]) -> Iterator[Site | str]:
        """Yields an await with its nodes, and those in the functions that it names."""
        seen.add(site)
        yield site
        yield from site.nodes
        names = set() if site.is_operation else set(re.findall(r"\w+", site.text))
        for function in (it for it in self.functions.values() if it.sites and it.name in names):
            for inner in (it for it in function.sites if it not in seen and it.facts["place"] is not None):
                yield from self.reached(inner, seen)


def _paired(old: list[T], new: list[T], *keys: Callable[[bool, T], Hashable]) -> dict[T, T]:
    """Pairs items of the same key in their order, if both versions have equally many. The surest key is first."""
    pairs: dict[T, T] = {}
    for key in keys:
        groups: dict[Hashable, tuple[list[T], list[T]]] = defaultdict(lambda: ([], []))
        taken = pairs.keys(), set(pairs.values())
        for is_new, items in ((False, old), (True, new)):
            for item in (each for each in items if each not in taken[is_new]):
                groups[key(is_new, item)][is_new].append(item)
        pairs |= {
            a: b
            for ours, theirs in groups.values()
            if len(ours) == len(theirs)
            for a, b in zip(ours, theirs, strict=True)
        }
    return pairs


class Pairs:
    """What corresponds in two versions. `plan` has the pairs of nodes, by which awaits of operations are paired."""

    def __init__(self, old: Bundle, new: Bundle, plan: Mapping[str, str]) -> None:
        self.old, self.new = versions = Version(old), Version(new)
        # A plan has the node that waits for a child run, and a bundle the one that starts it.
        ours, theirs = (
            {it: name for name, node in v.nodes.items() for it in (name, node["awaited"])} for v in versions
        )
        self.plan = {ours[a]: theirs[b] for a, b in plan.items() if a in ours and b in theirs}
        self.units = _paired(
            list(self.old.units),
            list(self.new.units),
            lambda is_new, entry: entry == versions[is_new].bundle.code["main"] or (is_new, entry),
            lambda is_new, entry: versions[is_new].unit_key(entry, True),
            lambda is_new, entry: versions[is_new].unit_key(entry, False),
            self._alias_key,
            lambda is_new, entry: versions[is_new].record_key(entry) or (is_new, entry),
        )

        def place(is_new: bool, function: Function) -> Hashable:
            return function.unit if is_new else self.units.get(function.unit), function.path[1:]

        self.functions = _paired(
            list(self.old.functions.values()),
            list(self.new.functions.values()),
            lambda is_new, it: (place(is_new, it), it.text),
            lambda is_new, it: it if it.name == "<lambda>" else place(is_new, it),
        )
        self.sites: dict[Site, Site] = {}
        self._additions: dict[Site, Additions] = {}
        for before, after in self.functions.items():
            self.sites |= _paired(before.sites, after.sites, self._site_key)

    def _alias_key(self, is_new: bool, entry: str) -> Hashable:
        """Returns the new name of an exception class whose old name is kept as an alias (03/E-1367)."""
        if is_new:
            return self.new.class_name(entry) or (is_new, entry)
        return self.new.bundle.code.get("aliases", {}).get(self.old.class_name(entry)) or (is_new, entry)

    def _site_key(self, is_new: bool, site: Site) -> Hashable:
        if not site.is_operation:
            return site.text, *site.around
        return site.nodes[0] if is_new else self.plan.get(site.nodes[0], site)

    def node_of(self, name: str) -> str | None:
        """Returns the node at which an operation continues. A task keeps running even if it was renamed."""
        node = self.old.nodes[name]
        planned = [self.plan[name]] if name in self.plan else []
        for other in (*planned, *sorted(self.new.nodes)):
            is_renamed = other in planned and node["kind"] in ("task", "child")
            theirs = self.new.nodes[other]
            if theirs["kind"] == node["kind"] and (theirs["target"] == node["target"] or is_renamed):
                return other
        return None

    def obstacle(self, site: Site) -> str:
        """Returns why no run can move while it is at an await; nothing if it may."""
        if (new := self.sites.get(site)) is None:
            return "it has no counterpart in its function" if site.is_operation else "its statement has changed"
        if site.around != new.around:
            return "the statement, loop or call around it has changed"
        handled = [sum(kind == "interrupted" for kind, _ in it.facts["handlers"]) for it in (site, new)]
        if handled[0] != handled[1]:
            return "the try statement around it has changed"
        if events := self._new_events(site) - {handler.event for handler in self.additions(site).handlers}:
            return f"it would lack the handler of {min(events)}, which is registered on an earlier line"
        if self.old.origin_of_key(site) != self.new.origin_of_key(new):  # 03/E-1544
            return "it would keep waiting with its old key, which the new version computes in another way"
        if rebound := self._rebound(site, new):
            return f"the variable {min(rebound)} would keep a value that now has another name"
        before, after = _positions(self.old, site), _positions(self.new, new)
        for each, ours in before.items() if site.facts["place"] is not None else ():
            theirs = after.get(self.plan.get(each) if isinstance(each, str) else self.sites.get(each))
            if theirs and ours.isdisjoint(theirs):
                nodes = self.old.reached(each, set()) if isinstance(each, Site) else [each]
                for node in (self.old.nodes[it] for it in nodes if isinstance(it, str)):
                    return (
                        f"it would {'repeat' if min(ours) < min(theirs) else 'skip'} {node['target'] or node['kind']}"
                    )
        return ""

    def _new_events(self, site: Site) -> set[str]:
        return self.new.handled_before(self.sites[site]) - self.old.handled_before(site)

    def additions(self, site: Site) -> Additions:
        """Returns the handlers and their variables that a frame gets when it moves at an await."""
        if site not in self._additions:
            new = self.sites[site]
            additions = NO_ADDITIONS
            if events := self._new_events(site):
                declared = (node for node in site.function.tree.body if isinstance(node, ast.Nonlocal))
                known = {name for node in declared for name in node.names}
                additions = additions_before(new.function.tree, new.pc, events, self.new.nodes, known)
            self._additions[site] = additions
        return self._additions[site]

    def _rebound(self, site: Site, new: Site) -> set[str]:
        """Returns the variables that have exchanged their statement with another one (03/E-1369)."""
        ours = {
            (self.sites.get(source) if isinstance(source, Site) else source, position): names
            for (source, position), names in site.bindings.items()
        }
        moved = (ours[it] ^ names for it, names in new.bindings.items() if it in ours and ours[it].isdisjoint(names))
        before, after = (set[str]().union(*it.values()) for it in (ours, new.bindings))
        return (set[str]().union(*moved) & before & after | _exchanged(site.literals, new.literals)) & new.readable

    def obstacles(self, defaults: set[str]) -> dict[str, str]:
        """Returns, by the old node, why runs cannot move there. `defaults` are the new parameters that have one."""
        found: dict[str, str] = {}
        for site in (it for each in self.old.functions.values() for it in each.sites if it.facts["place"] is not None):
            reason = self.obstacle(site) or self._lacking(site, defaults)
            for node in (it for it in self.old.reached(site, set()) if reason and isinstance(it, str)):
                text = reason if node in site.nodes else f"in the call on line {site.line}, {reason}"
                found.setdefault(self.old.nodes[node]["awaited"], text)
        return found

    def _lacking(self, site: Site, defaults: set[str]) -> str:
        names = (it for it in ast.walk(site.function.tree) if isinstance(it, ast.Name))
        assigned = {it.id for it in names if isinstance(it.ctx, ast.Store) and it.lineno < site.line}
        lacking = self.newly_read(site) - assigned - site.function.parameters() - defaults
        return f"they would lack a value for {', '.join(sorted(lacking))}" if lacking else ""

    def newly_read(self, site: Site) -> set[str]:
        """Returns the variables that only the new version may read after an await, and that no addition assigns."""
        return set(self.sites[site].facts["live"]) - set(site.facts["live"]) - self.additions(site).variables


def _exchanged(old: Mapping[str, set[str]], new: Mapping[str, set[str]]) -> set[str]:
    """Returns the variables that have got the literal of another one, and have given theirs to another one."""
    common = set[str]().union(*old.values()) & set[str]().union(*new.values())
    moves = [((old[it] - new[it]) & common, (new[it] - old[it]) & common) for it in old.keys() & new.keys()]
    givers = {name for before, after in moves if after for name in before}
    return givers & {name for before, after in moves if before for name in after}


def _positions(version: Version, site: Site) -> dict[Any, set[int]]:
    """Returns for the awaits and nodes that a function reaches whether they are before, within or after an await."""
    found: dict[Any, set[int]] = defaultdict(set)
    at = site.function.sites.index(site)
    for index, other in enumerate(site.function.sites):
        for each in version.reached(other, set()):
            found[each].add(_BEFORE if index < at else _WITHIN if index == at else _AFTER)
    return dict(found)
