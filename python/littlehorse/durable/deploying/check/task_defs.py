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
from littlehorse.durable.deploying.check.findings import Findings
from littlehorse.durable.deploying.task_schemas import function_path, read_schemas
from littlehorse.model import GetLatestWfSpecRequest, SearchWfSpecRequest, TaskDef, TaskDefId
from littlehorse.worker.task_registration import fixed_differences


class TaskDefCheck:
    """Compares tasks with their stored TaskDefs, and adds the results to `findings`.

    `workflows` names the workflows of the deployment. `outdated` names the tasks for which a higher release is in
    force.
    """

    def __init__(self, call: Call, findings: Findings, workflows: Collection[str], outdated: Collection[str]) -> None:
        self._call = call
        self._findings = findings
        self._workflows = set(workflows)
        self._outdated = outdated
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
            self._note_name_collision(task)
        except grpc.RpcError as error:  # without the right, registering the task fails, too
            if error.code() not in (grpc.StatusCode.UNIMPLEMENTED, grpc.StatusCode.PERMISSION_DENIED):
                raise

    def _note_name_collision(self, task: AnyTask) -> None:
        """Warns if a task has the name of another function, which a workflow outside the deployment calls."""
        path = function_path(task)
        stored_path = self.schemas[task.name].get("function", path)
        # If an application owns the task, the check of owners already reports a second use of its name.
        if stored_path == path or "application" in self.schemas[task.name]:
            return
        callers = self._call(RPC.SearchWfSpec, SearchWfSpecRequest(task_def_name=task.name)).results
        others = [
            name for name in {id.name for id in callers} - self._workflows if not is_job_workflow(name, task.name)
        ]
        if others:
            self._findings.notes.append(
                f"{path} and {stored_path}, which {min(others)} uses, are both named {task.name}, so workers get each "
                "other's tasks. Unless the function has only moved, give it another name with name=..."
            )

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
        callers = all_results(self._call, RPC.SearchWfSpec, SearchWfSpecRequest(task_def_name=name))
        for caller in sorted({id.name for id in callers} - self._workflows):
            latest = find(self._call, RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=caller))
            if latest and latest.id in callers and not is_job_workflow(caller, name):
                yield f"the workflow {caller} calls it, and is not part of this deployment"
