"""Generates the pages of the reference from the declarations that the product itself uses."""

from __future__ import annotations

from tools.manual.reference import commands, contract, routes, sdk
from tools.manual.reference.page import Page


def generate() -> dict[str, list[Page]]:
    """Returns the pages by their sections."""
    return {"Python SDK": sdk.pages(), "Commands": commands.pages(), "APIs": [routes.page(), contract.page()]}
