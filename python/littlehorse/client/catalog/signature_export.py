"""Exports signatures for auditors, as JSON and as CSV, for `lh`, the HTTP API and the dashboard (06/E-5770).

A signature records who has answered a signed form, which is a user task with rules about who may answer it. An export
is read page by page, and each page is converted to text on its own.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import NamedTuple, TypedDict

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._connection.admin.admin_pb2 import FoundSignature, InboxTask
from littlehorse._connection.admin.signed_forms_pb2 import ExportSignaturesRequest, ForcedChange, FormSignature
from littlehorse._connection.reads import ABSENT_CODES, Call, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.form_json import fingerprint, finite, reported_field
from littlehorse._runs.signatures import DECISION, Difference, Signature, kind_name, precedes
from littlehorse._text.csv_table import Cell, csv_rows
from littlehorse._text.json_numbers import write_json
from littlehorse._text.run_ids import run_id_of, run_name
from littlehorse._values.readers.json_text import read_json
from littlehorse._values.readers.timestamps import from_milliseconds
from littlehorse.client.catalog.answers import Answers
from littlehorse.client.catalog.later_calls.approvals import ANSWER, SIGNER
from littlehorse.client.catalog.later_calls.reading import Gap, read_calls
from littlehorse.client.catalog.later_calls.verdicts import SeenValues, Verdict, compare
from littlehorse.client.catalog.schemas import to_exact_json
from littlehorse.model import VariableValue, WfRunId

PAGE_SIZE = 100
_WHOLE_EXPORT_PAGE_SIZE = 1000
"""The largest page. Each page makes the server flush its stores."""
UNCHECKED = "the code of tasks and agents, values that the form did not show, and calls before the form opened"
"""What an entry says nothing about (06/E-6515). Workers execute that code without a version."""


class ExportedChange(TypedDict):
    """A change by an operator or a deployment, or a shown value that the workflow has changed."""

    kind: str
    time: str | None
    by: str | None
    run: str
    name: str
    before: object
    value: object
    is_after_signature: bool


class StoredSignature(TypedDict):
    """The fields of a signature that do not depend on the steps of its case."""

    run: str
    workflow: str
    user_task: str | None
    form: str
    group: str | None
    signer: str
    actor: str | None
    issuer: str | None
    subject: str | None
    time: str
    started_by: str | None
    rerun_of: str | None
    notes: str | None
    values: dict[str, object] | None
    answer: dict[str, object] | None
    replaced_prefill: dict[str, object] | None
    is_refused: bool | None
    is_changed_after_signature: bool | None
    changes: list[ExportedChange]
    remark: str | None
    unchecked: str
    is_by_deputy: bool


class ExportedSignature(StoredSignature, Verdict):
    """A signature as JSON. 06/E-5770 describes the fields."""


COLUMNS = tuple("time (UTC)" if name == "time" else name for name in ExportedSignature.__annotations__)


class StoredEntry(NamedTuple):
    """A signature, and the time at which its form opened, if that is still stored."""

    signature: StoredSignature
    opened_ms: int | None = None


@dataclass(frozen=True, slots=True)
class Selection:
    """The signatures of a run and its descendants, or of all runs, that were given in a period."""

    run: WfRunId | None = None
    earliest: Timestamp | None = None
    latest: Timestamp | None = None


@dataclass(frozen=True, slots=True)
class ExportPage:
    """A part of an export. Only the last page has no bookmark; any page may be empty."""

    signatures: list[ExportedSignature]
    bookmark: bytes


def read_page(call: Call, selection: Selection, bookmark: bytes = b"", limit: int = PAGE_SIZE) -> ExportPage:
    """Returns about `limit` signatures. Raises grpc.RpcError."""
    entries, next_bookmark = read_stored(call, selection, bookmark, limit)
    cases: defaultdict[str, list[StoredEntry]] = defaultdict(list)
    for entry in entries:
        cases[entry.signature["run"].partition("_")[0]].append(entry)
    verdicts: dict[_Identity, Verdict] = {}
    for root, own in cases.items():
        is_whole = selection in (Selection(), Selection(WfRunId(id=root))) and not (bookmark or next_bookmark)
        verdicts |= _verdicts(call, root, own, is_whole)
    return ExportPage([{**it, **verdicts[_identity(it)]} for it, _ in entries], next_bookmark)


def read_stored(call: Call, selection: Selection, bookmark: bytes, limit: int) -> tuple[list[StoredEntry], bytes]:
    """Returns a page and its bookmark without reading the steps of any run. Raises grpc.RpcError."""
    earliest, latest = selection.earliest, selection.latest
    request = ExportSignaturesRequest(
        wf_run_id=selection.run,
        earliest_ms=None if earliest is None else -(-earliest.ToNanoseconds() // 1_000_000),
        latest_ms=None if latest is None else latest.ToNanoseconds() // 1_000_000,
        limit=min(limit, _WHOLE_EXPORT_PAGE_SIZE),
        bookmark=bookmark,
    )
    page = call(RPC.ExportSignatures, request)
    return [entry for found in page.signatures for entry in _entries(found, request)], page.bookmark


type _Identity = tuple[str, str | None, str, str]


def _identity(signature: StoredSignature) -> _Identity:
    return signature["run"], signature["user_task"], signature["time"], signature["signer"]


def _verdicts(call: Call, root: str, selected: list[StoredEntry], is_whole: bool) -> dict[_Identity, Verdict]:
    """Compares the calls of a case with all its signatures. `is_whole` says that these are the selected ones."""
    all_of_case = selected if is_whole else _signatures_of(call, root)
    seen = {_identity(it.signature): _seen(it) for it in (*(all_of_case or ()), *selected)}
    case = read_calls(call, root, min(it.since_ms for it in seen.values()))
    if all_of_case is None:
        case.gaps.append(Gap(math.inf, f"the caller may not read all signatures of {root}"))
    own = set(seen)
    for rerun, start_ms in case.reruns.items():
        for entry in _signatures_of(call, rerun) or ():
            if (new := _seen(entry)).time_ms >= start_ms:
                seen.setdefault(_identity(entry.signature), new._replace(lists_calls=False))
    return {key: it for key, it in zip(seen, compare(list(seen.values()), case), strict=True) if key in own}


def _signatures_of(call: Call, run: str) -> list[StoredEntry] | None:
    """Returns the signatures of a run and its descendants; None if they cannot be read."""
    with ignoring(*ABSENT_CODES):
        found, bookmark = read_stored(call, Selection(run_id_of(run)), b"", _WHOLE_EXPORT_PAGE_SIZE)
        while bookmark:
            more, bookmark = read_stored(call, Selection(run_id_of(run)), bookmark, _WHOLE_EXPORT_PAGE_SIZE)
            found += more
        return found
    return None


def _seen(entry: StoredEntry) -> SeenValues:
    """Returns what a signature covers. A doubtful answer covers nothing, which can only make more values unseen."""
    signature, run = entry.signature, entry.signature["run"]
    time_ms = round(datetime.fromisoformat(signature["time"]).timestamp() * 1000)
    answer, shown, signer = signature["answer"] or {}, signature["values"], signature["signer"]
    seen = SeenValues(time_ms, signature["user_task"] or run, signer, None, run=run, opened_ms=entry.opened_ms)
    if shown is None:
        return seen._replace(reason="The values of this form were not recorded, so it covers no call.")
    if signature["is_refused"]:
        return seen._replace(reason="This answer was refused, so it covers no call.")
    if denied := next((name for name, it in answer.items() if it is False and DECISION.fullmatch(name)), None):
        return seen._replace(reason=f"This answer has {denied} = false, so it covers no call.", rejected=shown)
    values = {**shown, ANSWER: answer, SIGNER: signer}
    return seen._replace(values=values, replaced_prefill=signature["replaced_prefill"])


def read_pages(call: Call, selection: Selection) -> Iterator[ExportPage]:
    """Yields all pages, and at least one."""
    page = read_page(call, selection, limit=_WHOLE_EXPORT_PAGE_SIZE)
    yield page
    while page.bookmark:
        page = read_page(call, selection, page.bookmark, _WHOLE_EXPORT_PAGE_SIZE)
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


def _entries(found: FoundSignature, request: ExportSignaturesRequest) -> Iterable[StoredEntry]:
    if found.HasField("form"):
        signature = Signature(found.form, found.history, list(found.changes), found.is_refused)
        task = found.form.task
        opened_ms = task.scheduled_time.ToMilliseconds() if task.HasField("scheduled_time") else None
        return [StoredEntry(_exported(signature, read_json(found.answer)), opened_ms)]
    latest_ms = request.latest_ms if request.HasField("latest_ms") else math.inf
    return map(StoredEntry, _deleted_signatures(found, request.earliest_ms, latest_ms))


def _deleted_signatures(found: FoundSignature, earliest_ms: int, latest_ms: float) -> Iterator[StoredSignature]:
    """Yields what is left of the signatures of a run's earlier generations (06/E-5776)."""
    history, deleted = found.history, found.history.deleted_signatures
    for number, entry in enumerate(deleted.latest):
        signature = entry.signature
        remark = "The run has continued as new, which has deleted this form with its values and its answer."
        is_oldest = number == 0 and deleted.unlisted > 0
        if is_oldest:
            remark += f" Earlier signatures, of which nothing is left: {deleted.unlisted}."
        # The oldest entry stands for the signatures before it, which may be in the period too.
        if earliest_ms <= signature.time_ms and (signature.time_ms <= latest_ms or is_oldest):
            changes = [
                _exported_change(change, signature)
                for change in history.forced_changes
                if change.watch_id in ("", signature.watch_id)
            ]
            yield {
                "run": run_name(found.renewed_run.id),
                "workflow": found.renewed_run.wf_spec_id.name,
                "user_task": None,
                "form": entry.form,
                "group": None,
                "signer": signature.user,
                "actor": signature.actor or None,
                "issuer": signature.account.issuer or None,
                "subject": signature.account.subject or None,
                "time": _time_text(signature.time_ms),
                "started_by": history.starter.name or None,
                "rerun_of": run_name(history.origin.wf_run_id) if history.HasField("origin") else None,
                "notes": None,
                "values": None,
                "answer": None,
                "replaced_prefill": None,
                "is_refused": None,
                "is_changed_after_signature": any(change["is_after_signature"] for change in changes) or None,
                "changes": changes,
                "remark": remark,
                "unchecked": UNCHECKED,
                "is_by_deputy": signature.HasField("absent_account"),
            }


