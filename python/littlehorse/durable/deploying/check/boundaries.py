"""Compares the schemas of a version with those of a new program: tasks, children, events, forms and schedules.

A *boundary* is where a value passes between an open run, which keeps its old classes, and new code.
`differences(written, read)` says what happens to each field there: it is refused, dropped, renamed or given its
default.

A dropped field is harmless by itself. But if the new `charge` returns `Receipt.tax`, and the run passes the receipt on
to the new `book`, then `book` gets the default of `tax` instead of its value. So a field is *lost* if it is dropped at
one boundary and defaulted at another. The result of a task keeps its new fields, unless the
run takes it apart (`format/record_uses.py`).
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Any

from littlehorse._definitions.compatibility import call_problems
from littlehorse._definitions.spec_extensions import DETACHED, RENEWING, SENDING
from littlehorse._definitions.spec_schemas import PLAIN_CLASSES
from littlehorse._runs.versions import Version
from littlehorse._values.converter.json_schema import ALIASES, OWN_DEFAULTS, Schema
from littlehorse._values.schemas.comparison import Difference, Kind, differences
from littlehorse.durable.deploying.check.defaults import Path
from littlehorse.durable.deploying.check.findings import OF_LOST_FIELD, Problem
from littlehorse.model import Node, PutWfSpecRequest, TaskDef, WfSpec
from littlehorse.worker.compatibility.expected_schemas import is_optional_parameter, result_differences

Schemas = Mapping[str, Any]
"""The JSON Schemas of a task or a workflow, as `_definitions/spec_schemas.py` describes them."""

Defaulted = dict[str, str]
"""The new fields that a run does not send, so that they get their defaults, each with the name of its reader."""

_ADAPTED = (Kind.DEFAULTED, Kind.RENAMED)
"""The kinds of differences that a reader handles by itself."""

_OF_TASK = (
    "Keep the old form, give a renamed field its old name as an alias, or give the changed task a new name and keep "
    "the old function"
)
_OF_AGENT = "Give a renamed field its old name as an alias, or give the changed agent a new name and keep the old one"
_OF_CONTENT = "Keep the old form, or use a new name for the changed one"


def _of_kind(kind: Kind, found: Iterable[Difference]) -> list[Difference]:
    return [difference for difference in found if difference.kind is kind]


def _marks(node: Node) -> set[str]:
    """Returns the names of a node's failure handlers. The compiler uses such names to mark special nodes."""
    return {handler.specific_failure for handler in node.failure_handlers}


def _of_result(difference: Difference) -> str:
    return difference.sentence("result", "the new code", "the run")


def defaulted_fields(expected: Mapping[str, Schemas], new: Mapping[str, Schemas]) -> Defaulted:
    """Returns the new fields in the arguments of some functions that a version does not send.

    `expected` has the schemas that the version knows, and `new` has the current schemas, both by function name. An
    agent has no schemas, so its entry in `new` is empty.
    """
    defaulted: Defaulted = {}
    for name, schemas in expected.items():
        if new.get(name):
            found = differences(schemas["inputs"], new[name]["inputs"])
            # A path with one part is a parameter. Only the fields inside an argument can come from another function.
            defaulted |= defaulted_in([difference for difference in found if len(difference.path) > 1], name)
    return defaulted


def defaulted_in(found: list[Difference], reader: str) -> Defaulted:
    """Returns the fields among some differences that get their defaults, each with `reader` as its description."""
    return {difference.path[-1]: reader for difference in _of_kind(Kind.DEFAULTED, found)}


def _lost(found: list[Difference], whole: str, defaulted: Defaulted) -> Iterator[str]:
    """Yields the new fields that a run would drop from a value which it may pass on to another function."""
    for dropped in _of_kind(Kind.DROPPED, found):
        if reader := defaulted.get(dropped.path[-1]):
            yield f"{dropped.sentence(whole, 'the new code', 'the run')}, so {reader} would get its default instead"


