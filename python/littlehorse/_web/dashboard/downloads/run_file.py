"""Offers the files of a run for download (06/E-6502)."""

from __future__ import annotations

from littlehorse._runs.files import fetch_run_files, files_in_value
from littlehorse._web.dashboard.downloads.form_file import OfferedFile
from littlehorse._web.dashboard.forms.files import describe_file
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import VariableValue


def download_run_file(client: ServerClient, query: Query) -> OfferedFile:
    """Returns the file with this `sha256` and `name` in the values of the run `id`, to whoever may read them."""
    id, sha256 = query.run_id(), query.required_text("sha256")
    for file in fetch_run_files(client.call, id):
        if file.name == query.text("name") and file.sha256 == sha256:
            return OfferedFile(file, id.id)
    raise RequestError(404, "not found", "The run has no such file.")


def file_links(variable: str, value: VariableValue) -> list[dict[str, str]]:
    """Returns what a page needs to offer the files of a variable."""
    return [
        {"name": it.name, "text": it.name or describe_file(it.content), "sha256": it.sha256}
        for it in files_in_value(variable, value)
    ]
