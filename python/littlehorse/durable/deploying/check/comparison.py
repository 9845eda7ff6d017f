"""Compares a program with every version that has open runs or schedules, or that one of these starts."""

from __future__ import annotations

import json
import logging
from collections.abc import Collection, Iterator, Mapping, Sequence
from enum import Enum, Flag
from functools import partial
from typing import TYPE_CHECKING, Any

import grpc

from littlehorse.config import LHConfig
from littlehorse.connection.admin.client import is_admin_rpc, rpc_on
from littlehorse.connection.reads import all_results, find
from littlehorse.definitions.compatibility import breaks_callers
from littlehorse.definitions.spec_extensions import (
    COMPUTING_TASK,
    PYTHON_RULES,
    activation_header,
    is_resumable,
    needs_worker,
)
from littlehorse.definitions.spec_schemas import schemas_of
from littlehorse.definitions.workflow_release import is_outdated, release_of
from littlehorse.durable.deploying.check import borders
from littlehorse.durable.deploying.check.arguments import may_pass
from littlehorse.durable.deploying.check.defaults import Path, keeps_default
from littlehorse.durable.deploying.check.findings import Findings, Harm, Problem
from littlehorse.durable.deploying.check.names import ProgramNames, has_left_module
from littlehorse.durable.deploying.check.passed_tasks import remaining_calls
from littlehorse.durable.deploying.stored_code import ExpectedWorkers
from littlehorse.durable.deploying.task_schemas import function_id, function_path, stored_schemas
from littlehorse.durable.format.bundle import Bundle, digests_in
from littlehorse.model import (
    ExternalEventDefId,
    GetLatestWfSpecRequest,
    PutWfSpecRequest,
    SearchCorrelatedEventRequest,
    SearchWfSpecRequest,
    TaskDef,
    TaskDefId,
    WfSpec,
)
from littlehorse.runs.fallback.names import is_job_workflow
from littlehorse.runs.versions import Version, VersionsInUse
from littlehorse.values.schemas.comparison import Difference, differences
from littlehorse.worker.task_registration import fixed_differences

if TYPE_CHECKING:
    from littlehorse.durable.deploying.deployment import Deployment

_log = logging.getLogger("littlehorse.workflow")

_CALL_SECONDS = 30
"""Deadline of each request."""


def _required(spec: WfSpec | PutWfSpecRequest) -> set[tuple[str, int, bool, bool]]:
    """Returns what the contract compares of the required inputs to choose a major version (02/V-3)."""
    declared = (it for it in spec.thread_specs[spec.entrypoint_thread_name].variable_defs if it.required)
    return {
        (it.var_def.name, it.var_def.type_def.primitive_type, it.var_def.type_def.masked, it.searchable)
        for it in declared
    }


def _without_known_default(request: PutWfSpecRequest, inputs: Mapping[str, Any]) -> set[str]:
    """Returns the optional parameters that the contract requires, and whose default the server lacks (03/E-1404)."""
    optional = {it[0] for it in _required(request)} - set(inputs.get("required", ()))
    return {name for name in optional if "default" not in inputs.get("properties", {}).get(name, {})}


