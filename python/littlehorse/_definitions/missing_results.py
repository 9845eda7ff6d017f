"""Declares what a failure records about the result of a skipped step that its run has needed (03/E-7505)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal, NamedTuple

from littlehorse._definitions.spec_extensions import SKIPPED_RESULT

Remedy = Literal["retry", "correction", "rerun"]


class MissingResult(NamedTuple):
    """The result of a skipped step, and what gives it to the run."""

    remedy: Remedy
    variable: str
    """The variable that the step would have assigned; empty if there is none."""


def missing_result_in(fields: Mapping[str, object]) -> MissingResult | None:
    """Returns what the fields of a failure say about a skipped step; None if the failure has another cause."""
    match fields.get(SKIPPED_RESULT):
        case {"remedy": "retry" | "correction" | "rerun" as remedy, "variable": str(variable)}:
            return MissingResult(remedy, variable)
    return None
