"""Shows an operator everything that a signature of a stored version vouches for (03/E-2452)."""

from __future__ import annotations

import ast
import json
from collections.abc import Iterator

from littlehorse.durable.format.bundle import Bundle, digests_in
from littlehorse.durable.format.trees import tree_of
from littlehorse.durable.format.units import unit_entry

_LIBRARY = "littlehorse."
"""Start of the modules whose frozen functions the SDK has contributed. A bundle may lie about that."""


def verified(header: str, stored: bytes) -> Bundle:
    """Returns stored code. Raises ValueError unless it is what the digests in a header identify."""
    bundle = Bundle.from_bytes(stored)
    if (bundle.code_digest, bundle.data_digest) != digests_in(header):
        raise ValueError("it does not match the digests in its WfSpec")
    return bundle


def stored_values(bundle: Bundle) -> Iterator[str]:
    """Yields a line for each constant that the deploying machine has computed."""
    for entry, rows in bundle.data.items():
        yield f"{_title(bundle, entry)} = {json.dumps(rows)}"


def listing(bundle: Bundle) -> Iterator[str]:
    """Yields the lines of a version: its constants and imports, its own definitions, and then those of the SDK."""
    yield from stored_values(bundle)
    definitions: list[tuple[bool, list[str]]] = []
    for index, unit in enumerate(bundle.code["units"]):
        entry = unit_entry(index)
        if unit["kind"] == "function" or unit["kind"] == "class" or unit["kind"] == "type":
            module = bundle.code["namespaces"][unit["namespace"]]["module"]
            tree = tree_of(unit["tree"], iter(bundle.lines["units"][entry]["lines"]))
            lines = ["", f"# {_title(bundle, entry)} in {module}", *ast.unparse(tree).split("\n")]
            definitions.append((module.startswith(_LIBRARY), lines))
        elif entry not in bundle.data:
            yield f"{_title(bundle, entry)} = {json.dumps(unit)}"
    for _, lines in sorted(definitions, key=lambda definition: definition[0]):
        yield from lines


def _title(bundle: Bundle, entry: str) -> str:
    """Returns an entry with the names by which the code refers to it."""
    namespaces = bundle.code["namespaces"]
    names = {name for namespace in namespaces for name, named in namespace["names"].items() if named == entry}
    return " ".join([entry, *sorted(names)])
