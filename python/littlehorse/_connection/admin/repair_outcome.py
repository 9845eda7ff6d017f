"""Says whether a repair has left runs behind, for `lh` and the dashboard."""

from __future__ import annotations

from littlehorse._connection.admin.admin_pb2 import Repair


def count_left_behind(repair: Repair) -> int:
    """Returns the number of runs on which the action has not had its effect. One that had ended needs no stop."""
    return repair.same + repair.refused + repair.pending + (0 if repair.does in ("stop", "cancel") else repair.other)


def is_incomplete(repair: Repair) -> bool:
    """Returns whether a repair has ended without its effect on all of its runs."""
    return repair.state == "done" and (repair.is_ended_early or count_left_behind(repair) > 0)


def is_signed_refusal(text: str) -> bool:
    """Returns whether the text of a result says that a signature has prevented the action (06/E-6511)."""
    return text.startswith("A signed form covers")
