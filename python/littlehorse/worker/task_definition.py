"""Creates the request that registers a TaskDef from the signature of a function (PY-25 to PY-28)."""

from __future__ import annotations

import inspect
import re
from abc import ABC, abstractmethod
from annotationlib import Format
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from inspect import Parameter, Signature
from types import NoneType, SimpleNamespace
from typing import Annotated, Any, NamedTuple, get_args, get_origin, get_type_hints

from littlehorse._definitions.calls import CallRules, as_omitted
from littlehorse._values.converter.type_hints import has_type, type_definition
from littlehorse._values.notes.annotations import accepts_anything, declared_type
from littlehorse._values.passing.sending import default_value
from littlehorse.exceptions import SerdeException
from littlehorse.model.common_wfspec_pb2 import VariableDef
from littlehorse.model.service_pb2 import PutTaskDefRequest
from littlehorse.model.task_def_pb2 import TaskDef
from littlehorse.model.type_definition_pb2 import ReturnType, TypeDefinition, VariableValue
from littlehorse.utils import unwrap_annotation
from littlehorse.worker.calling.traits import traits_of
from littlehorse.worker.context import WorkerContext


class KnownTask(NamedTuple):
    """A function with the number of inputs of its TaskDef. Additional parameters keep their defaults."""

    function: Callable[..., Any]
    inputs: int


_NAME = re.compile(r"[A-Za-z0-9]+(-+[A-Za-z0-9]+)*")

_known_tasks: dict[str, KnownTask] = {}


class LHType:
    """Metadata for `Annotated`: the name of an input in the TaskDef, and whether its value is masked."""

    def __init__(self, name: str, masked: bool = False) -> None:
        self.name = name
        self.masked = masked


class DeclaredTask(ABC):
    """A function that has the name of its TaskDef and options: the result of the decorator `durable.task`."""

    name: str
    given_options: frozenset[str]
    """The names of the options that it was given."""

    @property
    @abstractmethod
    def implementation(self) -> Callable[..., Any]:
        """The function for workers and for the registration of the TaskDef."""

    @abstractmethod
    def listed_as(self, name: str) -> DeclaredTask:
        """Returns the task under a further name, such as its key in `TASKS`."""

    @abstractmethod
    def uncovered_by_limits(self, name: str) -> str:
        """Explains that its limits do not apply under this name; empty if none is lost."""

    @abstractmethod
    def node_options(self) -> dict[str, Any]:
        """Returns its options by the names of the fields of a TASK node; None for those that it was not given.

        `default_backoff` is the policy for its own retries, unless the task or the workflow has one.
        """


def task_methods(value: object) -> list[Any]:
    """Returns the methods of an object that have the decorator `durable.task`, bound to it."""
    members = {name: it for cls in reversed(type(value).__mro__) for name, it in vars(cls).items()}
    return [getattr(value, name) for name, it in members.items() if DeclaredTask in type(it).__mro__]


def implementation_of(function: Callable[..., Any]) -> Callable[..., Any]:
    """Returns the function that a worker calls for a plain or a decorated one."""
    return function.implementation if isinstance(function, DeclaredTask) else function


def refuse_hidden_options(function: Callable[..., Any]) -> None:
    """Raises TypeError for a wrapper or a `partial` around a task with options, which it would drop (09/E-1887)."""

    def is_task(it: object) -> bool:
        return isinstance(it, DeclaredTask) or bool(traits_of(it).schemas)  # the latter is an `implementation`

    inner = inspect.unwrap(function, stop=is_task)
    while isinstance(inner, partial) and not is_task(inner):
        inner = inspect.unwrap(inner.func, stop=is_task)
    if inner is not function and isinstance(inner, DeclaredTask) and inner.given_options:
        raise TypeError(
            f"A wrapper around the task {inner.name} hides its options ({', '.join(sorted(inner.given_options))}): "
            "put @task above all other decorators, and apply it after functools.partial"
        )


# ---- signatures

_ANY_CALL = inspect.signature(lambda *args, **kwargs: None)


