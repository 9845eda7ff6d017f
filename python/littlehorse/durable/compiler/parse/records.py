"""Finds out from their text whether the constructor or the validators of a record may change its fields."""

from __future__ import annotations

import ast
import dataclasses
import inspect
from typing import Any

from littlehorse.durable.compiler.parse.changes import changed_parameters
from littlehorse.durable.compiler.parse.names import assigned_names, parameter_names
from littlehorse.durable.compiler.parse.source import source_of
from littlehorse.durable.values.unions import has_generated_init
from littlehorse.values.converter.json_values import is_pydantic_model

_TEXT_OPTIONS = ("str_strip_whitespace", "str_to_lower", "str_to_upper")
_TEXT_CONSTRAINTS = ("strip_whitespace", "to_lower", "to_upper")


def constructor_may_change(cls: Any) -> bool:
    """Returns whether a dataclass may get other fields than those that its constructor is given."""
    if is_pydantic_model(cls):
        return False
    if not has_generated_init(cls) or hasattr(cls, "__pydantic_validator__"):
        return True
    if not hasattr(cls, "__post_init__"):
        return False
    source = source_of(cls.__post_init__)
    if source is None or changed_parameters(cls.__post_init__):
        return True
    nodes, fields = list(ast.walk(source.tree)), {field.name for field in dataclasses.fields(cls)}
    reads = {node.value for node in nodes if isinstance(node, ast.Attribute) and node.attr in fields}
    names = (next(iter(parameter_names(source.tree.args))), "super")
    return any(isinstance(node, ast.Name) and node.id in names and node not in reads for node in nodes)


def attribute_beside_fields(cls: Any) -> str | None:
    """Returns an attribute that the constructor of a dataclass sets, and that is neither a field nor a property."""
    if is_pydantic_model(cls):
        return None
    fields = {field.name for field in dataclasses.fields(cls)}
    for source in filter(None, (source_of(getattr(cls, name, None)) for name in ("__init__", "__post_init__"))):
        own = next(iter(parameter_names(source.tree.args)))
        for node in ast.walk(source.tree):
            match node:
                case ast.Attribute(ast.Name(owner), name, ast.Store()) if owner == own and name not in fields:
                    if not isinstance(getattr(cls, name, None), property):
                        return name
    return None


def validation_may_change(cls: Any, name: str) -> bool:
    """Returns whether a pydantic model may read a field as another value than the one that was assigned to it."""
    if not is_pydantic_model(cls):
        return False
    decorators, field = cls.__pydantic_decorators__, cls.model_fields[name]
    if "str" in repr(field.annotation) and any(map(cls.model_config.get, _TEXT_OPTIONS)):
        return True
    if any(getattr(mark, option, None) for mark in field.metadata for option in _TEXT_CONSTRAINTS):
        return True
    validators = [each.func for each in decorators.field_validators.values() if {name, "*"} & set(each.info.fields)]
    validators += [each.func for each in decorators.model_validators.values()]
    validators += [mark.func for mark in field.metadata if type(mark).__name__.endswith("Validator")]
    return not all(map(_only_checks, validators))


def _only_checks(validator: Any) -> bool:
    """Returns whether a validator returns its value unchanged, unless it raises."""
    function = getattr(validator, "__func__", validator)
    source = source_of(function)
    if source is None or changed_parameters(function):
        return False
    value = next(iter(inspect.signature(validator).parameters))
    results = (node.value for node in ast.walk(source.tree) if isinstance(node, ast.Return))
    return value not in assigned_names(source.tree) and all(
        isinstance(result, ast.Name) and result.id == value for result in results
    )


def reads_unset_fields(function: Any) -> bool:
    """Returns whether a function asks a pydantic model which of its fields were given."""
    source = source_of(function)
    for node in ast.walk(source.tree) if source else ():
        match node:
            case ast.keyword(arg="exclude_unset", value=ast.Constant(value=False)):
                pass
            case ast.keyword(arg="exclude_unset") | ast.Attribute(attr="model_fields_set"):
                return True
    return False
