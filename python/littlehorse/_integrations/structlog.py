"""Registers the loggers and context variables of structlog. A loaded logger has the worker's configuration."""

from __future__ import annotations

from contextvars import ContextVar
from typing import Any

import structlog
from structlog import contextvars as variables

from littlehorse._values.registry.contexts import VariableFamily, add_scope, add_variable_family
from littlehorse._values.registry.encodings import add_state_encoding

_PREFIX = variables.STRUCTLOG_KEY_PREFIX


class _Binding:
    """Replaces the context manager `bound_contextvars`, whose generator no run can store."""

    def __init__(self, /, **values: Any) -> None:
        self.values = values
        self.replaced: dict[str, Any] = {}

    def __enter__(self) -> None:
        self.replaced = {key: value for key, value in variables.get_contextvars().items() if key in self.values}
        variables.bind_contextvars(**self.values)

    def __exit__(self, *error: object) -> None:
        variables.unbind_contextvars(*self.values)
        variables.bind_contextvars(**self.replaced)


def _binding(data: list[Any]) -> _Binding:
    binding = _Binding(**data[0])
    binding.replaced = data[1]
    return binding


def _bound_data(logger: Any) -> list[Any]:
    name = getattr(logger._logger, "name", None)
    return [[name] if isinstance(name, str) else [], dict(structlog.get_context(logger))]


def _lazy_data(proxy: Any) -> list[Any]:
    return [list(proxy._logger_factory_args), dict(proxy._initial_values)]


def _lazy_logger(data: list[Any]) -> Any:
    return structlog.get_logger(*data[0], **data[1])


def _key_of(variable: ContextVar[Any]) -> str | None:
    return variable.name.removeprefix(_PREFIX) if variables._CONTEXT_VARS.get(variable.name) is variable else None


def _variable_of(key: str) -> ContextVar[Any]:
    known: dict[str, ContextVar[Any]] = variables._CONTEXT_VARS
    # structlog marks an unbound variable with Ellipsis.
    return known.setdefault(_PREFIX + key, ContextVar(_PREFIX + key, default=Ellipsis))


add_state_encoding(
    "structlog.BoundLogger",
    structlog.BoundLoggerBase,
    _bound_data,
    lambda data: structlog.get_logger(*data[0]).bind(**data[1]),
)
add_state_encoding("structlog.LazyLogger", type(structlog.get_logger()), _lazy_data, _lazy_logger)
add_state_encoding("structlog.Binding", _Binding, lambda binding: [binding.values, binding.replaced], _binding)
add_variable_family("structlog", VariableFamily(_key_of, _variable_of))
add_scope("structlog", "bound_contextvars", _Binding)
