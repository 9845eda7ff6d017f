"""Serves the machine and the frozen code during one activation, as `scope.host`."""

from __future__ import annotations

import functools
import inspect
import typing
from collections.abc import Callable, Mapping
from datetime import datetime
from types import CodeType, TracebackType
from typing import Any

from littlehorse._connection.admin.inbox_pb2 import AnswerAuthor
from littlehorse._connection.admin.schedule_options_pb2 import ScheduledTime
from littlehorse._connection.admin.workflow_activation_pb2 import ActivationRequest
from littlehorse._runs.ignored_fields import dropped_fields
from littlehorse._text.ignored_fields import ignored_field_text
from littlehorse._values.converter import ValueMismatch
from littlehorse._values.converter.reflection import field_annotations
from littlehorse._values.notes.classes import class_sources
from littlehorse._values.notes.constants import VersionConstants, version_sources
from littlehorse._values.passing.annotations import plain_annotation
from littlehorse._values.passing.conditions import has_validators, validated_argument
from littlehorse._values.passing.contents import NotedContent, read_data
from littlehorse._values.passing.entrances import read_entering_content
from littlehorse._values.readers.form_files import with_files
from littlehorse._values.readers.schema_values import screened
from littlehorse._values.registry.hooks import SentChanges
from littlehorse._values.schemas import schema_of
from littlehorse.durable.activation.excused_calls import excuse_interrupted_calls
from littlehorse.durable.activation.failures import SkipFault
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.new_members import leave_to_newer_worker
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.read_only_requests import HandlerSnapshot
from littlehorse.durable.activation.requests import OWN_FUNCTIONS, REQUESTS
from littlehorse.durable.activation.signed_values.calls import CHECKED_KINDS, check_call
from littlehorse.durable.activation.signed_values.forms import bind_signature
from littlehorse.durable.activation.signed_values.watcher import Watcher
from littlehorse.durable.activation.skipped_results import (
    gathering_of,
    ignores_result,
    may_use_results,
    refuse_skipped_variable,
)
from littlehorse.durable.format.notes import Notes
from littlehorse.durable.machine.failures import UNREADABLE
from littlehorse.durable.machine.frames import Frame
from littlehorse.durable.machine.futures import Future
from littlehorse.durable.machine.operations import Call, Definition
from littlehorse.durable.machine.scope import Fault, Request, scope
from littlehorse.durable.misuse import refusal_text
from littlehorse.durable.state import tracebacks
from littlehorse.durable.values.finished_prefills import read_prefilled, unstable_parts
from littlehorse.exceptions import SerdeException
from littlehorse.logs import Log
from littlehorse.worker.calling.masked_texts import MASK
from littlehorse.worker.calling.task_log import TaskLog

LOSSES_ARE_ERRORS = 23
"""The first machine version whose runs fail instead of losing work."""

_ANSWER = "The previous answer"
"""What the stored code of every release calls the answer to a form when it reads it."""

_OF_SENDERS = ("The event ", "The request ")
"""How the stored code begins the labels of the contents that any program may have sent."""

_log = Log("workflow")


