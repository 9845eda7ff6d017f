"""Reads the functions and awaits of a bundle, in a form in which two versions can be compared.

A bundle has only lowered code (`format/README.md`). There `receipt = await charge(order)` is the end of one block and
the beginning of the next:

    if _f_.pc == 1:
        return ('await', charge(order, _place_=0), 2)
    if _f_.pc == 2:
        receipt = _v_

The numbers of units and call sites shift with any edit, so they are removed from all texts that are compared.
"""

from __future__ import annotations

import ast
import functools
import json
import re
from collections import defaultdict
from collections.abc import Hashable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from littlehorse.durable.format.bundle import Bundle
from littlehorse.durable.format.functions import ANY_CONTENT, FUNCTION_LINE, STEP_NAME, StoredAwait, StoredSite
from littlehorse.durable.format.nodes import HANDLE, StoredNode
from littlehorse.durable.format.trees import tree_of
from littlehorse.durable.format.units import Entry, StoredUnit, unit_entry

ENTRY = re.compile(r"\bu:\d+")
TEMPORARY = re.compile(r"_t\d+_")
LAMBDA = "<lambda>"

_NUMBERS = re.compile(r"\bu:\d+|_place_=\d+")
_TAKING_CALL = re.compile(r"\b(pop|popleft|popitem|next)\(")

FunctionNode = ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda


def is_hidden(name: str) -> bool:
    """Returns whether the compiler has added a variable."""
    return name.startswith("_") and name.endswith("_")


def _as_written(code: str) -> str:
    """Returns the code of a statement without the parts that the compiler has added."""
    return ENTRY.sub("", code).replace(f", {ANY_CONTENT}", "")


@dataclass(eq=False)
class Function:
    """A function of a version.

    A function with `sites` is the step of a lowered coroutine, and its `parent` is the function that the user wrote.
    """

    number: int
    unit: Entry
    path: tuple[str, ...]
    """The names of the definitions around it, and its own name."""
    tree: FunctionNode
    parent: Function | None
    sites: list[Site] = field(default_factory=list)

    @property
    def name(self) -> str:
        """Its name in the source."""
        return next(name for name in reversed(self.path) if name != STEP_NAME)

    @functools.cached_property
    def text(self) -> str:
        """Its code, without the numbers that change with other functions."""
        for node in ast.walk(self.tree):
            if isinstance(node, ast.Call) and _name_in(node.func) == "placed" and isinstance(node.func, ast.Attribute):
                del node.args[1:]
        return _NUMBERS.sub("", ast.unparse(self.tree))

    def parameters(self) -> set[str]:
        """Returns the names of the parameters of the function that people wrote."""
        written = self.parent or self
        return {node.arg for node in ast.walk(written.tree.args) if isinstance(node, ast.arg)}

    def site_at(self, pc: int | None) -> Site | None:
        """Returns the await after which a block continues."""
        return next((site for site in self.sites if site.pc == pc), None)


class Binding(NamedTuple):
    """Where a variable gets a value from."""

    source: Site | str
    """An await, or the text of an expression."""
    position: int
    """0 for the whole value; from 1 on for the items that an assignment unpacks."""


@dataclass(eq=False)
class Site:
    """An await in a version. `pc` is the block that continues after it, and `text` is the awaited expression."""

    function: Function
    pc: int
    line: int
    stored: StoredSite
    text: str
    around: list[str]
    """The first lines of the statements whose hidden values a frame holds there, such as its loops."""
    nodes: list[str]
    """The nodes of the calls in its operand, and its own node if it waits for other branches."""
    is_operation: bool

    @property
    def is_own(self) -> bool:
        """Whether it is in the user's code, and not in `library/`."""
        return self.stored["place"] is not None

    @property
    def is_repeatable(self) -> bool:
        """Whether its statement can be executed again, and takes no further item from a collection then."""
        return self.is_operation and self.stored["again"] is not None and not _TAKING_CALL.search(self.text)

    @functools.cached_property
    def readable(self) -> set[str]:
        """The variables that may be read after it, also by inner functions."""
        names = set(self.stored["live"])
        for inner in ast.walk(self.function.tree):
            if isinstance(inner, FunctionNode) and inner is not self.function.tree:
                names.update(node.id for node in ast.walk(inner) if isinstance(node, ast.Name))
        return names

    def _may_follow(self, statement: ast.stmt) -> bool:
        return statement.lineno < self.line or bool(self.around)

    @functools.cached_property
    def bindings(self) -> dict[Binding, set[str]]:
        """The variables that may have been assigned a computed value before this await, by the source of the value."""
        found: defaultdict[Binding, set[str]] = defaultdict(set)
        hidden: dict[str, Site | str] = {}  # what each hidden variable stands for
        for node in _statements(self.function.tree):
            match node:
                case ast.If(ast.Compare(ast.Attribute(ast.Name("_f_"), "pc"), [ast.Eq()], [ast.Constant(int(pc))])):
                    hidden["_v_"] = self.function.site_at(pc) or ""
                case ast.Assign():
                    text = _NUMBERS.sub("", ast.unparse(node.value))
                    source = hidden.get(text, text)
                    for position, name in _assigned_names(node):
                        if TEMPORARY.fullmatch(name):
                            hidden[name] = source
                        elif source and _is_computed(node.value) and self._may_follow(node):
                            found[Binding(source, position)].add(name)
        return dict(found)

    @functools.cached_property
    def literals(self) -> dict[str, set[str]]:
        """The variables to which a literal may be assigned before it, by the text of the literal."""
        found: defaultdict[str, set[str]] = defaultdict(set)
        for node in _statements(self.function.tree):
            if isinstance(node, ast.Assign) and self._may_follow(node):
                for target in node.targets:
                    for name, value in _written_values(target, node.value):
                        if not is_hidden(name) and not _is_computed(value):
                            found[ast.unparse(value)].add(name)
        return dict(found)


