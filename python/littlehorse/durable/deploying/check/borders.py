"""Compares the schemas of a version with those of a new program: tasks, children, events, forms and schedules."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any

from littlehorse.definitions.compatibility import call_problems
from littlehorse.definitions.spec_extensions import DETACHED, RENEWING, SENDING
from littlehorse.durable.deploying.check.defaults import Path
from littlehorse.durable.deploying.check.findings import OF_LOST_FIELD, Problem
from littlehorse.model import PutWfSpecRequest, WfSpec
from littlehorse.runs.versions import Version
from littlehorse.values.converter.json_schema import ALIASES, OWN_DEFAULTS, Schema
from littlehorse.values.schemas.comparison import Difference, Kind, differences
from littlehorse.worker.calling.expected_schemas import is_optional_parameter, result_differences

Schemas = Mapping[str, Any]

_OF_TASK = (
    "Keep the old form, give a renamed field its old name as an alias, or give the changed task a new name and keep "
    "the old function"
)
_OF_CONTENT = "Keep the old form, or use a new name for the changed one"


def defaulted_fields(expected: Mapping[str, Schemas], new: Mapping[str, Schemas]) -> dict[str, str]:
    """Returns the new fields that a version does not pass to some functions, each with the name of one of these."""
    pairs = ((name, differences(it["inputs"], new[name]["inputs"])) for name, it in expected.items() if name in new)
    return {it.path[-1]: name for name, found in pairs for it in found if it.kind is Kind.DEFAULTED and it.path[1:]}


def defaulted_in(found: list[Difference], reader: str) -> dict[str, str]:
    """Returns the same for a value that a version returns or sends."""
    return {each.path[-1]: reader for each in found if each.kind is Kind.DEFAULTED}


def sent_events(spec: WfSpec | PutWfSpecRequest) -> set[str]:
    """Returns the names of the events that a version sends to other runs."""
    nodes = (node for thread in spec.thread_specs.values() for node in thread.nodes.values())
    sending = (it for it in nodes if any(each.specific_failure == SENDING for each in it.failure_handlers))
    return {node.throw_event.event_def_id.name for node in sending}


def sent_differences(old: Schema, new: Schema) -> list[Difference]:
    """Compares an event as its receiver has read it so far, which stands for what is sent, with how it will read it."""
    return differences(_without_aliases(old), new)


def sent_problems(name: str, receiver: str, found: list[Difference]) -> Iterator[Problem]:
    """Yields what a new receiver would refuse or lose of an event that a version sends."""
    for each in found:
        if each.kind not in (Kind.DEFAULTED, Kind.RENAMED):
            yield Problem(f"event {name}", each.sentence("", "the run", f"the new {receiver}"), _OF_CONTENT)


def stored_event_problems(name: str, old: Schema, new: Schema) -> Iterator[Problem]:
    """Yields what a new receiver would refuse or misread of an event that was accepted for the old one."""
    found = sent_differences(old, new)
    gains = {each.path[:-1] for each in found if each.kind is Kind.DEFAULTED}
    advice = (
        "Keep the old form, give a renamed field its old name as an alias, or delete the events that "
        f"`lh correlated-events search {name} --reached no` lists"
    )
    for each in found:
        if each.kind is Kind.REFUSED or (each.kind is Kind.DROPPED and each.path[:-1] in gains):
            yield Problem(f"event {name}", each.sentence("", "the stored event", "the new code"), advice)


def newly_validated(old: Schema, new: Schema) -> list[str]:
    """Returns the models that have got their first validator. What it refuses is in no schema."""
    plain = {name for name, each in old.get("$defs", {}).items() if not each.get(OWN_DEFAULTS)}
    return [each["title"] for name, each in new.get("$defs", {}).items() if each.get(OWN_DEFAULTS) and name in plain]


def _lost(found: list[Difference], whole: str, defaulted: Mapping[str, str]) -> Iterator[str]:
    """Yields the new fields that a run would drop from a value which it may pass on to another function."""
    for each in found:
        if each.kind is Kind.DROPPED and (receiver := defaulted.get(each.path[-1])):
            yield f"{each.sentence(whole, 'the new code', 'the run')}, so {receiver} would get its default instead"


def task_problems(
    name: str,
    expected: Schemas,
    new: Schemas,
    defaulted: Mapping[str, str],
    keeps_default: Callable[[Path, list[Path]], bool] = lambda *_: False,
    renames_result: bool = True,
    is_harmless: Callable[[Difference], bool] = lambda _: False,
) -> Iterator[Problem]:
    """Yields what goes wrong if a function with `new` schemas serves a caller that has `expected` ones.

    A worker `renames_result` fields only for a version that has schemas. `keeps_default` returns whether a field of
    the result has its default, given the fields of the inputs that have theirs. `is_harmless` excuses a parameter that
    is dropped, or a new choice in the result.
    """
    inputs, result = differences(expected["inputs"], new["inputs"]), result_differences(new, expected)
    unfit = (each for each in inputs if each.kind not in (Kind.DEFAULTED, Kind.RENAMED))
    misread = (it for it in result if it.kind is not Kind.DROPPED and not (renames_result and it.kind is Kind.RENAMED))
    unfit = (each for each in unfit if not (is_optional_parameter(each, expected["inputs"]) and is_harmless(each)))
    misread = (each for each in misread if each.new_choice is None or not is_harmless(each))
    texts = [each.sentence("", "the run", "the new code") for each in unfit]
    texts += (each.sentence("result", "the new code", "the run") for each in misread)
    yield from (Problem(f"task {name}", text, _OF_TASK) for text in texts)
    unsent = [each.path for each in inputs if each.kind is Kind.DEFAULTED]
    passed_on = (each for each in result if each.kind is Kind.DROPPED and each.path[-1] in defaulted)
    texts = [*_lost([each for each in passed_on if not keeps_default(each.path, unsent)], "result", defaulted)]
    yield from (Problem(f"task {name}", text, OF_LOST_FIELD) for text in texts)


def passed_on_problems(
    name: str, expected: Schemas, stored: Schemas, defaulted: Mapping[str, str]
) -> Iterator[Problem]:
    """Yields the new fields in the result of a task that another program has deployed, if a run would lose them."""
    texts = _lost(result_differences(stored, expected), "result", defaulted)
    return (Problem(f"task {name}", text, OF_LOST_FIELD) for text in texts)


def _without_aliases(schema: Any) -> Any:
    if isinstance(schema, dict):
        return {keyword: _without_aliases(each) for keyword, each in schema.items() if keyword != ALIASES}
    return list(map(_without_aliases, schema)) if isinstance(schema, list) else schema


def content_problems(old: Schemas, new: Schemas, defaulted: Mapping[str, str]) -> Iterator[Problem]:
    """Yields the events and forms for which senders with the new types would not reach a run, or mislead it.

    A type may get wider, because the server refuses a value that is new to its sender. Aliases do not help, since no
    sender knows the version of a run.
    """
    for part, noun in (("events", "event"), ("forms", "form")):
        for name in sorted(old.get(part, {}).keys() & new.get(part, {}).keys()):
            ours, theirs = old[part][name], _without_aliases(new[part][name])
            found = differences(theirs, ours)
            is_wider = all(each.kind in (Kind.DEFAULTED, Kind.RENAMED) for each in differences(ours, theirs))
            harmful = [it for it in found if not is_wider and it.kind not in (Kind.DROPPED, Kind.RENAMED)]
            harmful += (it for it in differences(new[part][name], ours) if it.is_misread and it not in harmful)
            texts = [*(it.sentence("", "the new code", "the run") for it in harmful), *_lost(found, "", defaulted)]
            yield from (Problem(f"{noun} {name}", text, _OF_CONTENT) for text in texts)


def received_events(schemas: Schemas) -> set[str]:
    """Returns the names of the events that a version receives."""
    return set(schemas.get("events", ()))


def unsent_problems(where: str, given: Collection[str], required: Collection[str]) -> Iterator[Problem]:
    """Yields the new parameters that have a default, and that a start must give nevertheless (03/E-1400)."""
    for name in sorted(set(required) - set(given)):
        text = f"{name} allows None and the server does not know its default, so every start must give it a value"
        yield Problem(where, text, "Make None its default, or remove None from its type")


def restart_problems(
    version: Version, new: Mapping[str, Schemas], required: Mapping[str, set[str]]
) -> Iterator[Problem]:
    """Yields the problems with workflows of which a version starts the latest one: itself, or one of its ancestors."""
    reads_result: dict[str, bool] = {}
    for node in version.nodes:
        if (name := node.run_child_wf.wf_spec_var.literal_value.str) in new:
            marks = {each.specific_failure for each in node.failure_handlers}
            reads_result[name] = reads_result.get(name, False) or marks.isdisjoint((DETACHED, RENEWING))
    for name in sorted(reads_result.keys() & version.schemas.get("children", {}).keys()):
        for text in call_problems(version.schemas["children"][name], new[name], reads_result[name]):
            yield Problem(f"it starts the latest version of {name}", text, _OF_CONTENT)
        given = version.schemas["children"][name]["inputs"]["properties"]
        yield from unsent_problems(f"it starts the latest version of {name}", given, required[name])


def renews(version: Version) -> bool:
    """Returns whether the runs of a version may continue as new."""
    return any(each.specific_failure == RENEWING for node in version.nodes for each in node.failure_handlers)


def renewed_child_problems(
    version: Version, renewing: Collection[Version], new: Mapping[str, Schemas], defaulted: Mapping[str, str]
) -> Iterator[Problem]:
    """Yields what a version would misread of its children, if these continue as new with the new code (03/E-1409)."""
    for node in version.nodes:
        child, marks = node.run_child_wf, {each.specific_failure for each in node.failure_handlers}
        name, major = child.wf_spec_name, child.major_version
        may_renew = any(it.workflow == name and major in (-1, it.spec.id.major_version) for it in renewing)
        expected = version.schemas.get("children", {}).get(name)
        if may_renew and expected and new.get(name) and DETACHED not in marks:
            found = result_differences(new[name], expected)
            texts = [it.sentence("result", "the new code", "the run") for it in found if it.kind is not Kind.DROPPED]
            for text in (*texts, *_lost(found, "result", defaulted)):
                yield Problem(f"its child {name} may continue as new", text, _OF_CONTENT)


def schedule_problems(id: str, given: Collection[str], old: Schema | None, new: Schema) -> Iterator[Problem]:
    """Yields why the inputs that a schedule has got for the `old` parameters do not fit the `new` ones."""
    properties = {name: (old or {}).get("properties", {}).get(name, {}) for name in given}
    written = (old or {}) | {"type": "object", "properties": properties, "required": list(given)}
    for each in differences(written, new):
        if each.kind in (Kind.REFUSED, Kind.DROPPED):
            text = each.sentence("", "the schedule", "the new code")
            yield Problem(f"schedule {id}", text, "Delete the schedule, and create it again after the deployment")
