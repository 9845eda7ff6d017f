"""Task functions: the TaskDef of a signature, and whether a function fits a TaskDef (spec 09 sections 7.2 and 7.3)."""

import asyncio
import datetime
import functools
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Annotated, Any, Optional

import pytest

from littlehorse.exceptions import TaskSchemaMismatchException
from littlehorse.lh_struct import lh_struct_def
from littlehorse.model import (
    InlineArrayDef,
    InlineMapDef,
    PutTaskDefRequest,
    ReturnType,
    ScheduledTask,
    StructDefId,
    TaskDef,
    TaskDefId,
    TypeDefinition,
    VariableDef,
    VariableType,
    VarNameAndVal,
    WfRunId,
)
from littlehorse.utils import to_variable_value
from littlehorse.worker import LHTask, LHType, WorkerContext
from littlehorse.worker.task_definition import put_task_def_request, task_inputs
from tests.values import postponed_annotations


@lh_struct_def("car")
class Car:
    model: str


@dataclass
class Visit:
    name: str


CAR = TypeDefinition(struct_def_id=StructDefId(name="car", version=-1))


def primitive(kind: VariableType, masked: bool = False) -> TypeDefinition:
    return TypeDefinition(primitive_type=kind, masked=masked)


class Worker:
    async def method(self, value: int) -> None:
        pass

    async def __call__(self, value: int) -> None:
        pass


# ---- definitions


def test_every_type() -> None:
    """09/PY-25, PY-26: inputs in order, contexts left out, by parameter name or by LHType."""

    async def task(
        text: str,
        number: int,
        ratio: float,
        flag: bool,
        raw: bytes,
        document: dict[str, Any],
        items: list[Any],
        when: datetime.datetime,
        run: WfRunId,
        maybe: Optional[int],  # noqa: UP045
        car: Car,
        renamed: Annotated[str, LHType("other-name", masked=True)],
        masked_car: Annotated[Car, LHType("c", True)],
        second_mark: Annotated[str, "x", LHType("ignored")],
        with_default: int = 5,
        context: WorkerContext = None,  # type: ignore[assignment]
    ) -> Annotated[str, LHType("ignored", masked=True)]:
        return ""

    kinds = VariableType
    expected = [
        ("text", primitive(kinds.STR)),
        ("number", primitive(kinds.INT)),
        ("ratio", primitive(kinds.DOUBLE)),
        ("flag", primitive(kinds.BOOL)),
        ("raw", primitive(kinds.BYTES)),
        ("document", primitive(kinds.JSON_OBJ)),
        ("items", primitive(kinds.JSON_ARR)),
        ("when", primitive(kinds.TIMESTAMP)),
        ("run", primitive(kinds.WF_RUN_ID)),
        ("maybe", primitive(kinds.INT)),
        ("car", CAR),
        ("other-name", primitive(kinds.STR, masked=True)),
        ("c", TypeDefinition(struct_def_id=CAR.struct_def_id, masked=True)),
        ("second_mark", primitive(kinds.STR)),
        ("with_default", primitive(kinds.INT)),
    ]
    assert put_task_def_request(task, "name") == PutTaskDefRequest(
        name="name",
        input_vars=[VariableDef(name=name, type_def=kind) for name, kind in expected],
        return_type=ReturnType(return_type=primitive(kinds.STR, masked=True)),
    )


def test_results() -> None:
    """09/PY-27: both `None`, in any notation, and a missing annotation mean that there is no result."""

    async def annotated() -> None:
        pass

    async def bare():  # type: ignore[no-untyped-def]
        pass

    async def struct() -> Car:
        raise NotImplementedError

    request = put_task_def_request(Visit, "name")  # calling a class returns an instance
    assert request.return_type.return_type == primitive(VariableType.JSON_OBJ)
    for function in (annotated, bare, postponed_annotations.nothing):
        assert not put_task_def_request(function, "name").HasField("return_type")
    assert put_task_def_request(struct, "name").return_type.return_type == CAR


