"""Names by which a WfSpec requests behaviour of this server that the contract lacks (03 section 13).

The contract has no fields for it. Each name has an `@`, which the names of published SDKs never have.
"""

from __future__ import annotations

from typing import Any

from littlehorse._text.class_names import class_names
from littlehorse.model.service_pb2 import PutWfSpecRequest
from littlehorse.model.wf_spec_pb2 import FailureHandlerDef, WfSpec

COMPUTING_TASK = "python-step"
"""End of the names of the TaskDefs that compute for Python workflows."""

PYTHON_RULES = "_@python"
"""Name of an unused ThreadSpec, with which the threads of a WfSpec behave like the tasks of asyncio."""

INPUT_SCHEMAS = "_@inputs"
"""An unused ThreadSpec that has the schema of the inputs of an agent (11/E-6611)."""

EXPECTED_RESULT = "_@expected-result"
"""The variable in which a child run gets the JSON Schema that its parent expects of its result (11/E-6610)."""

FAILURE_VARIABLE = "_@failure"
"""Prefix of the JSON_OBJ variables that give the thread of a handler its failure."""

RAISE = "@raise"
"""Failure name of an EXIT node whose content describes the failure."""

RAISED_AT = "raised_at"
"""Key of a failure that a workflow has raised inside `try`: the name of a node with the line of the `raise`."""

TASK_FRAMES = "_@frames"
"""Key among the `fields` of a business exception: its frames in the task, as Python prints them."""

FUNCTION_TAG = "<function "
"""Start of the text by which a variable refers to a function. The text ends with `>`."""

TYPE_TAG = "$python"
"""The only key of the object that stores a value together with its type."""

EXCEPTION_TAG = "$exception"
"""The only key of the object that stores an exception in place of a result."""

TASK_TAG = "$task"
"""The only key of the object that stores a task of a TaskGroup. Its value is the number of the task's thread."""

NOW = "_@now"
"""INT variable that has the server's time whenever it is read, in milliseconds since the epoch."""

AT_ONCE = "_@at-once"
"""Input of a START_MULTIPLE_THREADS node: the number of its threads that run at the same time."""

INDEX_VARIABLE = "_@index"
"""Prefix of the INT variables that give a thread of a START_MULTIPLE_THREADS node the index of its item."""

EXPIRES = "_@expires"
"""INT variable with the seconds within which a worker must take each task of the run; 0 = no limit (04/E-1635)."""

EXCLUSIVE = "@exclusive"
"""`specific_failure` of a handler that only marks its node: no other thread takes a step while one is at this node."""

ACTIVATION_NODE = "@activation"
"""Name of the TASK node at which a worker executes the workflow's code. It makes a WfSpec resumable (03 section 14)."""

END_NODE = "@end"
"""Name of the EXIT node at which the branches of a resumable WfSpec end."""

RETURN_NODE = "@return"
"""Name of the EXIT node at which an activation completes a run. One that fails it has the name `RAISE`."""

EXCEPTION_DATA = "_@data"
"""Field of an exception with its arguments, its causes and the attributes that are no JSON (03/E-1135)."""

WORKFLOW_FRAMES = "_@workflow-frames"
"""Key among the `fields` of a failure: the file, the line and the function of each frame in the workflow."""

SKIPPED_RESULT = "_@skipped"
"""Key among the `fields` of a failure for which the result of a skipped step is missing. It has a `MissingResult`."""

CAN_FINISH = "_@can-finish"
"""Key among the `fields` of a failure for a branch with work left. True means that a plain rescue lets it finish."""

AWAITED = "@awaited"
"""`specific_failure` of a handler that only marks its node: its outcome goes to an activation, or takes a shortcut."""

GUARDED = "@guarded"
"""The mark of an awaited node whose failure or cancellation executes code of the workflow."""

EXCEPTION, CANCELLING, TIMEOUT = "_@exception", "_@cancelling", "_@timeout"
"""The variables by which shortcuts catch and raise, clean up after a cancellation, and limit a wait (03/E-1190)."""

ACTION_VARIABLE, OPERAND_VARIABLE, ERROR_VARIABLE = "_@action", "_@operand", "_@error-"
"""Prefixes of the variables with what a handler has interrupted, its exception or result, and the name after `as`."""

REPEATED = "@repeated"
"""The mark of an awaited node that its thread enters again after each outcome."""

DETACHED, RENEWING = "@detached", "@renewing"
"""Mark a RUN_CHILD_WF node whose run gets no parent, and one at which the run continues as new (03/E-1162, E-1165)."""

SENDING, REPLYING = "@sending", "@replying"
"""Mark a THROW_EVENT node that sends an ExternalEvent, and one that stores a reply (03/E-1163, E-1164)."""

MASKED = "@masked"
"""Marks a node whose task output, event or answer is masked (03/E-1285)."""

BROADCAST = "@broadcast"
"""Marks an EXTERNAL_EVENT node that gets every event of its key, and leaves it to other runs (05/E-7050)."""

