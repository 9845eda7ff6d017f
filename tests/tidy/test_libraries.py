"""Only `_integrations/` names a library in its code. Comments may give one as an example."""

import ast
import re
from collections.abc import Iterator

import pytest

from littlehorse._values.libraries import LIBRARIES
from tests.tidy.source import relative, text, tracked

FOLDER = "python/littlehorse/"
NAMES = {*LIBRARIES, "sqlmodel", "sa"} - {"pydantic", "pydantic_core"}
# These count only in an import, or in a text that begins with their package.
ORDINARY_WORDS = {"backoff", "requests"}
# The parts that pass values and execute users' functions. Others use libraries themselves, or are packages for them.
CORE = (
    "client/",
    "_definitions/",
    "durable/",
    "_runs/",
    "_text/",
    "_values/",
    "worker/",
    "workflow/",
    "outbox/writer.py",
)
FROZEN = (
    "_values/libraries.py",  # the table of libraries
    # Stored versions have this code, or import its names.
    "durable/library/",
    "durable/format/host.py",
    "durable/policies.py",
    # These choose that code, and their answers are in digests.
    "durable/analysis/origins.py",
    "durable/compiler/freezing/decorator_uses.py",
    "durable/compiler/freezing/decorators.py",
)


def libraries_in(source: str) -> Iterator[str]:
    """Yields the libraries in imports, identifiers, and texts without spaces."""
    for node in ast.walk(ast.parse(source)):
        for field, value in ast.iter_fields(node):
            if not isinstance(value, str) or " " in value:
                continue
            yield from (NAMES - ORDINARY_WORDS).intersection(re.split("[^a-z0-9]", value.lower()))
            if field == "module" or "." in value:
                yield from ORDINARY_WORDS.intersection(value.split(".")[:1])
        if isinstance(node, ast.Import):
            yield from ORDINARY_WORDS.intersection(alias.name for alias in node.names)


def test_the_core_names_no_library() -> None:
    paths = {relative(path).removeprefix(FOLDER): path for path in tracked(".py")}
    checked = [name for name in paths if name.startswith(CORE) and not name.startswith(FROZEN)]
    assert "_values/notes/records.py" in checked
    assert {name: found for name in checked if (found := set(libraries_in(text(paths[name]))))} == {}


@pytest.mark.parametrize("source", ["import requests", "'django.db' in modules", "row._sa_state", "is_stripe = 1"])
def test_a_library_is_found(source: str) -> None:
    assert list(libraries_in(source))


def test_only_one_module_of_values_reads_the_fields_of_a_class() -> None:
    tables = re.compile(
        r"model_fields\b|_pydantic_fields__|_attrs_attrs__|_field_defaults|_required_keys__|dataclasses\.fields\("
    )
    paths = [path for path in tracked(".py") if relative(path).startswith((f"{FOLDER}_values/", f"{FOLDER}worker/"))]
    assert [relative(path) for path in paths if tables.search(text(path))] == [f"{FOLDER}_values/classes.py"]
