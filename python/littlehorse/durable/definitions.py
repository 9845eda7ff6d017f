"""Defines the decorators `task`, `external_task` and `workflow`, and the objects that they return."""

from __future__ import annotations

import asyncio
import hashlib
import inspect
import json
import sys
from collections.abc import Callable, Coroutine, Iterable, Mapping
from dataclasses import replace
from functools import cached_property, partial, update_wrapper
from types import FrameType, MethodType
from typing import (
    TYPE_CHECKING,
    Any,
    Final,
    NoReturn,
    ParamSpec,
    Protocol,
    Self,
    TypeVar,
    Unpack,
    cast,
    overload,
)

from littlehorse._definitions.calls import CallRules
from littlehorse._definitions.workflow_release import checked_release
from littlehorse._text.keys import Key, key_text
from littlehorse._values.compiled.direct_calls import (
    as_one_run,
    as_task,
    is_inside_run,
    passed_task_result,
    passed_workflow_result,
    with_passed_arguments,
)
from littlehorse._values.converter.as_sent import has_code
from littlehorse._values.notes.annotations import record_classes_in
from littlehorse._values.schemas import definitions_with_defaults, function_schemas, parameters_schema
from littlehorse.durable.awaited_calls import require_await
from littlehorse.durable.declarations import CallOfTask, call_in_world
from littlehorse.durable.declared_keys import declare_key
from littlehorse.durable.decorated import _Definition, validated_inputs
from littlehorse.durable.decorator_arguments import TaskArguments, WorkflowArguments
from littlehorse.durable.direct import (
    UNFINISHED_HANDLER,
    Continued,
    calling_task,
    check_inline_call,
    current_call,
    current_mailbox,
    id_of_call,
    inside_task,
    require_uncancelled,
    run_directly,
    start_directly,
    with_derived_key,
    with_direct_context,
)
from littlehorse.durable.machine.unstarted import note_undeployed_call
from littlehorse.durable.options import (
    RESULT,
    Backoff,
    CallArguments,
    Duration,
    NoRetry,
    TaskOptions,
    WorkflowOptions,
    attempt_options,
    final_error_test,
    heartbeat_seconds,
    name_set,
    optional_seconds,
    own_limits,
    require_known,
    require_own_worker,
    task_overrides,
    workflow_overrides,
)
from littlehorse.durable.schedule import own_schedules
from littlehorse.durable.signatures import (
    Inputs,
    inner_parameters,
    inputs_of,
    parameter_names,
    plain_classes,
    unknown_parameters,
)
from littlehorse.durable.task_defaults import defaults_for
from littlehorse.durable.written_values import setting_defaults, unwritten_defaults
from littlehorse.model.common_wfspec_pb2 import TaskNode, VariableAssignment
from littlehorse.model.object_id_pb2 import TaskDefId
from littlehorse.worker.calling.traits import TaskTraits, is_coroutine_function, set_traits
from littlehorse.worker.plain_calls import recorded
from littlehorse.worker.task_definition import (
    DeclaredTask,
    function_name,
    input_name,
    is_masked,
)

if TYPE_CHECKING:
    from littlehorse.config import LHConfig
    from littlehorse.durable.compiled import CompiledWorkflow

P = ParamSpec("P")
R = TypeVar("R", covariant=True)
T = TypeVar("T")


def _is_entrance(callee: AnyDefinition) -> bool:
    """Returns whether a direct call must apply validators, because it stands for a start or a job."""
    return bool(validated_inputs(callee)) and not is_inside_run() and calling_task() is None


def _check_call(definition: Any, caller: FrameType) -> None:
    """Makes a call fail if its caller cannot await it, either now or at the end of the activation."""
    note_undeployed_call(definition.__name__, caller)
    require_await(definition, caller)


class _Deployer(Protocol):
    """What definitions need of the compiler and of deployments, which themselves import this module."""

    def compile_definition(self, workflow: AnyWorkflow) -> CompiledWorkflow: ...

    def task_functions(self, workflow: AnyWorkflow) -> Mapping[str, Callable[..., Any]]: ...

    def store_options(self, task: AnyTask, config: LHConfig) -> None: ...


