"""Defines what a start does if its key is in use, and when its run begins (03/E-1660)."""

from __future__ import annotations

import math
import uuid
from collections.abc import Mapping
from datetime import timedelta
from typing import Any, Literal, TypedDict, cast

from littlehorse._connection.admin.run_start_pb2 import StartWfRunRequest
from littlehorse._connection.refusals import reason_of
from littlehorse._connection.start_fields import with_call_key
from littlehorse._text.keys import Key, id_of_key
from littlehorse.model import RunWfRequest, WfRunId

IfOpen = Literal["return", "join", "refuse", "replace"]
"""What a start does if the latest run of its key has not ended. `return` requires the same inputs, and `join` none."""

IfEnded = Literal["return", "join", "start", "start-if-failed"]
"""What a start does if the latest run of its key has ended."""

IF_OPEN: dict[str, StartWfRunRequest.IfOpen] = {
    "return": StartWfRunRequest.RETURN_OPEN,
    "join": StartWfRunRequest.JOIN_OPEN,
    "refuse": StartWfRunRequest.REFUSE,
    "replace": StartWfRunRequest.REPLACE,
}
IF_ENDED: dict[str, StartWfRunRequest.IfEnded] = {
    "return": StartWfRunRequest.RETURN_ENDED,
    "join": StartWfRunRequest.JOIN_ENDED,
    "start": StartWfRunRequest.START,
    "start-if-failed": StartWfRunRequest.START_IF_FAILED,
}

DELAY_SECONDS_MAX = 3650 * 86_400
"""Ten years, as in the server. A longer delay is most likely a time, or has another unit."""


class KeyOptions(TypedDict, total=False):
    """The options of every start that has a key."""

    if_open: IfOpen
    if_ended: IfEnded
    request_id: Key | None


class StartOptions(KeyOptions, total=False):
    """The options of the start of a workflow."""

    delay: float | timedelta


def check_options(options: Mapping[str, Any], key: Key | None) -> StartOptions:
    """Returns the options. Raises TypeError for an unknown one, and ValueError for a value that has no meaning."""
    if not options:
        return {}
    for name in options.keys() - StartOptions.__annotations__.keys():
        raise TypeError(f"{name} is not an option of a start")
    for name, allowed in (("if_open", IF_OPEN), ("if_ended", IF_ENDED)):
        if options.get(name, "return") not in allowed:
            raise ValueError(f"{name} is {options[name]!r}: give one of {', '.join(allowed)}")
    for name in KeyOptions.__annotations__:
        if key is None and options.get(name) is not None:
            raise ValueError(f"{name} needs a key: without one, each start is a new run")
    if options.get("request_id") == "":
        raise ValueError("request_id is empty: give a string that identifies the request, or None")
    _delay_ms(options.get("delay", 0))
    return cast(StartOptions, options)


def _delay_ms(delay: float | timedelta) -> int:
    seconds = delay.total_seconds() if isinstance(delay, timedelta) else delay
    if not isinstance(seconds, int | float):
        raise TypeError(f"delay is {delay!r}: give seconds or a timedelta")
    if not 0 <= seconds <= DELAY_SECONDS_MAX:
        raise ValueError(f"delay is {seconds} s: give 0 or more, up to ten years")
    return math.ceil(seconds * 1000)


def with_options(run: RunWfRequest, options: StartOptions) -> StartWfRunRequest:
    """Returns the request for a start with checked options. It has one effect, however often it is sent."""
    request_id = options.get("request_id")
    request = StartWfRunRequest(
        run=run,
        if_open=IF_OPEN[options.get("if_open", "return")],
        if_ended=IF_ENDED[options.get("if_ended", "return")],
        delay_ms=_delay_ms(options.get("delay", 0)),
        request_id=uuid.uuid4().hex if request_id is None else id_of_key(request_id),
    )
    if request_id is not None:  # its tasks keep their keys if the request is repeated after a restore (04/E-7004)
        with_call_key(request.run, f"{run.id}/{request.request_id}")
    return request


def run_with_key(request: RunWfRequest, refused: Exception) -> WfRunId:
    """Returns the id of the run because of which the server has refused a start: the latest one of its key."""
    reason = reason_of(refused.__cause__)
    return WfRunId(id=reason.parameters.get("run", request.id) if reason.code == "KEY_IN_USE" else request.id)
