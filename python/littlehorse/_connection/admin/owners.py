"""Reads which application owns each definition (02/E-4200)."""

from __future__ import annotations

from typing import Literal

import grpc

from littlehorse._connection.admin.definition_owners_pb2 import (
    ListOwnersRequest,
    ListOwnersResponse,
    ListWorkflowCallsRequest,
    WorkflowCalls,
)
from littlehorse._connection.reads import PERMISSION_DENIED, UNIMPLEMENTED, Call, ignoring
from littlehorse._connection.rpc_table import RPC

OwnedKind = Literal["task", "workflow", "limit", "schedule"]

APPLICATION_PREFIX = "application/"
"""Beginning of the name in an ACL that stands for all definitions of an application (08/E-4220).

ListWfRuns and SearchWfRun accept such a name in place of a workflow.
"""

ON_CALL_PREFIX = "on-call/"
"""Beginning of the name in an ACL that grants the on-call role for an application (08/E-5420)."""

_JOBS_PREFIX = "task-"
_CODE_SUFFIX = "-python-step"


def companions(kind: str, name: str) -> list[tuple[OwnedKind, str]]:
    """Returns the definitions that share their owner with this one, because one is generated from the other.

    A task `NAME` has the workflow `task-NAME`, which runs it on its own, and a workflow `NAME` has the task
    `NAME-python-step`, which executes its code.
    """
    generated: dict[str, tuple[OwnedKind, str]] = {
        "task": ("workflow", _JOBS_PREFIX + name),
        "workflow": ("task", name + _CODE_SUFFIX),
    }
    return [found for found in (generated.get(kind), origin_of(kind, name)) if found is not None]


def origin_of(kind: str, name: str) -> tuple[OwnedKind, str] | None:
    """Returns the definition from which `task-NAME` or `NAME-python-step` is generated; None for other names."""
    if kind == "workflow" and name.startswith(_JOBS_PREFIX):
        return "task", name.removeprefix(_JOBS_PREFIX)
    if kind == "task" and name.endswith(_CODE_SUFFIX):
        return "workflow", name.removesuffix(_CODE_SUFFIX)
    return None


def taken_text(kind: str, name: str, owner: str) -> str:
    """Explains why a program cannot deploy a definition of an application."""
    sharing = " An admin can create a limit for several applications with `lh limits put --shared-with`."
    return (
        f"The {kind} {name} belongs to the application {owner}. Give yours another name, or move it with "
        f"`lh applications transfer {kind} {name}`.{sharing if kind == 'limit' else ''}"
    )


def stray_advice(application: str) -> str:
    """Says what to do about workers that have not shown the key of their application."""
    return (
        "If such a worker is yours, give it LHC_CODE_KEY and littlehorse 0.4 or later. To refuse such workers, run "
        f"`lh applications close {application}`."
    )


class Owners:
    """The application that owns each definition of a tenant. Raises grpc.RpcError.

    If the caller may not list the owners, or the server cannot, there are none, unless the list `is_required`.
    """

    def __init__(self, call: Call, is_required: bool = False) -> None:
        listed = ListOwnersResponse()
        try:
            listed = call(RPC.ListOwners, ListOwnersRequest())
        except grpc.RpcError as error:
            if is_required or error.code() not in (PERMISSION_DENIED, UNIMPLEMENTED):
                raise
        self.by_definition = {(owned.kind, owned.name): owned.application for owned in listed.definitions}
        self.closed = {application.name for application in listed.applications if application.is_closed}
        self.releases = {release.name: release.number for release in listed.releases}
        """The highest release of each application that has any."""

    @property
    def applications(self) -> list[str]:
        """The names of all applications."""
        return sorted(set(self.by_definition.values()))

    def of(self, kind: str, name: str) -> str:
        """Returns the application of a definition, or of the one for which it is generated; empty if it has none."""
        origin = origin_of(kind, name) or (kind, name)
        return self.by_definition.get((kind, name)) or self.by_definition.get(origin, "")

    def names(self, kind: str, application: str) -> list[str]:
        """Returns the definitions of one kind that an application owns."""
        owned = (definition for definition, owner in self.by_definition.items() if owner == application)
        return [name for own_kind, name in owned if own_kind == kind]


def latest_calls(call: Call) -> list[WorkflowCalls]:
    """Returns what the latest version of each workflow calls; nothing if the server does not tell this caller."""
    with ignoring(PERMISSION_DENIED, UNIMPLEMENTED):
        return list(call(RPC.ListWorkflowCalls, ListWorkflowCallsRequest()).workflows)
    return []