_deployer: _Deployer


def _set_deployer(deployer: _Deployer) -> None:
    """Connects the definitions with the layers above them. The package calls it once, when it is imported."""
    global _deployer
    _deployer = deployer


class _Implementation(partial[Any]):
    """The function of a task with the signature of its definition. Unlike a wrapper, it adds no frame to tracebacks."""

    definition: TaskDefinition[..., Any]

    def __reduce__(self) -> tuple[Any, ...]:
        return getattr, (self.definition, "implementation")


class TaskDefinition[**P, R](_Definition, DeclaredTask):
    """A function with the decorator `task` or `external_task`.

    In a deployed workflow, awaiting a call is a step that a worker executes. Any other call runs the function as plain
    Python, once and without a timeout; a function without `async` runs in a thread. Both pass the arguments and the
    result by value, converted to their annotated types, and reject the same values.
    """

    def __init__(self, function: Callable[..., Any], options: TaskArguments, is_external: bool) -> None:
        masked = name_set(options.get("masked", ()))
        super().__init__(function, options.get("name"), "task", masked)
        require_known(options, TaskArguments.__annotations__, "@task")
        if unknown := unknown_parameters(function, {name.partition(".")[0] for name in masked} - {RESULT}):
            raise ValueError(f"masked names {', '.join(unknown)}, but {function_name(function)} has no such parameter")
        self.reveals = options.get("reveals", False)
        if self.reveals and RESULT in masked:
            raise ValueError(f'{self.name} cannot both reveal and mask its result: remove reveals or "return"')
        self.options = TaskOptions(
            retries=options.get("retries", 0),
            backoff=options.get("backoff", Backoff()),
            timeout_seconds=optional_seconds(options.get("timeout"), "timeout"),
            masked=masked,
            limits=own_limits(options.get("limits", ()), "task", self.name),
            retention_seconds=optional_seconds(options.get("retention"), "retention"),
            failed_retention_seconds=optional_seconds(options.get("failed_retention"), "failed_retention"),
            schedules=own_schedules(options.get("schedules", ())),
        )
        self.declared_options = self.options
        """The options of the decorator, whatever `with_options` has set."""
        self.given_options = frozenset(name for name, it in options.items() if it is not None)
        if is_external:
            require_own_worker(self.name, sorted(self.given_options))
        if is_external and self.given_options & {"retention", "failed_retention"}:
            raise ValueError(f"{self.name} is an external task: only its own program can give its jobs a retention")
        self._is_final = final_error_test(options.get("no_retry", ()))
        self.is_used_by_workflow = False
        """Whether this program serves a workflow that calls it."""
        self._heartbeat_timeout = heartbeat_seconds(options.get("heartbeat_timeout"))
        self.is_external = is_external

    @cached_property
    def _inputs(self) -> Inputs:
        signature = self._passed_signature
        if not self.is_external:
            return inputs_of(self.function, signature, bool(self._masked - {RESULT}), unwritten_defaults)
        parameters = list(signature.parameters.values())  # another program gets the contract's inputs, and no more
        return Inputs(signature, CallRules(setting_defaults(self.function, parameters)), len(parameters))

    async def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        if self.is_external:
            raise NotImplementedError(f"{self.name} is an external task: only a deployed workflow or a job can run it")
        check_inline_call(self.name, self.overrides, self.options.limits)
        if (call_instead := call_in_world.get()) is not None:
            return cast(R, await call_instead(self, *args, **kwargs))
        working = mailbox.working if (mailbox := current_mailbox.get()) else set()
        working.add(asyncio.current_task())
        try:
            return await self._call(partial(self.function, *args, **kwargs))
        finally:
            working.discard(asyncio.current_task())

    if not TYPE_CHECKING:
        __call__ = CallOfTask(__call__, _check_call)

    def with_options(
        self,
        *,
        retries: int | None = None,
        backoff: Backoff | None = None,
        no_retry: NoRetry | None = None,
        timeout: Duration | None = None,
        heartbeat_timeout: Duration | None = None,
    ) -> Self:
        """Returns the task with other options, for calls and jobs: `charge.with_options(timeout=5)(order)`.

        They are as in `task`, but `no_retry` takes only classes. Raises TypeError or ValueError for an invalid one.
        """
        options: Any = {name: it for name, it in locals().items() if name in CallArguments.__annotations__}
        overrides = task_overrides(**options)
        if self.is_external:
            require_own_worker(self.name, overrides)
        variant = self._with(overrides)
        changed = {name: overrides[name] for name in ("retries", "timeout_seconds") if name in overrides}
        variant.options = replace(self.options, backoff=backoff or self.options.backoff, **changed)
        variant.given_options |= {name for name, it in options.items() if it is not None}
        return variant

    def listed_as(self, name: str) -> Self:
        """Returns the task under a further name, with its options but without its limits and schedules."""
        if name == self.name:
            return self
        variant = self._with({})
        variant.name, variant.is_used_by_workflow = name, False
        variant.options = replace(self.options, limits=(), schedules=())
        variant.declared_options = replace(self.declared_options, limits=(), schedules=())
        vars(variant).pop("implementation", None)
        vars(variant.implementation)["definition"] = self  # pickled as the original, which has an import path
        return variant

    def uncovered_by_limits(self, name: str) -> str:
        """See `DeclaredTask`."""
        if name == self.name or not self.options.limits:
            return ""
        limits = ", ".join(limit.name for limit in self.options.limits)
        return f'The limits of {self.name} ({limits}) do not cover it under the name {name}: write @task(name="{name}")'

    async def _call(self, call: partial[Any]) -> R:
        with with_derived_key(self.name, call):
            return await self._call_in_scope(call)

    async def _call_in_scope(self, call: partial[Any]) -> R:
        await asyncio.sleep(0)  # as in a run, other branches continue during every task
        call = with_direct_context(self._with_sent_defaults(call), self.__signature__, self.name)
        passing = as_task(call, self._passed_signature, self.__name__, self.call_rules.is_wrapped, _is_entrance(self))
        with inside_task(self.name, self.options.limits), passing as call:
            result: Any = call() if is_coroutine_function(self.function) else await asyncio.to_thread(call)
            result = await result if inspect.isawaitable(result) else result
        return cast(R, passed_task_result(result, self.signature.return_annotation, self.__name__))

    @cached_property
    def implementation(self) -> Callable[..., Any]:
        """The function for workers and for the registration of the TaskDef."""
        implementation = _Implementation(self.function)
        update_wrapper(implementation, self.function, updated=())
        vars(implementation).update(definition=self, __signature__=self._inputs.signature)
        has_other_parameters = len(self._inputs.signature.parameters) < len(self._passed_signature.parameters)
        result = self._passed_signature.return_annotation
        traits = TaskTraits(
            schemas=lambda: self._accepted_schemas() | plain_classes(self.signature),
            result_name=f"the result of {self.__name__}",
            masks_result=RESULT in self._masked or is_masked(result),
            follows_masks=not self.reveals,
            call_rules=self.call_rules,
            leading_parameters=self._inputs.leading if has_other_parameters else None,
            heartbeat_timeout=self._heartbeat_timeout,
            is_final=self._is_final,
            store_options=self._store_options,
        )
        set_traits(implementation, traits)
        return implementation

    @property
    def job_options(self) -> TaskOptions:
        """What the jobs get that are started without this function."""
        return replace(self.declared_options, call_rules=self.call_rules)

    def _store_options(self, config: LHConfig) -> None:
        _deployer.store_options(self, config)

    def node_options(self) -> dict[str, Any]:
        """See `DeclaredTask`."""
        own, given = self.options, self.given_options
        return {
            "retries": own.retries if "retries" in given else None,
            "timeout_seconds": own.timeout_seconds,
            "exponential_backoff": own.backoff.to_message() if "backoff" in given else None,
            "default_backoff": own.backoff.to_message() if own.retries else None,
            "attempt_options": attempt_options(self.overrides),
        }

    def schemas(self) -> dict[str, Any]:
        """Returns the JSON Schemas of its `inputs` and its `result`, with an `id` that only equal ones have."""
        schemas = function_schemas(self.signature, input_name, has_defaults=False)
        # A worker must notice that a class has got its first validator, which no schema may show.
        checked = sorted({cls.__name__ for cls in record_classes_in(self.signature) if has_code(cls)})
        digest = hashlib.sha256((json.dumps(schemas) + "".join(checked)).encode())
        return schemas | {"id": digest.hexdigest()[:16]} | self.masked_fields

    def task_def_schemas(self) -> dict[str, Any]:
        """Returns the `schemas` with the defaults of the inputs' fields, which the server gives to a job (03/E-1880).

        The `id` stays the same, because a default does not change which workers fit a caller. The defaults of the
        parameters are in the TaskDef itself, unless they are masked or left to the worker.
        """
        schemas = self.schemas()
        if "$defs" in schemas["inputs"]:
            schemas["inputs"]["$defs"] = definitions_with_defaults(self.signature.parameters.values())
        return schemas

    def _accepted_schemas(self) -> dict[str, Any]:
        """Returns the schemas of the inputs that a worker accepts.

        A parameter whose default comes from the environment also accepts None, because that default may have been None
        in the deploying process.
        """
        if not self.call_rules.worker_defaults:
            return self.schemas()
        parameters = [
            parameter.replace(default=None) if name in self.call_rules.worker_defaults else parameter
            for name, parameter in self.signature.parameters.items()
        ]
        return self.schemas() | {"inputs": parameters_schema(parameters, input_name, has_defaults=False)}

    def task_functions(self) -> Mapping[str, Callable[..., Any]]:
        """Returns the function that a worker executes, by the name of its TaskDef; nothing for an external task."""
        return {} if self.is_external else {self.name: self.implementation}

    def node(self, arguments: Iterable[VariableAssignment]) -> TaskNode:
        """Returns the node that executes the task with its options."""
        return TaskNode(
            task_def_id=TaskDefId(name=self.name),
            variables=arguments,
            retries=self.options.retries,
            timeout_seconds=self.options.timeout_seconds,
            exponential_backoff=self.options.backoff.to_message() if self.options.retries else None,
        )