def written_signature(function: Callable[..., Any], follows_wrapped: bool = True) -> Signature:
    """Returns the signature without requiring that the names in its annotations exist.

    A built-in without a signature takes any arguments. Raises TypeError for an object that is not callable.
    """
    try:
        return inspect.signature(function, follow_wrapped=follows_wrapped, annotation_format=Format.FORWARDREF)
    except ValueError:
        return _ANY_CALL


def resolved_signature(function: Callable[..., Any]) -> Signature:
    """Returns the signature with resolved annotations (PY-25).

    An annotation that cannot be resolved remains text. Parameters that `functools.partial` has bound are removed.
    Raises TypeError for an object that is not callable.
    """
    signature = written_signature(function)
    plain: Any = function
    bound: set[str] = set()
    while isinstance(plain, partial):
        bound |= plain.keywords.keys()
        plain = plain.func
    namespace = annotation_namespace(plain)
    parameters = [
        parameter.replace(annotation=_resolve(parameter.annotation, namespace))
        for parameter in signature.parameters.values()
        if parameter.name not in bound
    ]
    is_class = inspect.isclass(plain) and not _is_decorated(function)  # a decorated task has its final signature
    returned = plain if is_class else _resolve(signature.return_annotation, namespace)
    return signature.replace(parameters=parameters, return_annotation=returned)


def annotation_namespace(function: Callable[..., Any]) -> dict[str, Any]:
    """Returns the namespace in which the annotations of any callable are resolved."""
    inner = inspect.unwrap(function)
    if isinstance(inner, partial):
        return annotation_namespace(inner.func)
    if inspect.isclass(inner):
        return _namespace(inner.__init__)
    return _namespace(inner if inspect.isroutine(inner) else type(inner).__call__)


def _namespace(function: Any) -> dict[str, Any]:
    namespace: dict[str, Any] = getattr(inspect.unwrap(function), "__globals__", {})
    return namespace


def _resolve(annotation: Any, namespace: dict[str, Any]) -> Any:
    """Returns the type of an annotation. Annotations with unknown names remain text."""
    if isinstance(annotation, str):
        holder = SimpleNamespace(__annotations__={"it": annotation})
        try:
            annotation = get_type_hints(holder, namespace, include_extras=True)["it"]
        except Exception:  # evaluating annotations can raise anything; they are rejected by name later
            return annotation
    return WorkerContext if unwrap_annotation(annotation) is WorkerContext else annotation


def function_name(function: Callable[..., Any]) -> str:
    """Returns the name of a function for messages."""
    return getattr(function, "__name__", None) or repr(function)


def unsupported_reason(function: Callable[..., Any]) -> str | None:
    """Returns the reason why a function cannot be a task, or None."""
    plain: Any = function
    while isinstance(plain, partial):
        plain = plain.func
    if not inspect.isroutine(plain):
        plain = type(plain).__call__
    if inspect.isgeneratorfunction(plain) or inspect.isasyncgenfunction(plain):
        return "it yields, but a task has one result: collect the yielded values and return the list"
    return None


# ---- definitions


def _metadata_of(annotation: Any) -> LHType | None:
    """Returns the LHType of an annotation, if it is the first metadata of `Annotated`."""
    if get_origin(annotation) is Annotated:
        metadata = get_args(annotation)[1]
        if isinstance(metadata, LHType):
            return metadata
    return None


def is_masked(annotation: Any) -> bool:
    """Returns whether the LHType of an annotation masks its values."""
    metadata = _metadata_of(annotation)
    return metadata is not None and metadata.masked


def contract_type(annotation: Any, is_decorated: bool) -> TypeDefinition:
    """Returns the type of the contract for an annotation. Raises ValueError if there is none.

    A function with `@task` may have any annotation whose values can be passed with type notes.
    """
    has_notes = (
        is_decorated and unwrap_annotation(annotation) not in (None, NoneType) and not isinstance(annotation, str)
    )
    return declared_type(annotation) if has_notes else type_definition(annotation)


def _is_decorated(function: Callable[..., Any]) -> bool:
    return traits_of(function).schemas is not None


