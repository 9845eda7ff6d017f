"""Defines the decorator `external_workflow`, and the object that it returns (09/E-4232)."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Iterable, Mapping
from functools import partial
from typing import Any, NoReturn, ParamSpec, TypeVar, overload

from littlehorse.durable.decorator_arguments import WorkflowArguments
from littlehorse.durable.definitions import AnyWorkflow, WorkflowDefinition
from littlehorse.durable.discovery import module_level_definitions

P = ParamSpec("P")
T = TypeVar("T")


class ExternalWorkflow(WorkflowDefinition[P, T]):
    """The signature of a workflow that another program deploys. Its body is never executed."""

    is_external = True

    def _checked(self, call: partial[Any]) -> NoReturn:
        raise NotImplementedError(f"{self.name} is an external workflow: only a run or a client can start it")

    @property
    def in_python(self) -> AnyWorkflow:
        """The workflow of this name that a test has imported. Raises TypeError if there is none."""
        for found in reversed(module_level_definitions()):
            if isinstance(found, WorkflowDefinition) and found.name == self.name and not found.is_external:
                return found.in_python
        raise TypeError(f"{self.name} is an external workflow: import the real one, or replace it with mock.patch")

    def compile(self) -> NoReturn:
        """Raises TypeError."""
        raise TypeError(f"{self.name} is an external workflow: only its own program can deploy it")

    def task_functions(self) -> Mapping[str, Callable[..., Any]]:
        """Returns nothing, because other workers serve it."""
        return {}


@overload
def external_workflow[**P, T](function: Callable[P, Coroutine[Any, Any, T]], /) -> WorkflowDefinition[P, T]: ...


@overload
def external_workflow(
    *, name: str | None = None, masked: str | Iterable[str] = ()
) -> Callable[[Callable[P, Coroutine[Any, Any, T]]], WorkflowDefinition[P, T]]: ...


def external_workflow(function: Any = None, /, *, name: str | None = None, masked: str | Iterable[str] = ()) -> Any:
    """Declares the signature of a workflow that another program deploys, in any language.

        @external_workflow
        async def ship(order: str, address: Address) -> Label:
            raise NotImplementedError

    Workflows and clients start it like any other. A deployment checks the signature against the deployed workflow.

    Args:
        name: Name of the WfSpec; by default that of the function. Hyphens replace its punctuation.
        masked: The parameters that the workflow masks, and "return" for its result.
    """
    options = WorkflowArguments(masked=masked)
    if name is not None:
        options["name"] = name
    define = partial(ExternalWorkflow[..., Any], options=options)
    return define if function is None else define(function)
