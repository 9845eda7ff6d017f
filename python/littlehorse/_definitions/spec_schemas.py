"""Stores JSON Schemas in the WfSpec of a Python workflow, and reads them (03/E-1240).

| Key | Value |
|---|---|
| `inputs`, `result` | an object with the parameters, and the result |
| `attributes` | for the Structs in the containers of the result: their attributes, by StructDef and field |
| `variables` | the annotated locals, by name |
| `shown` | the locals that a `shows=` names, with the defaults of their fields (06/E-6505) |
| `tasks`, `children` | the `inputs` and the `result` that this version expects, by name; both may be `external` |
| `application` | the application whose release number the version has |
| `owner_options` in a task | the options that the version leaves to the application that owns the task |
| `omitted` in a task or a child | the inputs whose defaults the version leaves to that application |
| `exceptions` | in an application: the exception classes that it may raise, with their names and attributes |
| `caught`, also in a declared task | the exception classes that it names, and that other applications may raise |
| `raised` in a task | the attributes that the version may read of its exceptions, by class |
| `masked_fields`, also in a task | the paths that clients must not see, by input, `return` and `event NAME` |
| `plain_classes`, also in a task or a child | the classes in its signature that have no validators (03/E-7600) |
| `validated_inputs` | the inputs with validators in their annotations (03/E-8050), or behind a model's bounds |
| `events` | the contents of the events that it receives, by name |
| `event_types` | the contract's types of these events, in place of the shared ones (`event_types.py`) |
| `forms` | the answers of its user tasks, by the names of their UserTaskDefs |
| `revealing` | the tasks with `reveals`; masks follow values through all others |
| `compiler` | the number of the compiler with which it was deployed (03/E-6450) |

Many schemas define the same classes. The stored text therefore has each definition once, in the list `definitions`, and
`$defs` has its index.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

from littlehorse._definitions.spec_extensions import EXPECTED_RESULT, INPUT_SCHEMAS, PYTHON_RULES
from littlehorse.model.object_id_pb2 import TaskDefId
from littlehorse.model.service_pb2 import PutWfSpecRequest
from littlehorse.model.wf_spec_pb2 import WfSpec

COMPILER_KEY = "compiler"
PLAIN_CLASSES = "plain_classes"
REFUSES_LOSSES = "refuses_losses"
"""In the schemas of a task or an agent: whether a typo is refused, as it is with COMPILER_KEY (03/E-6316).

In the default of AGENT_SETTINGS: whether a lost change fails a run (11/E-6619).
"""

REVEALING = "revealing"
"""In the schemas of a version, an agent or a task: the names of the tasks that reveal (01/MSK-8).

Releases up to 0.5.0 lack the key. In their versions, a mask ends at a task, an event or a form.
"""

AGENT_SETTINGS = "_deps"
"""The variable of an agent in which its task gets the dependencies, and what its version asks of the task."""

_EXIT = "1-exit-EXIT"
"""The contract has no field for schemas, so they are the result of this node in the thread PYTHON_RULES."""


def set_schemas(request: PutWfSpecRequest, schemas: dict[str, Any], thread: str = PYTHON_RULES) -> None:
    """Stores the schemas in a request that has this empty thread."""
    stored, indexes = json.loads(json.dumps(schemas)), dict[str, int]()
    for named in _definitions_in(stored):
        named |= {name: indexes.setdefault(json.dumps(each), len(indexes)) for name, each in named.items()}
    text = json.dumps(stored | {"definitions": [json.loads(each) for each in indexes]}, separators=(",", ":"))
    request.thread_specs[thread].nodes[_EXIT].exit.return_content.literal_value.str = text


def task_of_jobs(wf_spec: WfSpec) -> TaskDefId | None:
    """Returns the task if the workflow was generated to run it on its own, as a *job*; otherwise None.

    The schemas of such a workflow are those of the TaskDef (03/E-1249).
    """
    names = {each.var_def.name for thread in wf_spec.thread_specs.values() for each in thread.variable_defs}
    is_job = wf_spec.id.name.startswith("task-") and "delay-seconds" in names
    return TaskDefId(name=wf_spec.id.name.removeprefix("task-")) if is_job else None


def schemas_of(spec: WfSpec | PutWfSpecRequest) -> dict[str, Any]:
    """Returns the schemas of a version; none for the builder and for earlier releases."""
    return _schemas_in(spec, PYTHON_RULES)


def inputs_schema_of(spec: WfSpec | PutWfSpecRequest) -> dict[str, Any]:
    """Returns the schema of the inputs of a Python workflow, or of an agent, which describes only `deps`."""
    inputs: dict[str, Any] = (schemas_of(spec) or _schemas_in(spec, INPUT_SCHEMAS)).get("inputs", {})
    return inputs


def takes_expected_result(spec: WfSpec) -> bool:
    """Returns whether the runs of a version learn what their parents expect of their results."""
    variables = (variable for thread in spec.thread_specs.values() for variable in thread.variable_defs)
    return any(variable.var_def.name == EXPECTED_RESULT for variable in variables)


def _schemas_in(spec: WfSpec | PutWfSpecRequest, thread_name: str) -> dict[str, Any]:
    thread = spec.thread_specs.get(thread_name)
    node = None if thread is None else thread.nodes.get(_EXIT)
    schemas: dict[str, Any] = json.loads((node and node.exit.return_content.literal_value.str) or "{}")
    definitions = schemas.pop("definitions", [])
    for named in _definitions_in(schemas):
        named |= {name: definitions[index] for name, index in named.items()}
    return schemas


def shown_schema(schemas: Mapping[str, Any], variable: str) -> dict[str, Any]:
    """Returns the schema of a variable that a signed form shows; an empty one if its type is unknown."""
    inputs = schemas.get("inputs", {})
    if variable in inputs.get("properties", {}):
        return {**inputs["properties"][variable], "$defs": inputs.get("$defs", {})}
    of_locals: dict[str, dict[str, Any]] = schemas.get("variables", {}) | schemas.get("shown", {})
    return of_locals.get(variable, {})


def has_present_rules(schemas: Mapping[str, object]) -> bool:
    """Returns whether these are the schemas of a version that a release after 0.4.0 has deployed (03/E-6450)."""
    return COMPILER_KEY in schemas


def external_children(spec: WfSpec) -> set[str]:
    """Returns the children of a version that other programs deploy and serve."""
    return {name for name, expected in schemas_of(spec).get("children", {}).items() if "external" in expected}


def _definitions_in(schemas: dict[str, Any]) -> Iterator[dict[str, Any]]:
    functions = [schemas, *schemas.get("tasks", {}).values(), *schemas.get("children", {}).values()]
    roots = [each.get(part, {}) for each in functions for part in ("inputs", "result")]
    roots += [each for part in ("variables", "shown", "events", "forms") for each in schemas.get(part, {}).values()]
    return (each["$defs"] for each in roots if "$defs" in each)
