"""Decides whether an application may adopt an existing definition that has no owner (02/E-5403).

It may only if a Python program has written the definition. Otherwise a deployment could take over a task or a workflow
of a program in another language that happens to have the same name.
"""

from __future__ import annotations

from collections.abc import Container
from functools import cached_property

from littlehorse._definitions.spec_extensions import PYTHON_RULES
from littlehorse._definitions.spec_schemas import schemas_of, task_of_jobs
from littlehorse._runs.versions import Version
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.services import Services
from littlehorse._server.worker_groups import workers_of
from littlehorse.model import WfSpec


class Adoption:
    """Checks existing definitions for an application whose deployment claims these `workflows`."""

    def __init__(self, services: Services, call: Call, application: str, workflows: Container[str]) -> None:
        self._services = services
        self._tenant = call.tenant
        self._application = application
        self._workflows = workflows

    def check(self, kind: str, name: str) -> None:
        """Raises FAILED_PRECONDITION if a task or a workflow may belong to a program in another language."""
        is_foreign_task = kind == "task" and not self._is_python_task(name)
        is_foreign_workflow = kind == "workflow" and not self._is_python_workflow(name)
        if is_foreign_task or is_foreign_workflow:
            raise RpcError(
                Code.FAILED_PRECONDITION,
                f"The {kind} {name} exists, and may belong to a program in another language. Give yours another name, "
                f"or take it over with `lh applications transfer {kind} {name} --to {self._application}`.",
            )

    @cached_property
    def _latest(self) -> dict[str, WfSpec]:
        stored = {entry.name: entry.value for entry in self._services.definitions.all(Kind.WF_SPEC, self._tenant)}
        return {name: WfSpec.FromString(value) for name, value in stored.items()}

    def _is_python_workflow(self, name: str) -> bool:
        """A WfSpec that was made with the builder API has no mark, but only our SDK stores a source beside it."""
        spec = self._latest.get(name, WfSpec())
        if PYTHON_RULES in spec.thread_specs or task_of_jobs(spec):
            return True
        numbers = spec.id.major_version, spec.id.revision
        return self._services.definitions.get(Kind.WF_SPEC_SOURCE, self._tenant, name, *numbers) is not None

    def _is_python_task(self, name: str) -> bool:
        """Returns whether a task comes from Python, which is certain if it has schemas.

        Agents, the builder API and workers register tasks without schemas. Such a task is judged by the workflows that
        call it, and then by the ids of its workers.
        """
        if self._services.definitions.get(Kind.TASK_DEF_SCHEMA, self._tenant, name) is not None:
            return True
        callers = [spec for spec in self._latest.values() if name in Version(spec).queues]
        for spec in callers:
            is_declared = "external" in schemas_of(spec).get("tasks", {}).get(name, {})
            if is_declared or not self._is_python_workflow(spec.id.name):
                return False
        if any(spec.id.name in self._workflows or task_of_jobs(spec) for spec in callers):
            return True
        workers = workers_of(self._services, self._tenant, name)
        own_prefixes = f"{self._application}:", f"{self._application}@"  # its workers' ids (09/E-4234)
        return bool(workers) and all(worker.startswith(own_prefixes) for worker in workers)
