"""The command line and forms read typed text by one rule."""

import pytest
from pydantic import TypeAdapter

from littlehorse._values.readers.schema_values import typed_content


@pytest.mark.parametrize(
    ("annotation", "text", "expected"),
    [
        *((str | int, text, text) for text in ("1.10", "8834e10", "007", "1.5", "true", "-0", "[a]", "null")),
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
