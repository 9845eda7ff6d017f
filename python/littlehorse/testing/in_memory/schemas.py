"""Refuses the values that do not fit the schemas of a workflow, with the server's own checks (09/E-4463)."""

from __future__ import annotations

import copy
import json
import logging
from collections.abc import Iterable

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationVariable
from littlehorse._definitions.spec_schemas import COMPILER_KEY, schemas_of, set_schemas
from littlehorse.durable.format.bundle import COMPILER
from littlehorse.model import PutWfSpecRequest, VariableValue, WfSpec
from littlehorse.testing.in_memory.events import Event

_log = logging.getLogger(__name__)


class Schemas:
    """The schemas of a version. Each method returns the message with which a server refuses a value, if it does."""

    def __init__(self, request: PutWfSpecRequest) -> None:
        self._checks = None
        try:
            from littlehorse._core import SchemaChecks
        except ImportError:
            _log.info("A world checks no schemas without the extension, which is not installed")
            return
        present = copy.deepcopy(request)
        if schemas := schemas_of(request):
            set_schemas(present, schemas | {COMPILER_KEY: COMPILER})
        spec = WfSpec(thread_specs=present.thread_specs, entrypoint_thread_name=present.entrypoint_thread_name)
        self._checks = SchemaChecks(spec.SerializeToString())

    def refusal_of_inputs(self, inputs: Iterable[ActivationVariable], *, is_from_workflow: bool) -> str | None:
        """Checks the inputs of a run. Only bounds and patterns apply to the call of a workflow (03/E-1355)."""
        if self._checks is None:
            return None
        values = {variable.name: variable.value.SerializeToString() for variable in inputs}
        return self._checks.child_inputs(values) if is_from_workflow else self._checks.inputs(values)

    def refusal_of_event(self, event: Event) -> str | None:
        """Checks an event, a request or the answer to a form."""
        if self._checks is None:
            return None
        if not event.is_answer:
            return self._checks.event(event.name, event.content.SerializeToString())
        fields = json.loads(event.content.json_obj)
        return self._checks.answer(event.name, {name: _field_of_answer(value) for name, value in fields.items()})

    def refusal_of_result(self, task: str, result: VariableValue) -> str | None:
        """Checks the result of a task."""
        return None if self._checks is None else self._checks.task_result(task, result.SerializeToString())


def _field_of_answer(value: object) -> bytes:
    """Returns a field as JSON, except for a blank text, which a required field refuses only as a STR (03/E-1244)."""
    if isinstance(value, str) and not value.strip():
        return VariableValue(str=value).SerializeToString()
    return VariableValue(json_obj=json.dumps(value)).SerializeToString()
