"""Repeats the derivation with the fields of each source kept apart, so that a mask can cover one field (03/E-3111).

    await notify(f"{order.number} is paid")     # derives from `order|number`
    await charge(order)                         # is `=order`, and keeps its masked fields
    await log(str(order))                       # derives from all of `order`

Only a run knows which of these fields have secrets, and whether they are fields at all (`activation/masks/fields.py`).
"""

from __future__ import annotations

import ast
from collections.abc import Iterable

from littlehorse.durable.compiler.masking.derivation import Interpreter
from littlehorse.durable.compiler.masking.derived_values import ANY, Datum, Value, union
from littlehorse.durable.format.flows import FIELD_SEPARATOR, INSIDE, ITSELF, Source
from littlehorse.durable.format.nodes import RECEIVE

_KEYS_MAX = 4
"""Maximum number of keys in the path of a field. Without it, a loop with `node = node.next` would never end."""


class FieldInterpreter(Interpreter):
    """An interpreter that has a separate source for each field that the code reads."""

    def _source(self, name: Source) -> Datum:
        stored = [{self._stored_in(name)}]
        inside = self._datum(name + FIELD_SEPARATOR + INSIDE, stored, is_opaque=True)
        inside.source = name + FIELD_SEPARATOR + INSIDE
        datum = self._datum(name, stored)
        datum.source = name
        datum.parts[ANY].add(inside)
        return datum

    def _stored_in(self, source: Source) -> Datum:
        """Returns the datum for everything that the code stores anywhere in a source. All its fields derive from it."""
        return self._datum(FIELD_SEPARATOR + source.partition(FIELD_SEPARATOR)[0])

    def _store(self, value: Value, stored: Value, key: Iterable[Datum] = (), name: str = ANY) -> None:
        keys = set(key)
        super()._store(value, stored, keys, name)
        for datum in value:
            if datum.source:
                self._add(self._stored_in(datum.source).inputs, stored | keys)

    def _read(self, node: ast.AST, value: Value, *indexes: Value, name: str | None = None) -> Value:
        key = _key_of(node)
        sources = {datum for datum in value if key and _has_fields(datum)}
        found = super()._read(node, value - sources, *indexes, name=name)
        for datum in sources:
            found.add(self._source(datum.source + FIELD_SEPARATOR + key))
            found |= {part for part in datum.parts[ANY] if not part.source}
        return found

    def _result_of_primitive(self, node: ast.Call, outcome: Value) -> Value:
        return outcome if self._call_sites[node].kind == RECEIVE else super()._result_of_primitive(node, outcome)

    def _sources_of(self, value: Value) -> list[Source]:
        whole = {datum for datum in value if datum.source and FIELD_SEPARATOR not in datum.source}
        others = (value - whole) | union(datum.inputs for datum in whole)
        return sorted(ITSELF + datum.source for datum in whole) + super()._sources_of(others)


def _has_fields(datum: Datum) -> bool:
    return bool(datum.source) and not datum.source.endswith(INSIDE) and datum.source.count(FIELD_SEPARATOR) < _KEYS_MAX


def _key_of(node: ast.AST) -> str:
    """Returns the key that an expression or a loop reads, or an empty text unless it surely descends one level."""
    match node:
        case ast.Attribute():
            return node.attr
        case ast.Subscript(slice=ast.Constant(str(key))) if key.isidentifier():
            return key
        case ast.Subscript(slice=ast.Constant()) | ast.For() | ast.comprehension():
            return ANY
    return ""
