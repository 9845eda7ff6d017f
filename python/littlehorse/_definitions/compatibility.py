"""Decides whether the callers of a workflow can use another version of it (02/E-1310)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from littlehorse._values.converter.json_schema import WRAPPED, Schema
from littlehorse._values.schemas import resolved
from littlehorse._values.schemas.comparison import Difference, Kind, differences, paired_fields


def call_problems(expected: Mapping[str, Any], new: Mapping[str, Any], reads_result: bool = True) -> Iterator[str]:
    """Yields what a run that expects some `inputs` and a `result` would lose with a workflow that has `new` ones."""
    for each in differences(expected["inputs"], new["inputs"]):
        if each.kind is not Kind.DEFAULTED:
            yield each.sentence("", "the run", "the new code")
    for each in differences(new["result"], expected["result"]) if reads_result else ():
        yield each.sentence("result", "the new code", "the run")


def breaks_callers(old: Mapping[str, Any], new: Mapping[str, Any], adapts_result: bool = False) -> bool:
    """Returns whether a version with `new` schemas needs another major version than one with `old` ones.

    With `adapts_result`, all callers are Python workflows, which do without new fields and get renamed ones under the
    names that they know (02/E-5440).
    """
    if not (old and new):
        return False
    if not adapts_result:
        return any(call_problems(old, new))
    return any(call_problems(old, new, reads_result=False)) or bool(unadapted(new["result"], old["result"]))


def unadapted(written: Schema, read: Schema) -> list[Difference]:
    """Returns the differences in a child's result that a Python parent cannot take.

    The parent ignores new fields, and the server gives most renamed fields the names that the parent knows.
    """
    found = (difference for difference in differences(written, read) if difference.kind is not Kind.DROPPED)
    return [
        difference
        for difference in found
        if difference.kind is not Kind.RENAMED or not _is_renamed_by_server(difference.path, written, read)
    ]


def _is_renamed_by_server(path: tuple[str, ...], written: Schema, read: Schema) -> bool:
    """Returns whether the server can rename the field at a path: only records, lists and dicts may lead to it.

    This must agree with `schema/renaming.rs` in the machine.
    """
    writer, reader = written, read
    for step in path:
        writer, reader = _only_member(writer, written), _only_member(reader, read)
        if "properties" in writer and (paired := paired_fields(writer, reader).get(step)):
            writer, reader = writer["properties"][step], reader["properties"][paired]
        elif step == "*" and "prefixItems" not in writer | reader:
            writer, reader = (side.get("items") or side.get("additionalProperties") or {} for side in (writer, reader))
        else:
            return False
    return True


def _only_member(schema: Schema, root: Schema) -> Schema:
    """Returns the only alternative other than null; an empty schema if there are several."""
    whole = resolved(schema, root)
    members = [member for member in whole.get("anyOf", [whole]) if member.get("type") != "null"]
    return resolved(members[0], root) if len(members) == 1 and not schema.get(WRAPPED) else {}
