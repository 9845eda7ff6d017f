"""Compares a program with every version that has open runs or schedules, or that one of these starts.

`DeploymentCheck.run` first finds these versions, and then collects the problems of each version in `_problems`. The
comparisons themselves are in the other modules of this folder. This module gives them their inputs, and distinguishes
two kinds of versions. The frozen code of an *own* version is executed by the workers of this program. Any other version
only calls this program's functions, or exchanges events with it.

Many methods collect *defaulted* fields: new fields that an old version does not send. `boundaries.py` explains why they
matter. A version has the key `id` in the schemas of each task whose workers must compare these schemas with their own.
A *resumable* version has frozen code, unlike the WfSpecs of earlier releases.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterator, Mapping
from enum import Enum, Flag
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

import grpc

from littlehorse._connection.admin.client import calls_on
from littlehorse._connection.reads import find
from littlehorse._connection.rpc_table import RPC
from littlehorse._connection.version_key import VersionKey
from littlehorse._definitions.calls import BINDING_INPUT
from littlehorse._definitions.compatibility import breaks_callers
from littlehorse._definitions.spec_extensions import COMPUTING_TASK, PYTHON_RULES, is_resumable, needs_worker
from littlehorse._definitions.spec_schemas import (
    external_children,
    has_present_rules,
    inputs_schema_of,
    schemas_of,
    takes_expected_result,
)
from littlehorse._runs.fallback.names import is_job_workflow
from littlehorse._runs.versions import Version, VersionsInUse
from littlehorse._values.converter.json_schema import Schema
from littlehorse._values.schemas import function_schemas
from littlehorse._values.schemas.comparison import Difference, differences
from littlehorse.config import LHConfig
from littlehorse.durable.deploying import CALL_SECONDS
from littlehorse.durable.deploying.check import boundaries
from littlehorse.durable.deploying.check.arguments import may_pass
from littlehorse.durable.deploying.check.boundaries import Defaulted, Schemas
from littlehorse.durable.deploying.check.callers import latest_callers
from littlehorse.durable.deploying.check.child_results import ChildResults, callers_across_programs
from littlehorse.durable.deploying.check.defaults import Path, keeps_default
from littlehorse.durable.deploying.check.exceptions import Raised, exception_changes, raised_by
from littlehorse.durable.deploying.check.findings import BreakingChange, Findings, Problem
from littlehorse.durable.deploying.check.frozen_code import CodeCheck
from littlehorse.durable.deploying.check.names import ProgramNames, has_left_module
from littlehorse.durable.deploying.check.new_defaults import changed_events, changed_tasks, has_earlier_defaults
from littlehorse.durable.deploying.check.new_encodings import changed_deps, changed_encodings, changed_rules
from littlehorse.durable.deploying.check.passed_tasks import remaining_calls
from littlehorse.durable.deploying.check.removals import RemovalCheck
from littlehorse.durable.deploying.check.retention import extended_runs, outliving_data
from littlehorse.durable.deploying.check.shared_events import check_receivers, new_receivers
from littlehorse.durable.deploying.check.task_defs import TaskDefCheck
from littlehorse.durable.deploying.plan import Plan
from littlehorse.durable.deploying.stored_definitions import StoredDefinitions
from littlehorse.durable.deploying.task_schemas import function_id
from littlehorse.durable.format.record_uses import dumps_records, keeps_fields
from littlehorse.model import (
    ExternalEventDefId,
    GetLatestWfSpecRequest,
    PutWfSpecRequest,
    ScheduledWfRun,
    SearchCorrelatedEventRequest,
    TaskDef,
    TaskDefId,
    WfSpec,
)

if TYPE_CHECKING:
    from littlehorse.durable.deploying.deployment import Deployment

_Spec = WfSpec | PutWfSpecRequest


class _RequiredInput(NamedTuple):
    """What the contract compares of a required input to choose a major version (02/V-3)."""

    name: str
    type: int
    is_masked: bool
    is_searchable: bool


def _required(spec: _Spec) -> set[_RequiredInput]:
    found: set[_RequiredInput] = set()
    for variable in spec.thread_specs[spec.entrypoint_thread_name].variable_defs:
        if variable.required:
            type = variable.var_def.type_def
            found.add(_RequiredInput(variable.var_def.name, type.primitive_type, type.masked, variable.searchable))
    return found


def _without_known_default(request: PutWfSpecRequest) -> set[str]:
    """Returns the optional parameters that the contract requires, and whose default the server lacks (03/E-1404)."""
    inputs = schemas_of(request).get("inputs", {})
    optional = {required.name for required in _required(request)} - set(inputs.get("required", ()))
    return {name for name in optional if "default" not in inputs.get("properties", {}).get(name, {})}


def _received_events(spec: _Spec) -> set[str]:
    return boundaries.received_events(schemas_of(spec))


class _SentEvent(NamedTuple):
    """An event that a version sends, and one workflow that receives it."""

    event: str
    receiver: str
    differences: list[Difference]
    """The changes in the receiver's schema."""


