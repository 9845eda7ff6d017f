"""Logs the fields that the server has kept although their receiver ignores them (03/E-6304)."""

from __future__ import annotations

import functools

from littlehorse._connection.start_fields import unknown_inputs_of
from littlehorse._definitions.spec_extensions import REQUEST_PREFIX
from littlehorse._values.notes.senders import unknown_fields_of
from littlehorse.logs import Log
from littlehorse.model import RunWfRequest, VariableValue, WfRun

_log = Log("client")


def log_unknown_inputs(request: RunWfRequest, started: WfRun) -> None:
    """Logs the ignored fields that the response to a start lists."""
    if not isinstance(started, WfRun):  # the response of a mocked stub
        return
    for field in unknown_inputs_of(started):
        _log_once(f"The workflow {request.wf_spec_name}", field)


def log_unknown_content(event: str, stored: VariableValue) -> None:
    """Logs the ignored fields that the content in the response to an event lists."""
    if not isinstance(stored, VariableValue):  # the response of a mocked stub
        return
    fields = unknown_fields_of(stored)
    if event.startswith(REQUEST_PREFIX):  # the client has put the caller's content beside an id
        fields = [it.removeprefix("content.") for it in fields if it != "content.id"]
    log_ignored_fields(event, fields)


def log_ignored_fields(event: str, fields: list[str]) -> None:
    """Logs the fields of an event that its receiver ignores."""
    for field in fields:
        _log_once(f"The receiver of the event {event}", field)


@functools.lru_cache(maxsize=1024)
def _log_once(receiver: str, field: str) -> None:
    _log.warning("%s has no field %r, and ignores its value", receiver, field)
