"""Adds ranges, alternatives and options to the contract's search for runs (07/E-5210, E-5211).

An operator is part of the name of a variable filter, as in `total >=`. Such a filter survives the JSON of a stored
repair, and a server that does not know it refuses the name. Options follow the request as an unknown field.
"""

from __future__ import annotations

import operator
from collections.abc import Sequence

from google.protobuf.message import Message

from littlehorse._connection.admin.run_query_pb2 import RunQuery, RunQueryExtension, RunQueryResult
from littlehorse._runs.search.kinds import Comparison
from littlehorse.model import SearchWfRunRequest, VariableMatch, VariableValue

EQUALS = "="
ANY_OF = "in"
IS = "is"
"""Precedes `null` in a typed filter. The request has a filter without an operator and without a value."""
BOUNDS: dict[str, Comparison] = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}
BOUNDS_BY_WORD = {"gt": ">", "ge": ">=", "lt": "<", "le": "<="}

UNSUPPORTED_SEARCH = "The server has only the searches of LittleHorse 1.3, and cannot answer this one."


def bound_filter(name: str, comparison: str, bound: VariableValue) -> VariableMatch:
    """Returns the filter for an operator in `BOUNDS`."""
    return VariableMatch(var_name=f"{name} {comparison}", value=bound)


def any_of_filter(name: str, values: Sequence[VariableValue]) -> VariableMatch:
    """Returns the filter for runs that have any of these values."""
    if len(values) == 1:
        return VariableMatch(var_name=name, value=values[0])
    return VariableMatch(var_name=f"{name} {ANY_OF}", value=VariableValue(array={"items": values}))


def null_filter(name: str) -> VariableMatch:
    """Returns the filter for runs in which a value is null or missing."""
    return VariableMatch(var_name=name, value=VariableValue())


def name_and_operator(match: VariableMatch) -> tuple[str, str]:
    """Returns the variable or field of a filter, and its operator."""
    name, _, last_word = match.var_name.rpartition(" ")
    return (name, last_word) if name and last_word in (ANY_OF, *BOUNDS) else (match.var_name, EQUALS)


def with_query(request: SearchWfRunRequest, query: RunQuery) -> SearchWfRunRequest:
    """Returns a copy of a request with these options, in addition to those that it has."""
    return _extended(request, RunQueryExtension(query=query))


def with_statuses(request: SearchWfRunRequest, statuses: Sequence[str]) -> SearchWfRunRequest:
    """Returns a copy of a request for runs in any of these statuses. Every server understands a single status."""
    if len(statuses) == 1:
        return _extended(request, SearchWfRunRequest(status=statuses[0]))
    return with_query(request, RunQuery(statuses=statuses))


def extension_of(message: Message) -> RunQueryExtension:
    """Returns what follows the contract's fields in a request or a response. Raises DecodeError."""
    return RunQueryExtension.FromString(message.SerializeToString())


def with_result[M: Message](response: M, result: RunQueryResult) -> M:
    """Returns a copy of a response that confirms the options of its request."""
    return _extended(response, RunQueryExtension(result=result))


def result_in(response: Message) -> RunQueryResult | None:
    """Returns the result in a response; None if the server has ignored the options."""
    extension = extension_of(response)
    return extension.result if extension.HasField("result") else None


def is_misunderstood(request: SearchWfRunRequest, response: Message) -> bool:
    """Returns whether a server has ignored options without which its response is wrong."""
    query = extension_of(request).query
    is_essential = bool(query.statuses) or query.newest_first or query.counts
    return is_essential and result_in(response) is None


def _extended[M: Message](message: M, extension: Message) -> M:
    return type(message).FromString(message.SerializeToString() + extension.SerializeToString())
