"""Offers the file in a `bytes` field of a user task for download (06/E-5741)."""

from __future__ import annotations

import re

from littlehorse.connection.admin.admin_pb2 import InboxTask
from littlehorse.model import UserTaskRunId
from littlehorse.web.dashboard.forms.files import file_kind, files_in
from littlehorse.web.dashboard.forms.sources import answer_form
from littlehorse.web.dashboard.query import Query
from littlehorse.web.dashboard.response import RequestError, Response
from littlehorse.web.dashboard.server_client import ServerClient

_NAME_LENGTH_MAX = 100
_NAME_PART = re.compile(r"[A-Za-z0-9]+")


def download_form_file(client: ServerClient, query: Query) -> Response:
    """Returns the file at the path `field` of the `task` of a `run`, to whoever may open that task."""
    id = UserTaskRunId(wf_run_id=query.run_id("run"), user_task_guid=query.required_text("task"))
    path = query.required_text("field")
    found: InboxTask = client.call_admin("GetInboxTask", id)
    form, field = answer_form(found), path.partition("/")[0]
    is_saved = field in form.fields and field in found.task.results
    files = files_in(form.fields[field], field, form.content_of(field, found.task.results[field])) if is_saved else ()
    data = dict(files).get(path)
    if data is None:
        raise RequestError(404, "not found", f"The task has no file in the field {path[:100]!r}.")
    name = "-".join(_NAME_PART.findall(f"{path} {id.wf_run_id.id}"))[:_NAME_LENGTH_MAX] or "file"
    headers = {
        "Content-Disposition": f'attachment; filename="{name}.{file_kind(data).extension}"',
        "Content-Security-Policy": "default-src 'none'; frame-ancestors 'none'; sandbox allow-downloads",
    }
    return Response(200, "application/octet-stream", data, headers)
