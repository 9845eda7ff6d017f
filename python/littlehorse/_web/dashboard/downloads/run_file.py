"""Offers the files in the variables of a run for download (06/E-6502)."""

from __future__ import annotations

import base64
import hashlib
import json
from collections.abc import Iterator

from littlehorse._runs.display.named_files import is_file_content
from littlehorse._text.json_numbers import read_stored_json
from littlehorse._web.dashboard.downloads.form_file import file_response
from littlehorse._web.dashboard.forms.files import FormFile, describe_file
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError, Response
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import VariableValue

# Shorter bytes are more likely a key or a hash than a file.
_BYTES_MIN = 75


def download_run_file(client: ServerClient, query: Query) -> Response:
    """Returns the file with this `sha256` in the variables of the run `id`, to whoever may read them."""
    id, sha256 = query.run_id(), query.required_text("sha256")
    for variable in client.variables(id):
        for file in _files_in(variable.id.name, variable.value):
            if hashlib.sha256(file.data).hexdigest() == sha256 and file.name == query.text("name"):
                return file_response(file, id.id)
    raise RequestError(404, "not found", "The variables of the run have no such file.")


def file_links(variable: str, value: VariableValue) -> list[dict[str, str]]:
    """Returns what a page needs to offer the files of a variable."""
    return [
        {"name": it.name, "text": it.name or describe_file(it.data), "sha256": hashlib.sha256(it.data).hexdigest()}
        for it in _files_in(variable, value)
    ]


def _files_in(variable: str, value: VariableValue) -> list[FormFile]:
    if len(value.bytes) >= _BYTES_MIN:
        return [FormFile(variable, value.bytes)]
    text = value.json_obj or value.json_arr
    try:
        return list(_named_files(variable, read_stored_json(text))) if '"content"' in text else []
    except json.JSONDecodeError, RecursionError:  # the server does not validate JSON
        return []


def _named_files(variable: str, data: object) -> Iterator[FormFile]:
    match data:
        case {"name": str(name), "content": str(content), **others} if not others and is_file_content(content):
            yield FormFile(variable, base64.urlsafe_b64decode(content), name)
        case dict():
            yield from _named_files(variable, list(data.values()))
        case list():
            for item in data:
                yield from _named_files(variable, item)