def _name_in(node: ast.AST) -> str | None:
    """Returns the name of a variable or an attribute."""
    if isinstance(node, ast.Name):
        return node.id
    return node.attr if isinstance(node, ast.Attribute) else None


def _is_computed(value: ast.expr) -> bool:
    return any(isinstance(node, ast.Name) for node in ast.walk(value))


def _assigned_names(assignment: ast.Assign) -> Iterator[tuple[int, str]]:
    """Yields the variables of an assignment, each after its position as in `Binding`."""
    for target in assignment.targets:
        items = enumerate(target.elts, 1) if isinstance(target, (ast.Tuple, ast.List)) else [(0, target)]
        yield from ((position, item.id) for position, item in items if isinstance(item, ast.Name))


def _written_values(target: ast.expr, value: ast.expr) -> Iterator[tuple[str, ast.expr]]:
    """Yields the variables of an assignment whose values are written out, as in `a, b = 1, 2`."""
    match target, value:
        case ast.Name(name), _:
            yield name, value
        case ast.Tuple(targets) | ast.List(targets), ast.Tuple(values) | ast.List(values) | ast.Set(values):
            if len(targets) == len(values):
                for item, item_value in zip(targets, values, strict=True):
                    yield from _written_values(item, item_value)


def _statements(node: ast.AST) -> Iterator[ast.AST]:
    """Yields the statements of a function in their order, without those of inner functions and classes."""
    for child in ast.iter_child_nodes(node):
        if not isinstance(child, (FunctionNode, ast.ClassDef, ast.expr)):
            yield child
            yield from _statements(child)


