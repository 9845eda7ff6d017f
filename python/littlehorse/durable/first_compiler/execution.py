"""Defines the task that executes one operation of a workflow.

The first compiler has made such a task, a *step*, for each Python operation that the server cannot evaluate, such as
`round(total)`. Its input `operation` is JSON text with these keys:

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
import inspect
import json
import re
from collections.abc import Callable
from typing import Any

from littlehorse._values.converter import UnsupportedAnnotation
from littlehorse._values.converter.json_values import json_text
from littlehorse._values.passing.annotations import type_of
from littlehorse._values.passing.losses import Unstorable
from littlehorse._values.passing.types import Kind
from littlehorse.durable.first_compiler.attributes import require_public, require_public_fields
from littlehorse.durable.first_compiler.encoding import ContentReader, Encoding, only_one
from littlehorse.durable.first_compiler.operations import OPERATIONS
from littlehorse.durable.first_compiler.user_code import UserCode
from littlehorse.durable.values.failures import failure_of

_parse = functools.lru_cache(maxsize=4096)(json.loads)


def executor_for(workflow: Callable[..., Any] | None) -> Callable[[str, list[Any]], dict[str, Any]]:
    """Returns a function that executes steps. It reads the workflow's source only when a step needs a name."""
    code = UserCode(workflow)
    return lambda operation, values: execute(_parse(operation), values, code)


def execute(operation: dict[str, Any], data: list[Any], code: UserCode) -> dict[str, Any]:
    """Executes an operation on stored values, and returns the output of its task."""
    encoding = Encoding(code)
    try:
        values = list(map(encoding.restore, data, operation["types"]))
        positional = len(values) - len(operation["keywords"])
        arguments, keywords = values[:positional], dict(zip(operation["keywords"], values[positional:], strict=True))
        function = _function(operation, arguments, keywords, code)
    except (LookupError, TypeError, ValueError) as error:
        return _fatal(error)
    changed, changed_type = operation["changes"] or (None, [])
    before = list(map(repr, values)) if operation["raises"] else []
    try:
        result = function(*arguments, **keywords)
    except Unstorable as error:
        return _fatal(error)
    except Exception as error:  # it is passed to the workflow, which may catch it
        if operation["raises"]:
            raise
        return {"failure": failure_of(error)}
    try:
        if any(text != repr(values[at]) for at, text in enumerate(before) if at != changed):
            raise Unstorable(f"{operation['call'][1]} has changed an argument: let it return the new value instead")
        output = {}
        if (expected := operation["result"]) is not None:
            output["value"] = failure_of(result) if expected[0] == Kind.ERROR else encoding.store(result, expected)
        if changed is not None:
            output["changed"] = encoding.store(values[changed], changed_type)
        json_text(output)
    except (LookupError, ValueError, UnsupportedAnnotation) as error:
        return _fatal(error)
    return output


def _function(
    operation: dict[str, Any], arguments: list[Any], keywords: dict[str, Any], code: UserCode
) -> Callable[..., Any]:
    kind, name = operation["call"]
    if kind == "builtin":
        return OPERATIONS[name]
    if kind == "code":
        found = code.find(name)
        if len(found) > 1:
            found = [each for each in found if _matches(each, arguments, keywords, operation["result"], code)]
        function: Callable[..., Any] = only_one(found, name)
        return function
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


def _matches(function: Any, arguments: list[Any], keywords: dict[str, Any], result: Any, code: UserCode) -> bool:
    """Returns whether a function fits the arguments and the result type of a step. This resolves ambiguous names."""
    if isinstance(function, ContentReader):
        return _without_numbers(Encoding(code).describe(type_of(function.annotation))) == _without_numbers(result)
    try:
        inspect.signature(function).bind(*arguments, **keywords)
    except TypeError:
        return False
    except ValueError:  # a function in C may have no signature
        return True
    return True


def _without_numbers(description: list[Any]) -> str:
    """Returns a type's description without the numbers, as in `Order#2`, that tell classes of one name apart."""
    return re.sub(r"#\d+", "", json.dumps(description))


def _fatal(error: Exception) -> dict[str, Any]:
    """Returns a failure that no `except` catches, because Python would not have raised it."""
    text = f"A step cannot compute with these values: {error}"
    return {"failure": {"name": "VAR_SUB_ERROR", "message": text, "classes": [], "text": text, "fields": {}}}