def _type_definition(annotation: Any, is_decorated: bool) -> TypeDefinition:
    """Returns the type of the contract for an annotation; raises ValueError if there is none."""
    if isinstance(annotation, str):
        raise ValueError(
            f"the name in its type '{annotation}' is not known in the module of the function. Import it there, and not "
            "only under `if TYPE_CHECKING`"
        )
    definition = contract_type(annotation, is_decorated)
    definition.masked = is_masked(annotation)
    return definition


def _variable_def(parameter: Parameter, is_decorated: bool) -> VariableDef:
    """Returns the definition of the input for a parameter (PY-26)."""
    if parameter.kind in (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD):
        raise ValueError(
            "a variable number of arguments is not supported: name each parameter. A decorator needs functools.wraps"
        )
    if parameter.annotation is Parameter.empty and parameter.name == "self":
        raise ValueError("a method without its object is not supported: write Courier().deliver, not Courier.deliver")
    if parameter.annotation is Parameter.empty:
        raise ValueError(f"a parameter without a type is not supported: write, for example, `{parameter.name}: str`")
    return VariableDef(name=input_name(parameter), type_def=_type_definition(parameter.annotation, is_decorated))


def input_name(parameter: Parameter) -> str:
    """Returns the name of the input for a parameter."""
    metadata = _metadata_of(parameter.annotation)
    return parameter.name if metadata is None else metadata.name


def stored_default(parameter: Parameter, definition: TypeDefinition, rules: CallRules) -> VariableValue | None:
    """Returns the input that stands for an omitted argument; None if callers must give one."""
    shown = _default_value(parameter, definition) if rules.has_stored_default(parameter) else None
    is_marked = parameter.default is not Parameter.empty and rules.marks_omission(parameter.name)
    return as_omitted(shown) if is_marked else shown


def _default_value(parameter: Parameter, definition: TypeDefinition) -> VariableValue | None:
    """Returns the default of a parameter for its TaskDef; None if it has none, or if it cannot be stored there."""
    if parameter.default is Parameter.empty:
        return None
    try:
        value = default_value(parameter.default, parameter.annotation, definition)
    except SerdeException, TypeError, ValueError:  # e.g. a sentinel
        return None
    # Every reader of a TaskDef sees its defaults, and a struct may have masked fields.
    may_be_secret = (definition.masked and bool(parameter.default)) or value.HasField("struct")
    fits = value.HasField("value") and has_type(value, definition, allows_null=True)
    return value if parameter.default is None or (fits and not may_be_secret) else None


def _return_type(annotation: Any, is_decorated: bool) -> ReturnType | None:
    """Returns the return type; None for functions without result or annotation (PY-27)."""
    if annotation is None or annotation is NoneType or annotation is Signature.empty:
        return None
    if is_decorated and accepts_anything(annotation):
        return None
    return ReturnType(return_type=_type_definition(annotation, is_decorated))


def task_inputs(function: Callable[..., Any]) -> list[tuple[Parameter, VariableDef]]:
    """Returns the parameters that receive the inputs of a task, in order, each with its definition.

    Raises ValueError, which names the function and the parameter, for an unsupported parameter.
    """
    inputs = []
    for parameter in resolved_signature(function).parameters.values():
        if parameter.annotation is not WorkerContext:
            try:
                inputs.append((parameter, _variable_def(parameter, _is_decorated(function))))
            except ValueError as error:
                raise ValueError(f"{function_name(function)}, parameter '{parameter.name}': {error}") from error
    return inputs


def task_result(function: Callable[..., Any]) -> ReturnType | None:
    """Returns the return type of a function, or None. Raises ValueError, which names the function."""
    try:
        declared = _return_type(resolved_signature(function).return_annotation, _is_decorated(function))
    except ValueError as error:
        raise ValueError(f"{function_name(function)}, result: {error}") from error
    if declared is None and traits_of(function).masks_result:
        return ReturnType(return_type=TypeDefinition(masked=True))  # 02/E-3321
    return declared


