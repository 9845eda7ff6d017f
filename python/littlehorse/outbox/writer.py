"""Converts the calls of an application to messages. It checks what a client checks, but needs no server."""

from __future__ import annotations

import base64
import copy
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from typing import Any, Literal, ParamSpec, TypedDict, Unpack, overload

from littlehorse._text.definition_names import event_name
from littlehorse._values.notes.rows import written_rows
from littlehorse._values.registry.hooks import orm
from littlehorse.client.errors import InvalidRequest
from littlehorse.client.keys import Key, id_of_event, id_of_key, key_text, new_run_id
from littlehorse.client.other_versions import event_schema, has_records, own_inputs, record_type
from littlehorse.client.outgoing_events import IfMissing, is_kept
from littlehorse.client.starts.job_call import JobCall, PlainFunction, Task
from littlehorse.client.starts.start_options import IfEnded, check_options
from littlehorse.client.starts.workflow_call import AnyWorkflow, inputs_of_call, require_clear_options, workflow_name
from littlehorse.client.values import to_request_values
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.deploying.job_workflow import Job
from littlehorse.durable.options import Duration, seconds_of
from littlehorse.model import TaskDef, TaskDefId, VariableDef
from littlehorse.outbox.message import Kind, Message
from littlehorse.worker.call_keys import key_of_call
from littlehorse.worker.task_definition import task_inputs

P = ParamSpec("P")

VALUE_BYTES_MAX = 3 * 1024 * 1024
"""The largest value that the server accepts. It is checked here, while the caller can still roll back."""

written_tasks: dict[str, Task] = {}
"""The tasks for which this process has written jobs, the runs of single tasks. The sender uses the functions to
register their TaskDefs if no worker has done that yet."""

_task_defs: dict[str, tuple[Callable[..., Any], TaskDef]] = {}
"""The inputs of the function that was last used for each task. Resolving annotations takes as long as a call."""


class KeyOptions(TypedDict, total=False):
    """What a start does if its key is in use. No caller could get a refusal, so "refuse" is missing."""

    if_open: Literal["return", "join", "replace"]
    if_ended: IfEnded
    request_id: Key | None


@dataclass
class Draft:
    """A message whose values contain objects of SQLAlchemy that have not been flushed.

    Its receiver would take them for unsaved objects and save them again, so `build` converts them after the flush.
    """

    message: Message
    unsaved_rows: list[Any]
    build: Callable[[], Message]

    def refresh(self) -> None:
        """Converts the values again after a flush."""
        built = self.build()
        self.message.values = built.values
        self.unsaved_rows = [row for row in self.unsaved_rows if orm().identity_of(row) is None]
        _require_sizes(self.message)