def test_postponed_annotations() -> None:
    """09/PY-25: text annotations are resolved; if that fails, the parameter is rejected and the text quoted."""
    request = put_task_def_request(postponed_annotations.everything, "name")
    assert [variable.name for variable in request.input_vars] == ["text", "renamed"]
    assert request.input_vars[1].type_def == primitive(VariableType.INT, masked=True)
    assert request.return_type.return_type == primitive(VariableType.JSON_OBJ)
    with pytest.raises(ValueError, match="NoSuchType"):
        put_task_def_request(postponed_annotations.unknown, "name")


def test_kinds_of_functions() -> None:
    """09/PY-25: `self` of methods is omitted; functions without `async` and callable objects have TaskDefs too."""

    def plain(value: int) -> None:
        pass

    for function in (Worker().method, Worker(), plain, functools.partial(plain)):
        assert [variable.name for variable in put_task_def_request(function, "name").input_vars] == ["value"]


def test_functions_that_are_refused() -> None:
    """09/PY-28: a ValueError that names the function, the parameter and the reason."""

    async def unannotated(value):  # type: ignore[no-untyped-def]
        pass

    async def anything(value: Any) -> None:
        pass

    async def impossible(value: int, other: Callable[[], int]) -> None:
        pass

    async def returns(value: int) -> Callable[[], int]:
        raise NotImplementedError

    async def yields(value: int) -> Any:
        yield value

    def counts(value: int) -> Any:
        yield value

    def undecorated(function: Callable[..., Any]) -> Callable[..., Any]:
        return lambda *args, **kwargs: function(*args, **kwargs)

    refused: dict[Callable[..., Any], str] = {
        unannotated: "unannotated, parameter 'value': .*not supported: write, for example, `value: str`",
        anything: "anything, parameter 'value': .*not supported",
        impossible: "impossible, parameter 'other': .*not supported",
        returns: "returns, result: .*not supported",
        yields: "yields cannot be a task: it yields",
        counts: "counts cannot be a task: it yields",
        variadic: r"variadic, parameter 'args': .*not supported",
        keywords: r"keywords, parameter 'kwargs': .*not supported",
        undecorated(one_number): r"parameter 'args': .*functools\.wraps",
        Worker.method: "method, parameter 'self': a method without its object",
        lambda value: value: "<lambda>, parameter 'value': .*not supported",
        postponed_annotations.unknown: "unknown, parameter 'text': .*'NoSuchType'.* Import it there",
    }
    for function, message in refused.items():
        with pytest.raises(ValueError, match=message):
            put_task_def_request(function, "name")


# ---- validation


def fits(function: Callable[..., Any], *inputs: TypeDefinition) -> LHTask:
    """Returns a task of this function, for a TaskDef with inputs of these types."""
    variables = [VariableDef(name=f"input{index}", type_def=kind) for index, kind in enumerate(inputs)]
    return LHTask(function, TaskDef(id=TaskDefId(name="task"), input_vars=variables))


async def variadic(*args: int) -> None: ...


async def keywords(**kwargs: int) -> None: ...


async def unannotated(x) -> None: ...  # type: ignore[no-untyped-def]


async def anything(x: Any) -> None: ...


async def two_contexts(x: WorkerContext, y: WorkerContext) -> None: ...


async def context_first(x: WorkerContext, y: int) -> None: ...


async def one_number(x: int) -> None: ...


@pytest.mark.parametrize(
    ("function", "message"),
    [
        (variadic, "Positional parameters"),
        (keywords, "Keyword parameters"),
        (unannotated, "Not annotated parameters found"),
        (anything, "Any is not allowed"),
        (two_contexts, "Too many context arguments"),
        (context_first, "The WorkerContext should be the last parameter"),
        (one_number, "Incorrect parameter list"),
    ],
)
def test_functions_that_fit_nothing(function: Callable[..., Any], message: str) -> None:
    """09 section 7.3: each mistake has its message."""
    with pytest.raises(TaskSchemaMismatchException, match=message):
        fits(function)