class DeploymentCheck:
    """The check of one deployment. `served` has the names of further tasks that its workers execute."""

    def __init__(self, deployment: Deployment, config: LHConfig, served: Collection[str] = ()) -> None:
        self._config, self._served = config, {*served, *deployment.tasks}
        self._findings = Findings()
        self._workers: dict[str, ExpectedWorkers] = {}
        self._requests, self._release = deployment.requests, deployment.release
        self._workflows = {name: schemas_of(request) for name, request in self._requests.items()}
        self._unsent = {
            name: _without_known_default(self._requests[name], each.get("inputs", {}))
            for name, each in self._workflows.items()
        }
        self._own_codes = deployment.own_codes
        self._tasks = {name: task.schemas() for name, task in deployment.tasks.items() if not task.is_external}
        self._definitions = {name: deployment.tasks[name] for name in self._tasks}
        self._latest: dict[str, WfSpec | None] = {}
        self._outdated: set[str] = set()
        self._sees_all_runs = True
        self._renewing: list[Version] = []
        self._stored: dict[str, dict[str, Any]] = {}
        self._task_defs: dict[str, TaskDef] = {}
        self._stored_code: dict[Version, Bundle | None] = {}
        self._others: dict[str, dict[str, Any]] = {}
        functions = [each.function for each in (*deployment.tasks.values(), *deployment.workflows)]
        self._names = ProgramNames(deployment.bundles.values(), functions, deployment.package)

    def _call(self, rpc: str, request: Any) -> Any:
        method = rpc_on(self._config.channel(), rpc) if is_admin_rpc(rpc) else getattr(self._config.stub(), rpc)
        return method(request, timeout=_CALL_SECONDS)

    def findings(self) -> Findings:
        """Returns the findings. Raises grpc.RpcError if the versions in use cannot be read."""
        try:
            in_use = VersionsInUse(self._call, is_replaced=self._is_replaced)
        except grpc.RpcError as error:
            if error.code() is not grpc.StatusCode.PERMISSION_DENIED or not self._workflows:
                raise
            in_use = VersionsInUse(self._call, list(self._workflows), self._is_replaced)
            self._sees_all_runs = False
            self._findings.notes.append(f"Other workflows that call these tasks were not checked: {error.details()}")
        for name in sorted(self._tasks):
            self._check_task_def(name, in_use.versions)
        for name in self._requests:
            if latest := self._replaced(name):
                self._findings.harms += self._stored_event_harms(latest)
        self._workflows = {name: it for name, it in self._workflows.items() if name not in self._outdated}
        self._renewing = list(filter(borders.renews, in_use.versions))
        for version in in_use.versions:
            for problem in self._problems_ahead(version):
                self._findings.harms.append(
                    Harm(version.workflow, version.number, version.open_runs, version.use, problem, version.failed_runs)
                )
        for schedule in (row.schedule for row in in_use.following):
            if new := self._workflows.get((id := schedule.wf_spec_id).name):
                old = schemas_of(find(self._call, "GetWfSpec", id) or WfSpec()).get("inputs")
                for problem in (
                    *borders.schedule_problems(schedule.id.id, schedule.variables, old, new["inputs"]),
                    *borders.unsent_problems(f"schedule {schedule.id.id}", schedule.variables, self._unsent[id.name]),
                ):
                    number = f"{id.major_version}.{id.revision}"
                    self._findings.harms.append(Harm(id.name, number, 0, f"the schedule {schedule.id.id}", problem))
        self._findings.notes = list(dict.fromkeys(self._findings.notes))
        return self._findings

    def _stored_event_harms(self, latest: WfSpec) -> Iterator[Harm]:
        """Yields what the successor of a version would misread of events that wait for a run (03/E-1542)."""
        workflow, number = latest.id.name, Version(latest).number
        old, new = schemas_of(latest).get("events", {}), self._workflows[workflow].get("events", {})
        for name in sorted(old.keys() & new.keys()):
            if not (problems := list(borders.stored_event_problems(name, old[name], new[name]))):
                continue
            id = ExternalEventDefId(name=name)
            request = SearchCorrelatedEventRequest(external_event_def_id=id, has_external_events=False, limit=1)
            try:
                waiting = self._call("SearchCorrelatedEvent", request).results
            except grpc.RpcError as error:
                self._findings.notes.append(f"The stored events {name} were not checked: {error.details()}")
                continue
            use = "stored events that have reached no run"
            yield from (Harm(workflow, number, 0, use, each) for each in problems if waiting)

    def _deployed_schemas(self, name: str) -> Mapping[str, Any]:
        """Returns the schemas of a task of another program; none if they are unknown."""
        if name not in self._others:
            try:
                stored = find(self._call, "GetTaskDefSchema", TaskDefId(name=name))
            except grpc.RpcError as error:
                self._findings.notes.append(f"The task {name} was not compared: {error.details()}")
                stored = None
            self._others[name] = json.loads((stored and stored.json) or "{}")
        return self._others[name]

    def _event_problems(self, version: Version) -> Iterator[Problem]:
        """Yields the events that get a new name in the workflows at their other end (03/E-1402)."""
        ends = (
            (borders.received_events(version.schemas), "sends", borders.sent_events),
            (borders.sent_events(version.spec), "receives", lambda it: borders.received_events(schemas_of(it))),
        )
        for used, verb, events_of in (each for each in ends if each[0]):
            for name, request in self._requests.items():
                before, after = events_of(self._replaced(name) or request), events_of(request)
                for event in sorted(used & before - after) if after - before else ():
                    text = f"the new {name} {verb} {min(after - before)} instead, so these runs would miss each other"
                    yield Problem(f"event {event}", text, "Use both names until the old runs have ended")
        before, after = (
            borders.received_events(it) for it in (version.schemas, self._workflows.get(version.workflow, {}))
        )
        if before - after and after - before:
            self._findings.notes.append(
                f"Version {version.number} of {version.workflow}, used by {version.use}, still needs the event "
                f"{min(before - after)}. If you have renamed it to {min(after - before)}, send both for now"
            )

    def _check_task_def(self, name: str, in_use: Sequence[Version]) -> None:
        """Reads the stored schemas of a task, and notes a signature that changes, and a name that is taken."""
        try:
            if (task_def := find(self._call, "GetTaskDef", TaskDefId(name=name))) is None:
                return
            self._task_defs[name] = task_def
            stored = self._stored[name] = stored_schemas(name, self._config, _CALL_SECONDS)
            if self._release is not None and stored.get("release", -1) > self._release:  # it stays in force
                del self._tasks[name]
                return
            if changes := fixed_differences(task_def, self._definitions[name].implementation):
                self._check_replacement(name, changes, in_use)
            if stored.get("function", path := function_path(self._definitions[name])) != path:
                users = {it.name for it in self._call("SearchWfSpec", SearchWfSpecRequest(task_def_name=name)).results}
                if others := sorted(it for it in users - self._workflows.keys() if not is_job_workflow(it, name)):
                    self._findings.notes.append(
                        f"{path} and {stored['function']}, which {others[0]} uses, are both named {name}, so workers "
                        "get each other's tasks. Unless the function has only moved, give it another name with name=..."
                    )
        except grpc.RpcError as error:  # without the right, registering the task fails, too
            if error.code() not in (grpc.StatusCode.UNIMPLEMENTED, grpc.StatusCode.PERMISSION_DENIED):
                raise

    def _check_replacement(self, name: str, changes: list[str], in_use: Sequence[Version]) -> None:
        """Lets a task have another signature under its name, unless something needs the old one (02/E-2440)."""
        if (need := next(self._needs_of_task(name, in_use), None)) is None:
            self._findings.replaced_tasks.append(name)
            return
        self._findings.conflicts.append(
            f"The task {name} cannot change its signature, because {need}. {'; '.join(changes)}. Add parameters at "
            "the end with a default, or give the changed task a new name and keep the old function for now."
        )

    def _needs_of_task(self, name: str, in_use: Sequence[Version]) -> Iterator[str]:
        """Yields the reasons for which a TaskDef keeps its signature."""
        for version in in_use:
            if name in version.queues:
                yield f"version {version.number} of {version.workflow}, used by {version.use}, calls it"
        if "function" not in self._stored[name]:
            yield f"no deployment has registered it, so other programs may use it (see `lh task-defs delete {name}`)"
        if not self._sees_all_runs:
            yield "this principal may not count the runs of other workflows, which may call it"
        callers = all_results(self._call, "SearchWfSpec", SearchWfSpecRequest(task_def_name=name))
        for caller in sorted({id.name for id in callers} - self._requests.keys()):
            latest = find(self._call, "GetLatestWfSpec", GetLatestWfSpecRequest(name=caller))
            if latest and latest.id in callers and not is_job_workflow(caller, name):
                yield f"the workflow {caller} calls it, and is not part of this deployment"

    def _replaced(self, name: str) -> WfSpec | None:
        """Returns the latest version of one of the workflows; None if it has none, or that one stays in force."""
        if name not in self._latest:
            latest = find(self._call, "GetLatestWfSpec", GetLatestWfSpecRequest(name=name))
            if latest and is_outdated(release_of(self._requests[name]), latest):
                self._outdated.add(name)
            self._latest[name] = None if name in self._outdated else latest
        return self._latest[name]

    def _is_replaced(self, request: GetLatestWfSpecRequest) -> bool:
        """Returns whether this deployment adds a version that answers the request."""
        if (new := self._requests.get(request.name)) is None or (latest := self._replaced(request.name)) is None:
            return False
        is_revision = _required(new) == _required(latest) and not breaks_callers(schemas_of(latest), schemas_of(new))
        return not request.HasField("major_version") or (
            is_revision and request.major_version == latest.id.major_version
        )

    def _is_own(self, version: Version) -> bool:
        """Returns whether the workers of this program execute a version: it is of its workflows, or a former child."""
        family = [version]
        for each in family:
            family += (parent for parent in each.parents if parent not in family)
        return PYTHON_RULES in version.spec.thread_specs and any(each.workflow in self._workflows for each in family)

    def _sent(self, version: Version) -> Iterator[tuple[str, str, list[Difference]]]:
        """Yields the events that a version sends, each with a workflow that receives it, and what changes there."""
        for name in sorted(borders.sent_events(version.spec)):
            for receiver, new in self._workflows.items():
                latest = self._replaced(receiver) if name in new.get("events", {}) else None
                if latest and (old := schemas_of(latest).get("events", {}).get(name)):
                    yield name, receiver, borders.sent_differences(old, new["events"][name])

    def _note_validators(self, version: Version, name: str, expected: Mapping[str, Any]) -> None:
        self._findings.notes += (
            f"Version {version.number} of {version.workflow}, used by {version.use}, passes {model} to the task {name} "
            "without its new validator. The task fails for a value that the validator refuses"
            for model in borders.newly_validated(expected["inputs"], self._tasks[name]["inputs"])
        )

    def _keeps_default(self, task: str, path: Path, unsent: list[Path]) -> bool:
        return keeps_default(self._definitions[task], path, unsent, self._names.classes)

    def _is_harmless(self, version: Version, task: str, difference: Difference) -> bool:
        """Returns whether a version does without a parameter of a task, or can take a new choice in its result."""
        if not is_resumable(version.spec) or "external" in version.schemas["tasks"][task]:
            return False
        if difference.new_choice is not None:
            return self._is_new_member(version, task, difference)
        (parameter,) = difference.path
        inputs = self._task_defs.get(task, TaskDef()).input_vars
        positions = [
            at for at, input in enumerate(inputs) if input.name == parameter and input.HasField("default_value")
        ]
        declared = version.schemas["tasks"][task]["inputs"]["properties"]
        if not positions or len(self._tasks[task]["inputs"]["properties"]) >= len(declared):
            return False
        bundle = self._readable_bundle(version)
        return bundle is not None and not may_pass(bundle, task, parameter, positions[0])

    def _is_new_member(self, version: Version, task: str, difference: Difference) -> bool:
        """Returns whether a new choice is the value of an enum of the program, and notes it (03/E-2460)."""
        enums = (cls for cls in self._names.classes if issubclass(cls, Enum) and not issubclass(cls, Flag))
        members = [member for cls in enums for member in cls if member.value == difference.new_choice]
        if not members or (version.workflow not in self._workflows and needs_worker(version.spec)):
            return False
        self._findings.notes.append(
            f"Version {version.number} of {version.workflow}, used by {version.use}, may get the new member "
            f"{type(members[0]).__name__}.{members[0].name} from the task {task}. Its code treats it like any value "
            "that it does not name"
        )
        return True

    def _problems_ahead(self, version: Version) -> list[Problem]:
        """Returns the problems of a version, without those of the tasks that all its runs have passed."""
        problems = list(self._problems(version))
        bundle = self._readable_bundle(version) if problems and is_resumable(version.spec) else None
        if bundle is not None and (remaining := remaining_calls(version, bundle)) is not None:
            problems = list(self._problems(version, remaining))
        return list(dict.fromkeys(problems))

    def _bundle(self, version: Version) -> Bundle | None:
        """Returns the stored code of a version, if it has any. Raises grpc.RpcError and ValueError."""
        if version not in self._stored_code:
            code = find(self._call, "GetWfSpecCode", version.spec.id)
            self._stored_code = {version: code and Bundle.from_bytes(code.bundle)}  # versions are checked in turn
        return self._stored_code[version]

    def _readable_bundle(self, version: Version) -> Bundle | None:
        try:
            return self._bundle(version)
        except (grpc.RpcError, ValueError) as error:  # the code of other programs is often not readable
            _log.debug("The code of %s was not read: %s", version.workflow, error)
            return None

    def _problems(self, version: Version, remaining: Collection[str] | None = None) -> Iterator[Problem]:
        """Yields the problems of a version. Its runs call only the `remaining` tasks and children, if given."""
        called: Mapping[str, Any] = version.schemas.get("tasks", {})
        expected = {name: schemas for name, schemas in called.items() if remaining is None or name in remaining}
        own = {name: each for name, each in expected.items() if "external" not in each}
        children = version.schemas.get("children", {})
        changed = {name: it for name, it in self._tasks.items() if it["id"] != function_id(self._stored.get(name, {}))}
        others = sorted(own.keys() - self._tasks.keys()) if own.keys() & self._tasks.keys() else []
        deployed = {name: it for name in others if (it := self._deployed_schemas(name))}
        for name, stored in deployed.items():
            yield from borders.passed_on_problems(name, own[name], stored, borders.defaulted_fields(own, changed))
        yield from self._event_problems(version)
        defaulted = borders.defaulted_fields(own, deployed | self._tasks)
        defaulted |= borders.defaulted_fields(children, self._workflows)
        if version.schemas and (successor := self._workflows.get(version.workflow)):
            found = differences(version.schemas["result"], successor["result"])
            defaulted |= borders.defaulted_in(found, "the reader of its result")
        for name, receiver, found in self._sent(version):
            defaulted |= borders.defaulted_in(found, f"the receiver of the event {name}")
            yield from borders.sent_problems(name, receiver, found)
        for name in sorted(expected.keys() & self._tasks.keys()):
            self._note_validators(version, name, expected[name])
            is_kept = partial(self._keeps_default, name)
            is_harmless = partial(self._is_harmless, version, name)
            problems = borders.task_problems(
                name, expected[name], self._tasks[name], defaulted, is_kept, True, is_harmless
            )
            if name in own:
                yield from problems
            else:  # a declaration may always have differed from the function
                where = f"Version {version.number} of {version.workflow} declares the task {name} differently"
                self._findings.notes += (f"{where}: {each.text}" for each in problems)
        for name in (each for each in version.queues if not version.schemas and self._stored.get(each)):
            is_job = is_job_workflow(version.workflow, name)  # its client reads the result, with its own classes
            stored = self._stored[name] | ({"result": {}} if is_job else {})
            yield from borders.task_problems(name, stored, self._tasks[name], {}, renames_result=False)
        yield from borders.restart_problems(
            version, {name: it for name, it in self._workflows.items() if it}, self._unsent
        )
        yield from borders.renewed_child_problems(version, self._renewing, self._workflows, defaulted)
        if not self._is_own(version):
            self._note_renamed(version)
            return
        yield from borders.content_problems(version.schemas, self._workflows.get(version.workflow, {}), defaulted)
        named = own if version.schemas else [it for it in version.queues if COMPUTING_TASK not in it]
        for name in sorted(set(named) - self._served):
            advice = "Keep its function, and deploy it with the program"
            yield Problem(f"task {name}", "the new code does not have it, so no new worker executes it", advice)
        if is_resumable(version.spec):
            yield from self._code_problems(version, defaulted, gets_exceptions=remaining is None or bool(remaining))
        else:
            self._findings.notes.append(
                f"Version {version.number} of {version.workflow}, used by {version.use}, was deployed by an earlier "
                "release, which stored neither schemas nor code. Its check is partial: its runs use the present "
                "helper functions and classes, so keep these compatible"
            )

    def _note_renamed(self, version: Version) -> None:
        """Warns if the program has a new workflow, and no longer has that of a version which needs a worker."""
        has_new_workflow = not all(map(self._latest.get, self._workflows))
        if not (has_new_workflow and is_resumable(version.spec) and needs_worker(version.spec)):
            return
        bundle = self._readable_bundle(version)
        if bundle is not None and has_left_module(version.workflow, bundle):
            self._findings.notes.append(
                f"Version {version.number} of {version.workflow}, used by {version.use}, needs a worker, but its "
                "module no longer has a workflow of this name. If you have renamed it, keep the old one for now"
            )

    def _code_problems(
        self, version: Version, defaulted: Mapping[str, str], gets_exceptions: bool
    ) -> Iterator[Problem]:
        if not needs_worker(version.spec):
            return
        code_digest = digests_in(activation_header(version.spec))[0]
        own_code = self._own_codes.get(version.workflow)
        own = own_code.form_with(code_digest).bundle if own_code else None
        # Even the same code may meet other exception classes, because no digest covers those that only tasks name.
        is_same = own is not None and code_digest == own.code_digest
        try:
            yield from self._trust_problems(version, own)
            if (bundle := self._bundle(version)) is not None:
                yield from self._names.exception_problems(bundle, defaulted) if gets_exceptions else ()
                yield from self._names.live_problems(bundle)
        except (grpc.RpcError, ValueError) as error:
            if is_same and isinstance(error, grpc.RpcError) and error.code() is grpc.StatusCode.PERMISSION_DENIED:
                return  # a program that deploys at each start would warn although nothing has changed
            cause = error.details() if isinstance(error, grpc.RpcError) else error
            where = f"version {version.number} of {version.workflow}"
            self._findings.notes.append(f"The code of {where} cannot be read, so its check is partial: {cause}")

    def _trust_problems(self, version: Version, own: Bundle | None) -> Iterator[Problem]:
        """Yields why workers with the deployed code would not continue the runs of a version (03/E-2454)."""
        code_digest, data_digest = digests_in(activation_header(version.spec))
        has_own_code = own is not None and code_digest == own.code_digest
        if has_own_code and own is not None and data_digest == own.data_digest:
            return
        if version.workflow not in self._workers:
            self._workers[version.workflow] = ExpectedWorkers(self._config, version.workflow, _CALL_SECONDS)
        workers = self._workers[version.workflow]
        if has_own_code and not workers.have_code_key:
            return
        if (listed := workers.find(version.spec.id)) is None:
            self._findings.notes.append(
                f"Version {version.number} of {version.workflow}, used by {version.use}, was registered without its "
                "code. Keep a worker of that version"
            )
            return
        reason = workers.code_refusal(listed, is_former_child=own is None)
        if reason is None and not has_own_code and (version.open_runs or version.failed_runs):
            reason = workers.rows_refusal(listed)
        if reason is not None:
            yield Problem("its code", f"the new workers would not execute it, because {reason}", workers.advice)