def task_problems(
    name: str,
    expected: Schemas,
    new: Schemas,
    defaulted: Defaulted,
    keeps_default: Callable[[Path, list[Path]], bool] = lambda *_: False,
    renames_result: bool = True,
    is_harmless: Callable[[Difference], bool] = lambda _: False,
) -> Iterator[Problem]:
    """Yields what goes wrong if a task with the `new` schemas serves a caller that has the `expected` schemas.

    Args:
        name: The name of the task.
        expected: The task's schemas in the caller's version.
        new: The task's schemas in the new program.
        defaulted: The new fields that the caller does not send to any of its callees.
        keeps_default: Returns whether a field of the result is certain to have its default, so that the caller loses
            nothing by dropping it. It gets the path of that field, and the paths of the inputs that are not sent.
        renames_result: Whether the worker renames the fields of the result for this caller. It does so only for a
            version that has schemas.
        is_harmless: Returns whether a removed optional parameter, or a new choice in the result, is acceptable.
    """
    subject = f"task {name}"
    of_inputs = differences(expected["inputs"], new["inputs"])
    for difference in of_inputs:
        if difference.kind in _ADAPTED:
            continue
        if not (is_optional_parameter(difference, expected["inputs"]) and is_harmless(difference)):
            yield Problem(subject, difference.sentence("", "the run", "the new code"), _OF_TASK)
    of_result = result_differences(new, expected)
    for difference in of_result:
        if difference.kind is Kind.DROPPED or (renames_result and difference.kind is Kind.RENAMED):
            continue
        if difference.new_choice is None or not is_harmless(difference):
            yield Problem(subject, _of_result(difference), _OF_TASK)
    unsent = [difference.path for difference in _of_kind(Kind.DEFAULTED, of_inputs)]
    passed_on = [dropped for dropped in _of_kind(Kind.DROPPED, of_result) if dropped.path[-1] in defaulted]
    may_be_set = [dropped for dropped in passed_on if not keeps_default(dropped.path, unsent)]
    for text in _lost(may_be_set, "result", defaulted):
        yield Problem(subject, text, OF_LOST_FIELD)


def lost_defaults(expected: Schemas, new: Schemas) -> Iterator[str]:
    """Describes the inputs that a caller may leave to the owner's default, which no longer exists (04/E-4265)."""
    for name in expected.get("omitted", ()):
        if name in new["inputs"]["required"]:
            yield f"{name} has no default any more, but the caller may omit it"


def with_input_names(expected: Schemas, task_def: TaskDef) -> Schemas:
    """Renames the parameters of a declaration to those of its TaskDef. Arguments are passed by position."""
    inputs = expected["inputs"]
    names = dict(zip(inputs["properties"], (variable.name for variable in task_def.input_vars), strict=False))
    properties = {names.get(name, name): schema for name, schema in inputs["properties"].items()}
    required = [names.get(name, name) for name in inputs["required"]]
    return {**expected, "inputs": inputs | {"properties": properties, "required": required}}


def _has_record(part: object) -> bool:
    """Returns whether a part of a schema describes an object with named fields, at any depth."""
    if isinstance(part, dict):
        return "properties" in part or any(map(_has_record, part.values()))
    return isinstance(part, list) and any(map(_has_record, part))


def as_relied_on(declared: Schemas, deployed: Schemas) -> Schemas:
    """Returns the schemas that the caller of an external task really depends on.

    A declaration may have a plain dict where the task has a record. The caller's code then still uses the fields of
    that record, so the deployed schema takes the place of the declared schema.
    """
    relied_on = dict(declared)
    has_result = declared["result"].get("type") != "null"
    if has_result and _has_record(deployed["result"]) and not _has_record(declared["result"]):
        relied_on["result"] = deployed["result"]
    if any(found.kind is Kind.UNTYPED for found in differences(declared["inputs"], deployed["inputs"])):
        relied_on["inputs"] = deployed["inputs"]
    return relied_on


def may_be_misread(found: list[Difference]) -> bool:
    """Returns whether a value could arrive without an error, but with a lost field or with another meaning.

    If a record has both a dropped field and a defaulted field, one field may have been renamed without an alias.
    """
    extended_records = {difference.path[:-1] for difference in _of_kind(Kind.DEFAULTED, found)}
    may_be_renamed = any(difference.path[:-1] in extended_records for difference in _of_kind(Kind.DROPPED, found))
    return may_be_renamed or any(difference.is_misread for difference in found)


def passed_on_problems(name: str, expected: Schemas, stored: Schemas, defaulted: Defaulted) -> Iterator[Problem]:
    """Yields the new fields in a function's result that a run would drop, although another function reads them."""
    for text in _lost(result_differences(stored, expected), "result", defaulted):
        yield Problem(f"task {name}", text, OF_LOST_FIELD)


def new_result_fields(expected: Schemas, new: Schemas) -> list[str]:
    """Returns the names of the fields in a task's result that a version does not know."""
    return [dropped.path[-1] for dropped in _of_kind(Kind.DROPPED, result_differences(new, expected))]


def extended_classes(old: Schema, new: Schema) -> dict[str, list[str]]:
    """Returns the classes in an old schema that have got other fields or another name, each with its old fields."""
    present = {it["title"]: it.get("properties", {}).keys() for it in new.get("$defs", {}).values()}
    records = (it for it in old.get("$defs", {}).values() if "properties" in it)
    return {
        it["title"]: list(it["properties"]) for it in records if present.get(it["title"]) != it["properties"].keys()
    }