class Version:
    """The units, functions and awaits in a bundle."""

    def __init__(self, bundle: Bundle) -> None:
        self.bundle = bundle
        self.units: dict[Entry, StoredUnit] = {}
        self.nodes: dict[str, StoredNode] = bundle.code["nodes"]
        self.functions: dict[int, Function] = {}
        self._nodes_by_call_site: defaultdict[int | None, list[str]] = defaultdict(list)
        for name in sorted(self.nodes):
            self._nodes_by_call_site[self.nodes[name]["place"]].append(name)
        for number, unit in enumerate(bundle.code["units"]):
            entry = unit_entry(number)
            self.units[entry] = unit
            if "tree" in unit:
                self._add_functions(self._tree(entry), entry, (), None)

    def _tree(self, entry: Entry) -> ast.AST:
        unit = self.units[entry]
        assert "tree" in unit
        return tree_of(unit["tree"], iter(self.bundle.lines["units"][entry]["lines"]))

    def _add_functions(self, node: ast.AST, unit: Entry, path: tuple[str, ...], parent: Function | None) -> None:
        if isinstance(node, (FunctionNode, ast.ClassDef)):
            path += (LAMBDA if isinstance(node, ast.Lambda) else node.name,)
        if isinstance(node, FunctionNode):
            function = Function(node.lineno - FUNCTION_LINE, unit, path, node, parent)
            function.sites = [self._site(function, stored) for stored in self.bundle.lines["awaits"][function.number]]
            self.functions[function.number] = function
            parent = function
        for child in ast.iter_child_nodes(node):
            self._add_functions(child, unit, path, parent)

    def _site(self, function: Function, stored_await: StoredAwait) -> Site:
        pc, text, around, call_sites, is_operation = stored_await
        stored = self.bundle.code["functions"][function.number]["sites"][str(pc)]
        if stored["place"] is not None:
            call_sites = [*call_sites, stored["place"]]
        nodes = [name for place in call_sites for name in self._nodes_by_call_site[place]]
        return Site(
            function=function,
            pc=pc,
            line=self.bundle.lines["sites"][function.number][str(pc)],
            stored=stored,
            text=_as_written(text),
            around=[_as_written(line) for line in around],
            nodes=nodes,
            is_operation=is_operation and bool(nodes),
        )

    @property
    def sites(self) -> list[Site]:
        """The awaits of all functions."""
        return [site for function in self.functions.values() for site in function.sites]

    def names_of(self, entry: Entry) -> dict[str, Entry]:
        """Returns the globals of a frozen definition."""
        unit = self.units[entry]
        assert "namespace" in unit
        return self.bundle.code["namespaces"][unit["namespace"]]["names"]

    def _module(self, entry: Entry) -> str:
        unit = self.units[entry]
        if "namespace" in unit:
            return self.bundle.code["namespaces"][unit["namespace"]]["module"]
        return str(unit.get("module"))

    def unit_key(self, entry: Entry, with_module: bool) -> Hashable:
        """Returns a key by which a unit is paired with its counterpart: a definition's name, or a constant's value."""
        unit = self.units[entry]
        if unit["kind"] in ("value", "generic", "member", "decorated"):
            stored = json.dumps([unit, self.bundle.data.get(entry)], sort_keys=True)
            return ENTRY.sub(lambda used: self._title(used[0]), stored)
        module = self._module(entry) if with_module or unit["kind"] == "import" else ""
        name = str(unit.get("qualname") or unit.get("name") or unit.get("path", ""))
        text = ""
        if unit["kind"] == "type":
            text = ast.unparse(self._tree(entry))
        elif name.endswith(LAMBDA):
            text = next(function.text for function in self.functions.values() if function.unit == entry)
        return unit["kind"], module, name, text

    def _title(self, entry: Entry) -> str:
        unit = self.units[entry]
        return str(unit.get("qualname") or unit.get("path"))

    def class_name(self, entry: Entry) -> str | None:
        """Returns the name of a class in failures; None for another unit."""
        unit = self.units[entry]
        if unit["kind"] != "class":
            return None
        return f"{self._module(entry)}.{unit['qualname'].rpartition('.')[2]}"

    def record_key(self, entry: Entry) -> Hashable | None:
        """Returns a key that recognises a renamed class with fields; None for any other unit.

        The key has the class statement and the lines that use the class, all with the name of the class removed.
        """
        name = self.class_name(entry)
        if name is None:
            return None
        tree = self._tree(entry)
        if not any(isinstance(node, ast.AnnAssign) for node in ast.walk(tree)):
            return None
        mention = re.compile(rf"\b{name.rpartition('.')[2]}\b")
        lines = [line.strip() for function in self.functions.values() for line in function.text.splitlines()]
        uses = frozenset(mention.sub("", line) for line in lines if mention.search(line))
        return mention.sub("", ENTRY.sub("", ast.unparse(tree))), uses

    def handled_before(self, site: Site) -> set[str]:
        """Returns the events for which the lines above an await register handlers, also in functions that they name."""
        handled = [node for node in self.nodes.values() if node["kind"] == HANDLE]
        events = {node["place"]: node["target"] for node in handled if node["target"] is not None}
        if not events:
            return set()
        found: set[str] = set()
        for node in self._code_before(site):
            match node:
                case ast.keyword("_place_", ast.Constant(int(place))) if place in events:
                    found.add(events[place])
        return found

    def _code_before(self, site: Site) -> list[ast.AST]:
        """Returns the syntax nodes above an await, and those of all functions that they name, even indirectly."""
        nodes = [node for node in ast.walk(site.function.tree) if getattr(node, "lineno", site.line) < site.line]
        unseen = set(self.functions.values()) - {site.function, site.function.parent}
        while True:
            names = set(map(_name_in, nodes))
            named = {function for function in unseen if function.name in names}
            if not named:
                return nodes
            unseen -= named
            nodes += (node for function in named for node in ast.walk(function.tree))

    def reached(self, site: Site, seen: set[Site] | None = None) -> Iterator[Site | str]:
        """Yields an await and its nodes, and then the awaits and nodes of the helpers that it calls."""
        seen = set() if seen is None else seen
        seen.add(site)
        yield site
        yield from site.nodes
        if site.is_operation:
            return
        names = set(re.findall(r"\w+", site.text))
        for inner in self.sites:
            if inner.function.name in names and inner.is_own and inner not in seen:
                yield from self.reached(inner, seen)

    def reached_nodes(self, site: Site) -> list[str]:
        """Returns the names of the nodes that `reached` yields for an await."""
        return [part for part in self.reached(site) if isinstance(part, str)]
