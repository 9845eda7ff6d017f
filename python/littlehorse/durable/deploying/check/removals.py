"""Finds the tasks and workflows that have left the code of an application, and are still needed (02/E-4207).

To *prune* is to delete such definitions from the server, as `lh deploy --prune` does.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from littlehorse._definitions.spec_extensions import is_resumable, needs_worker
from littlehorse._runs.versions import Version
from littlehorse.config import LHConfig
from littlehorse.durable.deploying import CALL_SECONDS
from littlehorse.durable.deploying.check.findings import Problem
from littlehorse.durable.deploying.check.frozen_code import CodeCheck
from littlehorse.durable.deploying.check.names import has_left_module
from littlehorse.durable.deploying.declarers import is_own_module, kind_of
from littlehorse.durable.deploying.plan import Plan
from littlehorse.durable.deploying.task_schemas import stored_schemas
from littlehorse.durable.discovery import module_level_definitions

if TYPE_CHECKING:
    from littlehorse.durable.deploying.deployment import Deployment

_UNSERVED = "the new code does not have it, so no new worker executes it"
_ADVICE = "Keep its function until nothing calls it. `lh deploy --prune` deletes it together with its schedules"


class RemovalCheck:
    """Compares the definitions that a deployment's applications own with their code.

    A deployment may contain only a part of an application. So a function counts as removed only if its module is part
    of this program and no longer has it.
    """

    def __init__(self, deployment: Deployment, config: LHConfig, plan: Plan, code: CodeCheck) -> None:
        self._definitions = deployment.definitions
        self._applications = deployment.applications
        self._config = config
        self._plan = plan
        self._code = code
        known = (*self._definitions, *module_level_definitions())
        self._present = {(kind_of(it), it.name) for it in known if not it.is_external}

    def conflicts(self, version: Version) -> Iterator[str]:
        """Yields why the deployment cannot prune what a version in use needs."""
        needed = {("workflow", version.workflow), *(("task", queue) for queue in version.queues)}
        for pruned in self._plan.pruned:
            if (pruned.kind, pruned.name) in needed:
                yield (
                    f"The {pruned.kind} {pruned.name} cannot be pruned, because version {version.number} of "
                    f"{version.workflow} is used by {version.use}."
                )

    def problems(self, version: Version, called: Iterable[str]) -> Iterator[Problem]:
        """Yields the removed functions that a version outside the deployment needs. `called` names its tasks."""
        if self._is_absent("workflow", version.workflow) and is_resumable(version.spec):
            bundle = self._code.readable_bundle(version)
            if bundle is not None and has_left_module(version.workflow, bundle):
                if not (version.open_runs or version.failed_runs or version.schedules or version.parents):
                    return  # the workflow was removed together with its tasks, and only waits to be pruned
                if needs_worker(version.spec):
                    yield Problem(f"workflow {version.workflow}", _UNSERVED, _ADVICE)
        for task in sorted(task for task in called if self._is_absent("task", task)):
            function = stored_schemas(task, self._config, CALL_SECONDS).get("function", "")
            if is_own_module(function.rpartition(".")[0], self._definitions) and not _is_method(function):
                yield Problem(f"task {task}", _UNSERVED, _ADVICE)

    def _is_absent(self, kind: str, name: str) -> bool:
        owner = self._plan.owners.by_definition.get((kind, name))
        return owner in self._applications and (kind, name) not in self._present


def _is_method(path: str) -> bool:
    """Returns whether a task is a method that its imported class still has.

    Such a task may be missing from a deployment, because only the workers create the object that it belongs to.
    """
    owner, _, name = path.rpartition(".")
    module, _, cls = owner.rpartition(".")
    found = getattr(sys.modules.get(module), cls, None)
    return isinstance(found, type) and hasattr(found, name)