class DeploymentCheck:
    """The check of one deployment. `served` has the names of further tasks that its workers execute."""

    def __init__(
        self, deployment: Deployment, config: LHConfig, plan: Plan, findings: Findings, served: Collection[str]
    ) -> None:
        self._call = StoredDefinitions(calls_on(config.channel(), CALL_SECONDS))
        self._deployment = deployment
        self._plan = plan
        self._findings = findings
        self._applications = deployment.applications
        self._served = {*served, *deployment.tasks}
        self._requests = deployment.requests
        self._definitions = {name: task for name, task in deployment.tasks.items() if not task.is_external}
        self._workflows: dict[str, Schemas] = {name: schemas_of(request) for name, request in self._requests.items()}
        """The new schemas of the workflows by name, as `_tasks` has those of the tasks.

        `run` removes the functions that a newer release has deployed, because that release stays in force.
        """
        self._tasks: dict[str, Schemas] = {name: task.schemas() for name, task in self._definitions.items()}
        self._with_binding = {workflow.name for workflow in deployment.workflows if workflow.call_rules.needs_binding}
        self._inheriting_retention = {it.name for it in deployment.workflows if it.options.inherits_retention}
        self._unsent = {name: _without_known_default(request) for name, request in self._requests.items()}
        self._latest: dict[str, WfSpec | None] = {}  # the cache of `_replaced`
        # A function is *outdated* in this deployment if a higher release has already deployed it.
        self._outdated = {name for kind, name in plan.releases.higher if kind == "workflow"}
        self._outdated_tasks = {name for kind, name in plan.releases.higher if kind == "task"}
        self._is_breaking: dict[str, bool] = {}
        """For each workflow that other programs call, whether its new schemas need a major version."""
        self._child_results = ChildResults(self._call, self._workflows)
        self._renewing: list[Version] = []  # the versions in use that may continue as new; `run` sets it
        self._untranslated: set[str] = set()  # the workflows with runs that do not know their parents' schemas
        self._scheduled_inputs: dict[VersionKey, Schema] = {}  # the cache of `_broken_schedules`
        self._foreign_tasks: dict[str, Schemas] = {}  # the cache of `_tasks_of_other_programs`
        functions = [definition.function for definition in (*deployment.tasks.values(), *deployment.workflows)]
        functions += [callee.function for callee in deployment.callees if not deployment.includes(callee)]
        self._names = ProgramNames(deployment.bundles.values(), functions, deployment.package)
        self._stored = TaskDefCheck(
            self._call,
            findings,
            {*self._requests, *plan.pruned_names("workflow")},
            self._outdated_tasks,
            deployment.is_local,
        )
        self._code = CodeCheck(config, self._findings, deployment.own_codes, self._names)
        self._removals = RemovalCheck(deployment, config, plan, self._code)

    def run(self) -> None:
        """Adds to the findings. Raises grpc.RpcError if the versions in use cannot be read."""
        self._call.read_ahead(RPC.GetLatestWfSpec, self._requests)
        self._call.read_ahead(RPC.GetTaskDef, self._tasks)
        self._call.read_ahead(RPC.GetTaskDefSchema, self._tasks)
        in_use, sees_all_runs = self._versions_in_use()
        if sees_all_runs and self._choose_versions(in_use.versions):
            in_use, sees_all_runs = self._versions_in_use()  # that choice decides which children stay in use
        for name in sorted(self._tasks):
            self._stored.check(self._definitions[name], in_use.versions, sees_all_runs)
            if name in self._outdated_tasks:
                del self._tasks[name]
            else:
                stored, new = self._stored.schemas.get(name, {}), self._tasks[name]
                self._findings.notes += changed_encodings(name, stored, new)
        for name in self._requests:
            if latest := self._replaced(name):
                self._findings.breaking_changes += self._broken_stored_events(latest)
                self._findings.notes += changed_encodings(name, schemas_of(latest), self._workflows[name])
                if name in self._deployment.bundles and not has_present_rules(schemas_of(latest)):
                    self._findings.notes += changed_rules(name, self._workflows[name])
                if not self._workflows[name]:
                    new_inputs = inputs_schema_of(self._requests[name])
                    self._findings.notes += changed_deps(name, inputs_schema_of(latest), new_inputs)
                if name not in self._inheriting_retention:
                    self._findings.notes += extended_runs(self._call, latest, self._requests[name])
                if needs_worker(self._requests[name]):
                    self._code.check_signature(latest)
        for name in self._outdated:
            del self._workflows[name]
        self._renewing = list(filter(boundaries.renews, in_use.versions))
        with_runs = (version for version in in_use.versions if version.open_runs or version.failed_runs)
        self._untranslated = {version.workflow for version in with_runs if not takes_expected_result(version.spec)}
        self._check_shared_events(in_use.versions)
        self._findings.notes += outliving_data(self._requests)
        self._name_new_defaults()
        uncaught = self._exception_problems(in_use.versions)
        for version in in_use.versions:
            owner = self._plan.owners.of("workflow", version.workflow)
            self._findings.conflicts += self._removals.conflicts(version)
            self._note_pinned_children(version)
            for problem in dict.fromkeys([*self._problems_ahead(version), *uncaught[version]]):
                self._findings.breaking_changes.append(
                    BreakingChange(
                        version.workflow,
                        version.number,
                        version.open_runs,
                        version.use,
                        problem,
                        version.failed_runs,
                        owner,
                    )
                )
        for row in in_use.following:
            self._findings.breaking_changes += self._broken_schedules(row.schedule)
        self._findings.notes = list(dict.fromkeys(self._findings.notes))

    def _choose_versions(self, in_use: list[Version]) -> bool:
        """Decides for each workflow with callers in other programs whether it gets a revision or a major version.

        Returns whether the deployment has any such workflow.
        """
        for workflow in self._deployment.registrations:
            latest = self._replaced(workflow.name)
            new = self._workflows[workflow.name]
            if not (latest and new and (callers := callers_across_programs(latest, in_use))):
                continue
            workflow.keeps_callers = self._child_results.can_follow(latest, callers, self._defaulted_by_callees)
            is_breaking = breaks_callers(schemas_of(latest), new, workflow.keeps_callers)
            if not (is_breaking or workflow.keeps_callers):
                is_breaking = self._child_results.breaks_earlier_revision(latest)
            self._is_breaking[workflow.name] = is_breaking
        return bool(self._is_breaking)

    def _defaulted_by_callees(self, version: Version) -> Defaulted:
        """Returns the new fields that a version would not send to its callees, including those of other programs."""
        called = version.schemas.get("tasks", {})
        foreign = {
            name: schemas for name in called.keys() - self._tasks.keys() if (schemas := self._read_schemas(name))
        }
        of_children = self._child_results.started_by(version)
        defaulted = boundaries.defaulted_fields(version.schemas.get("children", {}), of_children)
        for event, _, found in self._sent(version):
            defaulted |= boundaries.defaulted_in(found, f"the receiver of the event {event}")
        return defaulted | self._defaulted_fields(version, called, foreign)

    def _check_shared_events(self, in_use: list[Version]) -> None:
        new = [receiver for receiver in new_receivers(self._deployment) if receiver.workflow not in self._outdated]
        names = sorted({receiver.workflow for receiver in new})
        replaced = (find(self._call, RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=name)) for name in names)
        specs = [*filter(None, replaced), *(version.spec for version in in_use)]
        check_receivers(new, specs, self._plan.owners, self._findings)

    def _name_new_defaults(self) -> None:
        replaced = filter(None, map(self._replaced, self._deployment.bundles))
        names = {latest.id.name for latest in replaced if has_earlier_defaults(latest)}
        self._findings.notes += changed_events(it for it in new_receivers(self._deployment) if it.workflow in names)
        if names:
            self._findings.notes += changed_tasks(self._deployment.tasks.values())

    def _exception_problems(self, in_use: list[Version]) -> dict[Version, list[Problem]]:
        """Returns for each version in use the exceptions that it would no longer catch or read.

        Only versions outside the deployment are checked here. An exception may pass through child workflows before it
        is caught, so the ancestors of each direct caller are checked too.
        """
        problems: dict[Version, list[Problem]] = {version: [] for version in in_use}
        for caller in in_use:
            lineage = [caller]
            for member in lineage:
                lineage += [parent for parent in member.parents if parent not in lineage]
            catchers = [it for it in lineage if "caught" in it.schemas and it.workflow not in self._requests]
            for old, new in self._raised_for(caller) if catchers else ():
                for catcher in catchers:
                    problems[catcher] += exception_changes(
                        catcher.schemas["caught"], old, new, self._names.has_exception
                    )
        return problems

    def _raised_for(self, caller: Version) -> Iterator[tuple[Raised, Raised]]:
        """Yields the old and the new exceptions of each function of the deployment that a version calls."""
        for task in caller.queues:
            if task in self._tasks and (old := self._stored.schemas.get(task, {}).get("exceptions")):
                yield old, raised_by(self._definitions[task])
        for child in caller.children():
            if self._is_replaced(child) and (latest := self._replaced(child.name)):
                yield schemas_of(latest).get("exceptions", {}), self._workflows[child.name].get("exceptions", {})

    def _versions_in_use(self) -> tuple[VersionsInUse, bool]:
        """Returns the versions in use, and whether they cover all workflows of the tenant.

        A principal that may not count all runs gets only the versions of the deployment's own workflows.
        """
        find_in_use = partial(
            VersionsInUse, is_replaced=self._is_replaced, replaced_schedules=self._plan.replaced_schedules
        )
        callers = latest_callers(self._call, self._deployment, self._plan.owners, self._plan.pruned_names("workflow"))
        try:
            return find_in_use(self._call, callers=callers), True
        except grpc.RpcError as error:
            if error.code() is not grpc.StatusCode.PERMISSION_DENIED or not self._workflows:
                raise
            self._findings.notes.append(f"Other workflows that call these tasks were not checked: {error.details()}")
        return find_in_use(self._call, list(self._workflows)), False

    def _replaced(self, name: str) -> WfSpec | None:
        """Returns the stored version that this deployment replaces, which is the latest version of the workflow.

        Returns None if the workflow is new, or if a newer release keeps that version in force.
        """
        if name not in self._latest:
            latest = find(self._call, RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=name))
            self._latest[name] = None if name in self._outdated else latest
        return self._latest[name]

    def _is_replaced(self, request: GetLatestWfSpecRequest) -> bool:
        """Returns whether a request for the latest version will return this deployment's new version.

        If the request names a major version, that is the case only if the new version is a revision of it.
        """
        latest = self._replaced(request.name) if request.name in self._requests else None
        if latest is None:
            return False
        if not request.HasField("major_version"):
            return True
        new = self._requests[request.name]
        is_breaking = self._is_breaking.get(request.name, breaks_callers(schemas_of(latest), schemas_of(new)))
        is_revision = _required(new) == _required(latest) and not is_breaking
        return is_revision and request.major_version == latest.id.major_version

    def _broken_schedules(self, schedule: ScheduledWfRun) -> Iterator[BreakingChange]:
        """Yields why the new version would refuse the inputs of a schedule that always starts the latest version."""
        id = schedule.wf_spec_id
        new = self._workflows.get(id.name)
        if not new:
            return
        if (version := VersionKey.from_id(id)) not in self._scheduled_inputs:
            stored = find(self._call, RPC.GetWfSpec, id) or WfSpec()
            self._scheduled_inputs[version] = schemas_of(stored).get("inputs") or {}
        old_inputs = self._scheduled_inputs[version]
        name = schedule.id.id
        given = [input for input in schedule.variables if input != BINDING_INPUT or id.name not in self._with_binding]
        for problem in (
            *boundaries.schedule_problems(name, given, old_inputs, new["inputs"]),
            *boundaries.unsent_problems(f"schedule {name}", schedule.variables, self._unsent[id.name]),
        ):
            yield BreakingChange(id.name, f"{id.major_version}.{id.revision}", 0, f"the schedule {name}", problem)

    def _broken_stored_events(self, latest: WfSpec) -> Iterator[BreakingChange]:
        """Yields what the new version would misread in stored events that have not reached a run yet (03/E-1542)."""
        old = schemas_of(latest).get("events", {})
        new = self._workflows[latest.id.name].get("events", {})
        for name in sorted(old.keys() & new.keys()):
            problems = list(boundaries.stored_event_problems(name, old[name], new[name]))
            if problems and self._has_waiting_events(name):
                for problem in problems:
                    yield BreakingChange(
                        latest.id.name, Version(latest).number, 0, "stored events that have reached no run", problem
                    )

    def _has_waiting_events(self, name: str) -> bool:
        id = ExternalEventDefId(name=name)
        request = SearchCorrelatedEventRequest(external_event_def_id=id, has_external_events=False, limit=1)
        try:
            return bool(self._call(RPC.SearchCorrelatedEvent, request).results)
        except grpc.RpcError as error:
            self._findings.notes.append(f"The stored events {name} were not checked: {error.details()}")
            return False

    def _problems_ahead(self, version: Version) -> list[Problem]:
        """Returns the problems of a version, except those with tasks that none of its runs will call again.

        Finding the remaining calls needs the stored code, so it is done only if there are problems.
        """
        problems = list(self._problems(version))
        bundle = self._code.readable_bundle(version) if problems and is_resumable(version.spec) else None
        remaining = None if bundle is None else remaining_calls(version, bundle)
        if remaining is not None:
            problems = list(self._problems(version, remaining))
        return list(dict.fromkeys(problems))

    def _problems(self, version: Version, remaining: Collection[str] | None = None) -> Iterator[Problem]:
        """Yields the problems of a version. If `remaining` is given, only the tasks in it are compared."""
        called: Mapping[str, Schemas] = version.schemas.get("tasks", {})
        expected = {name: schemas for name, schemas in called.items() if remaining is None or name in remaining}
        internal = {name: schemas for name, schemas in expected.items() if "external" not in schemas}
        compared = {name: schemas for name, schemas in expected.items() if "id" in schemas}
        foreign = self._tasks_of_other_programs(compared)
        yield from self._foreign_task_problems(version, compared, foreign)
        yield from self._renamed_event_problems(version)
        yield from self._default_problems(version)
        yield from self._agent_problems(version)
        defaulted = self._defaulted_fields(version, compared, foreign)
        for event, receiver, found in self._sent(version):
            defaulted |= boundaries.defaulted_in(found, f"the receiver of the event {event}")
            yield from boundaries.sent_problems(event, receiver, found)
        for name in sorted(expected.keys() & self._tasks.keys()):
            yield from self._task_problems(version, name, defaulted)
        yield from self._child_results.lost_fields(version, self._newly_defaulted(version, compared))
        if not version.schemas:
            yield from self._task_problems_without_schemas(version)
        with_schemas = {name: schemas for name, schemas in self._workflows.items() if schemas}
        yield from boundaries.restart_problems(version, with_schemas, self._unsent)
        yield from boundaries.renewed_child_problems(version, self._renewing, self._workflows, defaulted)
        if not self._is_own(version):  # the checks below concern only versions that this program's workers execute
            self._note_renamed_workflow(version)
            yield from self._removals.problems(version, expected if version.schemas else version.queues)
            return
        for text in boundaries.ignored_event_fields(version.schemas, self._workflows.get(version.workflow, {})):
            self._findings.note_on(version, text)
        yield from boundaries.content_problems(version.schemas, self._workflows.get(version.workflow, {}), defaulted)
        # A version without schemas shows only its task queues. The SDK itself serves the computing tasks.
        needed = internal if version.schemas else [queue for queue in version.queues if COMPUTING_TASK not in queue]
        for name in sorted(name for name in set(needed) - self._served if not self._is_foreign("task", name)):
            advice = "Keep its function, and deploy it with the program"
            yield Problem(f"task {name}", "the new code does not have it, so no new worker executes it", advice)
        if is_resumable(version.spec):
            yield from self._code.problems(version, defaulted)
        else:
            self._findings.note_on(
                version,
                "was deployed by an earlier release, which stored neither schemas nor code. Its check is partial: its "
                "runs use the present helper functions and classes, so keep these compatible",
            )

    def _default_problems(self, version: Version) -> Iterator[Problem]:
        """Yields the parameters that have lost their default, although a version of another application omits them."""
        children = {child.name: self._workflows[child.name] for child in version.children() if self._is_replaced(child)}
        for kind, part, new in (("task", "tasks", self._tasks), ("workflow", "children", children)):
            for name, expected in version.schemas.get(part, {}).items():
                for text in boundaries.lost_defaults(expected, new[name]) if new.get(name) else ():
                    yield Problem(f"{kind} {name}", text, "Keep a default until its callers have the new signature")

    def _agent_problems(self, version: Version) -> Iterator[Problem]:
        """Yields what a version would lose of the values of this program's agents, which are no Python workflows."""
        children = version.schemas.get("children", {})
        for agent in (each for each in self._deployment.workflows if self._workflows.get(each.name) == {}):
            if expected := children.get(agent.name):
                new = function_schemas(agent.signature, has_defaults=False)
                is_translated = agent.name not in self._untranslated
                yield from boundaries.agent_problems(agent.name, expected, new, is_translated)
                if "external" not in expected:
                    yield from boundaries.deps_problems(agent.name, expected["inputs"], new["inputs"])
            if version.workflow == agent.name and (version.open_runs or version.failed_runs or version.schedules):
                old, new = (inputs_schema_of(spec) for spec in (version.spec, self._requests[agent.name]))
                yield from boundaries.deps_problems(agent.name, old, new)

    def _is_own(self, version: Version) -> bool:
        """Returns whether the workers of this program execute a version.

        That holds for the versions of the deployment's workflows, and for the children that these versions start, even
        if a child has since left the code. Children of other applications and external children do not count.
        """
        family = [version]
        for member in family:
            if not self._is_foreign("workflow", member.workflow):
                parents = [parent for parent in member.parents if member.workflow not in external_children(parent.spec)]
                family += [parent for parent in parents if parent not in family]
        is_python = PYTHON_RULES in version.spec.thread_specs
        return is_python and any(member.workflow in self._workflows for member in family)

    def _is_foreign(self, kind: str, name: str) -> bool:
        return self._plan.owners.of(kind, name) not in ("", *self._applications)

    def _note_pinned_children(self, version: Version) -> None:
        """Warns if another program goes on starting an earlier major version of one of these workflows."""
        for child in version.children() if version.gets_new_runs else ():
            if child.name in self._workflows and not self._is_replaced(child):
                self._findings.note_on(
                    version,
                    f"keeps starting major version {child.major_version} of {child.name}, with its old code, until it "
                    "is deployed with the new signature",
                )

    def _note_renamed_workflow(self, version: Version) -> None:
        """Warns if the workflow of a version may have been renamed, so that no new worker would serve its runs.

        The signs are that the program has a new workflow, and that the version's workflow has left its module.
        """
        # `_latest` has None for a workflow that the server does not know yet.
        has_new_workflow = not all(map(self._latest.get, self._workflows))
        if not (has_new_workflow and is_resumable(version.spec) and needs_worker(version.spec)):
            return
        bundle = self._code.readable_bundle(version)
        if bundle is not None and has_left_module(version.workflow, bundle):
            self._findings.note_on(
                version,
                "needs a worker, but its module no longer has a workflow of this name. If you have renamed it, keep "
                "the old one for now",
            )

    def _defaulted_fields(
        self, version: Version, called: Mapping[str, Schemas], foreign: dict[str, Schemas]
    ) -> Defaulted:
        """Returns the new fields that a version would not send to its tasks, its children and its own caller."""
        defaulted = boundaries.defaulted_fields(called, foreign | self._tasks)
        defaulted |= boundaries.defaulted_fields(version.schemas.get("children", {}), self._workflows)
        successor = self._workflows.get(version.workflow)
        # Other programs that start an earlier major version also read its result with their earlier classes.
        is_only_pinned = not (version.open_runs or version.failed_runs or version.schedules) and all(
            version.workflow in external_children(parent.spec) for parent in version.parents
        )
        if version.schemas and successor and not is_only_pinned:
            found = differences(version.schemas["result"], successor["result"])
            defaulted |= boundaries.defaulted_in(found, "the reader of its result")
        return defaulted

    def _tasks_of_other_programs(self, called: Mapping[str, Schemas]) -> dict[str, Schemas]:
        """Returns the stored schemas of the tasks that a version calls outside this deployment.

        They matter only if the version also calls a task of this deployment, so otherwise the result is empty.
        """
        if called.keys().isdisjoint(self._tasks):
            return {}
        names = sorted(called.keys() - self._tasks.keys())
        for name in names:
            if name not in self._foreign_tasks:
                self._foreign_tasks[name] = self._read_schemas(name)
        return {name: self._foreign_tasks[name] for name in names if self._foreign_tasks[name]}

    def _read_schemas(self, task: str) -> Schemas:
        try:
            stored = find(self._call, RPC.GetTaskDefSchema, TaskDefId(name=task))
        except grpc.RpcError as error:
            self._findings.notes.append(f"The task {task} was not compared: {error.details()}")
            return {}
        return dict(json.loads(stored.json)) if stored and stored.json else {}

    def _newly_defaulted(self, version: Version, called: Mapping[str, Schemas]) -> Defaulted:
        """Returns the fields that a version does not send, but only for the callees that this deployment changes."""
        children = version.schemas.get("children", {})
        replaced = {child.name: self._replaced(child.name) for child in version.children() if self._is_replaced(child)}
        changed = {
            name: self._workflows[name]
            for name, latest in replaced.items()
            if latest and self._workflows[name] and schemas_of(latest).get("inputs") != self._workflows[name]["inputs"]
        }
        return boundaries.defaulted_fields(called, self._changed_tasks()) | boundaries.defaulted_fields(
            children, changed
        )

    def _changed_tasks(self) -> dict[str, Schemas]:
        return {
            name: schemas
            for name, schemas in self._tasks.items()
            if schemas["id"] != function_id(self._stored.schemas.get(name, {}))
        }

    def _foreign_task_problems(
        self, version: Version, called: Mapping[str, Schemas], foreign: dict[str, Schemas]
    ) -> Iterator[Problem]:
        """Yields the fields that a version would drop between a task of another program and a changed task."""
        changed = self._changed_tasks()
        for name, stored in foreign.items():
            defaulted = boundaries.defaulted_fields(called, changed)
            if defaulted and "external" not in called[name] and self._passes_on(version, called[name], stored):
                outside = self._defaulted_by_outside_readers(version)
                defaulted = {field: reader for field, reader in defaulted.items() if field in outside}
            yield from boundaries.passed_on_problems(name, called[name], stored, defaulted)

    def _task_problems(self, version: Version, name: str, defaulted: Defaulted) -> Iterator[Problem]:
        """Yields the problems between a version and the new code of one task that it calls."""
        expected = version.schemas["tasks"][name]
        new = self._tasks[name]
        for model in boundaries.newly_validated(expected, new):
            self._findings.note_on(
                version,
                f"passes {model} to the task {name} without its new validator. The task fails for a value that the "
                "validator refuses",
            )
        is_kept = partial(self._keeps_default, name)
        is_harmless = partial(self._is_harmless, version, name)
        if "external" not in expected:
            if defaulted and self._passes_on(version, expected, new):
                defaulted = self._defaulted_by_outside_readers(version)
            defaulted = self._lost_in_dumps(version, expected, new) | defaulted
            # What a forced deployment has already broken must not keep the workers of that code from starting.
            is_deployed = new["id"] == function_id(self._stored.schemas.get(name, {}))
            forced = is_deployed and set(boundaries.task_problems(name, expected, new, {}, is_harmless=lambda _: True))
            for problem in boundaries.task_problems(name, expected, new, defaulted, is_kept, is_harmless=is_harmless):
                if forced and problem in forced:
                    self._findings.note_on(version, f"does not fit the deployed task {name}: {problem.text}")
                else:
                    yield problem
            return
        # A declaration may always have differed from the function, so only the new differences are breaking changes.
        deployed = self._stored.schemas.get(name) or new
        declared = boundaries.with_input_names(expected, self._stored.task_defs.get(name, TaskDef()))
        relied_on = boundaries.as_relied_on(declared, deployed)
        # A worker renames the fields of a result only if it gets the caller's schemas, and these declare the fields.
        renames = "id" in expected and relied_on["result"] is declared["result"]
        known = set(boundaries.task_problems(name, relied_on, deployed, {}, renames_result=renames))
        for problem in boundaries.task_problems(name, relied_on, new, defaulted, is_kept, renames):
            if problem in known:
                where = f"Version {version.number} of {version.workflow} declares the task {name} differently"
                self._findings.notes.append(f"{where}: {problem.text}")
            else:
                yield problem

    def _passes_on(self, version: Version, expected: Schemas, new: Schemas) -> bool:
        """Returns whether a version keeps the new fields of a task's result in its records (03/E-7620)."""
        classes = boundaries.extended_classes(expected["result"], new["result"])
        bundle = self._code.readable_bundle(version) if classes and is_resumable(version.spec) else None
        return bundle is not None and keeps_fields(bundle, classes)

    def _lost_in_dumps(self, version: Version, expected: Schemas, new: Schemas) -> Defaulted:
        """Returns the new fields of a result if a version may make dicts of records, which have no schema."""
        fields = boundaries.new_result_fields(expected, new)
        bundle = self._code.readable_bundle(version) if fields and is_resumable(version.spec) else None
        is_dumped = bundle is not None and dumps_records(bundle)
        return dict.fromkeys(fields if is_dumped else (), "whatever reads a dump of that record")

    def _defaulted_by_outside_readers(self, version: Version) -> Defaulted:
        """Returns the new fields that a version does not send to the readers that never get kept fields."""
        declared = {name: it for name, it in version.schemas["tasks"].items() if "external" in it and "id" in it}
        defaulted = boundaries.defaulted_fields(
            declared, self._tasks_of_other_programs(version.schemas["tasks"]) | self._tasks
        )
        for event, _, found in self._sent(version):
            defaulted |= boundaries.defaulted_in(found, f"the receiver of the event {event}")
        return defaulted

    def _task_problems_without_schemas(self, version: Version) -> Iterator[Problem]:
        """Assumes that a version expects what the last deployment of each task has stored."""
        for name in version.queues:
            stored = dict(self._stored.schemas.get(name, {}))
            if stored and name in self._tasks:
                if is_job_workflow(version.workflow, name):
                    stored["result"] = {}  # its client reads the result, with its own classes
                yield from boundaries.task_problems(name, stored, self._tasks[name], {}, renames_result=False)

    def _keeps_default(self, task: str, path: Path, unsent: list[Path]) -> bool:
        return keeps_default(self._definitions[task], path, unsent, self._names.classes)

    def _is_harmless(self, version: Version, task: str, difference: Difference) -> bool:
        """Returns whether a difference in a task's schemas does not affect a version.

        That is the case for a removed optional parameter that the version's code never passes, and for a new member of
        an enum in the result.
        """
        expected = version.schemas["tasks"][task]
        if not is_resumable(version.spec) or "external" in expected:
            return False
        if difference.new_choice is not None:
            return self._is_new_member(version, task, difference)
        (parameter,) = difference.path
        inputs = enumerate(self._stored.task_defs.get(task, TaskDef()).input_vars)
        optional = {input.name: position for position, input in inputs if input.HasField("default_value")}
        has_fewer_parameters = len(self._tasks[task]["inputs"]["properties"]) < len(expected["inputs"]["properties"])
        if parameter not in optional or not has_fewer_parameters:
            return False
        bundle = self._code.readable_bundle(version)
        return bundle is not None and not may_pass(bundle, task, parameter, optional[parameter])

    def _is_new_member(self, version: Version, task: str, difference: Difference) -> bool:
        """Returns whether a new choice in a result is a new member of one of the program's enums.

        A run can receive such a member, so it gets a note instead of a breaking change (03/E-2460).
        """
        enums = (cls for cls in self._names.classes if issubclass(cls, Enum) and not issubclass(cls, Flag))
        members = [member for cls in enums for member in cls if member.value == difference.new_choice]
        if not members or (version.workflow not in self._workflows and needs_worker(version.spec)):
            return False
        # Only the frozen copy of an enum notices that old code examines a new member.
        bundle = self._code.readable_bundle(version)
        frozen = {unit.get("qualname") for unit in bundle.code["units"] if unit["kind"] == "class"} if bundle else set()
        if needs_worker(version.spec) and frozen.isdisjoint(type(member).__qualname__ for member in members):
            return False
        self._findings.note_on(
            version,
            f"may get the new member {type(members[0]).__name__}.{members[0].name} from the task {task}. A run "
            "passes it on, but fails if its code examines it, and must then be migrated",
        )
        return True

    def _sent(self, version: Version) -> Iterator[_SentEvent]:
        """Yields each event that a version sends, once for each of its receivers."""
        for event in sorted(boundaries.sent_events(version.spec)):
            for receiver, new in self._workflows.items():
                latest = self._replaced(receiver) if event in new.get("events", {}) else None
                if latest and (old := schemas_of(latest).get("events", {}).get(event)):
                    yield _SentEvent(event, receiver, boundaries.sent_differences(old, new["events"][event]))

    def _renamed_event_problems(self, version: Version) -> Iterator[Problem]:
        """Yields the events that a version exchanges with a workflow which now uses another name (03/E-1402)."""
        received = boundaries.received_events(version.schemas)
        yield from self._renamed_at_other_end(received, "sends", boundaries.sent_events)
        yield from self._renamed_at_other_end(boundaries.sent_events(version.spec), "receives", _received_events)
        now_received = boundaries.received_events(self._workflows.get(version.workflow, {}))
        removed = received - now_received
        added = now_received - received
        if removed and added:
            self._findings.note_on(
                version,
                f"still needs the event {min(removed)}. If you have renamed it to {min(added)}, send both for now",
            )

    def _renamed_at_other_end(
        self, events: set[str], verb: str, events_of: Callable[[_Spec], set[str]]
    ) -> Iterator[Problem]:
        if not events:
            return
        for name, request in self._requests.items():
            before = events_of(self._replaced(name) or request)
            after = events_of(request)
            if added := after - before:
                text = f"the new {name} {verb} {min(added)} instead, so these runs would miss each other"
                for event in sorted(events & (before - after)):
                    yield Problem(f"event {event}", text, "Use both names until the old runs have ended")
