"""Reports what `lh erase` has deleted, what it has seen and left, and where copies may remain.

A mention is an object that contains the value but was not deleted, because it may be about another person. A key is a
correlation key, whose readers are the runs that receive its events.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from dataclasses import dataclass, field

from littlehorse._cli.display.output import CommandResult, FieldList, Table, struct_of
from littlehorse._connection.admin.admin_pb2 import ListBackupsResponse
from littlehorse._values.readers.durations import second_text
from littlehorse._values.readers.timestamps import from_milliseconds

# Rows of the table of mentions. A short value can be in most runs.
MENTIONS_SHOWN = 50
SIGNED = "its case has signatures whose retention has not ended"
HELD = "its case is under a legal hold"


@dataclass(slots=True)
class PersonalData:
    """Everything that was found about a person."""

    runs: dict[str, list[str]] = field(default_factory=dict)
    """The other cells of each run's row, by its id."""
    events: set[str] = field(default_factory=set)
    schedules: set[str] = field(default_factory=set)
    records: set[str] = field(default_factory=set)
    changes: int = 0
    mentions: dict[tuple[str, str], str] = field(default_factory=dict)
    """Where the objects that are not deleted have the value, by their kind and id."""
    shared_keys: set[str] = field(default_factory=set)
    """The correlated events among the mentions that stay because their key may also serve other people."""
    readers: set[tuple[str, str]] = field(default_factory=set)
    """Keys, deleted or not, with the open runs that have not received all their events."""
    kept: dict[str, str] = field(default_factory=dict)
    """Why runs of the person are not deleted, by their ids."""
    kept_keys: set[str] = field(default_factory=set)
    """The correlated events that stay because of these runs."""
    signed_roots: set[str] = field(default_factory=set)
    """The trees in which an override deletes runs despite their signatures."""

    @property
    def missed_events(self) -> list[tuple[str, str]]:
        """The deleted keys among `readers`, with the runs that stay."""
        return sorted((key, run) for key, run in self.readers if key in self.events and run not in self.runs)


def erasure_result(
    found: PersonalData, value: str, backups: ListBackupsResponse, webhooks: Sequence[str], *, is_dry_run: bool
) -> CommandResult:
    """Returns the report."""
    mentions = [[kind, id, place] for (kind, id), place in found.mentions.items()]
    message = struct_of(
        {
            "wf_runs": list(found.runs),
            "correlated_events": sorted(map(_event_first, found.events)),
            "schedules": sorted(found.schedules),
            "records": sorted(found.records),
            "mentions": [
                {"kind": kind, "id": _event_first(id) if kind == "correlated-event" else id, "place": place}
                for kind, id, place in mentions
            ],
            "shared_keys": sorted(map(_event_first, found.shared_keys)),
            "missed_events": [{"key": _event_first(key), "wf_run": run} for key, run in found.missed_events],
            "kept": [{"wf_run": id, "reason": reason} for id, reason in found.kept.items()],
            "kept_keys": sorted(map(_event_first, found.kept_keys)),
            "signed_cases": sorted(found.signed_roots),
            "changes": found.changes,
            "backups": [backup.directory for backup in backups.backups],
            "webhooks": list(webhooks),
            "erased": not is_dry_run,
        }
    )
    rows = [[id, *cells] for id, cells in found.runs.items()]
    tables: list[Table | FieldList] = [Table(["WF RUN", "WF SPEC", "STATUS", "STARTED", "EVENTS", "USER TASKS"], rows)]
    others = [("Correlated events", found.events), ("Schedules", found.schedules), ("Other records", found.records)]
    if facts := [(name, ", ".join(sorted(texts))) for name, texts in others if texts]:
        tables.append(FieldList(facts))
    if found.kept:
        tables.append(Table(["KEPT", "BECAUSE"], [list(row) for row in found.kept.items()], complete=["BECAUSE"]))
    if mentions:
        tables.append(Table(["NOT DELETED", "ID", "HAS THE VALUE IN"], mentions[:MENTIONS_SHOWN]))
    tables += [
        FieldList(
            [("Backup", it.directory), ("Created", _time(it.created_ms)), ("Kept until", _time(it.kept_until_ms))]
        )
        for it in backups.backups
    ]
    lines = [*_outcome(found, is_dry_run), *_cases(found, is_dry_run)]
    errors = dict.fromkeys(it.erasure_error for it in backups.backups if it.erasure_error)
    lines += [f"A restore would bring the data back, because {error}. The server keeps trying." for error in errors]
    lines += _copies(found, value, bool(backups.backups), webhooks, is_dry_run)
    is_incomplete = bool(found.kept or errors) and not is_dry_run
    return CommandResult(message, tables, "\n".join(lines), exit_code=int(is_incomplete))


