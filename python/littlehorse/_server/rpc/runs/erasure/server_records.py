"""Removes a value from the metadata that can quote it: repairs, acknowledged causes, saved views and the problems that
notification channels have reported."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterator
from typing import Any
from urllib.parse import unquote_plus

from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.admin.admin_pb2 import SavedView
from littlehorse._server.backup.erasures.record import entry_digest
from littlehorse._server.definitions import Kind, MetadataChange, StoredDefinition, deletion
from littlehorse._server.jobs.repair_job import DONE
from littlehorse._server.rpc.runs.erasure.matching import MASK, Subject
from littlehorse._server.services import Services

# A description of a record, and its new value; None deletes it.
Rewrite = tuple[str, bytes | None]
# The kinds that a restored server deletes, because it lacks the value to mask, each with the kind that it is part of.
_DISPENSABLE = {
    Kind.REPAIR: Kind.REPAIR,
    Kind.REPAIR_RESULTS: Kind.REPAIR,
    Kind.ACKNOWLEDGEMENT: Kind.ACKNOWLEDGEMENT,
    Kind.SAVED_VIEW: Kind.SAVED_VIEW,
}


def describe(services: Services, tenant: str, subject: Subject) -> list[str]:
    """Returns descriptions of the records that quote the value."""
    return sorted({description for _, (description, _) in _rewrites(services, tenant, subject)})


def clear(services: Services, tenant: str, subject: Subject) -> None:
    """Removes the value from these records, one at a time: together they may exceed the size of a command."""
    for kind, name, numbers in [(kind, it.name, it.numbers) for (kind, it), _ in _rewrites(services, tenant, subject)]:

        def evaluate(kind: Kind = kind, name: str = name, numbers: tuple[int, ...] = numbers) -> MetadataChange[None]:
            change: MetadataChange[None] = MetadataChange(None)
            stored = services.definitions.get(kind, tenant, name, *numbers)
            if stored is not None and (rewrite := _REWRITERS[kind](stored, subject)) is not None:
                if rewrite[1] is None:
                    change.delete(stored)
                else:
                    change.put(stored.key, rewrite[1], stored)
            return change

        services.definitions.change(evaluate)


def quoting_values(services: Services, tenant: str, subject: Subject) -> Iterator[bytes]:
    """Yields what `delete_recorded` must find: the records that quote the value, and such causes of channels."""
    for (kind, stored), (_, rewritten) in _rewrites(services, tenant, subject):
        if kind in _DISPENSABLE:
            yield stored.value
        elif rewritten is not None:
            causes = json.loads(stored.value)["reported"].keys() - json.loads(rewritten)["reported"].keys()
            yield from (cause.encode() for cause in causes)


def delete_recorded(services: Services, tenant: str, digests: Collection[str]) -> int:
    """Deletes the records and causes that have these digests, and returns their number. A repair goes as a whole."""
    definitions = services.definitions
    stored = [(kind, it) for kind in _DISPENSABLE for it in definitions.all(kind, tenant)]
    names = {(_DISPENSABLE[kind], it.name) for kind, it in stored if entry_digest(it.value) in digests}
    doomed = [it for kind, it in stored if (_DISPENSABLE[kind], it.name) in names]
    # A match goes last, so that the next attempt finds it if this one is interrupted.
    changes = [deletion(it) for it in sorted(doomed, key=lambda it: entry_digest(it.value) in digests)]
    for it in definitions.all(Kind.NOTIFICATION_CHANNEL, tenant):
        channel = json.loads(it.value)
        kept = {key: at for key, at in channel["reported"].items() if entry_digest(key.encode()) not in digests}
        if len(kept) < len(channel["reported"]):
            changes.append(MetadataChange(Empty()))
            changes[-1].put(it.key, json.dumps(channel | {"reported": kept}, sort_keys=True).encode(), it)
    for change in changes:
        definitions.write(change)
    return len(changes)


def _rewrites(
    services: Services, tenant: str, subject: Subject
) -> Iterator[tuple[tuple[Kind, StoredDefinition], Rewrite]]:
    for kind, rewriter in _REWRITERS.items():
        for stored in services.definitions.all(kind, tenant):
            if (rewrite := rewriter(stored, subject)) is not None:
                yield (kind, stored), rewrite


def _repair(stored: StoredDefinition, subject: Subject) -> Rewrite | None:
    """Masks the value in a repair. The repair ends if its filter or variables change, as it would do something else."""
    repair = json.loads(stored.value)
    values = [(it.get("varName", ""), it.get("value", {})) for it in repair["search"].get("variableFilters", [])]
    quoting = [
        value
        for name, value in (*values, *repair.get("variables", {}).items())
        if (name == subject.names[0] or not subject.is_number) and _has_value(value, subject)
    ]
    for value in quoting:
        value.clear()
        value["str"] = MASK
    ends = bool(quoting) or subject.is_in(repair["cause"])
    if ends:
        repair["state"], repair["cause"] = DONE, subject.mask_in(repair["cause"])
    if not _mask_texts([*repair.get("told", []), *repair["watched"]], subject) and not ends:
        return None
    description = f"the filter of repair {stored.name}, which ends" if ends else f"errors in repair {stored.name}"
    return description, json.dumps(repair, sort_keys=True).encode()


def _has_value(content: object, subject: Subject) -> bool:
    """Returns whether a VariableValue in its JSON form contains the value."""
    if isinstance(content, dict | list):
        return any(_has_value(it, subject) for it in (content.values() if isinstance(content, dict) else content))
    return subject.is_in(content if isinstance(content, str) else json.dumps(content))


def _repair_results(stored: StoredDefinition, subject: Subject) -> Rewrite | None:
    results = json.loads(stored.value)
    return (f"errors in repair {stored.name}", json.dumps(results).encode()) if _mask_texts(results, subject) else None


def _mask_texts(results: list[dict[str, Any]], subject: Subject) -> bool:
    """Masks the value in the errors of results. Returns whether any error had it."""
    quoting = [result for result in results if subject.is_in(result.get("text", ""))]
    for result in quoting:
        result["text"] = subject.mask_in(result["text"])
    return bool(quoting)


def _acknowledgement(stored: StoredDefinition, subject: Subject) -> Rewrite | None:
    cause = json.loads(stored.value)
    return (f"an acknowledged cause of {cause['wf_spec']}", None) if subject.is_in(cause["cause"]) else None


def _saved_view(stored: StoredDefinition, subject: Subject) -> Rewrite | None:
    view = SavedView.FromString(stored.value)
    page = unquote_plus(view.page)
    if subject.is_number:
        is_quoting = subject.is_in(page) and f"{subject.names[0]}={subject.value}" in page
    else:
        is_quoting = subject.is_in(f"{view.name} {view.page} {page}")
    return (f"the saved view {view.name!r}", None) if is_quoting else None


def _channel(stored: StoredDefinition, subject: Subject) -> Rewrite | None:
    # The causes of failures contain no numbers, so nothing is removed if the value is a number.
    channel = json.loads(stored.value)
    kept = {key: at for key, at in channel["reported"].items() if subject.is_number or not subject.is_in(key)}
    if len(kept) == len(channel["reported"]):
        return None
    description = f"a cause that channel {stored.name} has reported"
    return description, json.dumps(channel | {"reported": kept}, sort_keys=True).encode()


_REWRITERS: dict[Kind, Callable[[StoredDefinition, Subject], Rewrite | None]] = {
    Kind.REPAIR: _repair,
    Kind.REPAIR_RESULTS: _repair_results,
    Kind.ACKNOWLEDGEMENT: _acknowledgement,
    Kind.SAVED_VIEW: _saved_view,
    Kind.NOTIFICATION_CHANNEL: _channel,
}
