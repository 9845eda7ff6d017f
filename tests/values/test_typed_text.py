"""The command line and forms read typed text by one rule."""

import json
import random
from typing import Any

import pytest
from pydantic import TypeAdapter

from littlehorse._values.readers.schema_values import typed_content
from littlehorse._values.readers.variables import read_value
from littlehorse.model import TypeDefinition
from littlehorse.utils import extract_value


@pytest.mark.parametrize(
    ("annotation", "text", "expected"),
    [
        *((str | int, text, text) for text in ("1.10", "8834e10", "007", "1.5", "true", "-0", "[a]", "null")),
        *((Any, text, text) for text in ("1.10", "8834e10", "007", "-0", "1" * 20, "Ann")),
        *((Any, json.dumps(content), content) for content in (42, 1.5, True, None, "42", [1], {"a": 1})),
        (str | int, "1" * 20, "1" * 20),
        (str | int, "42", 42),
        (str | int, '"42"', "42"),
        (str | float, "1.5", 1.5),
        (str | float, "1.10", "1.10"),
        (str | bool, "true", True),
        (str | list[int], "[1]", [1]),
        (int | float, "1.10", 1.1),
    ],
)
def test_typed_text_is_converted_only_if_nothing_is_lost(annotation: object, text: str, expected: object) -> None:
    """03/E-7602."""
    schema = TypeAdapter(annotation).json_schema()
    content = typed_content(text, schema, schema)
    assert (content, isinstance(content, str)) == (expected, isinstance(expected, str))


def test_any_typed_text_can_be_written_back() -> None:
    """03/E-7602: with a schema that allows any value, and without a declared type."""
    draw = random.Random(0)
    for text in ("".join(draw.choices("0019.e-+_", k=draw.randint(1, 6))) for _ in range(2000)):
        content = typed_content(text, {}, {})
        assert str(float(content) if isinstance(content, float) else content) == text
        assert extract_value(read_value(text, TypeDefinition())) == content
