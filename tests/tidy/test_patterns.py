"""Regular expressions need linear time: while one runs, no other thread of the interpreter does."""

from __future__ import annotations

import re

import pytest

from tests.tidy.patterns import slow_text, uses


@pytest.mark.parametrize(("pattern", "is_scanning"), [(r"id=[^;\0]*1[^;\0]*;", False), (r" \([^)]*\)", True)])
def test_quadratic_expressions_are_found(pattern: str, is_scanning: bool) -> None:
    """Neighbours that match the same characters, and a search that reads to the end from each start."""
    assert slow_text(re.compile(pattern), is_scanning)


def test_every_expression_needs_linear_time() -> None:
    """A possessive repetition (`*+`), a bounded one or a lookbehind before the first character usually corrects one."""
    found = list(uses())
    assert len(found) > 50
    slow = [
        f"{use.file}: {use.pattern.pattern} for {text}"
        for use in found
        if (text := slow_text(use.pattern, use.is_scanning))
    ]
    assert not slow, "\n".join(slow)