def _event_first(name: str) -> str:
    """Converts KEY/EVENT, which commands take, to EVENT/KEY, which programs read in the JSON output."""
    key, _, event = name.rpartition("/")
    return f"{event}/{key}"


def _outcome(found: PersonalData, is_dry_run: bool) -> list[str]:
    """Says what was deleted, and what was not."""
    amount, their = ("1 run", "its") if len(found.runs) == 1 else (f"{len(found.runs)} runs", "their")
    if is_dry_run:
        lines = [f"Nothing was deleted. Without --dry-run, the command deletes {amount} and all {their} data."]
    else:
        lines = [f"Deleted {amount} with all {their} data, and {found.changes} changes in the change feed."]
    if left := len(found.mentions):
        shown = f" The first {MENTIONS_SHOWN} are shown; --output json has all." if left > MENTIONS_SHOWN else ""
        lines.append(
            f"{left} other {'object contains' if left == 1 else 'objects contain'} the value, but may be about another "
            f"person.{shown} --run ID deletes such a run too, --mentions all of these objects."
        )
    if found.shared_keys:
        lines.append(
            f"The erasure {'would be' if is_dry_run else 'is'} partial: the events of a key can only be deleted "
            "together, and these keys have some that may be another person's, or other readers. When no run needs "
            "them, delete them:"
        )
        for name in sorted(found.shared_keys)[:MENTIONS_SHOWN]:
            lines.append(f"  lh correlated-events delete {shlex.quote(name)}")
    if missed := found.missed_events:
        lines.append(f"These open runs {'would lose' if is_dry_run else 'lose'} events that they have not received:")
        lines += [f"  {id}, of the key {key}" for key, id in missed[:MENTIONS_SHOWN]]
        if len(missed) > MENTIONS_SHOWN:
            lines.append(f"The first {MENTIONS_SHOWN} are shown; --output json has all.")
    return lines


def _cases(found: PersonalData, is_dry_run: bool) -> list[str]:
    """Says how to erase the runs that were kept, and which signatures an override deletes."""
    lines = []
    if SIGNED in found.kept.values():
        lines.append("A signed case stays until its retention ends. --override-signatures deletes it now.")
    if HELD in found.kept.values():
        lines.append("No override deletes a held case. `lh holds list` says who has placed the hold, and why.")
    if set(found.kept.values()) - {SIGNED, HELD}:
        lines.append("Repeat the command when the waiting runs have ended, or delete them too with --run ID.")
    if found.kept_keys:
        lines.append(f"These keys stay as long as the kept runs: {', '.join(sorted(found.kept_keys))}.")
    if found.signed_roots:
        verb = "would be" if is_dry_run else "were"
        lines.append(f"Runs and their signatures {verb} deleted in {', '.join(sorted(found.signed_roots))}.")
    return lines


def _copies(found: PersonalData, value: str, has_backups: bool, webhooks: Sequence[str], is_dry_run: bool) -> list[str]:
    """Says where copies may remain."""
    lines = []
    if has_backups:
        lines.append(
            "These backups still contain what the server stored when they were made, until you delete them. A "
            "restore repeats the erasure from the folder lh-erasures in their place, so copy that with them. Backups "
            "that were moved or made by another server are not listed."
        )
    if webhooks:
        verb = "would get" if is_dry_run else "get"
        lines.append(f"The webhooks {', '.join(webhooks)} {verb} the ids of the runs, to delete their copies.")
    if any(value in id for id in found.runs):
        lines.append("The ids of runs contain the value. Ids stay in the notices of the change feed and in repairs.")
    lines.append(
        "Not searched: backups and archives, definitions, the server's log and audit log (ids, but no values), and "
        "what workers, webhooks and notifications have already received."
    )
    return lines


def _time(time_ms: int) -> str:
    """Formats a time in ms since the epoch; 0 = unknown."""
    return second_text(from_milliseconds(time_ms)) if time_ms else "unknown"
