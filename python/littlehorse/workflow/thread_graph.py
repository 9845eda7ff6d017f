"""The graph of a thread while it is built: nodes, edges, variables and pending mutations (spec 09 section 9.1)."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, cast

from littlehorse._connection.admin.admin_pb2 import SourceThread
from littlehorse.model.common_wfspec_pb2 import VariableAssignment, VariableMutation, VariableMutationType
from littlehorse.model.type_definition_pb2 import TypeDefinition
from littlehorse.model.wf_spec_pb2 import (
    Edge,
    ExitNode,
    ThreadRetentionPolicy,
    ThreadSpec,
    WfRunVariableAccessLevel,
)
from littlehorse.workflow.expressions import to_json, to_variable_assignment
from littlehorse.workflow.nodes import NodeCase, NodeType, WorkflowInterruption, WorkflowNode
from littlehorse.workflow.operators import typed_like
from littlehorse.workflow.variables import WfRunVariable

if TYPE_CHECKING:
    from littlehorse.workflow.thread import WorkflowThread
    from littlehorse.workflow.workflow import Workflow

ThreadInitializer = Callable[["WorkflowThread"], Any]
"""A function that builds a thread, or a block of one, by calling methods of the WorkflowThread that it gets."""

INPUT_VARIABLE = "INPUT"
"""Name of the variable that contains the input of handlers, interrupts and for-each children.

