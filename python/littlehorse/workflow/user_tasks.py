"""Adds user tasks to a thread, with their deadlines and reminders (spec 09 section 9.5)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from littlehorse.model.common_wfspec_pb2 import TaskNode, UTActionTrigger, VariableAssignment
from littlehorse.model.object_id_pb2 import TaskDefId
from littlehorse.model.wf_spec_pb2 import UserTaskNode
from littlehorse.workflow.expressions import LHFormatString, to_variable_assignment
from littlehorse.workflow.literals import require_text
from littlehorse.workflow.outputs import NodeOutput
from littlehorse.workflow.task_calls import task_call, task_node
from littlehorse.workflow.thread_graph import ThreadGraph
from littlehorse.workflow.variables import WfRunVariable

Task = str | Callable[..., Any]
"""The name of a TaskDef, or the function of a task."""

Owner = str | WfRunVariable
"""A user or a group: its id, or a variable that contains the id."""


def _optional(value: Any) -> VariableAssignment | None:
    """Returns the assignment of a value; None for None and empty text."""
    return None if value is None or (isinstance(value, str) and not value) else to_variable_assignment(value)


class UserTaskOutput(NodeOutput):
    """The result of a user task. While it is the last node of its thread, its methods can change the task."""

    def __init__(
        self,
        node_name: str,
        thread: ThreadGraph,
        user_task_def_name: str,
        user_id: Owner | None = None,
        user_group: Owner | None = None,
        notes: str | WfRunVariable | LHFormatString | None = None,
        on_cancellation_exception_name: Owner | None = None,
    ) -> None:
        # The published client has this signature. The node already has all these values.
        super().__init__(node_name)
        self._thread = thread

    def with_notes(self, notes: str | WfRunVariable | LHFormatString) -> UserTaskOutput:
        """Sets notes for the assignee; returns self. Raises ValueError if other nodes were added since."""
        self._node().notes.CopyFrom(to_variable_assignment(notes))
        return self

    def with_on_cancellation_exception(self, exception_name: Owner) -> UserTaskOutput:
        """Sets the business exception that a cancellation raises; returns self. Raises ValueError as `with_notes`."""
        self._node().on_cancellation_exception_name.CopyFrom(to_variable_assignment(exception_name))
        return self

    def _node(self) -> UserTaskNode:
        node = self._thread.last_node()
        if node.name != self.node_name:
            raise ValueError("tried to mutate stale UserTaskOutput!")
        return node.user_task()


class UserTasks(ThreadGraph):
    """The methods of a thread for user tasks.

    Methods that schedule something raise ValueError unless the task is the last node.
    """

    def assign_user_task(
        self, user_task_def_name: str, user_id: Owner | None = None, user_group: Owner | None = None
    ) -> UserTaskOutput:
        """Assigns a form to a user or a group. The output contains the values that they entered.

        Raises ValueError if neither is given, or one is blank.
        """
        self.check_active()
        require_text("The name of a form", user_task_def_name)
        if user_id is None and user_group is None:
            raise ValueError("Must provide either user_id or user_group to assign_user_task()")
        if isinstance(user_id, str) and not user_id.strip():
            raise ValueError("UserId can't be empty to assign_user_task()")
        if isinstance(user_group, str) and not user_group.strip():
            raise ValueError("UserGroup can't be empty to assign_user_task()")
        node = UserTaskNode(
            user_task_def_name=user_task_def_name, user_id=_optional(user_id), user_group=_optional(user_group)
        )
        node_name = self.add_node(user_task_def_name, node)
        return UserTaskOutput(node_name, self, user_task_def_name, user_id=user_id, user_group=user_group)

    def _current_user_task(self, user_task: UserTaskOutput) -> UserTaskNode:
        """Returns the node of a user task that is the last node of this thread."""
        node = self.last_node()
        if node.name != user_task.node_name:
            raise ValueError("Tried to reassign stale User Task!")
        return node.user_task()

    def reassign_user_task_on_deadline(
        self,
        user_task: UserTaskOutput,
        deadline_seconds: int | WfRunVariable,
        user_group: Owner | None = None,
        user_id: Owner | None = None,
    ) -> None:
        """Reassigns the task this long after it was created."""
        self.check_active()
        node = self._current_user_task(user_task)
        reassign = UTActionTrigger.UTAReassign(
            user_id=None if user_id is None else to_variable_assignment(user_id),
            user_group=None if user_group is None else to_variable_assignment(user_group),
        )
        node.actions.add(reassign=reassign, delay_seconds=to_variable_assignment(deadline_seconds))

    def release_to_group_on_deadline(self, user_task: UserTaskOutput, deadline_seconds: int | WfRunVariable) -> None:
        """Releases the task from its user to its group this long after it was assigned.

        Raises ValueError if the task has no group.
        """
        self.check_active()
        node = self._current_user_task(user_task)
        if not node.HasField("user_group"):
            raise ValueError(f"{user_task.node_name} has no group that it could be released to: give it a user_group")
        node.actions.add(
            reassign=UTActionTrigger.UTAReassign(user_group=node.user_group),
            delay_seconds=to_variable_assignment(deadline_seconds),
            hook=UTActionTrigger.UTHook.ON_TASK_ASSIGNED,
        )

    def schedule_reminder_task(
        self, user_task: UserTaskOutput, delay_in_seconds: int | WfRunVariable, task_def_name: Task, *args: Any
    ) -> None:
        """Executes a task, given by name or function, this long after the user task was created."""
        self._schedule_task(user_task, delay_in_seconds, task_def_name, args, UTActionTrigger.UTHook.ON_ARRIVAL)

    def schedule_reminder_task_on_assignment(
        self, user_task: UserTaskOutput, delay_in_seconds: int | WfRunVariable, task_def_name: Task, *args: Any
    ) -> None:
        """Executes a task, given by name or function, this long after the user task was assigned."""
        self._schedule_task(user_task, delay_in_seconds, task_def_name, args, UTActionTrigger.UTHook.ON_TASK_ASSIGNED)

    def _schedule_task(
        self,
        user_task: UserTaskOutput,
        delay_in_seconds: int | WfRunVariable,
        task_def_name: Task,
        args: tuple[Any, ...],
        hook: UTActionTrigger.UTHook,
    ) -> None:
        node = self._current_user_task(user_task)
        call = task_call(task_def_name, args)
        task = task_node(task_def_name, {}, {})
        task.MergeFrom(TaskNode(task_def_id=TaskDefId(name=call.name), variables=call.inputs))
        node.actions.add(
            task=UTActionTrigger.UTATask(task=task), delay_seconds=to_variable_assignment(delay_in_seconds), hook=hook
        )

    def cancel_user_task_run_after(self, user_task: UserTaskOutput, delay_in_seconds: int | WfRunVariable) -> None:
        """Cancels the user task this long after it was created."""
        self._schedule_cancel(user_task, delay_in_seconds, UTActionTrigger.UTHook.ON_ARRIVAL)

    def cancel_user_task_run_after_assignment(
        self, user_task: UserTaskOutput, delay_in_seconds: int | WfRunVariable
    ) -> None:
        """Cancels the user task this long after it was assigned."""
        self._schedule_cancel(user_task, delay_in_seconds, UTActionTrigger.UTHook.ON_TASK_ASSIGNED)

    def _schedule_cancel(
        self, user_task: UserTaskOutput, delay_in_seconds: int | WfRunVariable, hook: UTActionTrigger.UTHook
    ) -> None:
        self.check_active()
        node = self._current_user_task(user_task)
        node.actions.add(
            cancel=UTActionTrigger.UTACancel(), delay_seconds=to_variable_assignment(delay_in_seconds), hook=hook
        )