def newly_validated(expected: Schemas, new: Schemas) -> list[str]:
    """Returns the models whose first validator would get the values of a version, as those of 0.5.0 (03/E-7600)."""
    if PLAIN_CLASSES in expected:
        return []
    # A model is marked with OWN_DEFAULTS exactly if it has validators.
    plain = {name for name, model in expected["inputs"].get("$defs", {}).items() if not model.get(OWN_DEFAULTS)}
    models = new["inputs"].get("$defs", {}).items()
    return [model["title"] for name, model in models if model.get(OWN_DEFAULTS) and name in plain]


def received_events(schemas: Schemas) -> set[str]:
    """Returns the names of the events that a version receives."""
    return set(schemas.get("events", ()))


def sent_events(spec: WfSpec | PutWfSpecRequest) -> set[str]:
    """Returns the names of the events that a version sends to other runs."""
    nodes = [node for thread in spec.thread_specs.values() for node in thread.nodes.values()]
    return {node.throw_event.event_def_id.name for node in nodes if SENDING in _marks(node)}


def awaited_children(spec: WfSpec | PutWfSpecRequest) -> set[str]:
    """Returns the names of the workflows for whose runs a version waits."""
    names = set()
    for thread in spec.thread_specs.values():
        awaited = {node.wait_for_child_wf.child_wf_run_source_node for node in thread.nodes.values()}
        starts = (node.run_child_wf for name, node in thread.nodes.items() if name in awaited)
        names |= {start.wf_spec_name or start.wf_spec_var.literal_value.str for start in starts}
    return names - {""}


def sent_differences(old: Schema, new: Schema) -> list[Difference]:
    """Compares the receiver's old schema of an event with its new schema.

    Senders store no schema for an event, so the receiver's old schema stands for what they send.
    """
    return differences(_without_aliases(old), new)


def sent_problems(name: str, receiver: str, found: list[Difference]) -> Iterator[Problem]:
    """Yields what a new receiver would refuse or lose of an event that a version sends."""
    for difference in found:
        if difference.kind not in _ADAPTED:
            yield Problem(f"event {name}", difference.sentence("", "the run", f"the new {receiver}"), _OF_CONTENT)


def stored_event_problems(name: str, old: Schema, new: Schema) -> Iterator[Problem]:
    """Yields what a new receiver would refuse or misread in a stored event that was valid for the old receiver."""
    found = sent_differences(old, new)
    extended_records = {difference.path[:-1] for difference in _of_kind(Kind.DEFAULTED, found)}
    advice = (
        "Keep the old form, give a renamed field its old name as an alias, or delete the events that "
        f"`lh correlated-events search {name} --reached no` lists"
    )
    for difference in found:
        may_be_renamed = difference.kind is Kind.DROPPED and difference.path[:-1] in extended_records
        if difference.kind is Kind.REFUSED or may_be_renamed:
            yield Problem(f"event {name}", difference.sentence("", "the stored event", "the new code"), advice)


def _without_aliases(schema: Schema) -> Schema:
    def stripped(part: object) -> object:
        if isinstance(part, list):
            return list(map(stripped, part))
        return _without_aliases(part) if isinstance(part, dict) else part

    return {keyword: stripped(part) for keyword, part in schema.items() if keyword != ALIASES}


def content_problems(old: Schemas, new: Schemas, defaulted: Defaulted) -> Iterator[Problem]:
    """Yields the problems that an open run would have with events and form answers that have the new types."""
    for part, noun in (("events", "event"), ("forms", "form")):
        for name in sorted(old.get(part, {}).keys() & new.get(part, {}).keys()):
            for text in _content_texts(old[part][name], new[part][name], defaulted):
                yield Problem(f"{noun} {name}", text, _OF_CONTENT)


def ignored_event_fields(old: Schemas, new: Schemas) -> Iterator[str]:
    """Describes the new fields of events that an open run would ignore. A sender may not learn that (03/E-6311)."""
    for name in sorted(received_events(old) & received_events(new)):
        dropped = _of_kind(Kind.DROPPED, differences(new["events"][name], old["events"][name]))
        for path in dict.fromkeys(".".join(difference.path) for difference in dropped):
            yield f"ignores the new field {path} of the event {name}. Migrate its runs before a sender sets that field"


def _content_texts(old: Schema, new: Schema, defaulted: Defaulted) -> Iterator[str]:
    """Describes what a run with the `old` schema would refuse, misread or lose of a content with the `new` schema.

    A type that only gets wider is no problem. The server checks a content against the version of its run, so the sender
    of a new kind of value gets an error, and the run is unaffected.
    """
    # A sender does not know the version of a run, so it cannot use a former name for the run's sake.
    sent = _without_aliases(new)
    found = differences(sent, old)
    is_wider = all(difference.kind in _ADAPTED for difference in differences(old, sent))
    breaking: list[Difference] = []
    if not is_wider:
        breaking = [difference for difference in found if difference.kind not in (Kind.DROPPED, Kind.RENAMED)]
    for difference in differences(new, old):
        if difference.is_misread and difference not in breaking:
            breaking.append(difference)
    for difference in breaking:
        yield difference.sentence("", "the new code", "the run")
    yield from _lost(found, "", defaulted)


