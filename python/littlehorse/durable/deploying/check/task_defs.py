"""Compares the tasks of a deployment with their TaskDefs: a signature that changes, and a name that is taken."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

import grpc

from littlehorse._connection.reads import Call, all_results, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.fallback.names import is_job_workflow
from littlehorse._runs.versions import Version
from littlehorse.durable.definitions import AnyTask
from littlehorse.durable.deploying.check.boundaries import Schemas
from littlehorse.durable.deploying.check.findings import BreakingChange, Findings, Problem
from littlehorse.durable.deploying.task_origins import function_path, is_of_other_program, shared_name_text
from littlehorse.durable.deploying.task_schemas import read_schemas
from littlehorse.model import GetLatestWfSpecRequest, SearchWfSpecRequest, TaskDef, TaskDefId
from littlehorse.worker.task_registration import fixed_differences


class TaskDefCheck:
    """Compares tasks with their stored TaskDefs, and adds the results to `findings`.

    `workflows` names the workflows of the deployment. `outdated` names the tasks for which a higher release is in
    force. A deployment that `is_local` may replace any function, as a test does with a fake.
    """

    def __init__(
        self, call: Call, findings: Findings, workflows: Collection[str], outdated: Collection[str], is_local: bool
    ) -> None:
        self._call = call
        self._findings = findings
        self._workflows = set(workflows)
        self._outdated = outdated
        self._is_local = is_local
        self.task_defs: dict[str, TaskDef] = {}
        self.schemas: dict[str, Schemas] = {}
        """The schemas that are stored with the TaskDefs, by task name."""

    def check(self, task: AnyTask, in_use: Sequence[Version], sees_all_runs: bool) -> None:
        """Reads and compares the TaskDef of a task, if it has one. Raises grpc.RpcError."""
        try:
            task_def = find(self._call, RPC.GetTaskDef, TaskDefId(name=task.name))
            if task_def is None:
                return
            self.task_defs[task.name] = task_def
            self.schemas[task.name] = read_schemas(self._call, task.name)
            if task.name in self._outdated:
                return
            if changes := fixed_differences(task_def, task.implementation):
                self._check_replacement(task.name, changes, in_use, sees_all_runs)
            if not self._is_local:
                self._check_origin(task)
        except grpc.RpcError as error:  # without the right, registering the task fails, too
            if error.code() is not grpc.StatusCode.PERMISSION_DENIED:
                raise

    def _check_origin(self, task: AnyTask) -> None:
        """Adds a breaking change if the task has the name of another program's function (02/E-7651)."""
        stored = self.schemas[task.name]
        # If an application owns the task, the check of owners already reports a second use of its name.
        if "application" in stored:
            return
        is_other_function = stored.get("function", function_path(task)) != function_path(task)
        if is_of_other_program(task, stored) or (is_other_function and self._outside_callers(task.name)):
            advice = "Give yours another name with name=..., or force the deployment if it is the same task"
            problem = Problem(f"task {task.name}", shared_name_text(task, stored), advice)
            self._findings.breaking_changes.append(BreakingChange("", "", 0, "", problem))

    def _outside_callers(self, task: str) -> list[str]:
        """Returns the workflows outside the deployment whose latest versions call a task."""
        callers = all_results(self._call, RPC.SearchWfSpec, SearchWfSpecRequest(task_def_name=task))
        names = sorted(
            name for name in {id.name for id in callers} - self._workflows if not is_job_workflow(name, task)
        )
        latest = (find(self._call, RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=name)) for name in names)
        return [spec.id.name for spec in latest if spec and spec.id in callers]

    def _check_replacement(self, name: str, changes: list[str], in_use: Sequence[Version], sees_all_runs: bool) -> None:
        """Lets a task have another signature under its name, unless something needs the old one (02/E-2440)."""
        need = next(self._needs(name, in_use, sees_all_runs), None)
        if need is None:
            self._findings.replaced_tasks.append(name)
            return
        is_owned = "application" in self.schemas[name]
        pruning = " If its caller has left your code, add --prune." if is_owned else ""
        self._findings.conflicts.append(
            f"The task {name} cannot change its signature, because {need}. {'; '.join(changes)}. Add parameters at "
            f"the end with a default, or give the changed task a new name and keep the old function for now.{pruning}"
        )

    def _needs(self, name: str, in_use: Sequence[Version], sees_all_runs: bool) -> Iterator[str]:
        """Yields the reasons why a TaskDef must keep its present signature."""
        for version in in_use:
            if name in version.queues:
                yield f"version {version.number} of {version.workflow}, used by {version.use}, calls it"
        if "function" not in self.schemas[name]:
            yield f"no deployment has registered it, so other programs may use it (see `lh task-defs delete {name}`)"
        if not sees_all_runs:
            yield "this principal may not count the runs of other workflows, which may call it"
        for caller in self._outside_callers(name):
            yield f"the workflow {caller} calls it, and is not part of this deployment"