class TaskMethod(TaskDefinition[P, R]):
    """A method with the decorator `task`. Workflows call it without `self`, through its class or a global instance.

    Only workers have the instance and its resources: `Workers([checkout, Orders(pool)])`.
    """

    def __init__(self, function: Callable[..., Any], options: TaskArguments, is_external: bool) -> None:
        # Binding the method to a dummy removes `self` from its signature.
        super().__init__(MethodType(function, ...), options, is_external)
        self.method, self._arguments = function, options

    def __get__(self, instance: object, owner: type | None = None) -> TaskDefinition[P, R]:
        if instance is None:
            return self
        bound: TaskDefinition[P, R] = _BoundTask(MethodType(self.method, instance), self._arguments, self.is_external)
        bound._declaring_module = self._declaring_module
        return bound

    async def _call(self, call: partial[Any]) -> R:
        for each in mailbox.objects if (mailbox := current_mailbox.get()) else ():
            if any(getattr(vars(cls).get(self.__name__), "method", None) is self.method for cls in type(each).__mro__):
                return cast(R, await getattr(each, self.__name__)(*call.args, **call.keywords))
        raise TypeError(f"{self.__qualname__} needs an instance: give one in DirectRun(..., objects=[...])")

    def task_functions(self) -> Mapping[str, Callable[..., Any]]:
        """Returns nothing, because only a worker that has an instance can execute it."""
        return {}