def unsent_problems(where: str, given: Collection[str], required: Collection[str]) -> Iterator[Problem]:
    """Yields the new parameters that a start omits, but must give although they have a default in Python.

    These parameters allow None, and have a default that the server does not know (03/E-1400).
    """
    for name in sorted(set(required) - set(given)):
        text = f"{name} allows None and the server does not know its default, so every start must give it a value"
        yield Problem(where, text, "Make None its default, or remove None from its type")


def restart_problems(
    version: Version, new: Mapping[str, Schemas], required: Mapping[str, set[str]]
) -> Iterator[Problem]:
    """Yields the problems of a version that starts itself or one of its ancestors.

    Such a start is not bound to a version. It always takes the latest version, which has the `new` schemas.
    """
    children = version.schemas.get("children", {})
    for name in sorted(children.keys() & new.keys()):
        starts = [node for node in version.nodes if node.run_child_wf.wf_spec_var.literal_value.str == name]
        if not starts:
            continue
        subject = f"it starts the latest version of {name}"
        reads_result = any(_marks(node).isdisjoint((DETACHED, RENEWING)) for node in starts)
        for text in call_problems(children[name], new[name], reads_result):
            yield Problem(subject, text, _OF_CONTENT)
        yield from unsent_problems(subject, children[name]["inputs"]["properties"], required[name])


def renews(version: Version) -> bool:
    """Returns whether the runs of a version may continue as new."""
    return any(RENEWING in _marks(node) for node in version.nodes)


def renewed_child_problems(
    version: Version, renewing: Collection[Version], new: Mapping[str, Schemas], defaulted: Defaulted
) -> Iterator[Problem]:
    """Yields what a version would misread in the results of children that continue as new (03/E-1409).

    A child that continues as new moves to the new code, so it returns a result with the new schema to its old parent.
    `renewing` has the versions in use that may continue as new.
    """
    for node in version.nodes:
        name = node.run_child_wf.wf_spec_name
        majors = {child.spec.id.major_version for child in renewing if child.workflow == name}
        # The major version -1 stands for the latest version.
        may_renew = majors and node.run_child_wf.major_version in (-1, *majors)
        expected = version.schemas.get("children", {}).get(name)
        if may_renew and expected and new.get(name) and DETACHED not in _marks(node):
            found = result_differences(new[name], expected)
            texts = [_of_result(difference) for difference in found if difference.kind is not Kind.DROPPED]
            for text in (*texts, *_lost(found, "result", defaulted)):
                yield Problem(f"its child {name} may continue as new", text, _OF_CONTENT)


def agent_problems(name: str, expected: Schemas, new: Schemas, is_translated: bool) -> Iterator[Problem]:
    """Yields the fields in the output of an agent that a run would replace with their defaults (11/E-6610).

    Every run of an agent executes the newest code. Its output `is_translated` unless 0.4.0 has started such a run.
    """
    advice = "Deploy once the runs of this agent from before the upgrade have ended"
    for difference in result_differences(new, expected):
        if difference.kind is Kind.RENAMED and not is_translated:
            yield Problem(f"agent {name}", _of_result(difference), advice)
        elif difference.kind is Kind.DEFAULTED and "external" not in expected:
            yield Problem(f"agent {name}", _of_result(difference), _OF_AGENT)


def deps_problems(name: str, written: Schema, new: Schema) -> Iterator[Problem]:
    """Yields the fields of an agent's dependencies that may have been renamed without an alias (11/E-6611)."""
    found = differences(written, new)
    for difference in _of_kind(Kind.DROPPED, found) if may_be_misread(found) else ():
        yield Problem(f"agent {name}", difference.sentence("", "the run", "the new code"), _OF_AGENT)


def schedule_problems(id: str, given: Collection[str], old: Schema, new: Schema) -> Iterator[Problem]:
    """Yields why the stored inputs of a schedule do not fit the `new` parameters of its workflow.

    `given` names the inputs that the schedule has, and `old` is the schema for which they were written.
    """
    properties = {name: old.get("properties", {}).get(name, {}) for name in given}
    written = old | {"type": "object", "properties": properties, "required": list(given)}
    for difference in differences(written, new):
        if difference.kind in (Kind.REFUSED, Kind.DROPPED):
            text = difference.sentence("", "the schedule", "the new code")
            yield Problem(f"schedule {id}", text, "Delete the schedule, and create it again after the deployment")
