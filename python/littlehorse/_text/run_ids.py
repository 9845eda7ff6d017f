"""Converts ids of runs to text and back. The text joins the ids of all parents, from the root on, with `_` (08/K-3)."""

from __future__ import annotations

from littlehorse.model.object_id_pb2 import WfRunId


def run_name(id: WfRunId) -> str:
    """Returns the id as text, as people type it and as indexes contain it."""
    parts = [id.id]
    while id.HasField("parent_wf_run_id"):
        id = id.parent_wf_run_id
        parts.append(id.id)
    return "_".join(reversed(parts))


def run_id_of(text: str) -> WfRunId:
    """Parses the text of `run_name`. Does not validate it, because the server defines which ids are valid."""
    first, *children = text.split("_")
    id = WfRunId(id=first)
    for child in children:
        id = WfRunId(id=child, parent_wf_run_id=id)
    return id


def is_run_name(text: str) -> bool:
    """Returns whether no id in the text is empty."""
    return all(text.split("_"))


SIGNATURE_LEDGER_ID = "/signatures"
"""The last id of the record that lists the kept signatures of a tree. Each of them has an id such as `/signature-0`."""


def is_signature_record(id: WfRunId) -> bool:
    """Returns whether an id stands for such a record below the root of a tree, and not for a run (06/E-6520)."""
    return id.id.startswith("/signature") and id.HasField("parent_wf_run_id")
