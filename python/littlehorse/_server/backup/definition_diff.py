"""Finds the definitions that differ between two metadata stores, and says in words how."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from google.protobuf.message import Message

from littlehorse import model
from littlehorse._connection.admin.admin_pb2 import Limit
from littlehorse._runs.fallback.names import named_variables, node_title
from littlehorse._server import engine
from littlehorse._server.definitions import Kind
from littlehorse._server.internal.record_pb2 import MetaEntry
from littlehorse.shard.scan import FORMAT, View

# First byte of the keys of metadata (`TABLE_META` in rust/lh_machine/src/key.rs).
METADATA = b"M"
# Name and message of the kinds that clients define. A kind has no message here if its entries also store progress
# and secrets, so that only their creation and deletion count.
KINDS: dict[Kind, tuple[str, type[Message] | None]] = {
    Kind.WF_SPEC: ("WfSpec", model.WfSpec),
    Kind.TASK_DEF: ("TaskDef", model.TaskDef),
    Kind.STRUCT_DEF: ("StructDef", model.StructDef),
    Kind.EXTERNAL_EVENT_DEF: ("ExternalEventDef", model.ExternalEventDef),
    Kind.WORKFLOW_EVENT_DEF: ("WorkflowEventDef", model.WorkflowEventDef),
    Kind.USER_TASK_DEF: ("UserTaskDef", model.UserTaskDef),
    Kind.LIMIT: ("limit", Limit),
    Kind.MIGRATION_PLAN: ("migration plan", model.WorkflowMigrationPlan),
    Kind.TENANT: ("tenant", model.Tenant),
    Kind.PRINCIPAL: ("principal", model.Principal),
    Kind.QUOTA: ("quota", model.Quota),
    Kind.WEBHOOK: ("webhook", None),
    Kind.NOTIFICATION_CHANNEL: ("notification channel", None),
}
# Fields in which any two versions of a definition differ.
IDENTIFYING_FIELDS = ("id", "version", "created_at")


class _Id(NamedTuple):
    """The identity of a stored definition."""

    tenant: str
    name: str
    version_numbers: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class DefinitionChange:
    """A definition that differs between two moments."""

    tenant: str
    """Empty for definitions that belong to the cluster."""
    kind: str
    name: str
    """With its version, if the kind has versions."""
    change: str
    """`created`, `changed` or `deleted`."""
    details: tuple[str, ...] = ()
    """What differs from the earlier definition, or from the version before."""


def definition_changes(before: View, after: View) -> Iterator[DefinitionChange]:
    """Yields the definitions that differ, by kind, tenant and name."""
    for kind, (label, message) in KINDS.items():
        old, new = _definitions(before, kind), _definitions(after, kind)
        # The version before the current one, which has a lower id.
        previous: _Id | None = None
        for id in sorted(old.keys() | new.keys()):
            tenant, name, numbers = id
            title = f"{name} {'.'.join(map(str, numbers))}".rstrip()
            if id not in new:
                yield DefinitionChange(tenant, label, title, "deleted")
            elif id not in old:
                is_later_version = previous is not None and (previous.tenant, previous.name) == (tenant, name)
                earlier = new.get(previous) or old.get(previous, b"") if previous and is_later_version else None
                details = () if message is None or earlier is None else _differences(message, earlier, new[id])
                yield DefinitionChange(tenant, label, title, "created", details)
            elif message is not None and (details := _differences(message, old[id], new[id])):
                yield DefinitionChange(tenant, label, title, "changed", details)
            previous = id


def _definitions(view: View, kind: Kind) -> dict[_Id, bytes]:
    found = {}
    for key, entry in view.scan(METADATA + bytes([kind]), METADATA + bytes([kind + 1])):
        parts = engine.keys.parse_meta_key(key.removeprefix(METADATA), kind.version_numbers)
        found[_Id(parts.tenant, parts.name, parts.numbers)] = MetaEntry.FromString(entry.removeprefix(FORMAT)).value
    return found


def _differences(message: type[Message], before: bytes, after: bytes) -> tuple[str, ...]:
    """Returns the fields that differ, with their values if these are numbers or texts."""
    old, new = message.FromString(before), message.FromString(after)
    if isinstance(old, model.WfSpec) and isinstance(new, model.WfSpec) and (steps := _spec_differences(old, new)):
        return steps
    values = [{field.name: value for field, value in side.ListFields()} for side in (old, new)]
    found = []
    for field in message.DESCRIPTOR.fields:
        pair = [side.get(field.name) for side in values]
        if field.name in IDENTIFYING_FIELDS or pair[0] == pair[1]:
            continue
        name = field.name.replace("_", " ")
        if field.enum_type is not None and all(isinstance(value, int | None) for value in pair):
            pair = [field.enum_type.values_by_number[value or 0].name for value in pair]
        if all(isinstance(value, int | str | None) for value in pair):
            found.append(f"{name}: " + " → ".join("none" if value is None else str(value) for value in pair))
        else:
            found.append(f"other {name}")
    return tuple(found)


def _spec_differences(old: model.WfSpec, new: model.WfSpec) -> tuple[str, ...]:
    """Returns the steps and variables that were added, removed or changed."""
    found = []
    for noun, (before, after) in {"steps": map(_steps, (old, new)), "variables": map(_variables, (old, new))}.items():
        groups = {
            "added": after.keys() - before.keys(),
            "removed": before.keys() - after.keys(),
            "changed": {name for name in before.keys() & after.keys() if before[name] != after[name]},
        }
        found += [f"{noun} {verb}: {', '.join(sorted(names))}" for verb, names in groups.items() if names]
    return tuple(found)


def _steps(spec: model.WfSpec) -> dict[str, list[bytes]]:
    """Returns the nodes by title. The SDK numbers their names, so an added step renames all later ones."""
    steps: dict[str, list[bytes]] = {}
    for thread in spec.thread_specs.values():
        for name, node in thread.nodes.items():
            copy = model.Node()
            copy.CopyFrom(node)
            _remove_node_numbers(copy)
            steps.setdefault(node_title(name), []).append(copy.SerializeToString(deterministic=True))
    return {title: sorted(nodes) for title, nodes in steps.items()}


def _remove_node_numbers(message: Message) -> None:
    """Replaces references to nodes by their titles, and removes the targets of edges."""
    for field, value in message.ListFields():
        if field.name == "sink_node_name":
            message.ClearField(field.name)
        elif field.name == "node_name":
            setattr(message, field.name, node_title(value))
        elif isinstance(value, Message):
            _remove_node_numbers(value)
        elif field.message_type is not None:
            for item in value.values() if field.message_type.GetOptions().map_entry else value:
                if isinstance(item, Message):
                    _remove_node_numbers(item)


def _variables(spec: model.WfSpec) -> dict[str, list[bytes]]:
    variables: dict[str, list[bytes]] = {}
    for thread in spec.thread_specs:
        for variable in named_variables(spec, thread):
            variables.setdefault(variable.var_def.name, []).append(variable.SerializeToString(deterministic=True))
    return {name: sorted(definitions) for name, definitions in variables.items()}
