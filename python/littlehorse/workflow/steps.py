"""Adds single steps to a thread: tasks, waiting, events, child workflows, and the end (spec 09 section 9.2)."""

from __future__ import annotations

from collections.abc import Callable
from datetime import timedelta
from typing import Any

from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.common_wfspec_pb2 import ExponentialBackoffRetryPolicy
from littlehorse.model.external_event_pb2 import CorrelatedEventConfig
from littlehorse.model.object_id_pb2 import ExternalEventDefId, TaskDefId, WorkflowEventDefId
from littlehorse.model.wf_spec_pb2 import (
    ExitNode,
    ExternalEventNode,
    FailureDef,
    RunChildWfNode,
    SleepNode,
    ThrowEventNode,
    WaitForChildWfNode,
    WaitForConditionNode,
)
from littlehorse.workflow.events import ExternalEventDefRegistration, ExternalEventNodeOutput, ThrowEventNodeOutput
from littlehorse.workflow.expressions import LHFormatString, Operand, to_variable_assignment
from littlehorse.workflow.literals import require_number, require_text
from littlehorse.workflow.outputs import NodeOutput
from littlehorse.workflow.task_calls import require_unambiguous, task_call, task_node
from littlehorse.workflow.thread_graph import ThreadGraph
from littlehorse.workflow.variables import WfRunVariable


class WaitForConditionNodeOutput(NodeOutput):
    """A node that waits until a condition holds."""

    def __init__(self, node_name: str, builder: ThreadGraph) -> None:
        super().__init__(node_name)
        self.builder = builder


class SpawnedChildWf:
    """A child workflow that a node started."""

    def __init__(self, source_node_name: str, thread: ThreadGraph) -> None:
        self.source_node_name = source_node_name
        self.thread = thread


def _check_int_variable(value: Any) -> None:
    """Raises ValueError for a variable that is not an INT."""
    if isinstance(value, WfRunVariable) and value.type != VariableType.INT:
        raise ValueError("WfRunVariable must be VariableType.INT")


def _dynamic_task_label(task_name: Any) -> str:
    """Returns the node label of a task whose TaskDef is determined at run time; may raise AttributeError."""
    if isinstance(task_name, LHFormatString):
        return task_name.format
    is_expression = isinstance(task_name, Operand) and not isinstance(task_name, WfRunVariable)
    return "chosen" if is_expression else str(task_name.name)


