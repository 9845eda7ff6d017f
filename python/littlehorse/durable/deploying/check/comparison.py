"""Compares a program with every version that has open runs or schedules, or that one of these starts."""

from __future__ import annotations

import json
import logging
from collections.abc import Collection, Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

import grpc

from littlehorse.config import LHConfig
from littlehorse.connection.admin.client import is_admin_rpc, rpc_on
from littlehorse.connection.admin.workflow_code_pb2 import ListWfSpecCodeRequest, ListWfSpecCodeResponse, WfSpecCode
from littlehorse.connection.reads import find
from littlehorse.definitions.compatibility import breaks_callers
from littlehorse.definitions.numbers import widened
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
from littlehorse.durable.deploying.check.defaults import Path, keeps_default
from littlehorse.durable.deploying.check.findings import RETYPED_INPUT, Findings, Harm, Problem
from littlehorse.durable.deploying.check.names import ProgramNames, has_left_module
from littlehorse.durable.deploying.stored_code import waiting_reason
from littlehorse.durable.deploying.task_schemas import function_id, function_path, stored_schemas
from littlehorse.durable.format.bundle import Bundle, digests_in
from littlehorse.durable.serving.trust import Trust
from littlehorse.model import (
    ExternalEventDefId,
    GetLatestWfSpecRequest,
    PutWfSpecRequest,
    SearchCorrelatedEventRequest,
    SearchWfSpecRequest,
    TaskDefId,
    TypeDefinition,
    WfSpec,
)
from littlehorse.runs.fallback.names import is_job_workflow
from littlehorse.runs.versions import Version, VersionsInUse, counted
from littlehorse.values.schemas.comparison import Difference, differences
from littlehorse.worker.task_registration import fixed_differences, type_text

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


def _retyped(latest: WfSpec, new: PutWfSpecRequest) -> Iterator[str]:
    """Yields the variables whose type the server would not let a version change (02/V-6, E-1312)."""

    def text(definition: TypeDefinition) -> str:
        return type_text(definition).removeprefix("masked ")

    declared = [each.var_def for thread in new.thread_specs.values() for each in thread.variable_defs]
    for old in (each.var_def for each in latest.frozen_variables if each.var_def.HasField("type_def")):
        now = [each.type_def for each in declared if each.name == old.name]
        if now and all(text(widened(each)) != text(widened(old.type_def)) for each in now):
            yield f"{old.name} from {text(old.type_def)} to {min(map(text, now))}"