def require_name(name: str, kind: str = "TaskDef") -> None:
    """Raises ValueError for a text that cannot be the name of a definition (02/N-1)."""
    if not _NAME.fullmatch(name):
        valid = re.sub(r"[^A-Za-z0-9]+", "-", name).strip("-")
        instead = f". Use {valid!r}" if valid else ""
        raise ValueError(f"{name!r} cannot be the name of a {kind}: only letters, digits and '-' between them{instead}")


def put_task_def_request(function: Callable[..., Any], name: str) -> PutTaskDefRequest:
    """Returns the request that registers a function as a TaskDef, and records the function for `known_task`.

    Raises ValueError if the function cannot be a task, or if a type in its signature is not supported.
    """
    refuse_hidden_options(function)
    reason = unsupported_reason(function)
    if reason is not None:
        raise ValueError(f"{function_name(function)} cannot be a task: {reason}")
    request = PutTaskDefRequest(
        name=name,
        input_vars=[definition for _, definition in task_inputs(function)],
        return_type=task_result(function),
    )
    known = known_task(name)
    if known is None or known.function != function:  # a worker may have recorded that the TaskDef has fewer inputs
        remember_task(name, KnownTask(function, len(request.input_vars)))
    return request


def request_with_defaults(function: Callable[..., Any], name: str, stored: TaskDef) -> PutTaskDefRequest | None:
    """Returns the request that adds the function's defaults and optional inputs to its TaskDef (PY-28a).

    Returns None if the stored TaskDef has them all.
    """
    inputs = []
    for parameter, definition in task_inputs(function):
        default = stored_default(parameter, definition.type_def, traits_of(function).call_rules)
        inputs.append(VariableDef(name=definition.name, type_def=definition.type_def, default_value=default))
    if _defaults(inputs).items() <= _defaults(stored.input_vars).items():
        return None
    return PutTaskDefRequest(name=name, input_vars=inputs, return_type=task_result(function))


def _defaults(inputs: Iterable[VariableDef]) -> dict[str, VariableValue]:
    return {input.name: input.default_value for input in inputs if input.HasField("default_value")}


# ---- which function is which TaskDef


def known_task(task_def_name: str) -> KnownTask | None:
    """Returns the function of a TaskDef, if this program has registered or executes it."""
    return _known_tasks.get(task_def_name)


def remember_task(task_def_name: str, task: KnownTask | None) -> None:
    """Sets the result of `known_task`."""
    if task is None:
        _known_tasks.pop(task_def_name, None)
    else:
        _known_tasks[task_def_name] = task


def tasks_of_module(function: Callable[..., Any]) -> Mapping[str, Any]:
    """Returns `TASKS` of the module that defines a function: the names for which `lh work` polls."""
    tasks = _namespace(function).get("TASKS")
    return tasks if isinstance(tasks, Mapping) else {}


def default_name(function: Callable[..., Any]) -> str:
    """Returns the name of a function with `-` for `_`; empty if it has none."""
    return getattr(function, "__name__", "").strip("_").replace("_", "-")


def task_def_name(function: Callable[..., Any], listed: Mapping[str, Any] | None = None) -> str:
    """Returns the TaskDef of a function: its registered name, else that in `listed`, else its own with `-` for `_`.

    Raises ValueError for a function with several names, or without one.
    """
    if isinstance(function, DeclaredTask):
        return function.name
    refuse_hidden_options(function)
    plain = inspect.unwrap(function)  # the registered function may be a wrapper
    known_tasks = _known_tasks.copy()  # other threads may register tasks
    names = [name for name, known in known_tasks.items() if inspect.unwrap(known.function) == plain]
    names = names or [name for name, each in (listed or {}).items() if inspect.unwrap(each) == plain]
    own = default_name(function)
    if len(names) == 1 or own in names:
        return own if own in names else names[0]
    if names:
        raise ValueError(f"{function_name(function)} belongs to several TaskDefs, {names}: give the name")
    if not own or own == "<lambda>":
        raise ValueError(f"{function_name(function)} has no name of its own: give the name of its TaskDef")
    return own
