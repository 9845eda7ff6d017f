"""Formats the audit log of a user task."""

from littlehorse._runs.story.model import LogEntry, Owner
from littlehorse._values.readers.variables import value_text


def entry_text(entry: LogEntry) -> str:
    """Returns one entry of an audit log as text."""
    if entry.kind == "assigned" and entry.owner is not None and entry.before is not None:
        return f"assigned to {owner_text(entry.owner)} (was {owner_text(entry.before)})"
    if entry.kind == "saved":
        fields = ", ".join(f"{field.name} = {value_text(field.value)}" for field in entry.fields)
        return f"{entry.by} saved {fields or 'nothing'}"
    if entry.kind == "cancelled":
        return f"cancelled {entry.text}".rstrip()
    if entry.kind == "task_executed":
        return f"task {entry.text} started"
    if entry.kind == "comment_added":
        return f"{entry.by} commented ({entry.comment}): {entry.text}"
    if entry.kind == "comment_edited":
        return f"{entry.by} edited comment {entry.comment}: {entry.text}"
    if entry.kind == "comment_deleted":
        return f"{entry.by} deleted comment {entry.comment}"
    return entry.kind


def owner_text(owner: Owner) -> str:
    """Returns e.g. "user bob of group sales"."""
    parts = [f"user {owner.user}" if owner.user else "", f"group {owner.group}" if owner.group else ""]
    return " of ".join(part for part in parts if part) or "nobody"