class DeploymentCheck:
    """The check of one deployment. `served` has the names of further tasks that its workers execute."""

    def __init__(self, deployment: Deployment, config: LHConfig, served: Collection[str] = ()) -> None:
        self._config, self._served = config, {*served, *deployment.tasks}
        self._findings, self._listed = Findings(), dict[str, ListWfSpecCodeResponse]()
        self._requests, self._release = deployment.requests, deployment.release
        self._workflows = {name: schemas_of(request) for name, request in self._requests.items()}
        self._unsent = {
            name: _without_known_default(self._requests[name], each.get("inputs", {}))
            for name, each in self._workflows.items()
        }
        self._bundles = deployment.bundles
        self._tasks = {name: task.schemas() for name, task in deployment.tasks.items() if not task.is_external}
        self._definitions = {name: deployment.tasks[name] for name in self._tasks}
        self._latest: dict[str, WfSpec | None] = {}
        self._outdated: set[str] = set()
        self._renewing: list[Version] = []
        self._stored: dict[str, dict[str, Any]] = {}
        self._others: dict[str, dict[str, Any]] = {}
        functions = [each.function for each in (*deployment.tasks.values(), *deployment.workflows)]
        self._names = ProgramNames(self._bundles.values(), functions, deployment.package)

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
            self._findings.notes.append(f"Other workflows that call these tasks were not checked: {error.details()}")
        for name in sorted(self._tasks):
            self._check_task_def(name)
        for name, request in self._requests.items():
            for change in _retyped(latest, request) if (latest := self._replaced(name)) else ():
                self._findings.retyped.append(f"The workflow {name} cannot change {change}. {RETYPED_INPUT}.")
            self._findings.harms += self._stored_event_harms(latest) if latest else ()
        self._findings.conflicts += self._findings.retyped
        self._workflows = {name: it for name, it in self._workflows.items() if name not in self._outdated}
        self._renewing = list(filter(borders.renews, in_use.versions))
        for version in in_use.versions:
            for problem in dict.fromkeys(self._problems(version)):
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

    def _check_task_def(self, name: str) -> None:
        """Reads the stored schemas of a task, and notes a signature that cannot change, and a name that is taken."""
        try:
            if (task_def := find(self._call, "GetTaskDef", TaskDefId(name=name))) is None:
                return
            stored = self._stored[name] = stored_schemas(name, self._config, _CALL_SECONDS)
            if self._release is not None and stored.get("release", -1) > self._release:  # it stays in force
                del self._tasks[name]
                return
            if conflicts := fixed_differences(task_def, self._definitions[name].implementation):
                self._findings.conflicts.append(f"The task {name} needs a new name. {'; '.join(conflicts)}.")
                self._findings.conflicting_tasks.append(name)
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

    def _problems(self, version: Version) -> Iterator[Problem]:
        expected: Mapping[str, Any] = version.schemas.get("tasks", {})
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
            problems = borders.task_problems(name, expected[name], self._tasks[name], defaulted, is_kept)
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
            yield from self._code_problems(version, defaulted)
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
        try:
            code = find(self._call, "GetWfSpecCode", version.spec.id)
            has_left = code and has_left_module(version.workflow, Bundle.from_bytes(code.bundle))
        except (grpc.RpcError, ValueError, LookupError) as error:  # the code of other programs is often not readable
            _log.debug("The code of %s was not compared: %s", version.workflow, error)
            return
        if has_left:
            self._findings.notes.append(
                f"Version {version.number} of {version.workflow}, used by {version.use}, needs a worker, but its "
                "module no longer has a workflow of this name. If you have renamed it, keep the old one for now"
            )

    def _code_problems(self, version: Version, defaulted: Mapping[str, str]) -> Iterator[Problem]:
        header, own = activation_header(version.spec), self._bundles.get(version.workflow)
        if not needs_worker(version.spec):
            return
        # Even the same code may meet other exception classes, because no digest covers those that only tasks name.
        is_same = own is not None and digests_in(header)[0] == own.code_digest
        try:
            trust = Trust.of(self._config, version.workflow)
            if reason := self._waiting_reason(version, trust, own):
                runs = counted(version.open_runs, "open run") if version.open_runs else "the runs"
                self._findings.notes.append(
                    f"Workflow {version.workflow}: {runs} of version {version.number} will wait once all workers have "
                    f"the new code, because {reason}"
                )
            if code := find(self._call, "GetWfSpecCode", version.spec.id):
                yield from self._names.problems(Bundle.from_bytes(code.bundle), defaulted)
        except (grpc.RpcError, ValueError) as error:
            if is_same and isinstance(error, grpc.RpcError) and error.code() is grpc.StatusCode.PERMISSION_DENIED:
                return  # a program that deploys at each start would warn although nothing has changed
            cause = error.details() if isinstance(error, grpc.RpcError) else error
            where = f"version {version.number} of {version.workflow}"
            self._findings.notes.append(f"The code of {where} cannot be read, so its check is partial: {cause}")

    def _waiting_reason(self, version: Version, trust: Trust, own: Bundle | None) -> str | None:
        """Returns why workers with the deployed code would not continue the runs of a version."""
        header = activation_header(version.spec)
        code_digest, data_digest = digests_in(header)
        if own is None or code_digest != own.code_digest:
            return waiting_reason(trust, header, self._signatures(version))
        if trust.keys and data_digest != own.data_digest and (signatures := self._signatures(version)):
            return trust.refusal(header, signatures)
        return None

    def _signatures(self, version: Version) -> WfSpecCode | None:
        """Returns who has stored and signed the code of a version, which every deployer may read."""
        if version.workflow not in self._listed:
            request = ListWfSpecCodeRequest(name=version.workflow)
            self._listed[version.workflow] = self._call("ListWfSpecCode", request)
        listed = self._listed[version.workflow].versions
        return next((it.code for it in listed if it.id == version.spec.id and it.HasField("code")), None)
