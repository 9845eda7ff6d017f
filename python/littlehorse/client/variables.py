"""Keeps the description of a large variable from passing for its value (03/E-1138)."""

from __future__ import annotations

from littlehorse._text.described_values import IN_PIECES, TOO_LARGE, WITHHELD, is_description
from littlehorse.client.errors import Conflict
from littlehorse.model import VariableValue


def require_shown(value: VariableValue, name: str, run_id: str) -> None:
    """Raises Conflict if a Variable has a description in place of its value."""
    if is_description(value.str, WITHHELD) or is_description(value.str, IN_PIECES):
        raise Conflict(f"Variable {name} of run {run_id} is large and changing, so it is {WITHHELD}")
    if is_description(value.str, TOO_LARGE):
        raise Conflict(f"Variable {name} of run {run_id} is {TOO_LARGE}")
