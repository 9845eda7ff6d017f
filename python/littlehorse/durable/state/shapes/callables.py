"""Describes how methods, other callables of the standard library, and annotations are stored."""

from __future__ import annotations

import functools
import gc
import operator
import types
import typing
from collections.abc import Callable
from typing import Any

from littlehorse.durable.state.shapes.iterators import arguments_of
from littlehorse.durable.state.shapes.registry import NotStorable, Shape, add, attributes, flat, pairs

add(property, Shape("property", attributes("fget", "fset", "fdel"), property))
add(classmethod, Shape("classmethod", attributes("__func__"), classmethod))
add(staticmethod, Shape("staticmethod", attributes("__func__"), staticmethod))
add(operator.itemgetter, Shape("itemgetter", arguments_of, operator.itemgetter))
add(operator.attrgetter, Shape("attrgetter", arguments_of, operator.attrgetter))


def _key_parts(key: object) -> list[object]:
    return [part for part in gc.get_referents(key) if part is not type(key)]


def _key(compare: Any, *item: object) -> object:
    return functools.cmp_to_key(compare)(*item) if item else functools.cmp_to_key(compare)


add(type(_key(max)), Shape("sort-key", _key_parts, _key))


def _partial(function: Callable[..., object], arguments: tuple[object, ...], *keywords: object) -> object:
    return functools.partial(function, *arguments, **dict(pairs(list(keywords))))


add(functools.partial, Shape("partial", lambda bound: [bound.func, bound.args, *flat(bound.keywords)], _partial))


def _method_parts(method: Any) -> list[object]:
    """Returns the object of a bound method, and the method's name.

    If looking up that name would give another method, as after `super().close`, the function replaces the name.
    """
    owner = method.__self__
    name = method.__name__
    if owner is None or isinstance(owner, types.ModuleType):
        raise NotStorable(f"the function {name}")
    if getattr(type(owner), name, None) is not None and getattr(owner, name) == method:
        return [owner, name]
    return [owner, name if isinstance(owner, type) else getattr(method, "__func__", name)]


def _method(owner: object, function: str | Callable[..., object]) -> object:
    if not isinstance(function, str):
        return types.MethodType(function, owner)
    method = getattr(owner, function)
    if getattr(method, "__self__", None) is not owner or isinstance(owner, types.ModuleType):
        raise ValueError(f"{function} is no method")
    return method


add([types.MethodType, types.BuiltinMethodType, types.MethodWrapperType], Shape("method", _method_parts, _method))


def _descriptor(cls: type, name: str) -> object:
    if type(found := vars(cls)[name]) is not types.MethodDescriptorType or name.startswith("_"):
        raise ValueError(f"{name} is no built-in method")
    return found


add(types.MethodDescriptorType, Shape("descriptor", attributes("__objclass__", "__name__"), _descriptor))

_FORMS: dict[str, Any] = {
    name: getattr(typing, name) for name in ("Annotated", "Literal", "Union", "Final", "ClassVar")
}


def _annotation_parts(annotation: object) -> list[object]:
    origin = typing.Union if isinstance(annotation, types.UnionType) else typing.get_origin(annotation)
    return [next((name for name, form in _FORMS.items() if form is origin), origin), *typing.get_args(annotation)]


def _annotation(origin: Any, *arguments: object) -> object:
    if not isinstance(origin, str):
        return types.GenericAlias(origin, arguments) if arguments else origin
    return _FORMS[origin][arguments[0] if origin in ("Final", "ClassVar") else arguments]


_ANNOTATIONS = (
    list[int],
    int | str,
    *(_FORMS[name][int, str] for name in ("Annotated", "Union")),
    _FORMS["Literal"][1],
)
add(
    [*map(type, _ANNOTATIONS), type(typing.Iterable[int]), type(typing.Iterable)],
    Shape("annotation", _annotation_parts, _annotation),
)