def _exported(found: Signature, answer: dict[str, object]) -> StoredSignature:
    form, history = found.form, found.history
    task, signature = form.task, form.signature
    run = run_name(task.id.wf_run_id)
    values = {shown.name: _json(shown.value) for shown in form.title_values}
    masked = ", ".join(form.confidential_values)
    changes = [_exported_change(change, signature) for change in found.changes]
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
        "answer": answer,
        "replaced_prefill": read_json(form.replaced_prefill or "{}"),
        "is_refused": found.is_refused,
        # Nothing watches the values of a refused answer, because it signs nothing.
        "is_changed_after_signature": found.is_changed()
        or (None if found.is_refused and signature.watch_id else False),
        "changes": changes,
        "remark": f"The form showed its signer these masked values in full: {masked}." if masked else None,
        "unchecked": UNCHECKED,
        "is_by_deputy": signature.HasField("absent_account"),
    }


def _exported_change(change: ForcedChange, signature: FormSignature) -> ExportedChange:
    return {
        "kind": kind_name(change),
        "time": _time_text(change.time_ms),
        "by": None if change.is_deployment else change.source or change.principal or None,
        "run": run_name(change.wf_run_id),
        "name": change.name,
        "before": _json(change.before),
        "value": _json(change.value),
        "is_after_signature": precedes(signature, change),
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
    answers = Answers(form)
    texts = {}
    for name, content in sorted(answers.contents(form.task.results).items()):
        shown = reported_field(name, content, answers.schema, lambda it: f"a file of {fingerprint(it)['size']:,} bytes")
        texts[name] = shown if isinstance(shown, str) else write_json(shown)
    return texts


def _json(value: VariableValue) -> object:
    return finite(to_exact_json(value))


def _time_text(time_ms: int) -> str:
    moment = from_milliseconds(time_ms).ToDatetime(tzinfo=UTC)
    return moment.isoformat(timespec="milliseconds")
