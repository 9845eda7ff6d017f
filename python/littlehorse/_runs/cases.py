"""Puts forms and cases into the words of people who know nothing about workflows."""

from __future__ import annotations

from littlehorse._connection.admin.people_pb2 import Case
from littlehorse.model import COMPLETED, ERROR, EXCEPTION, HALTED, HALTING

_STATES: dict[int, str] = {
    COMPLETED: "completed",
    ERROR: "failed",
    EXCEPTION: "ended early",
    HALTED: "stopped",
    HALTING: "stopped",
}


def form_title(name: str) -> str:
    """Returns `Inspect parcel` for `inspect-parcel`."""
    words = " ".join(name.translate(str.maketrans("-_.", "   ")).split())
    return words[:1].upper() + words[1:]


def state_text(case: Case) -> str:
    """Says where a case stands."""
    return _STATES.get(case.status, "waiting for people" if case.forms else "in progress")


def holder_text(form: Case.Form) -> str:
    """Says who has a form."""
    if form.deputy:
        return f"{form.deputy}, the deputy of {form.user}"
    return form.user or f"the group {form.group}"
