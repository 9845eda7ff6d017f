"""Identifies a version of a workflow in dicts and sets, which cannot hold a message."""

from __future__ import annotations

from typing import NamedTuple

from littlehorse.model import WfSpecId


class VersionKey(NamedTuple):
    """The fields of a WfSpecId. Keys sort by workflow, and then from the oldest version to the newest."""

    name: str
    major_version: int
    revision: int

    @classmethod
    def from_id(cls, id: WfSpecId) -> VersionKey:
        """Returns the key of a version."""
        return cls(id.name, id.major_version, id.revision)
