"""Limits the size of the files in the answers to a form (06/E-5744). A file is a `bytes` value, in JSON as base64."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from littlehorse._connection.admin.admin_pb2 import InboxTask
from littlehorse._values.converter.json_schema import Schema
from littlehorse._values.readers.schema_values import members_of, parts_at
from littlehorse.client.catalog.answers import Answers
from littlehorse.client.errors import InvalidRequest
from littlehorse.model import VariableValue

FILES_BYTES_MAX = 2 << 20
"""Maximum total size of the files of a form. In base64 they must fit into one value, which has at most 3 MiB."""
FILES_TOO_LARGE = f"The files of a form can have {FILES_BYTES_MAX >> 20} MiB together"


def takes_file(form: Answers, name: str) -> bool:
    """Returns whether the form has this field, and a file is one of its values."""
    return any(map(_is_file, _members(parts_at(form.schema, name), form.schema)))


def takes_named_file(form: Answers, name: str) -> bool:
    """Returns whether the form has this field, and a `File` is one of its values."""
    records = (member.get("properties", {}) for member in _members(parts_at(form.schema, name), form.schema))
    contents = [fields["content"] for fields in records if fields.keys() == {"name", "content"}]
    return any(map(_is_file, _members(contents, form.schema)))


def check_files(found: InboxTask, answers: Mapping[str, VariableValue]) -> None:
    """Raises InvalidRequest if the answers add a file, and the files of the form are then too large."""
    results = {**found.task.results, **answers}
    if sum(value.ByteSize() for value in results.values()) <= FILES_BYTES_MAX:
        return
    form = Answers(found)
    contents = form.contents(results)
    sizes = {name: sum(_file_sizes(it, parts_at(form.schema, name), form.schema)) for name, it in contents.items()}
    has_new_file = any(sizes[name] and value != found.task.results.get(name) for name, value in answers.items())
    if has_new_file and sum(sizes.values()) > FILES_BYTES_MAX:
        raise InvalidRequest(FILES_TOO_LARGE)


def _file_sizes(content: object, schemas: list[Schema], root: Schema) -> Iterator[int]:
    members = _members(schemas, root)
    if isinstance(content, str) and any(map(_is_file, members)):
        yield len(content.rstrip("=")) * 3 // 4
    elif isinstance(content, dict | list):
        for name, inner in content.items() if isinstance(content, dict) else enumerate(content):
            yield from _file_sizes(inner, [part for member in members for part in parts_at(member, name)], root)


def _members(schemas: list[Schema], root: Schema) -> list[Schema]:
    return [member for schema in schemas for member in members_of(schema, root)]


def _is_file(schema: Schema) -> bool:
    return schema.get("format") == "byte"
