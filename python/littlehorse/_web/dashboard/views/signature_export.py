"""The page "Signatures": the first signatures of a period, beside the links to its export."""

from __future__ import annotations

from datetime import datetime
from typing import TypedDict

from littlehorse._web.dashboard.downloads.signatures import selection_of
from littlehorse._web.dashboard.forms.signatures import rows_of
from littlehorse._web.dashboard.json_view import LIST_TEXT_MAX, truncate
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.client.catalog.signature_export import ExportedSignature, read_page

ROWS_MAX = 50


class SignatureRow(TypedDict):
    """A signature in a table. `values` and `answer` are short texts."""

    time: int
    signer: str
    form: str
    run: str
    rerunOf: str
    values: str
    answer: str
    isRefused: bool
    isChanged: bool
    changedBefore: list[str]
    """The values that operators had changed before this signature. Its form may have shown the old ones."""
    deployedAfter: list[str]
    """The workflows that have run on another version after this signature, without a migration."""
    laterCalls: str
    """Says which seen value each later argument equals, and which ones no call has got."""


def view(client: ServerClient, query: Query) -> dict[str, object]:
    """Returns the first signatures of the run `id`, or from the day `from` to the day `to`."""
    page = read_page(client.call, selection_of(query), limit=ROWS_MAX)
    return {"rows": [_row(signature) for signature in page.signatures], "hasMore": bool(page.bookmark)}


def _row(signature: ExportedSignature) -> SignatureRow:
    signer, actor = signature["signer"], signature["actor"]
    values = [row for name, content in (signature["values"] or {}).items() for row in rows_of(name, content)]
    answer = [row for name, content in (signature["answer"] or {}).items() for row in rows_of(name, content)]
    by_operators = (change for change in signature["changes"] if change["kind"] != "deployment")
    earlier = (change["name"] for change in by_operators if not change["is_after_signature"])
    later = (change for change in signature["changes"] if change["is_after_signature"])
    deployed = (change["name"] for change in later if change["kind"] == "deployment")
    return SignatureRow(
        time=round(datetime.fromisoformat(signature["time"]).timestamp() * 1000),
        signer=f"{actor} on behalf of {signer}" if actor else signer,
        form=signature["form"],
        run=signature["run"],
        rerunOf=signature["rerun_of"] or "",
        values=truncate(" · ".join(row.text for row in values), LIST_TEXT_MAX),
        answer=truncate(" · ".join(f"{row.path}: {row.text}" for row in answer if row.text), LIST_TEXT_MAX),
        isRefused=bool(signature["is_refused"]),
        isChanged=bool(signature["is_changed_after_signature"]),
        changedBefore=list(dict.fromkeys(earlier)),
        deployedAfter=list(dict.fromkeys(deployed)),
        laterCalls=signature["later_calls_summary"],
    )
