"""Sends messages so that each has one effect, and those of a key arrive in order (09/E-2521, E-2522).

A message is a row of the outbox: an event, or the start of a workflow or of a *job*, which is a single task. If a start
is refused, the events for its run are *held* back until a start of that key is accepted.
"""

from __future__ import annotations

import base64
import json
import math
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, cast

from littlehorse._connection.start_fields import with_key
from littlehorse._definitions.calls import BINDING_INPUT
from littlehorse._values.readers.schema_values import unambiguous_input
from littlehorse.client.connection import Connection
from littlehorse.client.errors import ClientError, Conflict, NotFound, TimedOut, Unreachable
from littlehorse.client.keys import id_of_key
from littlehorse.client.other_versions import Receiver, StoredSchema
from littlehorse.client.starts.job_call import JobCall
from littlehorse.client.starts.job_registry import JobRegistry
from littlehorse.client.starts.start_options import StartOptions
from littlehorse.client.synchronous.bulk_start import CONCURRENCY_DEFAULT, BulkStart
from littlehorse.client.synchronous.named_inputs import wrapped_inputs
from littlehorse.client.synchronous.prepared import JobStart, NamedStart, PreparedStart
from littlehorse.client.synchronous.run_of_key import latest_of_key
from littlehorse.client.synchronous.sending import post_to_run, send_to_key
from littlehorse.client.values import read, to_request_value
from littlehorse.config import LHConfig
from littlehorse.durable.deploying.job_workflow import Job
from littlehorse.durable.options import Backoff
from littlehorse.model import (
    ExponentialBackoffRetryPolicy,
    GetLatestWfSpecRequest,
    RunWfRequest,
    TaskDef,
    VariableValue,
    WfRunId,
    WfSpec,
)
from littlehorse.outbox.message import Message, now_ms
from littlehorse.outbox.writer import written_tasks

Holds = dict[str, int]
"""For each key whose run is missing: the id of the refused row behind which the events to that run wait."""


class HeldBack(Exception):
    """An event was not sent, because it would overtake a refused row, or reach an earlier run of its key."""


@dataclass(slots=True)
class Outcomes:
    """What has become of messages, by the ids of their rows. During an outage, some are in neither collection."""

    sent: list[int] = field(default_factory=list)
    refused: dict[int, Exception] = field(default_factory=dict)
    outage: ClientError | None = None

    def add(self, row_id: int, outcome: object) -> None:
        """Records the result or the exception of a call."""
        if isinstance(outcome, Unreachable | TimedOut):
            self.outage = self.outage or outcome
        elif isinstance(outcome, Exception):
            self.refused[row_id] = outcome
        else:
            self.sent.append(row_id)


class Sender:
    """Sends messages with calls that take at most `call_seconds` each. It is thread-safe."""

    def __init__(self, config: LHConfig | None, call_seconds: float) -> None:
        self.connection = Connection(config, call_seconds)
        self._jobs = JobRegistry()

    def send(self, messages: dict[int, Message], holds: Holds) -> Outcomes:
        """Sends messages, which are in the order of their rows, until the server fails to answer. Updates `holds`."""
        # Round n has the n-th message of each key, so that the messages of a round need no order.
        rounds = defaultdict[int, dict[int, Message]](dict)
        counts = Counter[str]()
        for row_id, message in messages.items():
            rounds[counts[message.key]][row_id] = message
            counts[message.key] += 1
        outcomes = Outcomes()
        for independent in rounds.values():
            if outcomes.outage is None:
                self._send_independent(independent, holds, outcomes)
                _update_holds(holds, independent, outcomes)
        return outcomes

    def _send_independent(self, messages: dict[int, Message], holds: Holds, outcomes: Outcomes) -> None:
        starts: dict[int, PreparedStart[Any]] = {}
        for row_id, message in messages.items():
            if outcomes.outage is not None:
                return
            try:
                if message.kind in ("workflow", "job"):
                    starts[row_id] = self._prepare(message)
                elif message.kind == "run-event" and message.key in holds:
                    outcomes.add(row_id, HeldBack(f"It waits for row {holds[message.key]}, which was refused"))
                else:
                    self._send_event(message)
                    outcomes.sent.append(row_id)
            except Exception as error:  # whatever is wrong with one row, the others are sent
                outcomes.add(row_id, error)
        if outcomes.outage is None:
            results = BulkStart(self.connection, CONCURRENCY_DEFAULT).start_all(starts.values())
            for (row_id, start), result in zip(starts.items(), results, strict=True):
                outcomes.add(row_id, _confirmed(start) if isinstance(result, Conflict) else result)

    def _prepare(self, message: Message) -> PreparedStart[Any]:
        options = cast(StartOptions, dict(message.options_of_key))
        if options:
            options["request_id"] = message.id
        if message.kind == "job":
            return JobStart(self.connection, self._jobs, _StoredJobCall(message))._with(options)
        if delay := _remaining_delay(message):
            options["delay"] = delay
        if message.is_untyped:
            values = message.values | wrapped_inputs(self.connection, message.name, message.values)
            return NamedStart(self.connection, message.key, message.name, values)._with(options)
        return _StoredStart(self.connection, message)._with(options)

    def _send_event(self, message: Message) -> None:
        content = message.values[message.name]
        schema = StoredSchema(message.schema) if message.schema else None
        if message.kind == "event":
            send_to_key(self.connection, message.name, message.key, content, schema, message.id)
            return
        run_id = latest_of_key(self.connection, WfRunId(id=id_of_key(message.key)))
        keeps = message.options_of_key.get("if_missing") == "keep"
        post_to_run(self.connection, run_id, message.name, content, schema, message.id, by_key=True, keeps=keeps)


