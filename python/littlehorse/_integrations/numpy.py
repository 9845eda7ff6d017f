"""Registers the numbers and arrays of NumPy. Other programs see numbers and lists."""

from __future__ import annotations

from typing import Any

import numpy

from littlehorse._values.registry.encodings import TypeEncoding, add_encoding

_ITEM_BYTES_MAX = 1 << 20
_ARRAY_BYTES_MAX = 256 << 20
"""Sizes above which a type is refused, since a few bytes of data could name a text of any width."""


def _items(value: Any) -> Any:
    # The kind "M" is a date or time, which is written as text, and "m" is a duration, which is written as a number.
    if value.dtype.names:
        raise ValueError("an array with named fields has no JSON")
    return value.astype(str).tolist() if value.dtype.kind == "M" else _numbers(value).tolist()


def _numbers(value: Any) -> Any:
    return value.astype("int64") if value.dtype.kind == "m" else value


def _dtype(name: str) -> Any:
    dtype = numpy.dtype(str(name))
    if dtype.kind not in "biufcmMOSU" or dtype.itemsize > _ITEM_BYTES_MAX:
        raise ValueError(f"the type {dtype} is not supported")
    return dtype


def _array(items: Any, details: list[Any] | None = None) -> Any:
    if details is None:
        return numpy.array(items)
    dtype, shape = _dtype(details[0]), details[1]
    parts = numpy.array(items, dtype=object)
    if parts.size * dtype.itemsize > _ARRAY_BYTES_MAX:
        raise ValueError("the array is too large")
    return numpy.array(items, dtype=dtype).reshape(shape)


def _scalar(item: Any, dtype: str | None = None) -> Any:
    # Indexing an array without dimensions by `()` returns its scalar.
    return _array(item, None if dtype is None else [dtype, []])[()]


def _array_details(array: Any) -> list[Any]:
    return [array.dtype.str, list(array.shape)]


add_encoding(TypeEncoding("numpy.ndarray", numpy.ndarray, _items, _array, list, _array_details))
add_encoding(TypeEncoding("numpy.dtype", numpy.dtype, str, _dtype, str, is_working_object=True))
for _cls, _annotation in (
    (numpy.generic, Any),
    (numpy.integer, int),
    (numpy.floating, float),
    (numpy.bool_, bool),
):
    _name = f"numpy.{_cls.__name__.rstrip('_')}"
    add_encoding(TypeEncoding(_name, _cls, _items, _scalar, _annotation, lambda number: number.dtype.str))
