"""Reads and writes the retention of failed runs, for which the contract has no field (03/E-4820)."""

from __future__ import annotations

from littlehorse._connection.admin.retry_extensions_pb2 import RetentionExtension
from littlehorse.model import PutWfSpecRequest, WfSpec


def failed_retention_of(spec: WfSpec | PutWfSpecRequest) -> int | None:
    """Returns the seconds for which failed runs are kept at least; None if they are kept like all others."""
    return RetentionExtension.FromString(spec.retention_policy.SerializeToString()).failed_seconds or None


def set_failed_retention(request: PutWfSpecRequest, seconds: int | None) -> None:
    """Adds the period to the retention policy. Without a policy, all runs are kept forever anyway."""
    if seconds and request.HasField("retention_policy"):
        request.retention_policy.MergeFromString(RetentionExtension(failed_seconds=seconds).SerializeToString())


def require_failed_retention(request: PutWfSpecRequest, stored: WfSpec) -> None:
    """Raises ValueError if the server has dropped the period."""
    if failed_retention_of(request) and not failed_retention_of(stored):
        raise ValueError(f"{request.name} cannot have a failed_retention, because the server does not support it")
