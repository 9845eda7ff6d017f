"""Builds and reads the object in which the server gives a failure to a workflow (03/E-1001, 04/TW-57)."""

from __future__ import annotations

import json
from dataclasses import dataclass, field, replace
from typing import Any

from littlehorse._connection.admin.admin_pb2 import ReportExtension
from littlehorse._definitions.spec_extensions import WORKFLOW_FRAMES
from littlehorse._runs.fallback.tracebacks import has_traceback
from littlehorse._text.class_names import class_names
from littlehorse._values.notes.messages import data_of_message
from littlehorse.durable.machine.failures import is_rescuable
from littlehorse.durable.memory.calls import is_masked, value_of
from littlehorse.exceptions import LHTaskException
from littlehorse.model import Node, ReportTaskRun, TaskStatus, VariableValue

CANCELLED = "cancelled"

_NAMES = {
    TaskStatus.TASK_FAILED: "TASK_FAILURE",
    TaskStatus.TASK_OUTPUT_SERDE_ERROR: "VAR_MUTATION_ERROR",
    TaskStatus.TASK_INPUT_VAR_SUB_ERROR: "VAR_SUB_ERROR",
}


@dataclass(frozen=True)
class Failure:
    """The failure of an operation or a run. An error of the server itself has no `classes`."""

    name: str
    message: str
    classes: list[str]
    text: str
    fields: dict[str, Any] = field(default_factory=dict)
    """The attributes of the exception, as JSON data."""
    content: object = None
    is_masked: bool = False

    def __str__(self) -> str:
        return f"{self.class_name}: {self.text}".removesuffix(": ")

    @classmethod
    def of_server(cls, name: str, message: str, exception: type[BaseException] | None) -> Failure:
        """Returns a failure that no code has raised. The workflow gets an instance of `exception`."""
        return cls(name, message, class_names(exception) if exception else [], message)

    @classmethod
    def from_report(cls, report: ReportTaskRun) -> Failure:
        """Returns the failure of a task whose last attempt has this report."""
        details = ReportExtension.FromString(report.SerializeToString()).exception
        fields = json.loads(details.fields or "{}")
        if report.status == TaskStatus.TASK_EXCEPTION:
            raised = report.exception
            content = data_of_message(raised.content)
            return cls(raised.name, raised.message, list(details.classes), details.text, fields, content)
        message = report.error.message
        text = details.text if details.classes else message
        return cls(_NAMES[report.status], message, list(details.classes), text, fields)

    @classmethod
    def from_arguments(cls, arguments: bytes) -> Failure:
        """Returns the failure with which a workflow ends, from the arguments of its node `@raise`."""
        content = Node.FromString(arguments).exit.failure_def.content
        data = json.loads(value_of(content).json_obj)
        message = data.get("message", data["text"])
        failure = cls(data["name"], message, data["classes"], data["text"], data["fields"], data.get("content"))
        return replace(failure, is_masked=is_masked(content))

    @property
    def class_name(self) -> str:
        """The name of its exception, without the module."""
        return self.classes[0].rpartition(".")[2] if self.classes else self.name

    @property
    def is_technical(self) -> bool:
        """Whether it ends a run in ERROR."""
        return is_rescuable({"name": self.name})

    @property
    def traceback(self) -> str:
        """The workflow's lines through which the exception has passed, and the traceback of the task that raised it."""
        frames = self.fields.get(WORKFLOW_FRAMES, ())
        lines = [f'  File "{file}", line {line}, in {function}' for file, line, function in frames]
        return "\n".join([*lines, self.message] if has_traceback(self.message) else lines)

    def for_parent(self) -> Failure:
        """Returns what the parent of a run with this failure gets."""
        name = "CHILD_FAILURE" if self.is_technical else self.name
        return replace(self, name=name, message=f"Child WfRun failed: {self.message}")

    def to_value(self) -> VariableValue:
        """Returns the failure as the value of an operation's outcome."""
        return VariableValue(json_obj=json.dumps(vars(self)))


CANCELLATION = Failure.of_server(CANCELLED, "The WfRun was cancelled", LHTaskException)