class RunHost:
    """Implements `Host` of `machine/scope.py`, which describes the members."""

    opens_signed_form = False
    """Whether this activation has called `ask_signed`."""

    watcher: Watcher | None = None
    """None unless the run has signed forms or signed inputs."""

    cancellation_for: Callable[[Fault], BaseException | None] = staticmethod(lambda _: None)
    """See `Host`. The activation of a cancelled run sets it."""

    def __init__(self, program: Program, request: ActivationRequest, masks: Masks, notes: Notes) -> None:
        self.program = program
        self._notes = notes
        self._request = request
        self._repeats_calls = request.repeats_calls
        self.plan = program.plan
        self.masks = masks
        self.uses_context: bool = program.uses_context
        self.tracked_codes = program.tracked_codes
        self.known_lines = program.known_lines
        self.received: list[tuple[int, Any]] = []
        self.masked_answers: list[Any] = []
        self.answer_authors: list[tuple[object, AnswerAuthor]] = []
        self.sent_changes: SentChanges | None = None
        self.has_unreadable_event = False
        self.before_requests: dict[str, HandlerSnapshot] = {}
        self.log: TaskLog | None = None
        """What the workflow has logged in this activation, if anything."""

    @property
    def run_id(self) -> str:
        """See `Host`."""
        return self._request.run_id

    @property
    def key(self) -> str:
        """See `Host`."""
        return self._request.given_key or self._request.key

    @property
    def scheduled(self) -> ScheduledTime | None:
        """See `Host`."""
        return self._request.scheduled if self._request.HasField("scheduled") else None

    @property
    def starter(self) -> str:
        """See `Host`."""
        return self._request.starter

    @property
    def forbids_losses(self) -> bool:
        """See `Host`."""
        return self._request.first_version >= LOSSES_ARE_ERRORS

    @property
    def awaits_threads(self) -> bool:
        """See `Host`."""
        return self._request.awaits_threads

    def request(self, call: Call) -> Request:
        """See `Host`."""
        if self._repeats_calls:
            return self.plan.call(call.kind, call.target, call.place).node, b""
        try:
            request = REQUESTS[call.kind](call, self)
        except (TypeError, ValueError) as error:
            if call.kind in OWN_FUNCTIONS and self.forbids_losses:
                raise Fault(refusal_text(OWN_FUNCTIONS[call.kind], error)) from None
            if isinstance(call.target, Definition) and self.forbids_losses:
                raise Fault(f"The call is invalid: {error}") from None
            raise
        if self.watcher is not None and call.kind in CHECKED_KINDS:
            check_call(self.watcher, call, request[0])
        return request

    def needed_watcher(self) -> Watcher:
        """See `Host`."""
        if self.watcher is None:
            self.watcher = scope.watcher = Watcher(self.program, self._request, self.masks)
        return self.watcher

    def bind_signature(self, signer: str, answer: object) -> dict[str, object]:
        """See `Host`."""
        return {} if self.watcher is None else bind_signature(self.watcher, signer, answer)

    def unstable_parts(self, form: Any, prefill: Any) -> Any:
        """See `Host`."""
        return None if prefill is None else unstable_parts(form, prefill)

    def read_content(self, content: Any, annotation: Any, what: str, unstable: Any = None) -> Any:
        """See `Host`."""
        is_noted = type(content) is NotedContent
        if annotation in (Any, object) and not is_noted:
            return content
        try:
            data = with_files(content, annotation, self.forbids_losses) if what == _ANSWER else content
            is_validated = self.forbids_losses and has_validators(annotation)
            if unstable is not None:
                value = read_prefilled(data, annotation, unstable, what)
            else:
                value = (read_entering_content if is_validated else read_data)(data, annotation, what.capitalize())
            if what in self.plan.unchecked_events and annotation not in (Any, object):
                _require_fit(content.data if is_noted else content, value, annotation, what, is_validated)
        except Exception as error:  # the code of a class may raise anything
            if what not in self.plan.unchecked_events and self.program.has_worker_supplied_classes():
                leave_to_newer_worker(error, what[0].lower() + what[1:], annotation)
            if any(content is masked for masked in self.masked_answers):
                raise SerdeException(f"{what} was refused{_at_fields(error, annotation)}: {MASK}") from None
            if operations := [number for number, received in self.received if received is content]:
                vars(error)[UNREADABLE] = operations[-1]
                self.has_unreadable_event = True
            raise
        if what.startswith(_OF_SENDERS):
            self._warn_of_dropped_fields(content.data if is_noted else content, value, annotation, what)
        return value

    def _warn_of_dropped_fields(self, content: Any, value: Any, annotation: Any, what: str) -> None:
        """Names in the run's log the fields that its class lacks, which the sender may never learn (03/E-6311)."""
        try:
            paths = dropped_fields(content, annotation, value) if isinstance(content, dict | list) else []
        except Exception as error:  # a class that has no schema must not fail a run that could read it
            _log.debug("%s cannot be searched for unknown fields: %s", what, type(error).__name__)
            return
        for path in paths:
            text = what + ignored_field_text(path)
            _log_once(text)
            if scope.logger is not None:
                self.add_to_log(f"WARNING {text}")

    def add_to_log(self, text: str) -> None:
        """Adds a line with the present time to the log of this activation."""
        if self.log is None:
            self.log = TaskLog()
        self.log.add_lines(f"[{datetime.now()}] {text}".encode(errors="backslashreplace"))

    def storable_annotation(self, annotation: Any) -> Any:
        """See `Host`. It keeps the conditions if the server cannot check them."""
        keeps_bounds = bool(self.plan.unchecked_events) or (self.forbids_losses and has_validators(annotation))
        return plain_annotation(annotation, {}, keeps_bounds=keeps_bounds)

    def parameter_annotations(self, function: Any) -> tuple[Any, ...]:
        """See `Host`."""
        hints = typing.get_type_hints(function) if getattr(function, "__annotations__", None) else {}
        with_bounds = typing.get_type_hints(function, include_extras=True) if hints else {}
        if self.plan.unchecked_events or any(map(has_validators, with_bounds.values())):
            hints = {name: self.storable_annotation(hint) for name, hint in with_bounds.items()}
        return tuple(hints.get(name, Any) for name in inspect.signature(function).parameters)

    def original_of(self, definition: Definition) -> Any:
        """See `Host`."""
        return self.program.own_definitions.get((definition.kind, definition.name))

    def is_own_class(self, cls: type) -> bool:
        """See `Host`."""
        return self.program.is_frozen_class(cls)

    def on_interrupted(self, frame: Frame, is_own_error: bool) -> None:
        """See `Host`."""
        if scope.unstarted or scope.loop.neglected:
            excuse_interrupted_calls(self.program, frame, is_own_error)

    def on_unbound(self, error: NameError) -> None:
        """See `Host`."""
        refuse_skipped_variable(self._notes, error)

    def is_discarding(self) -> bool:
        """See `Host`."""
        gathering: Any = gathering_of(scope.callback[0]) if scope.task is None and scope.callback else None
        is_collecting = gathering is not None and gathering.returns_exceptions and not gathering.is_cancelled
        return is_collecting and not may_use_results(self.program, gathering)

    def require_ignored_result(self, skipped: Future, is_awaited: bool) -> None:
        """See `Host`."""
        if scope.task is not None:
            is_ignored = is_awaited and ignores_result(self.program, scope.task)
        else:
            gathering = gathering_of(scope.callback[0]) if scope.callback else None
            is_ignored = gathering is not None and not may_use_results(self.program, gathering)
        if not is_ignored:
            name, operation = skipped.value
            fault = SkipFault(name)
            vars(fault)[UNREADABLE] = operation
            raise fault

    def traceback(self, code: CodeType, pc: int, inner: TracebackType | None) -> TracebackType | None:
        """See `Host`."""
        line = self.program.line(code, pc)
        if line is None or code.co_filename.startswith("<littlehorse"):
            return inner
        return tracebacks.extended((code.co_filename, line, code.co_name), inner)