class Steps(ThreadGraph):
    """The methods of a thread that add one node. All raise the exceptions of `add_node`."""

    default_retries: int | None
    default_exponential_backoff: ExponentialBackoffRetryPolicy | None
    default_timeout_seconds: int | None

    def execute(
        self,
        task_name: str | Operand | Callable[..., Any],
        *args: Any,
        timeout_seconds: int | None = None,
        retries: int | None = None,
        exponential_backoff: ExponentialBackoffRetryPolicy | None = None,
        **named: Any,
    ) -> NodeOutput:
        """Executes a task on a worker with these inputs.

        `task_name` is the name of the TaskDef or the function of the task; a format string, a variable or another
        operand determines the TaskDef at run time. A function is called as in Python, also with keyword arguments;
        TypeError is raised if it does not accept them. Its TaskDef is the one under which it was registered, else
        `charge-card` for `charge_card`. Options that are None are those of the function's `@task`, else the workflow's
        defaults. An option that could be meant for a parameter of the same name raises TypeError.
        """
        self.check_active()
        given = {"timeout_seconds": timeout_seconds, "retries": retries, "exponential_backoff": exponential_backoff}
        require_unambiguous(task_name, len(args), given)
        call = task_call(task_name, args, named)
        require_number("retries", retries)
        require_number("timeout_seconds", timeout_seconds)
        defaults = {
            "timeout_seconds": self.default_timeout_seconds,
            "retries": self.default_retries,
            "exponential_backoff": self.default_exponential_backoff,
        }
        node = task_node(task_name, given, defaults)
        node.variables.extend(call.inputs)
        if isinstance(call.name, str):
            label = call.name
            node.task_def_id.CopyFrom(TaskDefId(name=call.name))
        else:
            label = _dynamic_task_label(call.name)
            node.dynamic_task.CopyFrom(to_variable_assignment(call.name))
        return NodeOutput(self.add_node(label, node), call.result)

    def sleep(self, seconds: int | WfRunVariable) -> None:
        """Sleeps for `seconds`; raises ValueError for a number below 1 or a variable that is not an INT."""
        self.check_active()
        _check_int_variable(seconds)
        if isinstance(seconds, timedelta):
            raise TypeError(f"A sleep needs a number of seconds, not {seconds!r}. Use int(duration.total_seconds())")
        if isinstance(seconds, int) and seconds <= 0:
            error = ValueError(f"Value '{seconds}' not allowed")
            error.add_note("A sleep must last at least one second")
            raise error
        self.add_node("sleep", SleepNode(raw_seconds=to_variable_assignment(seconds)))

    def sleep_until(self, timestamp: WfRunVariable) -> None:
        """Waits until a time in milliseconds since 1970; raises ValueError for a variable that is not an INT."""
        self.check_active()
        _check_int_variable(timestamp)
        self.add_node("sleep", SleepNode(timestamp=to_variable_assignment(timestamp)))

    def wait_for_condition(self, condition: Any) -> WaitForConditionNodeOutput:
        """Waits until the condition holds."""
        self.check_active()
        node = WaitForConditionNode(condition=to_variable_assignment(condition))
        return WaitForConditionNodeOutput(self.add_node("wait-for-condition", node), self)

    def wait_for_event(
        self,
        event_name: str,
        timeout: int | WfRunVariable = -1,
        correlation_id: str | LHFormatString | WfRunVariable | None = None,
        mask_correlation_id: bool | None = None,
        auto_register: bool | None = False,
        return_type: Any = None,
        correlated_event_config: CorrelatedEventConfig | None = None,
    ) -> ExternalEventNodeOutput:
        """Waits for an external event. The output is its content.

        `timeout` is in seconds (0 or less = unlimited). With `correlation_id`, events that are put with this key are
        accepted, too; `mask_correlation_id` None means that it is masked if its variable is. `auto_register`,
        `return_type` or `correlated_event_config` register the ExternalEventDef together with the workflow (PY-45).
        """
        self.check_active()
        require_text("The name of an event", event_name, "Use correlation_id to say which run an event is for")
        if mask_correlation_id is None:
            mask_correlation_id = isinstance(correlation_id, WfRunVariable) and correlation_id.is_masked
        is_unlimited = not isinstance(timeout, Operand) and timeout <= 0
        node = ExternalEventNode(
            external_event_def_id=ExternalEventDefId(name=event_name),
            timeout_seconds=None if is_unlimited else to_variable_assignment(timeout),
            correlation_key=None if correlation_id is None else to_variable_assignment(correlation_id),
            mask_correlation_key=mask_correlation_id,
        )
        node_name = self.add_node(event_name, node)
        output = ExternalEventNodeOutput(node_name, event_name, self, return_type, correlated_event_config)
        if auto_register or return_type is not None or correlated_event_config is not None:
            self.register_external_event_def(output)
        return output

    def throw_event(
        self, workflow_event_name: str, content: Any, auto_register: bool | None = False, return_type: Any = None
    ) -> ThrowEventNodeOutput:
        """Throws a workflow event.

        `auto_register` or `return_type` register its definition together with the workflow (PY-45).
        """
        self.check_active()
        require_text("The name of an event", workflow_event_name, "Put the value into the content of the event")
        node = ThrowEventNode(
            event_def_id=WorkflowEventDefId(name=workflow_event_name), content=to_variable_assignment(content)
        )
        self.add_node("throw-" + workflow_event_name, node)
        output = ThrowEventNodeOutput(workflow_event_name, self, return_type)
        if auto_register or return_type is not None:
            self.register_workflow_event_def(output)
        return output

    def register_external_event_def(self, node_output: ExternalEventDefRegistration) -> None:
        """Registers the external event together with the workflow."""
        self._workflow.add_external_event_def_to_register(node_output)

    def register_workflow_event_def(self, node_output: ThrowEventNodeOutput) -> None:
        """Registers the workflow event together with the workflow."""
        self._workflow.add_workflow_event_def_to_register(node_output)

    def run_wf(self, wf_spec_name: str, inputs: dict[str, Any] | None = None, child_id: Any = None) -> SpawnedChildWf:
        """Starts a run of another workflow (its latest version), with the id `child_id` if it is given."""
        self.check_active()
        require_text("The workflow that is run", wf_spec_name, "Choose between several workflows with thread.do_if")
        node = RunChildWfNode(
            wf_spec_name=wf_spec_name,
            major_version=-1,
            inputs={name: to_variable_assignment(value) for name, value in (inputs or {}).items()},
            child_id=None if child_id is None else to_variable_assignment(child_id),
        )
        return SpawnedChildWf(self.add_node("run-" + wf_spec_name, node), self)

    def wait_for_child_wf(self, childWf: SpawnedChildWf) -> NodeOutput:
        """Waits for a child workflow. The output is its result. Raises ValueError if another thread started it."""
        self.check_active()
        if childWf.thread is not self:
            raise ValueError("Currently cannot wait for WfRun started in other thread")
        node = WaitForChildWfNode(
            child_wf_run_id=NodeOutput(childWf.source_node_name).to_assignment(),
            child_wf_run_source_node=childWf.source_node_name,
        )
        return NodeOutput(self.add_node("wait", node))

    def complete(self, output: Any = None) -> None:
        """Ends the thread, optionally with a result."""
        self.check_active()
        self.add_node("complete", ExitNode(return_content=None if output is None else to_variable_assignment(output)))

    def fail(self, failure_name: str, message: str, output: Any = None) -> None:
        """Ends the thread with a failure, which handlers match by its name; raises ValueError without a name."""
        self.check_active()
        if failure_name is None:
            raise ValueError("Failure name cannot be None")
        require_text("The name of a failure", failure_name, "Choose between several failures with thread.do_if")
        require_text("The message of a failure", message, "Pass the value as output=")
        failure = FailureDef(
            failure_name=failure_name,
            message=message,
            content=None if output is None else to_variable_assignment(output),
        )
        self.add_node(failure_name, ExitNode(failure_def=failure))
