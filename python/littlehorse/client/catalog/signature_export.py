"""Exports signatures for auditors, as JSON and as CSV, for `lh`, the HTTP API and the dashboard (06/E-5770).

A signature records who has answered a signed form, which is a user task with rules about who may answer it. An export
is read page by page, and each page is converted to text on its own.
"""

from __future__ import annotations

import base64
import hashlib
import json
import math
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import TypedDict

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse.client.catalog.answers import Answers
from littlehorse.client.catalog.schemas import to_exact_json
from littlehorse.connection.admin.admin_pb2 import InboxTask
from littlehorse.connection.admin.signed_forms_pb2 import ForcedChange
from littlehorse.connection.reads import NOT_FOUND, Call, all_results, find, ignoring
from littlehorse.model import (
    DONE,
    ListUserTaskRunRequest,
    SearchUserTaskRunRequest,
    SearchWfRunRequest,
    UserTaskRun,
    VariableValue,
    WfRunId,
)
from littlehorse.runs.signatures import Difference, Signature, answer_time_ms, read_signatures
from littlehorse.text.csv_table import Cell, csv_rows
from littlehorse.text.run_ids import run_name
from littlehorse.values.converter.json_schema import Schema
from littlehorse.values.readers.json_text import write_json
from littlehorse.values.readers.schema_values import members_of, parts_at
from littlehorse.values.readers.timestamps import from_milliseconds

PAGE_SIZE = 100
_SEARCHES_PER_PAGE = 10
"""A page ends after this many searches even if it is not full, so that no request reads without a bound."""


class ExportedChange(TypedDict):
    """A value that was changed after the form had opened."""

    kind: str
    time: str | None
    by: str | None
    run: str
    name: str
    before: object
    value: object
    is_after_signature: bool


class ExportedSignature(TypedDict):
    """A signature as JSON. 06/E-5770 describes the fields."""

    run: str
    workflow: str
    user_task: str
    form: str
    group: str | None
    signer: str
    actor: str | None
    issuer: str | None
    subject: str | None
    time: str
    started_by: str | None
    rerun_of: str | None
    notes: str
    values: dict[str, object] | None
    answer: dict[str, object]
    is_refused: bool
    is_changed_after_signature: bool
    changes: list[ExportedChange]


COLUMNS = tuple("time (UTC)" if name == "time" else name for name in ExportedSignature.__annotations__)


@dataclass(frozen=True, slots=True)
class Selection:
    """The signatures of a run and its descendants, or of all runs, that were given in a period."""

    run: WfRunId | None = None
    earliest: Timestamp | None = None
    latest: Timestamp | None = None

    def has(self, task: UserTaskRun) -> bool:
        """Returns whether a form was answered in the period."""
        answered_ns = answer_time_ms(task) * 1_000_000
        is_too_early = self.earliest is not None and answered_ns < self.earliest.ToNanoseconds()
        is_too_late = self.latest is not None and answered_ns > self.latest.ToNanoseconds()
        return task.status == DONE and not is_too_early and not is_too_late


@dataclass(frozen=True, slots=True)
class ExportPage:
    """A part of an export. Only the last page has no bookmark; any page may be empty."""

    signatures: list[ExportedSignature]
    bookmark: bytes


def read_page(call: Call, selection: Selection, bookmark: bytes = b"", limit: int = PAGE_SIZE) -> ExportPage:
    """Returns up to `limit` signatures, or more if one run of a tree has more. Raises grpc.RpcError."""
    search = _forms_of_all_runs if selection.run is None else _forms_of_tree
    signatures: list[ExportedSignature] = []
    for _ in range(_SEARCHES_PER_PAGE):
        forms, bookmark = search(call, selection, bookmark, limit - len(signatures))
        ids = [form.id for form in forms if selection.has(form)]
        signatures += map(_exported, read_signatures(call, ids))
        if not bookmark or len(signatures) >= limit:
            break
    return ExportPage(signatures, bookmark)


def read_pages(call: Call, selection: Selection) -> Iterator[ExportPage]:
    """Yields all pages, and at least one."""
    page = read_page(call, selection)
    yield page
    while page.bookmark:
        page = read_page(call, selection, page.bookmark)
        yield page


def json_parts(pages: Iterable[ExportPage]) -> Iterator[str]:
    """Yields a JSON document with one signature on each line. It yields nothing before it has read the first page."""
    beginning = '{"signatures": ['
    separator = beginning
    for page in pages:
        for signature in page.signatures:
            yield f"{separator}\n  {write_json(signature)}"
            separator = ","
    yield f"{beginning}]}}\n" if separator == beginning else "\n]}\n"


def csv_parts(pages: Iterable[ExportPage]) -> Iterator[str]:
    """Yields a table with one row for each signature. It yields nothing before it has read the first page."""
    for number, page in enumerate(pages):
        if number == 0:
            yield csv_rows([COLUMNS])
        yield csv_rows(map(_row, page.signatures))


def _row(signature: ExportedSignature) -> list[Cell]:
    """Returns the cells of a signature. The time becomes a date, by which a spreadsheet can sort and filter."""
    time = datetime.fromisoformat(signature["time"])
    return [time if name == "time" else _cell(content) for name, content in signature.items()]


def _cell(content: object) -> Cell:
    if isinstance(content, bool):
        return "yes" if content else "no"
    return content if content is None or isinstance(content, str) else write_json(content)


