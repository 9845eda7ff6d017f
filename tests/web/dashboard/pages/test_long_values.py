"""Long values are folded, can be searched, and are copied as a whole."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

from littlehorse._cli.input.values import read_value
from littlehorse._web.dashboard.json_view import value_text
from littlehorse.model import Array, TypeDefinition, VariableType, VariableValue
from tests.support.driver import Client


def test_long_json_is_folded_and_searched(open_page: Callable[..., Any], shop: Client) -> None:
    """A search opens what it finds. Copies have all digits of a number."""
    orders = [
        {"number": 1234567890123456789 + index, "items": ["tea", {"kind": f"needle-{index}"}]} for index in range(50)
    ]
    name = shop.deploy("archive", lambda thread: thread.declare_json_obj("content") and None)
    run = shop.run(name, content={"customer": "ada", "orders": orders})
    page = open_page(f"run?id={run.id.id}", permissions=["clipboard-read", "clipboard-write"])
    page.get_by_role("heading", name="Input", exact=True).wait_for()  # it loads later, and has the first of the values
    value = page.get_by_role("group", name="JSON").first
    value.get_by_text("50 entries").wait_for()
    assert value.get_by_text("needle-7", exact=False).count() == 0
    page.get_by_role("searchbox", name="Find in this value").first.fill("needle-7")
    value.locator("mark", has_text="needle-7").wait_for()
    page.get_by_role("button", name="Copy", exact=True).first.click()
    page.get_by_role("button", name="Copied").wait_for()
    copied = json.loads(page.evaluate("navigator.clipboard.readText()"))
    assert copied == {"customer": "ada", "orders": orders}


def test_records_in_a_list_are_shown_as_json_and_can_be_entered_again() -> None:
    """One stays a string if a parser would round its number or drop a repeated name."""
    texts = ['{"what": "tea", "tins": [1, 2.5]}', '{"amount": 0.12345678901234567890123}', '{"a": 1, "a": 2}']
    values = [VariableValue(json_obj=text) for text in texts]
    plain, *others = json.loads(value_text(VariableValue(array=Array(items=values))))
    assert plain == {"what": "tea", "tins": [1, 2.5]}
    assert [" ".join(it.split()) for it in others] == ['{ "amount": 0.12345678901234567890123 }', '{ "a": 1, "a": 2 }']
    declared = TypeDefinition()
    declared.inline_array_def.array_type.primitive_type = VariableType.JSON_OBJ
    first, second = read_value(value_text(VariableValue(array=Array(items=values[:2]))), declared).array.items
    assert json.loads(first.json_obj) == plain
    assert "0.12345678901234567890123" in second.json_obj
