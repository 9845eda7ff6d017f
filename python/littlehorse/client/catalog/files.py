"""Finds the places of files in schemas, and limits the size of those that stand in their values (06/E-5744)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from littlehorse._connection.admin.admin_pb2 import InboxTask
from littlehorse._values.converter.json_schema import BASE64, STREAMED, Schema
from littlehorse._values.files.name import blob_named
from littlehorse._values.readers.schema_values import members_of, parts_at
from littlehorse.client.catalog.answers import Answers
from littlehorse.client.errors import InvalidRequest
from littlehorse.model import VariableValue

FILES_BYTES_MAX = 2 << 20
"""Maximum total size of the inline files of a form. In base64 they must fit into one value, which has at most 3 MiB."""
FILES_TOO_LARGE = (
    f"Files that are sent inside their values can have {FILES_BYTES_MAX >> 20} MiB together. "
    "A field that the workflow declares as a File takes an upload of up to 1 GiB"
)


class FilePlace(NamedTuple):
    """What a place in a value takes: `bytes` or a record with a name, and one or several of them."""

    has_name: bool
    is_streamed: bool
    """Whether the content may be the name of a blob."""
    is_list: bool = False


def file_place(root: Schema, names: Iterable[str]) -> FilePlace | None:
    """Describes the place to which these fields lead; None if it takes no file."""
    schemas = [root]
    for name in names:
        schemas = _parts(schemas, name, root)
    if place := _single_place(schemas, root):
        return place
    place = _single_place(_parts(schemas, 0, root), root)
    return place and place._replace(is_list=True)


def _single_place(schemas: list[Schema], root: Schema) -> FilePlace | None:
    members = _members(schemas, root)
    records = (member.get("properties", {}) for member in members)
    contents = [fields["content"] for fields in records if fields.keys() == {"name", "content"}]
    if files := list(filter(_is_file, _members(contents, root))):
        return FilePlace(has_name=True, is_streamed=any(it.get(STREAMED) for it in files))
    return FilePlace(has_name=False, is_streamed=False) if any(map(_is_file, members)) else None


def inline_sizes(form: Answers, results: Mapping[str, VariableValue]) -> dict[str, int]:
    """Returns the bytes of the files in each result, apart from uploaded ones."""
    contents = form.contents(results)
    return {name: sum(_file_sizes(it, parts_at(form.schema, name), form.schema)) for name, it in contents.items()}


def check_files(found: InboxTask, answers: Mapping[str, VariableValue]) -> None:
    """Raises InvalidRequest if the answers add a file, and the files of the form are then too large."""
    results = {**found.task.results, **answers}
    if sum(value.ByteSize() for value in results.values()) <= FILES_BYTES_MAX:
        return
    sizes = inline_sizes(Answers(found), results)
    has_new_file = any(sizes[name] and value != found.task.results.get(name) for name, value in answers.items())
    if has_new_file and sum(sizes.values()) > FILES_BYTES_MAX:
        raise InvalidRequest(FILES_TOO_LARGE)


def _file_sizes(content: object, schemas: list[Schema], root: Schema) -> Iterator[int]:
    members = _members(schemas, root)
    if isinstance(content, str) and any(map(_is_file, members)):
        yield 0 if blob_named(content) else len(content.rstrip("=")) * 3 // 4
    elif isinstance(content, dict | list):
        for name, inner in content.items() if isinstance(content, dict) else enumerate(content):
            yield from _file_sizes(inner, _parts(members, name, root), root)


def _parts(schemas: list[Schema], name: str | int, root: Schema) -> list[Schema]:
    return [part for member in _members(schemas, root) for part in parts_at(member, name)]


def _members(schemas: list[Schema], root: Schema) -> list[Schema]:
    return [member for schema in schemas for member in members_of(schema, root)]


def _is_file(schema: Schema) -> bool:
    return schema.get("format") == "byte" or BASE64.items() <= schema.items()
