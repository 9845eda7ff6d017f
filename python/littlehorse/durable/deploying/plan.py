"""Works out and applies what a deployment changes besides its functions: owners, schedules, limits and bindings.

A *binding* records which schemas and versions a workflow expects of the functions of other programs (`callees.py`). A
*release* is the number of a deployment, which keeps an older deployment from replacing a newer (`releases.py`). To
*claim* a name is to record an application as its owner, and to *prune* is to delete what has left the code.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from functools import cached_property
from typing import TYPE_CHECKING

import grpc

from littlehorse._connection.admin.admin_pb2 import Limit, Schedule
from littlehorse._connection.admin.client import calls_on
from littlehorse._connection.admin.definition_owners_pb2 import Ownership
from littlehorse._connection.admin.key_proofs import key_proofs
from littlehorse._connection.admin.owners import Owners, origin_of
from littlehorse._connection.reads import find
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.limit_numbers import subjects_of
from littlehorse.config import LHConfig
from littlehorse.durable.deploying import CALL_SECONDS
from littlehorse.durable.deploying.callees import Binding, Callees, task_def_conflict
from littlehorse.durable.deploying.check.deadlocks import WaitGraph
from littlehorse.durable.deploying.check.findings import BreakingChange, Findings
from littlehorse.durable.deploying.declarers import kind_of
from littlehorse.durable.deploying.limits import remove_subjects
from littlehorse.durable.deploying.ownership import Claims, delete_definitions, release
from littlehorse.durable.deploying.registration import DeploymentError, Registration
from littlehorse.durable.deploying.releases import Releases
from littlehorse.durable.deploying.schedules import stored_schedules
from littlehorse.model import TaskDef, TaskDefId

if TYPE_CHECKING:
    from littlehorse.durable.deploying.deployment import Deployment

_log = logging.getLogger("littlehorse.workflow")


class Plan:
    """The changes that one deployment makes on one server. All methods raise DeploymentError and grpc.RpcError.

    `check` only describes the changes. To apply them, call `claim` first, then `bind` for each workflow before it is
    registered, then the `store_` methods, and finally `prune`. Each step can be repeated, so the next deployment
    completes an interrupted one.
    """

    def __init__(self, deployment: Deployment, config: LHConfig) -> None:
        self._deployment = deployment
        self._schedules = deployment.schedules
        self._limits = deployment.limits
        self._call = calls_on(config.channel(), CALL_SECONDS)
        self.owners = Owners(self._call)
        self._claims = Claims(self._call, self.owners, list(self._ownerships()), key_proofs(config.code_keys))
        self.pruned = self._claims.left_over() if deployment.prunes else []
        self.releases = Releases(deployment, config)
        self.changes: list[str] = []
        """A sentence for each definition that was adopted, ended or deleted."""

    @property
    def is_current(self) -> bool:
        """False once a newer release is known to be in force, whose schedules and limits must then be kept."""
        return not (self.releases.higher or self.releases.is_superseded)

    def _ownerships(self) -> Iterator[Ownership]:
        for definition in self._deployment.definitions:
            yield Ownership(kind=kind_of(definition), name=definition.name, application=definition.application)
        for workflow in self._deployment.registrations:
            # The tasks of an agent need an owner of their own. A generated task follows the owner of its workflow.
            for name in (name for name in workflow.compiled.steps if origin_of("task", name) is None):
                yield Ownership(kind="task", name=name, application=workflow.definition.application)
        source = self._deployment.source
        for kind, name in source.built:
            if kind == "workflow" or source.application:
                yield Ownership(kind=kind, name=name, application=source.application)
        for limit in self._limits.by_name.values():
            yield Ownership(kind="limit", name=limit.name, application=limit.application)
        if self._schedules.keys:
            yield from self._schedules.ownerships(self._stored_schedules)

    @cached_property
    def _stored_schedules(self) -> list[Schedule]:
        try:
            return stored_schedules(self._call)
        except grpc.RpcError as error:  # a fix must be deployable while a shard has stopped
            if error.code() is not grpc.StatusCode.UNAVAILABLE:
                raise
            _log.warning("The stored schedules were not compared with the code: %s", error.details())
            return []

    @cached_property
    def _ended_schedules(self) -> list[str]:
        return self._schedules.removed(self._stored_schedules, self.owners)

    @property
    def replaced_schedules(self) -> set[str]:
        """The ids of the stored schedules that the deployment stores again or ends."""
        declared = [row.schedule.id.id for row in self._stored_schedules if row.schedule.id.id in self._schedules]
        return {*declared, *self._ended_schedules, *self.pruned_names("schedule")}

    def pruned_names(self, kind: str) -> set[str]:
        """Returns the definitions of one kind that the deployment deletes."""
        return {definition.name for definition in self.pruned if definition.kind == kind}

    @cached_property
    def _bindings(self) -> dict[str, Binding]:
        """The binding of each workflow by name, for the checks before the first write.

        Callees that are part of this deployment are left out, because they are not registered yet.
        """
        deployed = {(kind_of(definition), definition.name) for definition in self._deployment.definitions}
        skipped = [callee for callee in self._deployment.callees if (kind_of(callee), callee.name) in deployed]
        return {
            workflow.name: Callees(self._call, workflow.definition, workflow.compiled, workflow.caught, skipped).bind()
            for workflow in self._deployment.registrations
        }

    @cached_property
    def _external_task_defs(self) -> dict[str, TaskDef | None]:
        external = (name for name, task in self._deployment.tasks.items() if task.is_external)
        return {name: find(self._call, RPC.GetTaskDef, TaskDefId(name=name)) for name in external}

    def _conflicts(self) -> list[str]:
        found = self._deadlocks()
        if not self._deployment.is_local:
            found += [*self._claims.conflicts(), *self._limit_conflicts(), *self._ownerless()]
        for name, task_def in self._external_task_defs.items():
            if conflict := task_def_conflict(self._deployment.tasks[name], task_def):
                found.append(conflict)
        for binding in self._bindings.values():
            found += binding.conflicts
        return list(dict.fromkeys(found))

    def _deadlocks(self) -> list[str]:
        requests = {workflow.name: workflow.compiled.request for workflow in self._deployment.registrations}
        requests |= {request.name: request for request in self._deployment.source.requests}
        limits = self._limits.resulting(self._call, self.owners) if requests else ()
        return list(WaitGraph(self._call, requests, limits).deadlocks())

    def _ownerless(self) -> Iterator[str]:
        """Describes each function that an application would deploy and serve without owning it (02/E-4263)."""
        applications = self._deployment.applications
        for definition in self._deployment.definitions if applications else ():
            if not definition.application:
                kind = kind_of(definition)
                yield (
                    f"The {kind} {definition.name} has no application, so every program that imports it would replace "
                    f'and serve it. If {definition.__module__} is yours, write application("{min(applications)}") in '
                    "it. If teams share it, deploy it by itself, and either give it an application or declare it with "
                    f"@external_{kind}."
                )

    def _limit_conflicts(self) -> Iterator[str]:
        for limit in self._limits.by_name.values():
            for kind, name in subjects_of(limit):
                if (owner := self.owners.of(kind, name)) not in ("", limit.application):
                    yield f"Only the application {owner} can declare a limit such as {limit.name} on its {kind} {name}."

    def check(self, findings: Findings) -> None:
        """Adds the conflicts and breaking changes of the plan to `findings`, and describes what it would change."""
        findings.conflicts += self._conflicts()
        if not findings.conflicts and not self._deployment.is_local:
            findings.changes += [_adoption(owned, "would adopt") for owned in self._claims.store(is_dry=True)]
        for workflow, binding in self._bindings.items():
            findings.breaking_changes += [BreakingChange(workflow, "", 0, "", problem) for problem in binding.problems]
            findings.notes += binding.notes
        takeovers = list(self._schedules.takeovers(self._stored_schedules, self.owners))
        takeovers += self._limits.takeovers(self._call, self.owners)
        if not findings.conflicts:
            findings.breaking_changes += [BreakingChange("", "", 0, "", problem) for problem in takeovers]
        replaced = self.replaced_schedules
        staying = [row for row in self._stored_schedules if row.schedule.id.id not in replaced]
        findings.notes += self._schedules.describe_abandoned(staying, self.owners)
        findings.notes += self._schedules.describe_ended_overlaps(self._stored_schedules)
        findings.changes += self._limits.describe_changes(self._call, "would change")
        findings.changes += [f"The schedule {id} would end." for id in self._ended_schedules]
        for limit, subjects in self._limits.removed(self._call, self.owners):
            findings.changes += [f"The limit {limit.name} would end for {name}." for _, name in subjects]
        findings.changes += [f"The {owned.kind} {owned.name} would be deleted." for owned in self.pruned]

    def claim(self) -> None:
        """Checks the names, the calls and the rights, and then makes the first write of the deployment."""
        if conflicts := self._conflicts():
            raise DeploymentError("\n".join(conflicts))
        if self._deployment.is_local:
            self._claims.take_over()
        self.changes += [_adoption(owned, "has adopted") for owned in self._claims.store()]
        self.releases.record()

    def bind(self, workflow: Registration) -> None:
        """Binds a workflow to the functions of other applications, including those that were just registered."""
        # Children are registered before their parents. So a child that is not registered yet is this workflow itself or
        # an ancestor, and cannot be bound.
        registrations = self._deployment.registrations
        later = {other.name for other in registrations[registrations.index(workflow) :]}
        ancestors = [child for child in workflow.compiled.children if child.name in later]
        workflow.binding = Callees(
            self._call, workflow.definition, workflow.compiled, workflow.caught, ancestors
        ).bind()
        if workflow.binding.conflicts:
            raise DeploymentError("\n".join(workflow.binding.conflicts))

    def store_limits(self) -> None:
        """Stores the limits of the decorators, and ends those that are no longer declared."""
        if not self.is_current:
            return
        self.changes += self._limits.describe_changes(self._call, "has changed")
        removed = list(self._limits.removed(self._call, self.owners))
        # A renamed limit ends only after its successor is stored, so that its functions are never without a limit. A
        # limit that sets the order of the work must end first, because only one limit may do that.
        ordering = [entry for entry in removed if _orders_work(entry[0])]
        for limit, subjects in ordering:
            self._end_limit(limit, subjects)
        self._limits.store(self._call, self.owners, of_variables=False)
        for limit, subjects in removed:
            if not _orders_work(limit):
                self._end_limit(limit, subjects)

    def _end_limit(self, limit: Limit, subjects: list[tuple[str, str]]) -> None:
        if remove_subjects(self._call, limit, subjects, self.owners.of("limit", limit.name)):
            release(self._call, self.owners, "limit", limit.name)
        self.changes += [f"The limit {limit.name} has ended for {name}." for _, name in subjects]

    def store_limit_variables(self) -> None:
        """Stores the limits in module variables. This is a separate step, because they may name built workflows."""
        if self.is_current:
            self._limits.store(self._call, self.owners, of_variables=True)

    def store_schedules(self) -> None:
        """Stores the declared schedules, and ends those that are no longer declared."""
        if not self.is_current:
            return
        ended = [Ownership(kind="schedule", name=id) for id in self._ended_schedules]
        self._schedules.store(self._call)
        delete_definitions(self._call, self.owners, ended)
        self.changes += [f"The schedule {schedule.name} has ended." for schedule in ended]

    def prune(self) -> None:
        """Deletes what the applications own beyond the deployment, unless a newer release is in force."""
        self.releases.compare()
        pruned = self._claims.left_over() if self.is_current else []
        delete_definitions(self._call, self.owners, pruned)
        for owned in pruned:
            self.changes.append(f"The {owned.kind} {owned.name} was deleted.")
            if (owned.kind, owned.name) in self.owners.by_definition:
                self.changes.append(f"Its name belongs to {owned.application} while its runs are stored.")


def _adoption(owned: Ownership, verb: str) -> str:
    return f"The application {owned.application} {verb} the {owned.kind} {owned.name}."


def _orders_work(limit: Limit) -> bool:
    return limit.HasField("priority") or bool(limit.priority_by or limit.fair_by)
