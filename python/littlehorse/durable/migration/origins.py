"""Describes how a version computes the arguments of an operation, so that a migration notices a change.

A run that waits at `receive("paid", key=reference(order))` has already given its key to the server. If the new version
changes `reference`, the run would keep waiting with the old key. The same holds for the arguments of a failed task.

An *origin* is the text of such an expression, together with the code of the plain functions and the values of the
constants that it names. Two origins are only tested for equality.
"""

from __future__ import annotations

import ast
import re
from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping
from typing import NamedTuple

from littlehorse.durable.format.bundle import LIBRARY_FILE
from littlehorse.durable.format.nodes import ASK, RECEIVE
from littlehorse.durable.format.units import Entry
from littlehorse.durable.migration.versions import ENTRY, TEMPORARY, Site, Version

_KEY = re.compile(r"\bkey=(.*)", re.DOTALL)
_VARIABLE = re.compile(r"""'[^'{]*'|"[^"{]*"|\.?\w+""")
"""Matches a name. String literals and attributes match as a whole, so that they are not taken for variables."""
_SOURCES_DEPTH = 4
"""Number of the assignments through which the key of an event is followed."""


class Origin(NamedTuple):
    """An expression, and what its names stand for."""

    text: str
    definitions: frozenset[tuple[str, Hashable]]


def origin_of_arguments(version: Version, node: str) -> Origin | None:
    """Returns the origin of the arguments of a node; None if the call was made before its await."""
    site = next((site for site in version.sites if node in site.nodes), None)
    if site is None:
        return None
    arguments = site.text.partition("(")[2] if site.is_operation else site.text
    return _origin(version, site.function.unit, arguments)


def origin_of_key(version: Version, site: Site) -> Origin | None:
    """Returns the origin of the key of the event that an await receives, whatever its variables are called."""
    is_event = site.is_operation and version.nodes[site.nodes[0]]["kind"] == RECEIVE
    key = _KEY.search(site.text) if is_event else None
    if key is None:
        return None
    return _origin(version, site.function.unit, _expanded(key[1], _sources_of_variables(version, site), ()))


def forms_with_other_signers(old: Version, new: Version) -> list[str]:
    """Returns the forms that both versions ask for, but under different rules for who may answer (06/E-4705)."""
    old_rules = _origins_of_signing_rules(old)
    new_rules = _origins_of_signing_rules(new)
    return sorted(form for form in old_rules.keys() & new_rules.keys() if old_rules[form] != new_rules[form])


def _origins_of_signing_rules(version: Version) -> dict[str, list[Origin]]:
    """Returns for each form the origins of the rules in its calls of `ask_signed`."""
    nodes = [node for node in version.nodes.values() if node["kind"] == ASK]
    rules: dict[str, list[Origin]] = {str(node["target"]): [] for node in nodes}
    for unit, call in _signed_calls(version) if nodes else ():
        options = {keyword.arg or "**": ast.unparse(keyword.value) for keyword in call.keywords}
        text = ", ".join(options.get(name, "") for name in ("exclude", "distinct", "**"))
        origin = _origin(version, unit, ENTRY.sub("", TEMPORARY.sub("", text)))
        for node in nodes:
            if str(node["place"]) == options.get("_place_"):
                rules[str(node["target"])].append(origin)
    return rules


def _signed_calls(version: Version) -> Iterator[tuple[Entry, ast.Call]]:
    """Yields the calls of `ask_signed`, under whatever name it was imported, each after its unit."""
    outermost = [function for function in version.functions.values() if function.parent is None]
    entries = {function.unit for function in outermost if function.name == "ask_signed"}
    for function in outermost if entries else ():
        names = version.names_of(function.unit)
        for node in ast.walk(function.tree):
            if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and names.get(node.func.id) in entries:
                yield function.unit, node


def _sources_of_variables(version: Version, site: Site) -> dict[str, set[str]]:
    """Returns for each variable the texts of the values that it may have at an await."""
    sources: defaultdict[str, set[str]] = defaultdict(set)
    for (source, position), names in site.bindings.items():
        text = source if isinstance(source, str) else [version.nodes[node]["target"] for node in source.nodes]
        for name in names:
            sources[name].add(f"{position}: {text}")
    for literal, names in site.literals.items():
        for name in names:
            sources[name].add(literal)
    return dict(sources)


def _expanded(text: str, sources: Mapping[str, set[str]], outer_names: tuple[str, ...]) -> str:
    """Replaces the variables in an expression by their sources."""

    def replaced(found: re.Match[str]) -> str:
        name = found[0]
        if name not in sources or name in outer_names or len(outer_names) == _SOURCES_DEPTH:
            return name
        return str(sorted(_expanded(source, sources, (*outer_names, name)) for source in sources[name]))

    return _VARIABLE.sub(replaced, TEMPORARY.sub("", text))


def _origin(version: Version, unit: Entry, text: str) -> Origin:
    files = version.bundle.lines["units"]
    own = [function for function in version.functions.values() if files[function.unit]["file"] != LIBRARY_FILE]
    steps = [function for function in own if function.sites]
    coroutines = {*steps, *(step.parent for step in steps)}
    definitions: dict[str, Hashable] = {}
    pending = [(unit, text)]
    while pending:
        user, code = pending.pop()
        global_names = version.names_of(user)
        for name in sorted(set(re.findall(r"\w+", code)) - definitions.keys()):
            entry = global_names.get(name, "")
            functions = [function for function in own if function.unit == entry]
            functions = functions or [function for function in own if function.name == name]  # a method
            if coroutines.intersection(functions):
                continue
            if functions:
                definitions[name] = tuple(function.text for function in functions)
                pending += [(function.unit, function.text) for function in functions]
            elif entry in version.units:
                definitions[name] = version.unit_key(entry, with_module=False)
    return Origin(text, frozenset(definitions.items()))