class _BoundTask(TaskDefinition[P, R]):
    def __reduce__(self) -> Any:
        return getattr, (cast(MethodType, self.function).__self__, self.__name__)


def _define_task(function: Any, options: TaskArguments, is_external: bool) -> TaskDefinition[..., Any]:
    owner = function.__qualname__.rpartition(".")[0] if inspect.isfunction(function) else ""
    is_method = owner and not owner.endswith("<locals>") and parameter_names(function)[:1] == ["self"]
    if not is_external:
        options = {**defaults_for(function), **options}
    return (TaskMethod if is_method else TaskDefinition)(function, options, is_external)


class WorkflowDefinition[**P, R](_Definition):
    """A function with the decorator `workflow`.

    In a deployed workflow, awaiting a call starts a child run. Any other call runs the function as plain Python.
    """

    _given_key: Key | None = None
    """The key of `with_options`, whose id is in `overrides`."""

    def __init__(self, function: Callable[..., Any], options: WorkflowArguments) -> None:
        masked = name_set(options.get("masked", ()))
        super().__init__(function, options.get("name"), "workflow", masked)
        require_known(options, WorkflowArguments.__annotations__, "@workflow")
        if isinstance(function, type):
            advice = "write an `async` function that creates the object, and registers its methods with on(...)(...)"
            raise TypeError(f"The class {function.__name__} cannot be a workflow: {advice}")
        if not inspect.iscoroutinefunction(inspect.unwrap(function, stop=inspect.iscoroutinefunction)):
            raise TypeError(f"{function_name(function)} cannot be a workflow: write `async def`, without yield")
        retention, release = options.get("retention"), options.get("release")
        self.options = WorkflowOptions(
            masked=masked,
            searchable=name_set(options.get("searchable", ())),
            retention_seconds=None if retention == "parent" else optional_seconds(retention, "retention"),
            inherits_retention=retention == "parent",
            failed_retention_seconds=optional_seconds(options.get("failed_retention"), "failed_retention"),
            schedules=own_schedules(options.get("schedules", ())),
            limits=own_limits(options.get("limits", ()), "workflow", self.name),
            release=None if release is None else checked_release(release, "release"),
            packages=frozenset(name.partition(".")[0] for name in name_set(options.get("packages", ()))),
        )
        code = inspect.unwrap(function).__code__
        searched = {name.partition(".")[0] for name in self.options.searchable}
        self._searchable = self.options.searchable
        paths = {name for name in masked if "." in name}
        for path in sorted(path for path in paths if path.partition(".")[0] not in parameter_names(function)):
            advice = 'for a result, give its task masked="return.FIELD"'
            raise ValueError(f"masked names {path}, but a path must begin with a parameter: {advice}")
        names = (masked - paths - {RESULT} - inner_parameters(code)) | searched
        if unknown := sorted(names - {*code.co_varnames, *code.co_cellvars}):
            raise ValueError(f"{function_name(function)} has no parameter or variable {', '.join(unknown)}")

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> Coroutine[Any, Any, R]:
        call = self._checked(partial(self.function, *args, **kwargs))
        _check_call(self, sys._getframe(1))
        check_inline_call(self.name, self.overrides, self.options.limits)

        async def run() -> R:
            with as_one_run(), with_derived_key(self.name, call):
                result = await run_directly(self.name, self.overrides.get("key"), call, "join" in self.overrides)
                return cast(R, passed_workflow_result(result, self.signature.return_annotation, self.__name__))

        run.__qualname__ = self.__qualname__  # for the warning about a missing `await`
        return recorded(run(), self.__name__)

    @property
    def in_python(self) -> AnyWorkflow:
        """The workflow that a test world compiles in its place. Only an agent has another one."""
        return self

    def _checked(self, call: partial[Any]) -> partial[Any]:
        call = self._with_sent_defaults(call)
        is_wrapped = self.call_rules.is_wrapped
        return with_passed_arguments(call, self._passed_signature, self.__name__, is_wrapped, _is_entrance(self))

    def with_options(self, *, key: Key | None = None, join: bool = False) -> Self:
        """Returns the workflow with a key for its run: `await ship.with_options(key=order.number)(order)`.

        The key of a child is local to its parent, in which a repeated key waits for the first child. A repeated key
        needs the same inputs, unless a workflow passes `join=True`.
        """
        variant = self._with(workflow_overrides(key=key, join=join))
        if key is not None:
            variant._given_key = key
            declare_key(variant.overrides["key"], key_text(key), variant)
        return variant

    async def start(self, /, *args: P.args, **kwargs: P.kwargs) -> str:
        """In a workflow, starts an independent run, and returns its id without waiting for its end.

        Nothing that happens to the calling run affects it. As with `client.start`, a key that has a run starts none:
        the result is then the id of its latest run.
        """
        check_inline_call(self.name, self.overrides, self.options.limits)
        return start_directly(partial(self, *args, **kwargs), self.overrides.get("key"))

    def continue_as_new(self, /, *args: P.args, **kwargs: P.kwargs) -> NoReturn:
        """Leaves the workflow, and begins its latest version with these inputs, as the same run without its history.

        Events that it has not taken yet remain. Only the workflow's own function, or one that it awaits, can do this.
        A running handler fails the run, so `await finish_handlers()` first. A cancelled run gets CancelledError here.
        """
        caller = current_call.get()
        if caller is None or caller.workflow != self.name or caller.task is not asyncio.current_task():
            raise RuntimeError(
                f"Only {self.__name__} itself can continue as new, and not in a handler or another branch"
            )
        require_uncancelled()
        call = self._checked(partial(self.function, *args, **kwargs))
        if mailbox := current_mailbox.get():
            if mailbox.busy_handlers[id := id_of_call(current_call.get())]:
                raise RuntimeError(UNFINISHED_HANDLER)
            mailbox.remove_handlers(id)
        raise Continued(call)

    def compile(self) -> CompiledWorkflow:
        """Returns the WfSpec with everything it needs. Raises CompileError. An agent has its own WfSpec instead."""
        return _deployer.compile_definition(self)

    def task_functions(self) -> Mapping[str, Callable[..., Any]]:
        """Returns the functions that workers execute for it and its children. Raises CompileError."""
        return _deployer.task_functions(self)


