"""Orders the versions of a workflow by the release of the program that registers them.

The release is part of the name of the first node: `0-release-14-ENTRYPOINT` instead of `0-entrypoint-ENTRYPOINT`. The
contract has no field for it, and no client or server interprets names of nodes.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, MutableMapping

from littlehorse._definitions.spec_schemas import schemas_of
from littlehorse.model.service_pb2 import PutWfSpecRequest
from littlehorse.model.wf_spec_pb2 import Node, WfSpec

RELEASE_SETTING = "LHC_WORKFLOW_RELEASE"
"""Environment variable with the release of workflows that have none of their own."""

_ENTRYPOINT = "0-entrypoint-ENTRYPOINT"
_WITH_RELEASE = re.compile(r"0-release-(\d+)-ENTRYPOINT")


def release_of(spec: WfSpec | PutWfSpecRequest) -> int | None:
    """Returns the release with which a workflow was registered, or None."""
    matches = map(_WITH_RELEASE.fullmatch, _entrypoint_nodes(spec))
    return next((int(match[1]) for match in matches if match), None)


def is_outdated(release: int | None, stored: WfSpec) -> bool:
    """Returns whether `stored` belongs to a newer release, so that the server has ignored the registration."""
    in_force = release_of(stored)
    return release is not None and in_force is not None and in_force > release


def is_transferred(stored: WfSpec, application: str) -> bool:
    """Returns whether another application has deployed a version, so that its release does not count (02/E-4202)."""
    return str(schemas_of(stored).get("application", application)) != application


def release_of_task(schemas: Mapping[str, object], application: str) -> int | None:
    """Returns the highest release that has deployed a task; None if there is none, or it is that of a former owner."""
    release = schemas.get("release")
    return release if isinstance(release, int) and schemas.get("application", application) == application else None


def set_release(spec: WfSpec | PutWfSpecRequest, release: int | None) -> None:
    """Sets the release of a workflow that this SDK has compiled; other workflows stay unchanged."""
    nodes = _entrypoint_nodes(spec)
    old = next((name for name in nodes if name == _ENTRYPOINT or _WITH_RELEASE.fullmatch(name)), None)
    new = _ENTRYPOINT if release is None else f"0-release-{release}-ENTRYPOINT"
    if old not in (None, new):
        nodes[new].CopyFrom(nodes[old])
        del nodes[old]


def _entrypoint_nodes(spec: WfSpec | PutWfSpecRequest) -> MutableMapping[str, Node]:
    """Returns the nodes of the first thread; nothing if the thread is missing."""
    name = spec.entrypoint_thread_name
    return spec.thread_specs[name].nodes if name in spec.thread_specs else {}


def release_of_environment() -> int | None:
    """Returns the release in the environment, if any. Raises ValueError for an invalid one."""
    setting = os.environ.get(RELEASE_SETTING)
    return checked_release(setting, RELEASE_SETTING) if setting else None


def checked_release(release: int | str, source: str) -> int:
    """Returns a valid release. Raises ValueError, which names the source, unless it is a whole number from 0."""
    text = str(release).strip()
    if isinstance(release, bool) or not (text.isascii() and text.isdecimal()):
        raise ValueError(f"{source} is {release!r}: a release is a whole number, such as a build number or 20261224")
    return int(text)
