"""Offers a file of a user task for download: one in its answer, or one that it shows (06/E-5741, E-6502)."""

from __future__ import annotations

import re
from urllib.parse import quote

from littlehorse._connection.admin.admin_pb2 import InboxTask
from littlehorse._connection.admin.signed_forms_pb2 import InboxTaskOptions
from littlehorse._connection.rpc_table import RPC
from littlehorse._web.dashboard.forms.files import FormFile, files_in
from littlehorse._web.dashboard.forms.signatures import shown_rows
from littlehorse._web.dashboard.forms.sources import answer_form
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError, Response
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.client.catalog.file_names import safe_file_name
from littlehorse.model import UserTaskRunId

_NAME_LENGTH_MAX = 100
_ASCII_WORD = re.compile(r"[A-Za-z0-9]+")


def download_form_file(client: ServerClient, query: Query) -> Response:
    """Returns a file of the `task` of a `run`, to whoever may open that task.

    That is the answer's file at the path `field`, or the shown file whose SHA-256 is `shown`.
    """
    id = UserTaskRunId(wf_run_id=query.run_id("run"), user_task_guid=query.required_text("task"))
    if sha256 := query.text("shown"):
        file = _shown_file(client, id, sha256)
    else:
        file = _answered_file(client, id, query.required_text("field"))
    return file_response(file, id.wf_run_id.id)


def file_response(file: FormFile, run: str) -> Response:
    """Returns a file in such a way that a browser saves it, and never shows or executes it."""
    headers = {
        "Content-Disposition": content_disposition(file, run),
        "Content-Security-Policy": "default-src 'none'; frame-ancestors 'none'; sandbox allow-downloads",
    }
    return Response(200, "application/octet-stream", file.data, headers)


def _answered_file(client: ServerClient, id: UserTaskRunId, path: str) -> FormFile:
    found: InboxTask = client.call_admin(RPC.GetInboxTask, id)
    form, field = answer_form(found), path.partition("/")[0]
    is_saved = field in form.fields and field in found.task.results
    files = files_in(form.fields[field], field, form.content_of(field, found.task.results[field])) if is_saved else ()
    file = next((file for file in files if file.path == path), None)
    if file is None:
        raise RequestError(404, "not found", f"The task has no file in the field {path[:100]!r}.")
    return file


def _shown_file(client: ServerClient, id: UserTaskRunId, sha256: str) -> FormFile:
    request = UserTaskRunId.FromString(id.SerializeToString() + InboxTaskOptions(shown_file=sha256).SerializeToString())
    found: InboxTask = client.call_admin(RPC.GetInboxTask, request)
    for row in shown_rows(found) if found.HasField("shown_file") else ():
        if row.file is not None and row.file["sha256"] == sha256:
            return FormFile(row.path, found.shown_file, row.file["name"])
    raise RequestError(404, "not found", "The task shows no such file.")


def content_disposition(file: FormFile, run: str) -> str:
    """Returns the header with the name of a download (RFC 6266). A file without a name is named after its field."""
    stem, extension = safe_file_name(file.name, file.data)
    ascii_stem = "-".join(_ASCII_WORD.findall(stem or f"{file.path} {run}"))[:_NAME_LENGTH_MAX] or "file"
    header = f'attachment; filename="{ascii_stem}.{extension}"'
    return f"{header}; filename*=UTF-8''{quote(stem, safe='')}.{extension}" if stem else header