AnyTask = TaskDefinition[..., object]
AnyWorkflow = WorkflowDefinition[..., object]
AnyDefinition = AnyTask | AnyWorkflow
DEFINITION_CLASSES: Final = (TaskDefinition, WorkflowDefinition)
"""The classes of `AnyDefinition`, for `isinstance`."""


class _Method(Protocol[P, R]):
    def __call__(_, self: Any, *args: P.args, **kwargs: P.kwargs) -> R: ...


class _TaskDecorator(Protocol):
    @overload
    def __call__(self, function: _Method[P, Coroutine[Any, Any, T]], /) -> TaskMethod[P, T]: ...

    @overload
    def __call__(self, function: _Method[P, T], /) -> TaskMethod[P, T]: ...

    @overload
    def __call__(self, function: Callable[P, Coroutine[Any, Any, T]], /) -> TaskDefinition[P, T]: ...

    @overload
    def __call__(self, function: Callable[P, T], /) -> TaskDefinition[P, T]: ...


@overload
def task[**P, T](
    function: _Method[P, Coroutine[Any, Any, T]], /, **options: Unpack[TaskArguments]
) -> TaskMethod[P, T]: ...


@overload
def task[**P, T](function: _Method[P, T], /, **options: Unpack[TaskArguments]) -> TaskMethod[P, T]: ...


