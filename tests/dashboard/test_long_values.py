"""Long values are folded, can be searched, and are copied as a whole."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

from tests.support.driver import Client


def test_long_json_is_folded_and_searched(open_page: Callable[..., Any], shop: Client) -> None:
    """A search opens what it finds. Copies have all digits of a number."""
    orders = [
        {"number": 1234567890123456789 + index, "items": ["tea", {"kind": f"needle-{index}"}]} for index in range(50)
    ]
    name = shop.deploy("archive", lambda thread: thread.declare_json_obj("content") and None)
    run = shop.run(name, content={"customer": "ada", "orders": orders})
    page = open_page(f"run?id={run.id.id}", permissions=["clipboard-read", "clipboard-write"])
    value = page.get_by_role("group", name="JSON").first
    value.get_by_text("50 entries").wait_for()
    assert value.get_by_text("needle-7", exact=False).count() == 0
    page.get_by_role("searchbox", name="Find in this value").first.fill("needle-7")
    value.locator("mark", has_text="needle-7").wait_for()
    page.get_by_role("button", name="Copy", exact=True).first.click()
    page.get_by_role("button", name="Copied").wait_for()
    copied = json.loads(page.evaluate("navigator.clipboard.readText()"))
    assert copied == {"customer": "ada", "orders": orders}
