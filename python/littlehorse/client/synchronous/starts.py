"""Defines the starters: a workflow or a task with its options, which takes the inputs like the function.

Made of `asynchronous/starts.py` by `python -m tests.client.make_twin`: change that file, not this one.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from littlehorse.client.connection import Connection
from littlehorse.client.keys import Key
from littlehorse.client.starts.job_call import JobCall, Task
from littlehorse.client.starts.job_registry import JobRegistry
from littlehorse.client.starts.start_options import check_options
from littlehorse.client.synchronous.prepared import (
    FunctionStart,
    JobStart,
    NamedStart,
    PreparedStart,
)
from littlehorse.client.synchronous.run import Run
from littlehorse.durable.definitions import WorkflowDefinition


class WorkflowStarter[**P = ..., R = Any]:
    """A workflow with the key of a run, as `client.workflow` returns it. Call it like the function to start the run."""

    def __init__(
        self,
        connection: Connection,
        workflow: WorkflowDefinition[P, R] | str,
        key: Key | None,
        options: Mapping[str, Any] | None = None,
    ) -> None:
        self._connection = connection
        self._workflow = workflow
        self._key = workflow._given_key if key is None and not isinstance(workflow, str) else key
        self._options = check_options(options or {}, self._key)

    def __call__(self, /, *inputs: P.args, **named: P.kwargs) -> Run[R]:
        """Starts a run. Every argument is an input of the workflow, whatever its name. Raises as `start`."""
        return self.prepare(*inputs, **named)._start()

    def prepare(self, /, *inputs: P.args, **named: P.kwargs) -> PreparedStart[R]:
        """Returns the run with these inputs as an item for `start_many`. Sends no request."""
        if not isinstance(self._workflow, str):
            return FunctionStart(self._connection, self._key, self._workflow, inputs, named)._with(self._options)
        if inputs:
            raise TypeError(f"The workflow {self._workflow} is given by its name, so its inputs need names, too")
        return NamedStart(self._connection, self._key, self._workflow, named)._with(self._options)


class JobStarter[**P = ..., R = Any]:
    """A task with the options of its jobs, as `client.task` returns it. Call it like the function to start a job."""

    def __init__(
        self,
        connection: Connection,
        registry: JobRegistry,
        task: Task,
        options: Mapping[str, Any],
        of_key: Mapping[str, Any] | None = None,
    ) -> None:
        self._connection = connection
        self._registry = registry
        self._task = task
        self._options = options
        self._of_key = check_options(of_key or {}, options.get("key"))

    def __call__(self, /, *inputs: P.args, **named: P.kwargs) -> Run[R]:
        """Starts a job. Every argument is an input of the task, whatever its name. Raises as `run_task`."""
        return self.prepare(*inputs, **named)._start()

    def prepare(self, /, *inputs: P.args, **named: P.kwargs) -> PreparedStart[R]:
        """Returns the job with these inputs as an item for `start_many`. Sends no request."""
        job_call = JobCall(self._task, inputs, named, self._options, shares_keywords=False)
        return JobStart(self._connection, self._registry, job_call)._with(self._of_key)
