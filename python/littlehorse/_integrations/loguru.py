"""Registers the loggers and the context of loguru. A loaded logger has the worker's sinks."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import loguru
from loguru._logger import Logger, context

from littlehorse._values.registry.contexts import add_scope, register_context_variable
from littlehorse._values.registry.encodings import add_state_encoding
from littlehorse._values.registry.hooks import Hooks
from littlehorse.durable.policies import (
    CatchPolicy,
    closure_of,
)

_LOGURU_OPTIONS = ("exception", "level", "reraise", "onerror", "exclude", "message")
_ROOT: Any = loguru.logger


class _Contextualized:
    """Replaces the context manager `logger.contextualize`, whose generator no run can store."""

    def __init__(self, logger: object, /, **values: Any) -> None:
        self.values = values
        self.outer: dict[str, Any] = {}

    def __enter__(self) -> None:
        self.outer = context.get()
        context.set(self.outer | self.values)

    def __exit__(self, *error: object) -> None:
        context.set(self.outer)


def _entered(outer: dict[str, Any]) -> _Contextualized:
    scope = _Contextualized(_ROOT)
    scope.outer = outer
    return scope


add_state_encoding(
    "loguru.Logger", Logger, lambda logger: list(logger._options), lambda options: Logger(_ROOT._core, *options)
)
add_state_encoding("loguru.Contextualized", _Contextualized, lambda scope: scope.outer, _entered)
register_context_variable(context, "loguru.context")
add_scope("loguru", "contextualize", _Contextualized)


def _wrapper_policy(closure: Mapping[str, Any]) -> CatchPolicy | None:
    if "catcher" not in closure:
        return None
    given = closure_of(type(closure["catcher"]).__exit__)
    options = {name: given[name] for name in _LOGURU_OPTIONS}
    return {"logger": given["logger"], "options": options, "default": closure["default"]}


HOOKS = Hooks(wrapper_policy=_wrapper_policy)