class OutboxWriter:
    """Starts runs and sends events as part of a database transaction. If that is rolled back, nothing happens.

    The methods are those of a client, but a start returns the key of its run, for `client.run(key)`. A start without a
    key gets a random one. They raise TypeError, ValueError or InvalidRequest for arguments that cannot be sent.

    Args:
        add: Inserts a message in the transaction.
        add_draft: Does so for a message that it refreshes after a flush.
    """

    def __init__(self, add: Callable[[Message], object], add_draft: Callable[[Draft], None] | None = None) -> None:
        self._add = add
        self._add_draft = add_draft

    def start(self, workflow: WorkflowDefinition[..., Any], /, *args: Any, key: Key | None = None, **named: Any) -> str:
        """Starts a run after the commit, unless its key has one. `workflow` has further options, and checks types."""
        starter = self.workflow(workflow, key=key)
        if not isinstance(workflow, str):
            require_clear_options(workflow, args, has_inputs=False)
        return starter(*args, **named)

    @overload
    def workflow(
        self,
        workflow: WorkflowDefinition[P, Any],
        *,
        key: Key | None = None,
        delay: Duration = 0,
        **of_key: Unpack[KeyOptions],
    ) -> Callable[P, str]: ...

    @overload
    def workflow(
        self, workflow: str, *, key: Key | None = None, delay: Duration = 0, **of_key: Unpack[KeyOptions]
    ) -> Callable[..., str]: ...

    def workflow(
        self, workflow: AnyWorkflow, *, key: Key | None = None, delay: Duration = 0, **of_key: Unpack[KeyOptions]
    ) -> Callable[..., str]:
        """Returns a callable that takes the inputs and starts the run after the commit. The delay counts from its call.

        The options are those of `Client.workflow`.
        """
        name = workflow_name(workflow)
        if key is None and not isinstance(workflow, str):
            key = workflow._given_key

        def build(args: tuple[Any, ...], named: dict[str, Any]) -> Message:
            message = _start_message("workflow", name, key, delay, of_key)
            if isinstance(workflow, str):
                _require_named_inputs(name, args)
                message.values = to_request_values(named)
                message.is_untyped = True
            else:
                message.values = inputs_of_call(workflow, args, named)
                message.schema = json.dumps(own_inputs(workflow)) if has_records(workflow) else ""
            return message

        def start(*args: Any, **named: Any) -> str:
            return self._write(build, args, named)

        return start

    def run_task(self, task: Task, /, *inputs: Any, key: Key | None = None, **named: Any) -> str:
        """Starts a job after the commit, unless its key has one. `task` has further options, and checks types."""
        options = {} if key is None else {"key": key}
        return self._write(partial(_job_message, task, options, {}, shares_keywords=True), inputs, named)

    @overload
    def task(
        self,
        task: TaskDefinition[P, Any],
        *,
        key: Key | None = None,
        retries: int | None = None,
        timeout: Duration | None = None,
        delay: Duration = 0,
        expires: Duration | None = None,
        **of_key: Unpack[KeyOptions],
    ) -> Callable[P, str]: ...

    @overload
    def task(
        self,
        task: str | PlainFunction,
        *,
        key: Key | None = None,
        retries: int | None = None,
        timeout: Duration | None = None,
        delay: Duration = 0,
        expires: Duration | None = None,
        **of_key: Unpack[KeyOptions],
    ) -> Callable[..., str]: ...

    def task(
        self,
        task: Task,
        *,
        key: Key | None = None,
        retries: int | None = None,
        timeout: Duration | None = None,
        delay: Duration = 0,
        expires: Duration | None = None,
        **of_key: Unpack[KeyOptions],
    ) -> Callable[..., str]:
        """Returns a callable that takes the inputs and starts the job after the commit. The delay counts from its call.

        The options are those of `Client.task`.
        """
        options = {"key": key, "retries": retries, "timeout": timeout, "delay": delay, "expires": expires}

        def start(*inputs: Any, **named: Any) -> str:
            return self._write(partial(_job_message, task, options, of_key, shares_keywords=False), inputs, named)

        return start

    def send_event(self, name: str, key: Key, content: Any = None, *, event_id: Key | None = None) -> None:
        """After the commit, sends an event to any run that waits for this correlation key, as `Client.send_event`."""
        key = key_text(key)
        self._write(_event_message, "event", name, key, content, _id_of_event(event_id, name, key, content))

    def run(self, key: Key) -> OutboxRun:
        """Returns the run that was started with this key, or will be."""
        id_of_key(key)
        return OutboxRun(self._write, key_text(key))

    def _write(self, build: Callable[..., Message], *arguments: Any) -> str:
        """Builds a message, adds it to the transaction, and returns its key.

        Converting the values collects the ORM objects among them in `written_rows`. If any has unsaved values, the
        message is added as a `Draft`, which is built again after the flush.
        """
        rows: list[Any] = []
        token = written_rows.set(rows)
        try:
            message = build(*arguments)
        finally:
            written_rows.reset(token)
        if not message.name:
            raise ValueError(f"The {message.kind.removeprefix('run-')} needs a name")
        _require_sizes(message)
        _identify(message, arguments)
        unsaved = [row for row in rows if orm().identity_of(row) is None or orm().unsaved_values(row)]
        if unsaved and self._add_draft is not None:
            # Everything but the rows keeps the value that it has now.
            shared = {id(part): part for row in rows for part in (row, *vars(row).values())}
            copies = copy.deepcopy(arguments, shared)
            self._add_draft(Draft(message, unsaved, partial(build, *copies)))
        else:
            self._add(message)
        return message.key


