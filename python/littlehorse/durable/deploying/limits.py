"""Stores the limits that a program declares, and ends those that it no longer declares (02/E-4206, 04/E-4211).

Several functions can share one limit, which is then a *pool*. The functions that a limit applies to are its *subjects*.
A deployment may contain only a part of its program, so it must keep the stored subjects that belong to the other parts.
For example, deploying only `send_mail` must not remove `send_sms` from the limit that both declare.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from copy import copy
from dataclasses import dataclass

from littlehorse._connection.admin import admin_pb2 as admin
from littlehorse._connection.admin.owners import Owners
from littlehorse._connection.reads import PERMISSION_DENIED, UNIMPLEMENTED, Call, find, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.limit_numbers import have_same_rules, rules_text, set_subjects, subjects_of
from littlehorse.durable.definitions import AnyDefinition
from littlehorse.durable.deploying.check.findings import Problem
from littlehorse.durable.deploying.declarers import declarer, has_declared, kind_of
from littlehorse.durable.deploying.registration import DeploymentError
from littlehorse.durable.discovery import module_level_definitions
from littlehorse.durable.limit import Limit
from littlehorse.model import GetLatestWfSpecRequest, PutWfSpecRequest, TaskDefId

Subject = tuple[str, str]
"""The kind and the name of a task or a workflow."""


@dataclass(frozen=True)
class SourceModule:
    """What a deployed module declares besides its decorated functions.

    `limits` are the `Limit` objects in its variables. `built` names its tasks and workflows that have no decorator,
    such as the workflows of the builder API.
    """

    module: str = ""
    application: str = ""
    limits: Sequence[Limit] = ()
    built: Sequence[Subject] = ()
    requests: Sequence[PutWfSpecRequest] = ()
    """The requests that register the workflows of the builder API."""


def stored_limits(call: Call) -> dict[str, admin.Limit]:
    """Returns the limits of the tenant by name; none if the caller may not list them, or the server has no limits."""
    with ignoring(PERMISSION_DENIED, UNIMPLEMENTED):
        return {limit.name: limit for limit in call(RPC.ListLimits, admin.ListLimitsRequest()).limits}
    return {}


def _names(subjects: Iterable[Subject]) -> str:
    return ", ".join(f"the {kind} {name}" for kind, name in subjects)


def exists(call: Call, kind: str, name: str) -> bool:
    """Returns whether a task or a workflow is stored."""
    if kind == "task":
        return find(call, RPC.GetTaskDef, TaskDefId(name=name)) is not None
    return find(call, RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=name)) is not None


def _imported_with(name: str) -> set[Subject]:
    """Returns the imported tasks and workflows whose options have the limit with this name."""
    limited = (found for found in module_level_definitions() if any(it.name == name for it in found.options.limits))
    return {(kind_of(definition), definition.name) for definition in limited}


class DeclaredLimits:
    """The limits that a deployment declares.

    Declarations with the same name are merged into one shared limit. Raises DeploymentError if they contradict each
    other.
    """

    def __init__(self, definitions: Iterable[AnyDefinition], source: SourceModule) -> None:
        self._definitions = {(kind_of(definition), definition.name): definition for definition in definitions}
        self._source = source
        self.by_name: dict[str, admin.Limit] = {}
        """The messages that store the limits, by limit name."""
        for definition in self._definitions.values():
            for limit in definition.options.limits:
                self._add(limit.to_message(), declarer(definition), definition.application)
        for limit in source.limits:
            if limit.task or limit.workflow:
                self._add_variable(limit.to_message())
            elif limit.name not in self.by_name and not _imported_with(limit.name):
                raise DeploymentError(
                    f"The limit {limit.name} applies to either a task or a workflow: add it to their option `limits`, "
                    "give it task= or workflow=, or remove it"
                )

    def _add_variable(self, limit: admin.Limit) -> None:
        subject = self._definitions.get(subjects_of(limit)[0])
        application = self._source.application if subject is None else subject.application
        merged = self._add(limit, self._source.module, application)
        merged.declared_by = self._source.module
        merged.is_variable = True

    def _add(self, limit: admin.Limit, declared_by: str, application: str) -> admin.Limit:
        limit.declared_by = declared_by
        limit.application = application
        known = self.by_name.setdefault(limit.name, limit)
        where = f"The limit {limit.name} is declared for {_names(subjects_of(known))} and {_names(subjects_of(limit))}"
        if bool(known.task) != bool(limit.task):
            raise DeploymentError(f"{where}, but tasks and workflows cannot share a limit: use two names")
        if known.application != limit.application:
            raise DeploymentError(f"{where}, which belong to different applications: use two names")
        if not have_same_rules(known, limit):
            raise DeploymentError(f"{where} with different rules: give both the same rules to share it, or two names")
        set_subjects(known, subjects_of(known) + subjects_of(limit))
        return known

    def _outside(self, stored: admin.Limit) -> list[Subject]:
        """Returns the subjects of a stored limit that this deployment neither contains nor names in that limit."""
        declared = subjects_of(self.by_name[stored.name]) if stored.name in self.by_name else []
        covered = {*self._definitions, *self._source.built, *declared}
        return [subject for subject in subjects_of(stored) if subject not in covered]

    def _sharing(self, stored: admin.Limit, owners: Owners) -> list[Subject]:
        """Returns the subjects outside this deployment that belong to the same program, and so stay in the limit."""
        declared = self.by_name[stored.name]
        imported = _imported_with(stored.name)
        return [
            subject
            for subject in self._outside(stored)
            if bool(stored.task) == bool(declared.task)
            if subject in imported or (declared.application and owners.of(*subject) == declared.application)
        ]

    def takeovers(self, call: Call, owners: Owners) -> Iterator[Problem]:
        """Yields a problem for each limit that this deployment would take away from a function outside it."""
        for stored in stored_limits(call).values() if self.by_name else ():
            if stored.name in self.by_name:
                left = set(self._outside(stored)) - set(self._sharing(stored, owners))
                if losers := sorted(subject for subject in left if exists(call, *subject)):
                    text = f"it would be taken from {_names(losers)}, which this deployment does not contain"
                    advice = f"Give yours another name, or run `lh limits delete {stored.name}` first"
                    yield Problem(f"limit {stored.name}", text, advice)

    def _request(self, call: Call, owners: Owners, name: str, stored: admin.Limit | None) -> admin.Limit:
        """Returns a declared limit, extended by the stored subjects that stay in it."""
        request = copy(self.by_name[name])
        if stored is not None:
            others = [subject for subject in self._sharing(stored, owners) if exists(call, *subject)]
            set_subjects(request, subjects_of(request) + others)
        return request

    def resulting(self, call: Call, owners: Owners) -> Iterator[admin.Limit]:
        """Yields all limits of the tenant as they are after the deployment."""
        stored = stored_limits(call)
        for name in self.by_name:
            yield self._request(call, owners, name, stored.pop(name, None))
        for limit in stored.values():
            owner = owners.of("limit", limit.name)
            if staying := [subject for subject in subjects_of(limit) if not self._has_left(limit, owner, subject)]:
                set_subjects(limit, staying)
                yield limit

    def describe_changes(self, call: Call, verb: str) -> Iterator[str]:
        """Yields a sentence for each limit whose stored rules, which may be an operator's, differ from the code."""
        for stored in stored_limits(call).values() if self.by_name else ():
            declared = self.by_name.get(stored.name)
            if declared is not None and not have_same_rules(stored, declared):
                change = f"from {rules_text(stored)} to {rules_text(declared)}"
                yield f"The limit {stored.name} {verb} {change}, as in the code."

    def store(self, call: Call, owners: Owners, *, of_variables: bool) -> None:
        """Stores the limits of the decorators, or those of the variables. Raises grpc.RpcError."""
        names = [name for name, limit in self.by_name.items() if limit.is_variable == of_variables]
        stored = stored_limits(call) if names else {}
        for name in names:
            call(RPC.PutLimit, self._request(call, owners, name, stored.get(name)))

    def removed(self, call: Call, owners: Owners) -> Iterator[tuple[admin.Limit, list[Subject]]]:
        """Yields each stored limit that is no longer declared, with the deployed functions that have dropped it."""
        for stored in stored_limits(call).values():
            if stored.name not in self.by_name:
                owner = owners.of("limit", stored.name)
                if subjects := [subject for subject in subjects_of(stored) if self._has_left(stored, owner, subject)]:
                    yield stored, subjects

    def _has_left(self, stored: admin.Limit, owner: str, subject: Subject) -> bool:
        """Returns whether this program once declared a stored limit for a subject that is part of this deployment.

        The caller has already checked that the deployment no longer declares the limit.
        """
        definition = self._definitions.get(subject)
        if not stored.is_variable:
            return definition is not None and has_declared(definition, stored.declared_by, owner)
        is_deployed = subject in self._source.built or (definition is not None and not definition.is_external)
        is_own = owner == self._source.application if owner else is_deployed
        return is_own and stored.declared_by == self._source.module


def remove_subjects(call: Call, stored: admin.Limit, subjects: Iterable[Subject], owner: str) -> bool:
    """Removes some subjects from a stored limit. Deletes the limit and returns True if it has no subject left."""
    remaining = [subject for subject in set(subjects_of(stored)).difference(subjects) if exists(call, *subject)]
    if not remaining:
        find(call, RPC.DeleteLimit, admin.DeleteLimitRequest(name=stored.name))
        return True
    set_subjects(stored, remaining)
    stored.application = owner
    call(RPC.PutLimit, stored)
    return False