def test_order_of_checks() -> None:
    """09 section 7.3: the first mistake is reported."""

    async def everything_wrong(a, b: Any, *args: int, **kwargs: int) -> None: ...  # type: ignore[no-untyped-def]

    async def the_rest_wrong(a, b: Any, c: WorkerContext, d: WorkerContext, e: int) -> None: ...  # type: ignore[no-untyped-def]

    with pytest.raises(TaskSchemaMismatchException, match="Positional parameters"):
        fits(everything_wrong)
    with pytest.raises(TaskSchemaMismatchException, match="Not annotated parameters found"):
        fits(the_rest_wrong)
    not_callable: Any = 3
    with pytest.raises(TypeError):
        fits(not_callable)


def function_of(annotation: Any) -> Callable[..., Any]:
    """Returns a task function with one parameter of this type."""

    async def function(x: int) -> None: ...

    function.__annotations__["x"] = annotation
    return function


def test_number_of_parameters() -> None:
    """09 section 7.3: the message lists the expected types, in the wording that programs search for."""
    definition = TaskDef(
        id=TaskDefId(name="task"),
        input_vars=[
            VariableDef(name="a", type_def=primitive(VariableType.STR)),
            VariableDef(name="b", type_def=primitive(VariableType.INT)),
        ],
    )
    with pytest.raises(TaskSchemaMismatchException) as error:
        LHTask(one_number, definition)
    assert str(error.value) == "Incorrect parameter list, expected: [<class 'str'>, <class 'int'>]"
    assert error.value.__notes__ == ["TaskDef 'task' has the inputs ['a', 'b'], the function takes ['x']"]


def called(function: Callable[..., Any], *values: Any) -> Any:
    """Returns the result of a function whose task runs with these inputs; its TaskDef has the same number of inputs."""
    kinds = [VariableDef(type_def=definition.type_def) for _, definition in task_inputs(function)][: len(values)]
    task = LHTask(function, TaskDef(id=TaskDefId(name="task"), input_vars=kinds))
    variables = [VarNameAndVal(value=to_variable_value(value)) for value in values]
    client: Any = None
    scheduled = ScheduledTask(variables=variables)

    async def run() -> Any:
        with ThreadPoolExecutor(1) as threads:
            return await task.call(task.arguments(scheduled, WorkerContext(scheduled, client)), lambda: threads)

    return asyncio.run(run())


def test_kinds_of_parameters() -> None:
    """09 section 11: every function that can be registered can be called, whatever the kinds of its parameters."""

    async def by_keyword(a: int, *, b: int, context: WorkerContext) -> list[Any]:
        return [a, b, type(context)]

    def by_position(a: int, b: int, /) -> list[Any]:
        return [a, b]

    async def optional_context(a: int, context: WorkerContext | None = None) -> list[Any]:
        return [a, type(context)]

    @functools.wraps(by_keyword)
    async def decorated(*args: Any, **kwargs: Any) -> Any:
        return ["decorated", *await by_keyword(*args, **kwargs)]

    assert called(Worker(), 1) is None
    assert called(Worker().method, 1) is None
    assert called(by_keyword, 1, 2) == [1, 2, WorkerContext]
    assert called(by_position, 1, 2) == [1, 2]
    assert called(optional_context, 1) == [1, WorkerContext]
    assert called(decorated, 1, 2) == ["decorated", 1, 2, WorkerContext]
    # An argument bound by `partial` is not an input, whatever its position.
    assert called(functools.partial(by_position, 5), 1) == [5, 1]
    assert called(functools.partial(by_keyword, b=5), 1) == [1, 5, WorkerContext]
    assert called(functools.partial(by_keyword, a=5), 1) == [5, 1, WorkerContext]