class OutboxRun:
    """The run of a key, as `OutboxWriter.run` returns it."""

    def __init__(self, write: Callable[..., object], key: str) -> None:
        self._write = write
        self._key = key

    def send_event(
        self, name: str, content: Any = None, *, event_id: Key | None = None, if_missing: IfMissing = "raise"
    ) -> None:
        """After the commit, sends an event to the latest run of the key.

        Events with the same `event_id` count as one. If no run is open, the row stays in the outbox as refused, unless
        `if_missing` is `"keep"`: the server then stores the event for a run that starts later.
        """
        id = _id_of_event(event_id, name, self._key, content)
        self._write(_event_message, "run-event", name, self._key, content, id, is_kept(if_missing))


def _start_message(
    kind: Kind, name: str, key: Key | None, delay: float | timedelta, of_key: Mapping[str, Any]
) -> Message:
    """Returns a start without its inputs. `_identify` gives it a key if it has none."""
    check_options({**of_key, "delay": delay}, key)
    if of_key.get("if_open") == "refuse":
        raise ValueError('if_open is "refuse", but the caller is gone by the time of the start: use a client for it')
    message = Message(kind, name, "" if key is None else key_text(key), {})
    if key is not None:
        id_of_key(key)
    message.delay_seconds = seconds_of(delay, "delay")
    message.options_of_key = {option: of_key[option] for option in ("if_open", "if_ended") if option in of_key}
    if (request_id := of_key.get("request_id")) is not None:
        message.id = id_of_key(request_id)
    return message


def _job_message(
    task: Task,
    options: dict[str, Any],
    of_key: KeyOptions,
    inputs: tuple[Any, ...],
    named: dict[str, Any],
    *,
    shares_keywords: bool,
) -> Message:
    call = JobCall(task, inputs, dict(named), dict(options), shares_keywords=shares_keywords)
    message = _start_message("job", call.name, call.options.get("key"), call.options.get("delay", 0), of_key)
    function = call.function
    message.is_untyped = function is None
    if function is None:
        _require_named_inputs(call.name, call.positional)
        task_def = TaskDef(input_vars=[VariableDef(name=name) for name in call.named])
    else:
        task_def = _task_def_of(function, call.name)
        written_tasks[call.name] = call.task
    _set_job(message, call.to_job(task_def))
    message.schema = call.records_schema()
    return message


def _id_of_event(given: Key | None, name: str, key: str, content: Any) -> Key | None:
    """Returns the given id, or else the one that the retry of a task gives to the same event."""
    return key_of_call(f"outbox {key}/{name}", [content]) if given is None else given


def _event_message(kind: Kind, name: str, key: str, content: Any, event_id: Key | None, keeps: bool = False) -> Message:
    id_of_key(key)
    name = event_name(name)
    message = Message(kind, name, key, to_request_values({name: content}))
    message.id = id_of_event(event_id) or message.id
    if keeps:
        message.options_of_key = {"if_missing": "keep"}
    if record := record_type(content):
        message.schema = json.dumps(event_schema(name, record))
    return message


def _identify(message: Message, arguments: tuple[Any, ...]) -> None:
    """Gives a key to a start that has none. The retry of a task gives the same start the same key."""
    if not message.key:
        message.key = key_of_call(f"{message.kind}/{message.name}", arguments) or new_run_id()


def _require_sizes(message: Message) -> None:
    for name, value in message.values.items():
        if value.ByteSize() > VALUE_BYTES_MAX:
            raise InvalidRequest(f"{name} has {value.ByteSize():,} bytes, more than 3 MiB: upload it as a File instead")


def _require_named_inputs(name: str, positional: Sequence[Any]) -> None:
    if positional:
        raise TypeError(f"{name} is given by its name, so its inputs need names, too")


def _task_def_of(function: Callable[..., Any], name: str) -> TaskDef:
    known = _task_defs.get(name)
    if known is None or known[0] != function:
        inputs = [definition for _, definition in task_inputs(function)]
        known = _task_defs[name] = function, TaskDef(id=TaskDefId(name=name), input_vars=inputs)
    return known[1]


def _set_job(message: Message, job: Job) -> None:
    message.values = dict(job.inputs)
    message.retries = job.retries
    message.timeout_seconds = job.timeout_seconds
    message.expiry_seconds = job.expiry_seconds
    message.attempt_options = base64.b64encode(job.attempt_options).decode()
    if job.backoff is not None:
        message.backoff = base64.b64encode(job.backoff.to_message().SerializeToString()).decode()
