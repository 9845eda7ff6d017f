"""A value that the source does not connect with a secret is searched for it, or else masked (03/E-1136)."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from littlehorse.durable.activation.masks import Masks
from littlehorse.model import VariableValue

SECRET = "visa-4111-1111-1111"
WITHOUT_JSON = object()


@pytest.fixture
def masks() -> Masks:
    """Those of a run with a masked `card`, from which neither the variable `other` nor a line derives."""
    flows = {"variables": {"other": []}, "lines": {"shop.py:1": []}}
    program: Any = SimpleNamespace(
        bundle=SimpleNamespace(lines={"flows": flows}, code_digest="digest"),
        facts={"masked": ["card"], "variables": {"card": "card"}},
        secret_texts=[],
    )
    program.encrypted_columns = set()
    found = Masks(program, {})
    found.on_variable("card", SECRET)
    return found


def test_a_value_that_cannot_be_searched_is_masked(masks: Masks) -> None:
    assert not masks.hides_text(["shop.py:1"], "public")
    assert masks.hides_text(["shop.py:1"], WITHOUT_JSON)  # type: ignore[arg-type]


@pytest.mark.parametrize("text", ["public", f"paid with {SECRET}"])
@pytest.mark.parametrize("kind", ["str", "bytes", "array", "struct"])
def test_a_variable_without_json_is_searched_as_it_is_shown(masks: Masks, kind: str, text: str) -> None:
    contents: dict[str, Any] = {
        "str": text,
        "bytes": text.encode(),
        "array": {"items": [{"str": text}]},
        "struct": {"struct": {"fields": {"note": {"value": {"str": text}}}}},
    }
    shown = VariableValue(**{kind: contents[kind]}).SerializeToString()
    assert masks.shown_variable("other", WITHOUT_JSON, shown)[1] == (SECRET in text)
