"""Recognises the names that builders and the compiler of Python workflows generate. People never see them.

For example, the node `3-charge-TASK` has the title `charge`. A resumable WfSpec, which is executed by activations, is
stored with a source that says what each node is (`story/program.py`). This module serves the WfSpecs of builders and of
earlier releases, which have no such source. Lists, notifications and followers also use it, because they do not fetch
the source.
"""

from __future__ import annotations

import re

from littlehorse._definitions.calls import BINDING_INPUT
from littlehorse._definitions.spec_extensions import ACTIVATION_NODE, COMPUTING_TASK, PYTHON_RULES, RENEWING, cancel_by
from littlehorse.model import CHILD, Node, NodeRun, ThreadRun, ThreadVarDef, WfSpec

# The name that the SDK gives a node: a number, the purpose, the kind.
_NODE_NAME = re.compile(r"\d+-(?P<name>.+)-[A-Z_]+")
_INTERNAL_SUFFIX = "-INTERNAL"
_KINDS = "|".join(["INTERNAL", *(field.name.upper() for field in Node.DESCRIPTOR.oneofs_by_name["node"].fields)])
_NAME = rf"\d{{1,9}}-(?P<title>[\w.-]{{1,300}}?)-(?:{_KINDS})"
_NODE = re.compile(rf"(?<![\w-]){_NAME}(?![\w-])")
_HANDLER = re.compile(rf"(?:exn|error|failure)-handler-{_NAME}(?:-.*)?")
_INTERNAL_NODE = re.compile(r"\d{1,9}-\w{1,200}-INTERNAL")
_CAUGHT_ERROR = re.compile(r"_error-\d+")
_JOIN = re.compile(r"\d{1,9}-(?:gather|each|wait|wait-for|shield|TaskGroup)-WAIT_FOR_CONDITION")
_DEADLINE = re.compile(r"\d{1,9}-timeout-SLEEP")
_RETRIES = re.compile(r"-\d+-retries$")
_EDGE = re.compile(
    r"Failed evaluating edge with sink node \S{1,300}: (?:Mutating variable \S{1,300} with operation [A-Z_]{1,20}: )?"
)


def node_title(name: str, workflow: str = "code") -> str:
    """Returns the title in a node's generated name, or `workflow` if the node executes the workflow's own code."""
    match = _NODE_NAME.fullmatch(name)
    if match is None:
        return workflow if name.startswith("@") else name
    return match["name"]


def child_title(name: str) -> str:
    """Returns the workflow after which a builder has named the node that starts a child run."""
    return node_title(name).removeprefix("run-")


def node_number(name: str) -> int | None:
    """Returns the number that an SDK has given a node, in the order of the program."""
    number, hyphen, _ = name.partition("-")
    return int(number) if hyphen and number.isdecimal() else None


def is_listener(thread: str) -> bool:
    """Returns whether a ThreadSpec of a compiled WfSpec belongs to an `@on` handler."""
    return thread.startswith("_on-")


def branch_title(thread: str) -> str:
    """Returns the name under which people see a ThreadSpec that has no title in a source."""
    return thread.removeprefix("_").partition("-branch-")[0] if is_generated(thread) else thread


def is_internal(node_name: str) -> bool:
    """Returns whether a node is no step of the source."""
    return node_name.endswith(_INTERNAL_SUFFIX) or node_name.startswith("@")


def role_by_name(node_name: str, thread: str = "") -> str:
    """Returns the role of a node (see `Step`), as far as its name and that of its ThreadSpec show it."""
    if node_name == ACTIVATION_NODE:
        return "activation"
    if is_listener(thread) and node_name.endswith("-EXTERNAL_EVENT"):
        return "handler"
    return "join" if _JOIN.fullmatch(node_name) else "deadline" if _DEADLINE.fullmatch(node_name) else ""


def is_branch(thread: ThreadRun) -> bool:
    """Returns whether a thread is a branch of a resumable WfSpec, which has the ThreadSpec of thread 0."""
    return thread.type == CHILD and thread.number > 0 and thread.thread_spec_name == "entrypoint"


def is_node_name(name: str) -> bool:
    """Returns whether a name is one that builders give a node. They store thread numbers in variables of such names."""
    return _NODE.fullmatch(name) is not None


def handled_step(thread: str) -> str | None:
    """Returns the title of the step after which a builder has named the ThreadSpec of a handler."""
    found = _HANDLER.fullmatch(thread)
    return None if found is None else found["title"]


def is_caught_error(variable: str) -> bool:
    """Returns whether a variable of a Python workflow takes an exception on its way to an `except` clause."""
    return _CAUGHT_ERROR.fullmatch(variable) is not None


def has_timeout(node: Node) -> bool:
    """Returns whether `asyncio.timeout` or `asyncio.wait_for` can cancel a step."""
    return any(it.specific_failure.startswith(cancel_by("_timeout-")) for it in node.failure_handlers)


def is_generated(name: str) -> bool:
    """Returns whether a variable or thread of a Python workflow has a name that is no name of the source."""
    return name == BINDING_INPUT or (name.startswith("_") and ("-" in name or "@" in name))


def is_python(wf_spec: WfSpec) -> bool:
    """Returns whether a WfSpec was compiled from a Python function."""
    return PYTHON_RULES in wf_spec.thread_specs


def is_job_workflow(workflow: str, task: str) -> bool:
    """Returns whether a workflow has jobs of a task. Earlier releases had one for each number of retries.

    A job is a task that a client starts on its own, as the run of a generated workflow with that one task.
    """
    return f"task-{task}" in (workflow, _RETRIES.sub("", workflow))


def named_task(workflow: str) -> str:
    """Returns the task whose jobs a client means by the name of a workflow (09/PY-60b); empty for another name."""
    return workflow.removeprefix("task-") if workflow.startswith("task-") else ""


def named_variables(wf_spec: WfSpec, thread: str) -> list[ThreadVarDef]:
    """Returns the variables of a ThreadSpec without the generated ones; none if there is no such ThreadSpec."""
    # Reading a missing key of a protobuf map would insert it.
    declared = wf_spec.thread_specs[thread].variable_defs if thread in wf_spec.thread_specs else []
    is_hidden = _is_temporary if is_python(wf_spec) else is_node_name
    return [it for it in declared if not is_hidden(it.var_def.name)]


def _is_temporary(name: str) -> bool:
    return is_generated(name) or name == "INPUT"


def queue_title(task_def: str) -> str:
    """Returns the name under which people see the queue of a TaskDef."""
    if task_def == COMPUTING_TASK:
        return "Python workflows"
    workflow = task_def.removesuffix(f"-{COMPUTING_TASK}")
    return task_def if workflow == task_def else f"workflow {workflow}"


def is_renewal(node_name: str) -> bool:
    """Returns whether a run continues as new at a node."""
    return RENEWING in node_name


def visible_kind(node: NodeRun) -> str:
    """Returns the kind of a step. That of an internal one, and of the timer of a timeout, is `nop`."""
    is_hidden = is_internal(node.node_name) or role_by_name(node.node_name) == "deadline"
    return "nop" if is_hidden else node.WhichOneof("node_type") or "nop"


def without_edges(error: str) -> str:
    """Removes from an error of a Python workflow the edge and the variable that the server names. Its line is known."""
    return _EDGE.sub("", error)


def without_internal_nodes(text: str) -> str:
    """Removes the names of the internal nodes of a compiled WfSpec from a text."""
    return _INTERNAL_NODE.sub("", text)


def with_titles(text: str) -> str:
    """Replaces the names of nodes in a text by their titles."""
    return _NODE.sub(r"\1", text) if "-" in text else text