@overload
def task[**P, T](
    function: Callable[P, Coroutine[Any, Any, T]], /, **options: Unpack[TaskArguments]
) -> TaskDefinition[P, T]: ...


@overload
def task[**P, T](function: Callable[P, T], /, **options: Unpack[TaskArguments]) -> TaskDefinition[P, T]: ...


@overload
def task(**options: Unpack[TaskArguments]) -> _TaskDecorator: ...


def task(function: Any = None, /, **options: Unpack[TaskArguments]) -> Any:
    """Makes a function a task, which workers execute for workflows and as a job. Workflows always await it.

        @task(retries=5, timeout=30, masked="card")
        async def charge(card: str, amount: Decimal) -> Receipt: ...

    Any other callable needs a name: `reply = task(client.responses.create, name="reply")`.
    A last parameter `context: WorkerContext = CONTEXT` gets the context of the attempt. `set_task_defaults` changes the
    defaults for all tasks. Raises TypeError or ValueError for an invalid option.

    Args:
        name: Name of the TaskDef; by default that of the function. Hyphens replace its punctuation.
        retries: How many times the server retries the task after a technical failure or a timeout; 0 by default.
        backoff: The delay before a retry; by default it starts at one second and doubles, up to ten minutes.
        no_retry: Classes of exceptions that are not retried, or a function that returns True for such an exception.
            The task fails as after its last retry, so its run can be rescued.
        timeout: Maximum time for each attempt, in seconds or as a timedelta; 60 seconds by default.
        heartbeat_timeout: Time after which the attempt of a silent worker fails, or 0 for none. By default, silence
            counts after a minute, except in a thread or without retries, and a closed connection after 15 seconds.
        masked: Parameters whose values only workers may read, and "return" for the result. A path such
            as "order.card" masks only that field.
        reveals: Keeps the result, checkpoints, errors and logs readable when the task gets a masked value.
        limits: Limits on this task, such as `Limit("bank", running=20)`. A deployment stores them, or else its worker.
        retention: How long a job is kept after it ends, in seconds or as a timedelta; forever by default.
        failed_retention: How long a failed job is kept, if that is longer than `retention`.
        schedules: When it starts as a job, such as `Schedule("nightly", "0 3 * * *")`. A deployment stores them.
    """
    define = partial(_define_task, options=options, is_external=False)
    return define if function is None else define(function)


