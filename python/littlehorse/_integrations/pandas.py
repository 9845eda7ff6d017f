"""Registers the tables, columns and times of pandas. Other programs see a table as a list of rows."""

from __future__ import annotations

import re
from datetime import datetime, timedelta
from typing import Any

import pandas

from littlehorse._values.registry.encodings import TypeEncoding, add_encoding

_DTYPE = re.compile(
    r"(?i:u?int|float|complex)\d{1,3}|bool(ean)?|object|str(ing)?|(datetime|timedelta)64\[[\w/+, :-]{1,60}\]"
)
"""The types of columns that data may name. Others would have pandas import an extension."""


def _dtype_data(dtype: Any) -> Any:
    if isinstance(dtype, pandas.CategoricalDtype):
        return [dtype.categories.tolist(), bool(dtype.ordered)]
    if not _DTYPE.fullmatch(str(dtype)):
        raise ValueError(f"a column of the type {dtype} has no JSON")
    return str(dtype)


def _dtype(data: Any) -> Any:
    if isinstance(data, list):
        return pandas.CategoricalDtype(*data)
    if not _DTYPE.fullmatch(data):
        raise ValueError("this is not the type of a column")
    return data


def _index_data(index: Any) -> list[Any] | None:
    if isinstance(index, pandas.RangeIndex) and index.equals(pandas.RangeIndex(len(index))) and index.name is None:
        return None
    return [index.tolist(), list(index.names), _dtype_data(index.dtype)]


def _index(data: list[Any] | None, length: int) -> Any:
    if data is None:
        return pandas.RangeIndex(length)
    labels, names, dtype = data
    if len(names) > 1:
        return pandas.MultiIndex.from_tuples(labels, names=names)
    return pandas.Index(labels, dtype=_dtype(dtype), name=names[0])


def _index_details(index: Any) -> list[Any]:
    return [list(index.names), _dtype_data(index.dtype)]


def _passed_index(labels: list[Any], details: list[Any] | None = None) -> Any:
    return pandas.Index(labels) if details is None else _index([labels, *details], len(labels))


def _series(items: list[Any], details: list[Any] | None = None) -> Any:
    if details is None:
        return pandas.Series(items)
    name, dtype, index = details
    return pandas.Series(items, _index(index, len(items)), _dtype(dtype), name)


def _series_details(series: Any) -> list[Any]:
    return [series.name, _dtype_data(series.dtype), _index_data(series.index)]


def _rows(frame: Any) -> list[dict[Any, Any]]:
    if not frame.columns.is_unique:
        raise ValueError("two of its columns have the same name")
    columns = [frame.iloc[:, position].tolist() for position in range(frame.shape[1])]
    rows = zip(*columns, strict=True) if columns else [()] * len(frame)
    return [dict(zip(frame.columns, row, strict=True)) for row in rows]


def _frame(rows: list[dict[Any, Any]], details: list[Any] | None = None) -> Any:
    if details is None:
        return pandas.DataFrame(rows)
    labels, dtypes, index = details
    names = _index(labels, len(dtypes))
    columns = {
        position: pandas.Series([row[name] for row in rows], dtype=_dtype(dtype))
        for position, (name, dtype) in enumerate(zip(names, dtypes, strict=True))
    }
    frame = pandas.DataFrame(columns, index=pandas.RangeIndex(len(rows)))
    return frame.set_axis(names, axis="columns").set_axis(_index(index, len(rows)))


def _frame_details(frame: Any) -> list[Any]:
    return [_index_data(frame.columns), [_dtype_data(dtype) for dtype in frame.dtypes], _index_data(frame.index)]


def _timestamp(moment: datetime, nanoseconds: int = 0) -> Any:
    return pandas.Timestamp(moment) + pandas.Timedelta(nanoseconds) if nanoseconds else pandas.Timestamp(moment)


def _timedelta(span: timedelta, nanoseconds: int = 0) -> Any:
    return pandas.Timedelta(span) + pandas.Timedelta(nanoseconds) if nanoseconds else pandas.Timedelta(span)


def _plain_timedelta(span: Any) -> timedelta:
    return timedelta(span.days, span.seconds, span.microseconds)


add_encoding(TypeEncoding("pandas.DataFrame", pandas.DataFrame, _rows, _frame, list, _frame_details))
add_encoding(TypeEncoding("pandas.Series", pandas.Series, pandas.Series.tolist, _series, list, _series_details))
add_encoding(
    TypeEncoding(
        "pandas.Timestamp",
        pandas.Timestamp,
        lambda moment: moment.to_pydatetime(warn=False),
        _timestamp,
        datetime,
        lambda moment: moment.nanosecond or None,
    )
)
add_encoding(
    TypeEncoding(
        "pandas.Timedelta",
        pandas.Timedelta,
        _plain_timedelta,
        _timedelta,
        timedelta,
        lambda span: span.nanoseconds or None,
    )
)
add_encoding(TypeEncoding("pandas.NaT", type(pandas.NaT), lambda _: None, lambda _: pandas.NaT))
add_encoding(TypeEncoding("pandas.NA", type(pandas.NA), lambda _: None, lambda _: pandas.NA))
add_encoding(
    TypeEncoding(
        "pandas.Index",
        pandas.Index,
        lambda index: index.tolist(),
        _passed_index,
        list,
        _index_details,
        is_working_object=True,
    )
)
add_encoding(
    TypeEncoding(
        "pandas.dtype",
        pandas.api.extensions.ExtensionDtype,
        _dtype_data,
        lambda data: pandas.api.types.pandas_dtype(_dtype(data)),
        Any,
        is_working_object=True,
    )
)