def _update_holds(holds: Holds, messages: dict[int, Message], outcomes: Outcomes) -> None:
    """Notes the keys whose start was refused, or whose event has found no run. An accepted start ends a hold."""
    for row_id, message in messages.items():
        refusal = outcomes.refused.get(row_id)
        is_start = message.kind in ("workflow", "job")
        if is_start and refusal is None:
            holds.pop(message.key, None)
        elif is_start or (message.kind == "run-event" and isinstance(refusal, NotFound)):
            holds[message.key] = row_id


def _confirmed(start: PreparedStart[Any]) -> object:
    """Repeats a start that had a conflict, and returns its run or its error.

    With options, the server itself returns the existing run of the key, so the sender needs no right to read runs.
    """
    try:
        return start._with({"if_open": "return", **start._options})._start()
    except Exception as error:
        return error


def _remaining_delay(message: Message) -> float:
    elapsed_seconds = max(now_ms() - message.created_ms, 0) / 1000
    return max(message.delay_seconds - elapsed_seconds, 0)


class _StoredStart(PreparedStart[Any]):
    """The start of a decorated workflow, which this process need not have imported."""

    def __init__(self, connection: Connection, message: Message) -> None:
        super().__init__(connection, message.key, Any)
        self._message = message

    def _request(self) -> RunWfRequest:
        message = self._message
        request = RunWfRequest(wf_spec_name=message.name, id=id_of_key(message.key), variables=message.values)
        with_key(request, message.key)
        if message.schema:
            self._latest_inputs().adapt(request.variables)
        return request

    def _as_given(self) -> tuple[str, Sequence[Any], Mapping[str, Any]]:
        return self._message.name, (), self._message.values

    def _latest_inputs(self) -> Receiver:
        connection = self._connection
        cache_key = self._message.name, self._message.schema
        known: Receiver | None = connection.recent.get(cache_key)
        if known is None:
            latest = connection.read(connection.rpcs.GetLatestWfSpec, GetLatestWfSpecRequest(name=self._message.name))
            known = Receiver.of_input_schema(json.loads(self._message.schema), latest or WfSpec())
            connection.recent.put(cache_key, known)
        return known

    def _corrected(self, request: RunWfRequest, rejection: ClientError) -> RunWfRequest:
        raise rejection


class _StoredJobCall(JobCall):
    """The call of a task whose arguments were converted when it was written."""

    def __init__(self, message: Message) -> None:
        super().__init__(written_tasks.get(message.name, message.name), (), {}, {"key": message.key}, False)
        self.name = message.name
        self._message = message

    def records_schema(self) -> str:
        return self._message.schema

    def exceeds(self, task_def: TaskDef) -> bool:
        return len(self._message.values.keys() - {BINDING_INPUT}) > len(task_def.input_vars)

    def to_job(self, task_def: TaskDef) -> Job:
        message = self._message
        backoff = None
        if message.backoff:
            backoff = Backoff.from_message(ExponentialBackoffRetryPolicy.FromString(base64.b64decode(message.backoff)))
        inputs = self._inputs_for(task_def)
        delay = math.ceil(_remaining_delay(message))
        return Job(
            inputs,
            message.retries,
            message.timeout_seconds,
            delay,
            backoff,
            message.expiry_seconds,
            self.call_rules.is_masked,
            base64.b64decode(message.attempt_options),
        )

    def _inputs_for(self, task_def: TaskDef) -> dict[str, VariableValue]:
        """Matches the values with the inputs by name, and by position where a parameter was renamed, as workers do."""
        message = self._message
        if message.is_untyped and self.call_rules.needs_binding:
            self.named = {name: read(value) for name, value in message.values.items()}
            return self._inputs_with_binding(task_def, self.call_rules)[0]
        declared = {variable.name: variable.type_def for variable in task_def.input_vars}
        free_names: Sequence[str] = (
            [] if message.is_untyped else [name for name in declared if name not in message.values]
        )
        unknown_names = [name for name in message.values if name not in declared and name != BINDING_INPUT]
        if len(unknown_names) > len(free_names):
            raise TypeError(f"{message.name} has no input {', '.join(unknown_names)}; it has {', '.join(declared)}")
        new_names = dict(zip(unknown_names, free_names, strict=False))
        inputs = {new_names.get(name, name): value for name, value in message.values.items()}
        if message.is_untyped:
            inputs = {name: unambiguous_input(value, name, self.input_schema) for name, value in inputs.items()}
            return {name: to_request_value(value, name, declared[name]) for name, value in inputs.items()}
        return inputs
