"""Claims the definitions of a deployment for their applications, and deletes those that have left the code.

To *claim* a definition is to record an application as its owner, which has nothing to do with the claim of a task. The
first *companion* of a definition is generated for it, such as the workflow `task-NAME` for the jobs of a task. A *job*
is a call of a task from outside any workflow.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from littlehorse._connection.admin.admin_pb2 import CountWfRunsRequest
from littlehorse._connection.admin.definition_owners_pb2 import ClaimDefinitionsRequest, Ownership
from littlehorse._connection.admin.owners import Owners, companions, taken_text
from littlehorse._connection.reads import Call, all_results, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.limit_numbers import subjects_of
from littlehorse.durable.deploying.limits import exists, remove_subjects, stored_limits
from littlehorse.model import (
    DeleteScheduledWfRunRequest,
    DeleteTaskDefRequest,
    DeleteWfSpecRequest,
    SearchWfSpecRequest,
)

_DELETION_ORDER = ("schedule", "limit", "workflow", "task")
"""Each kind comes before those that it refers to, so that an interruption leaves nothing broken."""


class Claims:
    """The names that a deployment wants to own. All methods raise grpc.RpcError.

    Each entry of `definitions` has the kind and the name of a definition, and its application if it has one.
    """

    def __init__(self, call: Call, owners: Owners, definitions: Sequence[Ownership], key_proofs: Sequence[str]) -> None:
        self._call = call
        self._key_proofs = key_proofs
        self._owners = owners
        self._definitions = definitions
        self._applications = sorted({definition.application for definition in definitions} - {""})

    def _taken(self) -> Iterator[tuple[Ownership, str]]:
        """Yields each definition whose name belongs to another application, with that application."""
        for definition in self._definitions:
            owner = self._owners.of(definition.kind, definition.name)
            if owner not in ("", definition.application):
                yield definition, owner

    def conflicts(self) -> list[str]:
        """Returns the reasons why the deployment cannot claim its names."""
        return [taken_text(definition.kind, definition.name, owner) for definition, owner in self._taken()]

    def take_over(self) -> None:
        """Takes the names from their present owners. Only for a server that belongs to one developer or test."""
        for definition, _ in self._taken():
            self._call(RPC.TransferDefinition, definition)
            self._owners.by_definition[definition.kind, definition.name] = definition.application
        # A claim may refuse to adopt a definition that this SDK has not registered, but a transfer does not.
        for definition in self._definitions:
            is_function = definition.kind in ("task", "workflow")
            if is_function and definition.application and not self._owners.of(definition.kind, definition.name):
                find(self._call, RPC.TransferDefinition, definition)

    def store(self, *, is_dry: bool = False) -> list[Ownership]:
        """Claims the names, which also checks the rights. Returns the definitions that had no owner (02/E-4200)."""
        adopted: list[Ownership] = []
        for application in self._applications:
            own = [definition for definition in self._definitions if definition.application == application]
            request = ClaimDefinitionsRequest(
                application=application, definitions=own, is_dry=is_dry, key_proofs=self._key_proofs
            )
            adopted += self._call(RPC.ClaimDefinitions, request).adopted
        return adopted

    def left_over(self) -> list[Ownership]:
        """Returns the definitions that the applications own but no longer deploy, in the order of their deletion.

        A name is left out if its definition has already been deleted and the name is only kept for its stored runs.
        """
        deployed = {(definition.kind, definition.name) for definition in self._definitions}
        return [
            Ownership(kind=kind, name=name, application=application)
            for kind in _DELETION_ORDER
            for application in self._applications
            for name in self._owners.names(kind, application)
            if (kind, name) not in deployed
            if not _has_runs(self._call, kind, name) or _is_defined(self._call, kind, name)
        ]


def _has_runs(call: Call, kind: str, name: str) -> bool:
    """Returns whether any runs of a workflow, or any jobs of a task, are stored."""
    for own_kind, own_name in ((kind, name), *companions(kind, name)[:1]):
        if own_kind == "workflow":
            counts = call(RPC.CountWfRuns, CountWfRunsRequest(wf_spec=own_name, all_days=True)).counts
            return any(any(count.runs.values()) for count in counts)
    return False


def _is_defined(call: Call, kind: str, name: str) -> bool:
    """Returns whether a task or a workflow is stored, or the definition that was generated for it.

    An interrupted deletion may have left only the generated definition, such as the workflow `task-NAME`.
    """
    return any(exists(call, *subject) for subject in ((kind, name), *companions(kind, name)[:1]))


def release(call: Call, owners: Owners, kind: str, name: str) -> None:
    """Frees the name of a deleted definition."""
    if owners.by_definition.pop((kind, name), ""):
        call(RPC.TransferDefinition, Ownership(kind=kind, name=name))


def delete_definitions(call: Call, owners: Owners, definitions: Iterable[Ownership]) -> None:
    """Deletes definitions with all their versions, and with what was generated for them (02/E-4207).

    A name keeps its owner while it has runs, because the owner decides who may read them and how long they are kept.
    """
    for definition in definitions:
        subject = definition.kind, definition.name
        for limit in stored_limits(call).values() if definition.kind != "schedule" else ():
            if subject == ("limit", limit.name):
                remove_subjects(call, limit, subjects_of(limit), definition.application)
            elif limit.declared_by and subject in subjects_of(limit):
                remove_subjects(call, limit, [subject], definition.application)
        _delete(call, *subject)
        for generated in companions(*subject)[:1]:
            if generated not in owners.by_definition:  # otherwise a function of the program has this name
                _delete(call, *generated)
        if not _has_runs(call, *subject):
            release(call, owners, *subject)


def _delete(call: Call, kind: str, name: str) -> None:
    if kind == "schedule":
        call(RPC.DeleteScheduledWfRun, DeleteScheduledWfRunRequest(id={"id": name}))
    elif kind == "task":
        find(call, RPC.DeleteTaskDef, DeleteTaskDefRequest(id={"name": name}))
    elif kind == "workflow":
        for id in all_results(call, RPC.SearchWfSpec, SearchWfSpecRequest(name=name)):
            find(call, RPC.DeleteWfSpec, DeleteWfSpecRequest(id=id))