def test_defaults_of_parameters_that_the_definition_does_not_know() -> None:
    """A function that has gained parameters with defaults still works with the old TaskDef."""

    async def greet(name: str, greeting: str = "Hello", *, mark: str = "!", context: WorkerContext) -> str:
        return f"{greeting} {name}{mark}"

    assert called(greet, "Ann") == "Hello Ann!"
    assert called(greet, "Ann", "Bye") == "Bye Ann!"
    with pytest.raises(TaskSchemaMismatchException, match="Incorrect parameter list, expected: \\[\\]"):
        called(greet)


def test_annotations_of_the_published_client() -> None:
    """09 section 5.3: the published client accepts the metaclasses of `datetime` and `WfRunId`; programs use them."""

    async def function(when: type(datetime.datetime), run: type(WfRunId)) -> None:  # type: ignore[valid-type]
        pass

    kinds = [primitive(VariableType.TIMESTAMP), primitive(VariableType.WF_RUN_ID)]
    assert [variable.type_def for variable in put_task_def_request(function, "name").input_vars] == kinds
    fits(function, *kinds)


ARRAY = TypeDefinition(inline_array_def=InlineArrayDef(array_type=primitive(VariableType.INT)))
MAP = TypeDefinition(
    inline_map_def=InlineMapDef(key_type=primitive(VariableType.STR), value_type=primitive(VariableType.INT))
)


@pytest.mark.parametrize(
    ("annotation", "kind"),
    [
        (int, primitive(VariableType.INT)),
        (Annotated[int, LHType("x")], primitive(VariableType.INT)),
        (int | None, primitive(VariableType.INT)),
        (dict, primitive(VariableType.JSON_OBJ)),
        (list[Any], primitive(VariableType.JSON_ARR)),
        (datetime.datetime, primitive(VariableType.TIMESTAMP)),
        (WfRunId, primitive(VariableType.WF_RUN_ID)),
        (Car, CAR),
        (Annotated[Car | None, LHType("x")], TypeDefinition(struct_def_id=StructDefId(name="other"))),
        (list[int], ARRAY),
        (dict[str, int], MAP),
        (list[int], primitive(VariableType.JSON_ARR)),
        (dict[str, int], primitive(VariableType.JSON_OBJ)),
        (dict[str, Any], ARRAY),
        (dict[str, Any], MAP),
    ],
)
def test_types_that_fit(annotation: Any, kind: TypeDefinition) -> None:
    """09 section 7.3: by type and position; the names of parameters and of StructDefs are irrelevant."""
    fits(function_of(annotation), kind)


@pytest.mark.parametrize(
    ("annotation", "kind", "message"),
    [
        (str, primitive(VariableType.INT), "Parameter types do not match for 'x'"),
        (int, primitive(VariableType.DOUBLE), "Parameter types do not match for 'x'"),
        (list[Any], primitive(VariableType.JSON_OBJ), "Parameter types do not match for 'x'"),
        (set[int], primitive(VariableType.INT), "Parameter types do not match for 'x'"),
        (Car, primitive(VariableType.JSON_OBJ), "Parameter types do not match for 'x'"),
        (dict[str, Any], CAR, "expected a @lh_struct_def class for struct 'car'"),
        (list[int], primitive(VariableType.JSON_OBJ), "Parameter types do not match for 'x'"),
        (int, ARRAY, "Parameter types do not match for 'x'"),
    ],
)
def test_types_that_do_not_fit(annotation: Any, kind: TypeDefinition, message: str) -> None:
    """09 section 7.3: the message names the parameter and both types."""
    with pytest.raises(TaskSchemaMismatchException, match=message):
        fits(function_of(annotation), kind)


def test_contexts() -> None:
    """09 section 7.1: a last parameter of type WorkerContext gets the context."""

    async def with_context(x: int, context: WorkerContext) -> None: ...

    assert fits(with_context, primitive(VariableType.INT)).has_context()
    assert not fits(one_number, primitive(VariableType.INT)).has_context()
    assert fits(
        postponed_annotations.everything, primitive(VariableType.STR), primitive(VariableType.INT)
    ).has_context()
    assert fits(one_number, primitive(VariableType.INT)).task_name == "task"