Every thread may have its own.
"""


def check_initializer(initializer: ThreadInitializer) -> None:
    """Raises ValueError for None, and TypeError for an object that is not callable."""
    if initializer is None:
        raise ValueError("ThreadInitializer cannot be None")
    if not callable(initializer):
        raise TypeError("Object is not a ThreadInitializer")


class ThreadGraph:
    """The state that all building methods of a thread change. `WorkflowThread` adds the methods."""

    def __init__(self, workflow: Workflow) -> None:
        if workflow is None:
            raise ValueError("Workflow cannot be None.")
        self.is_active = False
        self._workflow = workflow
        self._variables: list[WfRunVariable] = []
        self._interruptions: list[WorkflowInterruption] = []
        self._nodes: dict[str, WorkflowNode] = {}
        self._last_name = ""
        # Mutations and a condition belong to the next edge, so they wait here until its target node is added.
        self._pending_mutations: list[VariableMutation] = []
        self._pending_condition: VariableAssignment | None = None
        self._retention_policy: ThreadRetentionPolicy | None = None
        self._creator: ThreadGraph | None = None
        # The other threads whose INPUT this thread uses, for `check_inputs`.
        self._input_owners: list[ThreadGraph] = []

    def __str__(self) -> str:
        return to_json(self.compile())

    def get_parent_workflow(self) -> Workflow:
        """Returns the workflow of this thread."""
        return self._workflow

    def compile(self) -> ThreadSpec:
        """Converts the thread to a message of the contract."""
        return ThreadSpec(
            variable_defs=[variable.compile() for variable in self._variables],
            nodes={name: node.compile() for name, node in self._nodes.items()},
            interrupt_defs=[interruption.compile() for interruption in self._interruptions],
            retention_policy=self._retention_policy,
        )

    def with_retention_policy(self, policy: ThreadRetentionPolicy) -> None:
        """Sets how long finished threads of this kind are retained."""
        self._retention_policy = policy

    # ---- nodes and edges

    def check_active(self) -> None:
        """Raises ReferenceError if this thread is no longer being built."""
        if not self.is_active:
            raise ReferenceError("Using an inactive thread, check your workflow")

    def run_block(self, body: ThreadInitializer) -> None:
        """Calls a block of the program, which adds nodes to this thread.

        Raises TypeError if it is a coroutine or a generator, because its code would not be executed.
        """
        result = body(cast("WorkflowThread", self))
        if inspect.iscoroutine(result) or inspect.isgenerator(result):
            result.close()
        if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
            name = getattr(result, "__qualname__", None) or getattr(body, "__qualname__", repr(body))
            raise TypeError(
                f"{name} did not run. A workflow is described by plain functions: write `def` instead of `async def`, "
                "without `await` and `yield`. Tasks may be `async def`; call them with thread.execute(task, ...)"
            )

    def information(self) -> SourceThread:
        """Returns what people see of its nodes."""
        return SourceThread(nodes={name: node.information() for name, node in self._nodes.items()})

    def last_node(self) -> WorkflowNode:
        """Returns the node to which the next one will be connected."""
        return self.find_node(self._last_name)

    def continue_from(self, node: WorkflowNode) -> None:
        """Connects the next node to `node`."""
        self._last_name = node.name

    def find_node(self, name: str) -> WorkflowNode:
        """Returns the node with this name; raises ReferenceError if this thread has none."""
        if name not in self._nodes:
            raise ReferenceError(f"Node {name} not found in this thread")
        return self._nodes[name]

    def add_node(self, name: str, sub_node: NodeType) -> str:
        """Adds a node and the edge to it; returns its full name `<index>-<name>-<kind>` (PY-42, PY-43).

        Raises ReferenceError on an inactive thread, and TypeError after an exit, where only NOP nodes may follow.
        """
        self.check_active()
        case = NodeCase.from_node(sub_node)
        full_name = f"{len(self._nodes)}-{name}-{case.name}"
        if self._nodes:
            self._connect_last_node(full_name, case)
        self._nodes[full_name] = WorkflowNode(full_name, case, sub_node, name)
        self._last_name = full_name
        return full_name

    def _connect_last_node(self, sink_node_name: str, sink_case: NodeCase) -> None:
        """Adds the edge from the last node, with the pending mutations and condition. An exit gets no edge."""
        last = self.last_node()
        if last.node_case is NodeCase.EXIT:
            if sink_case is not NodeCase.NOP:
                raise TypeError("You cannot add a Node in a given thread after the thread has completed.")
            return
        last.outgoing_edges.append(
            Edge(
                sink_node_name=sink_node_name,
                variable_mutations=self.take_mutations(),
                condition=self._pending_condition,
            )
        )
        self._pending_condition = None

    def put_condition_on_next_edge(self, condition: Any) -> None:
        """Makes the next edge depend on `condition`."""
        self._pending_condition = to_variable_assignment(condition)

    def take_mutations(self) -> list[VariableMutation]:
        """Returns and clears the pending mutations."""
        mutations, self._pending_mutations = self._pending_mutations, []
        return mutations

    def add_final_exit(self) -> None:
        """Adds an exit node unless the thread already ends with one."""
        if self.last_node().node_case is not NodeCase.EXIT:
            self.add_node("exit", ExitNode())

    # ---- variables

    def mutate(self, left_hand: WfRunVariable, operation: VariableMutationType, right_hand: Any) -> None:
        """Changes a variable, or a part of it, on the edge to the next node (PY-44).

        Raises ReferenceError on an inactive thread, and TypeError after an exit.
        """
        self.check_active()
        if self.last_node().node_case is NodeCase.EXIT:
            raise TypeError("You cannot mutate a variable in a given thread after the thread has completed.")
        self.on_variable_used(left_hand)
        self._pending_mutations.append(
            VariableMutation(
                lhs_name=left_hand.name,
                lhs_json_path=left_hand.json_path,
                lhs_lh_path=left_hand.path(),
                operation=operation,
                rhs_assignment=to_variable_assignment(typed_like(left_hand, right_hand)),
            )
        )

    def add_variable(
        self,
        variable_name: str,
        variable_type: Any = None,
        access_level: WfRunVariableAccessLevel | str | None = WfRunVariableAccessLevel.PRIVATE_VAR,
        default_value: Any = None,
        struct_def_name: str | None = None,
        struct_def_version: int = -1,
        container_type: TypeDefinition | None = None,
    ) -> WfRunVariable:
        """Declares a variable of this thread. For the parameters, see WfRunVariable.

        Raises ReferenceError on an inactive thread, TypeError after an exit, and ValueError for a name that is already
        used.
        """
        self.check_active()
        if self._nodes and self.last_node().node_case is NodeCase.EXIT:
            raise TypeError("You cannot add a variable in a given thread after the thread has completed.")
        if any(variable.name == variable_name for variable in self._variables):
            raise ValueError(f"Variable {variable_name} already added")
        variable = WfRunVariable(
            variable_name,
            self,
            variable_type=variable_type,
            default_value=default_value,
            access_level=access_level,
            struct_def_name=struct_def_name,
            struct_def_version=struct_def_version,
            container_type=container_type,
        )
        self._variables.append(variable)
        return variable

    def on_variable_used(self, variable: WfRunVariable) -> None:
        """Records that this thread reads or changes a variable."""
        if variable.name == INPUT_VARIABLE and variable.parent is not self:
            self._input_owners.append(variable.parent)

    def check_inputs(self, creator: ThreadGraph | None) -> None:
        """Raises ValueError if this thread, added by `creator`, uses an INPUT that a nearer one hides (PY-55)."""
        self._creator = creator
        nearest: ThreadGraph | None = self
        while nearest is not None and all(variable.name != INPUT_VARIABLE for variable in nearest._variables):
            nearest = nearest._creator
        if nearest is not None and any(owner is not nearest for owner in self._input_owners):
            raise ValueError(
                "A handler or child thread uses the INPUT of an outer thread, such as the item of a for-each, but "
                "would get its own INPUT instead. Copy the outer one first: `item = thread.declare_str('item')`, then "
                "`item.assign(thread.declare_str('INPUT'))`"
            )

    def find_variable(self, variable_name: str) -> WfRunVariable:
        """Returns the variable with this name from any thread built so far.

        `INPUT` is searched in this thread only. Raises ValueError if the variable is unknown.
        """
        own_only = variable_name == INPUT_VARIABLE
        threads: list[ThreadGraph] = [self] if own_only else [*self._workflow.get_threads()]
        for thread in threads:
            for variable in thread._variables:
                if variable.name == variable_name:
                    return variable
        raise ValueError(f"Variable {variable_name} {'unaccessible' if own_only else 'not found'}")
