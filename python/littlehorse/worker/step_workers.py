"""Tells workers and servers whose built-in steps a program executes (04/TW-79).

Earlier releases compiled the computations of a Python workflow into *built-in steps*: tasks of the TaskDef
`python-step`, which all workflows share. A worker names a workflow in its requests to get only that workflow's steps.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Self

from google.protobuf.wrappers_pb2 import StringValue

from littlehorse.model.service_pb2 import PollTaskRequest, RegisterTaskWorkerRequest

_WORKFLOW_TAG = b"\xc2\x3e"
"""Tag of the text field 1000, which the server adds to both requests (rust/lh_proto/build.rs)."""


class TaskFunctions(dict[str, Callable[..., Any]]):
    """Functions by the names of their TaskDefs. `built_in_steps` has the function of `python-step` by workflow."""

    def __init__(
        self,
        functions: Mapping[str, Callable[..., Any]] | None = None,
        built_in_steps: Mapping[str, Callable[..., Any]] | None = None,
    ) -> None:
        super().__init__(functions or {})
        self.built_in_steps = dict(built_in_steps or {})

    def update(self, other: Any = (), /, **more: Any) -> None:
        """Adds functions, and the workflows that they belong to."""
        super().update(other, **more)
        self.built_in_steps |= built_in_steps_of(other)

    def __ior__(self, other: Any) -> Self:  # type: ignore[override,misc]
        self.update(other)
        return self


def built_in_steps_of(functions: object) -> Mapping[str, Callable[..., Any]]:
    """Returns the function of `python-step` for each workflow that these functions belong to."""
    return functions.built_in_steps if isinstance(functions, TaskFunctions) else {}


def for_workflow[Request: (PollTaskRequest, RegisterTaskWorkerRequest)](request: Request, workflow: str) -> Request:
    """Returns the request after limiting it to the built-in steps of a workflow, unless the name is empty."""
    if workflow:
        # The contract's messages lack the field, so it is appended as bytes. `[1:]` drops the wrapper's own tag.
        request.MergeFromString(_WORKFLOW_TAG + StringValue(value=workflow).SerializeToString()[1:])
    return request
