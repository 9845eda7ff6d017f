"""Offers a file of a user task for download: one in its answer, or one that it shows (06/E-5741, E-6502)."""

from __future__ import annotations

from typing import NamedTuple

from littlehorse._connection.admin.admin_pb2 import InboxTask
from littlehorse._connection.admin.signed_forms_pb2 import InboxTaskOptions
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.files import FoundFile, shown_content
from littlehorse._web.dashboard.forms.files import files_in
from littlehorse._web.dashboard.forms.signatures import shown_rows
from littlehorse._web.dashboard.forms.sources import answer_form
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import UserTaskRunId


class OfferedFile(NamedTuple):
    """A file with the id of its run, which names a download if the file has no name."""

    file: FoundFile
    run: str


def download_form_file(client: ServerClient, query: Query) -> OfferedFile:
    """Returns a file of the `task` of a `run`, to whoever may open that task.

    That is the answer's file at the path `field`, or the shown file whose SHA-256 is `shown`.
    """
    id = UserTaskRunId(wf_run_id=query.run_id("run"), user_task_guid=query.required_text("task"))
    if sha256 := query.text("shown"):
        file = _shown_file(client, id, sha256)
    else:
        file = _answered_file(client, id, query.required_text("field"))
    return OfferedFile(file, id.wf_run_id.id)


def _answered_file(client: ServerClient, id: UserTaskRunId, path: str) -> FoundFile:
    found: InboxTask = client.call_admin(RPC.GetInboxTask, id)
    form, field = answer_form(found), path.partition("/")[0]
    is_saved = field in form.fields and field in found.task.results
    files = files_in(form.fields[field], field, form.content_of(field, found.task.results[field])) if is_saved else ()
    file = next((file for file in files if file.path == path), None)
    if file is None:
        raise RequestError(404, "not found", f"The task has no file in the field {path[:100]!r}.")
    return file


def _shown_file(client: ServerClient, id: UserTaskRunId, sha256: str) -> FoundFile:
    request = UserTaskRunId.FromString(id.SerializeToString() + InboxTaskOptions(shown_file=sha256).SerializeToString())
    found: InboxTask = client.call_admin(RPC.GetInboxTask, request)
    for row in shown_rows(found) if found.HasField("shown_file") else ():
        if row.file is not None and row.file["sha256"] == sha256:
            return FoundFile(row.path, shown_content(found.shown_file, sha256), row.file["name"])
    raise RequestError(404, "not found", "The task shows no such file.")
