"""Checks that the parent of a migrated run can read the result of the new version (03/E-1393)."""

from __future__ import annotations

from littlehorse._definitions.compatibility import unadapted
from littlehorse._values.schemas import schema_of
from littlehorse._values.schemas.comparison import differences
from littlehorse.durable.activation.program import Program
from littlehorse.model import ScheduledTask, WfSpecId


def parent_refusal(activation: ScheduledTask, destination: WfSpecId, old: Program, new: Program) -> str:
    """Returns why the parent of a run would misread the new result; empty if it would not, or if there is no parent.

    A worker cannot see how the parent reads the result. But added and renamed fields make a revision only if the
    deployment has found that all callers can follow them (02/E-5440).
    """
    if not activation.task_run_id.wf_run_id.HasField("parent_wf_run_id"):
        return ""
    source = activation.source.wf_spec_id
    is_later_revision = destination.major_version == source.major_version and destination.revision > source.revision
    written = schema_of(new.signature.result, has_defaults=False)
    read = schema_of(old.signature.result, has_defaults=False)
    changes = unadapted(written, read) if is_later_revision else differences(written, read)
    if not changes:
        return ""
    return f"Its parent expects the old result: {changes[0].sentence('result', 'the new code', 'the parent')}"