def _forms_of_all_runs(
    call: Call, selection: Selection, bookmark: bytes, limit: int
) -> tuple[Iterable[UserTaskRun], bytes]:
    """Returns one page of the answered forms of all runs, and the next bookmark.

    The search has no earliest time, because the index has the time at which a form opened, and a form of any age may
    have been signed in the period.
    """
    request = SearchUserTaskRunRequest(status=DONE, latest_start=selection.latest, bookmark=bookmark, limit=limit)
    page = call("SearchUserTaskRun", request)
    forms = (find(call, "GetUserTaskRun", id) for id in page.results)
    return filter(None, forms), page.bookmark


def _forms_of_tree(
    call: Call, selection: Selection, bookmark: bytes, limit: int
) -> tuple[Iterable[UserTaskRun], bytes]:
    """Returns the forms of one page of the descendants of a run, and the next bookmark.

    The first page also has the forms of the run itself, which must exist.
    """
    own: list[WfRunId] = [] if bookmark else [call("GetWfRun", selection.run).id]
    request = SearchWfRunRequest(parent_wf_run_id=selection.run, show_full_tree=True, bookmark=bookmark, limit=limit)
    page = call("SearchWfRun", request)
    runs = [*own, *(id for id in page.results if id != selection.run)]
    return (form for id in runs for form in _forms_of_run(call, id)), page.bookmark


def _forms_of_run(call: Call, id: WfRunId) -> list[UserTaskRun]:
    with ignoring(NOT_FOUND):  # it was deleted after the search
        return sorted(all_results(call, "ListUserTaskRuns", ListUserTaskRunRequest(wf_run_id=id)), key=answer_time_ms)
    return []


def _exported(found: Signature) -> ExportedSignature:
    form, history = found.form, found.history
    task, signature = form.task, form.signature
    run = run_name(task.id.wf_run_id)
    values = {shown.name: _json(shown.value) for shown in form.title_values}
    changes = [_exported_change(change, found) for change in found.changes]
    changes += (_exported_difference(difference, run) for difference in found.differences())
    return {
        "run": run,
        "workflow": form.wf_spec_name,
        "user_task": f"{run}/{task.id.user_task_guid}",
        "form": task.user_task_def_id.name,
        "group": task.user_group or None,
        "signer": signature.user,
        "actor": signature.actor or None,
        "issuer": signature.account.issuer or None,
        "subject": signature.account.subject or None,
        "time": _time_text(signature.time_ms),
        "started_by": history.starter.name or None,
        "rerun_of": run_name(history.origin.wf_run_id) if history.HasField("origin") else None,
        "notes": task.notes,
        "values": values if form.has_recorded_values else None,
        "answer": _answer(form, _fingerprint),
        "is_refused": bool(form.repeated_as),
        "is_changed_after_signature": found.is_changed(),
        "changes": changes,
    }


def _exported_change(change: ForcedChange, signature: Signature) -> ExportedChange:
    return {
        "kind": ForcedChange.Kind.Name(change.kind).lower(),
        "time": _time_text(change.time_ms),
        "by": change.principal,
        "run": run_name(change.wf_run_id),
        "name": change.name,
        "before": _json(change.before),
        "value": _json(change.value),
        "is_after_signature": signature.precedes(change),
    }


def _exported_difference(difference: Difference, run: str) -> ExportedChange:
    return {
        "kind": "present_value",
        "time": None,
        "by": None,
        "run": run,
        "name": difference.name,
        "before": _json(difference.shown),
        "value": _json(difference.present),
        "is_after_signature": True,
    }


def answer_texts(form: InboxTask) -> dict[str, str]:
    """Returns the answer to a form by field, for people."""
    answer = _answer(form, lambda data: f"a file of {len(data):,} bytes")
    return {name: content if isinstance(content, str) else write_json(content) for name, content in answer.items()}


def _answer(form: InboxTask, describe_file: Callable[[bytes], object]) -> dict[str, object]:
    """Returns the answer as JSON, in which a description replaces each file."""
    answers = Answers(form)

    def described(content: object, schemas: list[Schema]) -> object:
        members = [member for schema in schemas for member in members_of(schema, answers.schema)]

        def part(name: str | int, inner: object) -> object:
            return described(inner, [schema for member in members for schema in parts_at(member, name)])

        if isinstance(content, dict):
            return {name: part(name, inner) for name, inner in content.items()}
        if isinstance(content, list):
            return [part(position, inner) for position, inner in enumerate(content)]
        formats = {member.get("format") for member in members if member.get("type") == "string"}
        if isinstance(content, str) and formats == {"byte"}:
            with suppress(ValueError):  # a mask is no base64, and stays as it is
                return describe_file(base64.b64decode(content, altchars=b"-_", validate=True))
        return content

    return {
        name: described(_finite(answers.content_of(name, value)), parts_at(answers.schema, name))
        for name, value in sorted(form.task.results.items())
    }


def _json(value: VariableValue) -> object:
    return _finite(to_exact_json(value))


def _finite(content: object) -> object:
    """Replaces NaN and infinities, which JSON lacks, by text."""
    if isinstance(content, dict):
        return {name: _finite(inner) for name, inner in content.items()}
    if isinstance(content, list):
        return [_finite(inner) for inner in content]
    return json.dumps(content) if isinstance(content, float) and not math.isfinite(content) else content


def _fingerprint(data: bytes) -> dict[str, object]:
    """Identifies a file, whose content would fit into no cell of a spreadsheet."""
    return {"size": len(data), "sha256": hashlib.sha256(data).hexdigest()}


def _time_text(time_ms: int) -> str:
    moment = from_milliseconds(time_ms).ToDatetime(tzinfo=UTC)
    return moment.isoformat(timespec="milliseconds")
