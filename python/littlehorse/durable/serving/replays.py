"""Serves a replay: fetches both versions, the record and the stored states that it needs (03/E-3002).

A replay executes a fixed version against the *record* of a run: the steps that the server has stored for it. `replay/`
does that in memory, and this module makes the calls to the server that it needs.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from littlehorse._connection.admin.workflow_activation_pb2 import (
    ActivationRequest,
    ActivationResult,
    ReadRowsRequest,
    ReadRowsResponse,
    RecordedStep,
    StateChange,
    StateCursor,
)
from littlehorse._connection.rpc_table import RPC
from littlehorse.durable.migration.parent_result import parent_refusal
from littlehorse.durable.replay.answer import refusal, replay
from littlehorse.durable.replay.play import Script
from littlehorse.durable.replay.record import Record, step_key_of
from littlehorse.durable.serving.states import remove_signatures
from littlehorse.durable.serving.transfer import read_changes
from littlehorse.durable.serving.versions import Version, Versions
from littlehorse.worker.calling.activations import ActivationCall, CannotExecute

_RECORD_BYTES_MAX = 256 << 20
"""Maximum size of the arguments and results of a replayed run, all of which are in memory at once."""


def serve_replay(
    call: ActivationCall, request: ActivationRequest, old: Version, versions: Versions
) -> ActivationResult:
    """Returns the result of a replay.

    If this worker cannot execute it, the result is a refusal. The task is not left to another worker, because an
    operator is waiting for the answer.
    """
    try:
        new = versions.get(call, request.migration.destination, request.migration.header)
        if reason := new.refusal or parent_refusal(call.task, request.migration.destination, old.program, new.program):
            raise CannotExecute(reason)
        record = Record(_read_steps(call), request.migration.replay)
        script = Script(record, request, old.program, new.program, None, ())
        result: ActivationResult = call.in_hooks(replay, script, partial(_read_state, call, old))
    except CannotExecute as error:
        return refusal(str(error))
    for version in (old, new):
        # The replayed code has changed a shared constant, so the version must be loaded again.
        if version.program.is_changed:
            versions.forget(version)
    if result.HasField("change"):
        new.trust.sign_rows(new.program.bundle.code_digest, result.change)
    return result


def _read_steps(call: ActivationCall) -> Iterator[RecordedStep]:
    task = call.task
    request = ReadRowsRequest(task_run_id=task.task_run_id, attempt_number=task.attempt_number, reads_steps=True)
    size = 0
    while True:
        page: ReadRowsResponse = call.rpc(RPC.ReadRows, request)
        size += page.ByteSize()
        if size > _RECORD_BYTES_MAX:
            raise CannotExecute(f"Its recorded steps take more than {_RECORD_BYTES_MAX >> 20} MiB")
        yield from page.steps
        if not page.HasField("older"):
            return
        request.cursor.CopyFrom(page.older)


def _read_state(call: ActivationCall, version: Version, activation: RecordedStep) -> list[StateChange]:
    """Returns the changes that make up the state which a recorded activation has left."""
    thread, position = step_key_of(activation)
    request = ActivationRequest(older=StateCursor(thread_run_number=thread, position=position))
    changes = read_changes(call, request, b"")
    remove_signatures(call, version, changes)
    return changes
