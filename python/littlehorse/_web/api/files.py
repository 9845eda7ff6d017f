"""Takes uploads, and serves the files of runs and user tasks (11/E-9411, E-9413)."""

from __future__ import annotations

import asyncio

from starlette.responses import Response

from littlehorse._runs.files import FoundFile, fetch_form_file, fetch_run_files
from littlehorse._values.converter.json_schema import Schema
from littlehorse._web.api import response_schemas as schemas
from littlehorse._web.api.operation import Call, Operation
from littlehorse._web.api.responses import Problem, json_response
from littlehorse._web.request_checks import BINARY
from littlehorse._web.transfers import file_response, store_body
from littlehorse.client.errors import as_client_errors
from littlehorse.model import UserTaskRunId, WfRunId

_DEFAULT_NAME = "file"


async def _upload(call: Call) -> Response:
    # Pages of other sites cannot send this type, and the envelope of a multipart body must not become content.
    if call.media_type != BINARY:
        raise Problem(415, f"Send the file itself as the body, with the header Content-Type: {BINARY}")
    with as_client_errors(call.connection.address):
        content = await store_body(call.request, call.connection.blobs())
    return json_response({"name": call.query.get("name", _DEFAULT_NAME), "content": content}, 201)


async def _run_file(call: Call) -> Response:
    id, sha256 = await call.run_id(), call.path["sha256"]
    file = await call.connection.fetch_with(
        lambda rpc: next((it for it in fetch_run_files(rpc, id) if it.sha256 == sha256), None)
    )
    return await _download(call, id, file)


async def _form_file(call: Call) -> Response:
    id = UserTaskRunId(wf_run_id=await call.run_id(), user_task_guid=call.path["task"])
    file = await call.connection.fetch_with(lambda rpc: fetch_form_file(rpc, id, call.path["sha256"]))
    return await _download(call, id.wf_run_id, file)


async def _download(call: Call, run: WfRunId, file: FoundFile | None) -> Response:
    if file is None:
        raise Problem(404, "None of the values that you may read there has a file with this SHA-256")
    with as_client_errors(call.connection.address):
        return await asyncio.to_thread(file_response, file, run.id, call.connection.blobs(), call.request.headers)


_FILE = schemas.object_of(
    {"name": schemas.TEXT, "content": schemas.described(schemas.TEXT, "`lhblob:SHA256:SIZE:KEY`. Keep it secret")}
)
_CONTENT: dict[int, tuple[str, Schema | None]] = {
    200: ("The content", None),
    206: ("The part that the header `Range` asks for", None),
}

OPERATIONS = [
    Operation(
        "POST",
        "/files",
        "upload_file",
        "Upload a file of up to 1 GiB, which is deleted unless a run takes it within a day",
        _upload,
        {201: ("The value for a `File` in a start, an event or an answer", _FILE)},
        query={"name": {**schemas.NAME, "default": _DEFAULT_NAME, "description": "Such as scan.pdf"}},
        takes_stream=True,
    ),
    Operation(
        "GET",
        "/runs/{run}/files/{sha256}",
        "download_run_file",
        "Download a file in the variables, result, steps or events of a run",
        _run_file,
        _CONTENT,
        media_type=BINARY,
    ),
    Operation(
        "GET",
        "/user-tasks/{run}/{task}/files/{sha256}",
        "download_user_task_file",
        "Download a file that a user task shows, or one of its answers",
        _form_file,
        _CONTENT,
        media_type=BINARY,
    ),
]