REQUEST_PREFIX = "request-"
"""Start of the name of the ExternalEventDef of a request, whose content is an object with `id` and `content`."""

REPLY_PREFIX = "reply_"
"""Precedes that id in the guid of the reply, which is an object with `result` or `failure`; empty if there is none."""

TASK_REQUEST_PREFIX = "of-task-"
"""Begins the id of a request that was derived from the key of a task."""

ONLY_READ = "only_read"
"""The member of the reply to such a request that says that its handler has changed nothing (09/E-7006)."""

SIGNATURES_RIGHT = "signatures/override"
"""The name in the ACL that grants the right `override-signatures` (06/E-5711)."""

CODE_RIGHT = "code/"
"""Start of the name in an ACL that grants the right to deploy code; the name of the workflow follows (08/A-12)."""

_STORE = "@store:"
_CANCEL = "@cancel:"


def use_python_rules(request: PutWfSpecRequest) -> None:
    """Adds the ThreadSpec `PYTHON_RULES`."""
    add_empty_thread(request, PYTHON_RULES)


def add_empty_thread(request: PutWfSpecRequest, name: str) -> None:
    """Adds a ThreadSpec without steps."""
    thread = request.thread_specs[name]
    thread.Clear()
    thread.nodes["0-entrypoint-ENTRYPOINT"].entrypoint.SetInParent()
    thread.nodes["0-entrypoint-ENTRYPOINT"].outgoing_edges.add(sink_node_name="1-exit-EXIT")
    thread.nodes["1-exit-EXIT"].exit.SetInParent()


MIGRATION_SECONDS = 20
"""Time for which a command waits for the worker that moves a run of a resumable WfSpec."""


def is_resumable(spec: WfSpec | PutWfSpecRequest) -> bool:
    """Returns whether activations decide what the runs of a WfSpec do."""
    threads, entrypoint = spec.thread_specs, spec.entrypoint_thread_name
    return PYTHON_RULES in threads and entrypoint in threads and ACTIVATION_NODE in threads[entrypoint].nodes


def needs_worker(spec: WfSpec | PutWfSpecRequest) -> bool:
    """Returns whether the runs of a WfSpec need a Python worker for their own code, even with ordinary values."""
    if is_resumable(spec):
        return all(it.var_def.name != EXCEPTION for it in spec.thread_specs[spec.entrypoint_thread_name].variable_defs)
    for thread in spec.thread_specs.values():
        reached = [name for name, node in thread.nodes.items() if node.HasField("entrypoint")]
        for node in (thread.nodes[name] for name in reached):
            if node.task.task_def_id.name.endswith(COMPUTING_TASK):
                return True
            for edge in node.outgoing_edges:
                reached += [edge.sink_node_name] * (edge.sink_node_name not in reached)
                if edge.condition.format_string.format.literal_value.bytes == b"ok":  # the next is for unusual values
                    break
    return False


def activation_header(spec: WfSpec | PutWfSpecRequest) -> str:
    """Returns the first input of the activations of a resumable WfSpec, which has the digests of its code."""
    inputs = spec.thread_specs[spec.entrypoint_thread_name].nodes[ACTIVATION_NODE].task.variables
    return inputs[0].literal_value.str if inputs else ""


def store_in(variable: str) -> str:
    """Returns the `handler_spec_name` of a handler that starts no thread, but writes the failure to a variable."""
    return _STORE + variable


def stored_variable(handler: FailureHandlerDef) -> str | None:
    """Returns the variable to which a handler writes the failure; None if it starts a thread."""
    name = handler.handler_spec_name
    return name.removeprefix(_STORE) if name.startswith(_STORE) else None


def cancel_by(variable: str) -> str:
    """Returns the `specific_failure` of a handler whose node is cancelled by a variable: a BOOL or a time."""
    return _CANCEL + variable


def may_continue_as_new(wf_spec: WfSpec) -> bool:
    """Returns whether the code of a workflow has a `continue_as_new`."""
    nodes = (node for thread in wf_spec.thread_specs.values() for node in thread.nodes.values())
    return any(mark.specific_failure == RENEWING for node in nodes for mark in node.failure_handlers)


def new_failure(cls: type, text: str = "", name: str = "TASK_FAILURE") -> dict[str, Any]:
    """Returns the content of a `RAISE` node for an exception. With the default name, the thread ends in ERROR."""
    return {"name": name, "classes": class_names(cls), "text": text, "fields": {}}


def task_of_workflow(workflow: str) -> str:
    """Returns the name of the TaskDef by which workers execute the code of a Python workflow."""
    return f"{workflow}-{COMPUTING_TASK}"


def step_queue(workflow: str) -> str:
    """Returns the name of the queue and of the worker group for the built-in steps of a workflow (04/TW-79, TW-81)."""
    return f"{COMPUTING_TASK}/{workflow}"
