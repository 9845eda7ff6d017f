"""Defines the task that executes one operation of a workflow.

Its input `operation` is JSON text with these keys:

| Key | Contents |
|---|---|
| `call` | `["builtin", name]`, `["code", name of the user's function]`, `["method", name]` or `["attribute", name]` |
| `types` | the type of each value |
| `keywords` | the names of the last values |
| `result` | the type of the result; null if it is not used |
| `changes` | the position of the value that the operation changes, and its type afterwards; or null |
| `raises` | whether an exception fails the task, so that a rescue can repeat it. If not, it is the output |

The output has `value` and `changed`, or `failure`.
"""

from __future__ import annotations

import functools
import json
from collections.abc import Callable
from typing import Any

from littlehorse.definitions.spec_extensions import COMPUTING_TASK
from littlehorse.durable.steps.attributes import require_public, require_public_fields
from littlehorse.durable.steps.operations import OPERATIONS
from littlehorse.durable.steps.user_code import UserCode
from littlehorse.durable.values.encoding import Encoding
from littlehorse.durable.values.failures import failure_of
from littlehorse.durable.values.losses import Unstorable
from littlehorse.durable.values.types import Kind
from littlehorse.values.converter import UnsupportedAnnotation
from littlehorse.values.converter.json_values import json_text

BUILT_IN_TASK = COMPUTING_TASK
"""Name of the TaskDef for operations that need nothing but the standard library."""


def task_of_workflow(workflow: str) -> str:
    """Returns the name of the TaskDef for operations that need the functions or classes of a workflow."""
    return f"{workflow}-{BUILT_IN_TASK}"


def step_function(code: UserCode) -> Callable[..., Any]:
    """Returns the task function that executes operations with these classes and functions."""

    def python_step(operation: str, values: list[Any]) -> dict[str, Any]:
        return execute(_parse(operation), values, code)

    return python_step


def python_step(operation: str, values: list[Any]) -> dict[str, Any]:
    # Defined in the module, so that another process can import it. A docstring would change the TaskDef.
    return execute(_parse(operation), values, _NO_CODE)


_NO_CODE = UserCode({})

BUILT_IN_STEPS: dict[str, Callable[..., Any]] = {BUILT_IN_TASK: python_step}
"""The task functions that need no code of the user, by the names of their TaskDefs."""

_parse = functools.lru_cache(maxsize=4096)(json.loads)


def execute(operation: dict[str, Any], data: list[Any], code: UserCode) -> dict[str, Any]:
    """Executes an operation on stored values, and returns the output of its task."""
    encoding = Encoding(code)
    try:
        types = [encoding.read_type(each) for each in operation["types"]]
        values = list(map(encoding.decode, data, types))
        positional = len(values) - len(operation["keywords"])
        arguments, keywords = values[:positional], dict(zip(operation["keywords"], values[positional:], strict=True))
        function = _function(operation["call"], arguments, keywords, code)
    except (LookupError, TypeError, ValueError) as error:
        return _fatal(error)
    changed, changed_type = operation["changes"] or (None, [])
    before = list(map(repr, values)) if operation["raises"] else []
    try:
        result = function(*arguments, **keywords)
    except Unstorable as error:
        return _fatal(error)
    except Exception as error:  # the workflow raises it
        if operation["raises"]:
            raise
        return {"failure": failure_of(error)}
    try:
        if any(text != repr(values[at]) for at, text in enumerate(before) if at != changed):
            raise Unstorable(f"{operation['call'][1]} has changed an argument: let it return the new value instead")
        output = {}
        if operation["result"] is not None:
            expected = encoding.read_type(operation["result"])
            output["value"] = failure_of(result) if expected.kind is Kind.ERROR else encoding.encode(result, expected)
        if changed is not None:
            output["changed"] = encoding.encode(values[changed], encoding.read_type(changed_type))
        json_text(output)
    except (LookupError, ValueError, UnsupportedAnnotation) as error:
        return _fatal(error)
    return output


def _function(call: list[str], arguments: list[Any], keywords: dict[str, Any], code: UserCode) -> Callable[..., Any]:
    kind, name = call
    if kind in ("builtin", "code"):
        found: Callable[..., Any] = OPERATIONS[name] if kind == "builtin" else code.find(name)
        return found
    if kind not in ("attribute", "method"):
        raise LookupError(f"There is no operation of the kind {kind}")
    require_public(name, arguments[0])
    if kind == "attribute":
        return lambda receiver, /: getattr(receiver, name)
    if isinstance(arguments[0], str) and name in ("format", "format_map"):
        require_public_fields(arguments[0], name, arguments[1:], keywords)

    def call_method(receiver: Any, /, *arguments: Any, **keywords: Any) -> Any:
        result = getattr(receiver, name)(*arguments, **keywords)
        return list(result) if isinstance(receiver, dict) and name in ("keys", "values", "items") else result

    return call_method


def _fatal(error: Exception) -> dict[str, Any]:
    """Returns a failure that no `except` catches, because Python would not have raised it."""
    text = f"A step cannot compute with these values: {error}"
    return {"failure": {"name": "VAR_SUB_ERROR", "message": text, "classes": [], "text": text, "fields": {}}}
