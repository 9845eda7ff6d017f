"""Adds branches and loops to a thread (PY-46, PY-47; C-6, C-7 of spec 02 section 17)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from littlehorse.model.common_wfspec_pb2 import VariableAssignment
from littlehorse.model.wf_spec_pb2 import Edge, NopNode
from littlehorse.workflow.expressions import negated, to_variable_assignment
from littlehorse.workflow.nodes import NodeCase, WorkflowNode
from littlehorse.workflow.references import variables_in
from littlehorse.workflow.thread_graph import ThreadGraph, ThreadInitializer, check_initializer

if TYPE_CHECKING:
    from littlehorse.workflow.workflow import Workflow


def _warn_about_constant(workflow: Workflow, condition: Any) -> None:
    """Logs a warning if Python has already evaluated the condition, as it does with `x is None`."""
    if isinstance(condition, bool):
        workflow.warn(
            f"The condition of a branch is {condition} for every run, because Python evaluated it while it built the "
            "workflow. Instead of `x is None` write x == None; instead of `isinstance` and similar checks use a task"
        )


class WorkflowIfStatement:
    """A branch that was added to a thread. Further branches can be chained to it.

    Empty node names mean that the branch already has an `else`. Nothing can be chained to it then.
    """

    def __init__(self, parent_workflow_thread: ControlFlow, first_nop_node_name: str, last_nop_node_name: str) -> None:
        self._thread = parent_workflow_thread
        self._first_nop_node_name = first_nop_node_name
        self._last_nop_node_name = last_nop_node_name
        self._has_else = False

    def get_first_nop_node_name(self) -> str:
        """Returns the name of the node where the branches separate."""
        return self._first_nop_node_name

    def get_last_nop_node_name(self) -> str:
        """Returns the name of the node where the branches join."""
        return self._last_nop_node_name

    def _check_open(self, method: str) -> None:
        if not self._first_nop_node_name and not self._last_nop_node_name:
            raise AttributeError(
                f"'WorkflowIfStatement' object has no attribute '{method}': its else was given to do_if"
            )

    def do_else_if(self, condition: Any, body: ThreadInitializer) -> WorkflowIfStatement:
        """Adds a branch that runs if `condition` holds and no earlier branch was taken; returns self.

        Raises AttributeError if `do_if` was called with an else.
        """
        self._check_open("do_else_if")
        _warn_about_constant(self._thread.get_parent_workflow(), condition)
        self._thread.organize_edges_for_else_if_execution(self, condition, body)
        return self

    def do_else(self, body: ThreadInitializer) -> None:
        """Adds the branch that runs if no other was taken.

        Raises RuntimeError if it is called twice, and AttributeError as `do_else_if`.
        """
        self._check_open("do_else")
        if self._has_else:
            raise RuntimeError("Else block has already been executed. Cannot add another else block.")
        self._has_else = True
        self._thread.organize_edges_for_else_if_execution(self, None, body)


class ControlFlow(ThreadGraph):
    """The methods of a thread for branches and loops. Their blocks add nodes to the same thread."""

    def do_if(
        self, condition: Any, if_body: ThreadInitializer, else_body: ThreadInitializer | None = None
    ) -> WorkflowIfStatement:
        """Runs `if_body` if the condition holds, else `else_body` or the branches chained to the returned object.

        Raises ReferenceError on an inactive thread, and ValueError or TypeError for a body that is not callable.
        """
        self.check_active()
        check_initializer(if_body)
        if else_body is not None:
            check_initializer(else_body)

        _warn_about_constant(self._workflow, condition)
        first = self.find_node(self.add_node("nop", NopNode()))
        self.put_condition_on_next_edge(condition)
        self.run_block(if_body)
        last_name = self.add_node("nop", NopNode())
        # Taken if no condition holds, so it must always be the last edge.
        first.outgoing_edges.append(Edge(sink_node_name=last_name))

        statement = WorkflowIfStatement(self, first.name, last_name)
        if else_body is None:
            return statement
        statement.do_else(else_body)
        return WorkflowIfStatement(self, "", "")

    def organize_edges_for_else_if_execution(
        self, if_statement: WorkflowIfStatement, input_condition: Any, body: ThreadInitializer
    ) -> None:
        """Adds a branch to `if_statement`; `input_condition` None means the else.

        The nodes of the body are appended after the last node of the thread, as usual. The edge to the first of them is
        then moved to the node where the branches separate, and the thread continues from its previous last node.
        """
        self.check_active()
        if not callable(body):
            raise TypeError("Object is not a ThreadInitializer")
        fork = self.find_node(if_statement.get_first_nop_node_name())
        join_name = if_statement.get_last_nop_node_name()
        last_before = self.last_node()
        edge_count = len(last_before.outgoing_edges)
        fallback = fork.outgoing_edges.pop()

        self.run_block(body)

        last_of_body = self.last_node()
        branch = Edge(sink_node_name=join_name)
        if last_of_body is not last_before:
            if len(last_before.outgoing_edges) <= edge_count:
                raise TypeError("You cannot add a branch after the thread has completed.")
            moved = last_before.outgoing_edges.pop()
            branch = Edge(sink_node_name=moved.sink_node_name, variable_mutations=moved.variable_mutations)
            if last_of_body.node_case is not NodeCase.EXIT:
                last_of_body.outgoing_edges.append(
                    Edge(sink_node_name=join_name, variable_mutations=self.take_mutations())
                )
        else:
            branch.variable_mutations.extend(self.take_mutations())
        if input_condition is not None:
            branch.condition.CopyFrom(to_variable_assignment(input_condition))
        fork.outgoing_edges.append(branch)
        if input_condition is not None:
            fork.outgoing_edges.append(fallback)
        self.continue_from(last_before)

    def do_while(self, condition: Any, while_body: ThreadInitializer) -> None:
        """Repeats `while_body` as long as the condition holds. The condition is checked before each iteration.

        Raises ReferenceError on an inactive thread, and ValueError or TypeError for a body that is not callable or a
        condition that cannot be negated.
        """
        self.check_active()
        check_initializer(while_body)
        loop_condition = to_variable_assignment(condition)
        exit_condition = to_variable_assignment(negated(condition))

        start = self.find_node(self.add_node("nop", NopNode()))
        self.run_block(while_body)
        end = self.find_node(self.add_node("nop", NopNode()))
        self._warn_about_endless_loop(start, loop_condition)

        # The edge into the body, or to the end if the body has no node.
        start.outgoing_edges[0].condition.CopyFrom(loop_condition)
        start.outgoing_edges.append(Edge(sink_node_name=end.name, condition=exit_condition))
        end.outgoing_edges.append(Edge(sink_node_name=start.name, condition=loop_condition))

    def _warn_about_endless_loop(self, start: WorkflowNode, condition: VariableAssignment) -> None:
        """Logs a warning if the body behind `start` has no step, and changes nothing that the condition reads."""
        nodes = list(self._nodes.values())
        body = nodes[nodes.index(start) :]
        mutations = [mutation for node in body for edge in node.outgoing_edges for mutation in edge.variable_mutations]
        changed = {mutation.lhs_name for mutation in mutations}
        if all(node.node_case is NodeCase.NOP for node in body) and changed.isdisjoint(variables_in(condition)):
            self._workflow.warn(
                "A loop can never end: its body has no step, and changes no variable of its condition. Python's "
                "`n = n + 1` only gives a name to an expression; write n.assign(n + 1)"
            )