@overload
def external_task[**P, T](function: Callable[P, Coroutine[Any, Any, T]], /) -> TaskDefinition[P, T]: ...


@overload
def external_task[**P, T](function: Callable[P, T], /) -> TaskDefinition[P, T]: ...


@overload
def external_task(**options: Unpack[TaskArguments]) -> _TaskDecorator: ...


def external_task(function: Any = None, /, **options: Unpack[TaskArguments]) -> Any:
    """Declares the signature of a task that another program executes, in any language. It has the options of `task`.

        @external_task(name="send-invoice", retries=3)
        async def send_invoice(customer: str, cents: int) -> str:
            raise NotImplementedError

    The body is never executed. A deployment checks the signature against the TaskDef of the other program.
    """
    define = partial(_define_task, options=options, is_external=True)
    return define if function is None else define(function)


@overload
def workflow[**P, T](function: Callable[P, Coroutine[Any, Any, T]], /) -> WorkflowDefinition[P, T]: ...


@overload
def workflow(
    **options: Unpack[WorkflowArguments],
) -> Callable[[Callable[P, Coroutine[Any, Any, T]]], WorkflowDefinition[P, T]]: ...


def workflow(function: Any = None, /, **options: Unpack[WorkflowArguments]) -> Any:
    """Makes an `async def` a workflow. Its parameters are the inputs of a run, and it returns the result.

        @workflow(searchable="customer", retention=timedelta(days=90))
        async def checkout(customer: str, order: Order) -> str: ...

    Raises TypeError or ValueError for an invalid option.

    Args:
        name: Name of the WfSpec; by default that of the function. Hyphens replace its punctuation.
        masked: Parameters and variables whose values only workers may read, also the parameters of handlers, and
            "return" for the result.
        searchable: Parameters and variables that runs can be searched by, or their fields: "order.customer.email".
        retention: How long a run is kept after it ends, in seconds or as a timedelta; forever by default.
            By default, a child run goes with its parent. With "parent", it has that period from its own end.
        failed_retention: How long a failed run is kept, if that is longer than `retention`.
        schedules: When its runs start, such as `Schedule("nightly", "0 3 * * *")`. A deployment stores them.
        limits: Limits on its runs, such as `Limit("one-each", by="customer", running=1)`.
        release: A number that increases with each release of the program, so that an older one cannot redeploy its
            version; by default LHC_WORKFLOW_RELEASE, if it is set.
        packages: Installed packages whose `async` helpers it awaits, unless they use `littlehorse.durable` anyway.
    """
    define = partial(WorkflowDefinition[..., Any], options=options)
    return define if function is None else define(function)