def _classes_of_version() -> Mapping[str, type]:
    """Returns the classes that type notes name during an activation. Those of a stored version are copies."""
    host = getattr(scope, "host", None)
    return host.program.classes if isinstance(host, RunHost) else {}


def _constants_of_version() -> VersionConstants | None:
    host = getattr(scope, "host", None)
    return host.program.constants if isinstance(host, RunHost) else None


class_sources.append(_classes_of_version)
version_sources.append(_constants_of_version)


def _require_fit(content: Any, value: Any, annotation: Any, what: str, is_validated: bool) -> None:
    """Checks an event for which the server has no schema, because only the run knows its type (03/E-1550).

    The converter is more lenient than a schema. This raises SerdeException for what the server would have refused.
    """
    schema = schema_of(annotation)
    try:
        # Of the unknown fields, only those in another spelling remain.
        screened(screened(content, [schema], schema, drops_unknown=True), [schema], schema)
        if not is_validated:
            validated_argument(
                value, inspect.Parameter("content", inspect.Parameter.KEYWORD_ONLY, annotation=annotation)
            )
    except ValueMismatch as mismatch:
        raise SerdeException(f"{what} is not valid: {mismatch}") from mismatch


@functools.lru_cache(1024)
def _log_once(text: str) -> None:
    _log.warning("%s (run %s, and maybe later ones)", text, scope.host.run_id)


def _at_fields(error: BaseException | None, form: Any) -> str:
    """Returns a text like " at amount, iban" with the fields of a form that Pydantic has refused.

    It replaces Pydantic's own messages for a masked answer, because they may quote the values.
    """
    while error is not None and not callable(getattr(error, "errors", None)):
        error = error.__cause__
    locations = {place for problem in getattr(error, "errors", list)() for place in problem["loc"][:1]}
    names = [name for name in field_annotations(form) if name in locations]
    return f" at {', '.join(names)}" if names else ""
