"""Compares what the runs of a row have left behind with the oracle: effects, results, rows, searches and signatures."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from datetime import timedelta

from pydantic.alias_generators import to_camel

from littlehorse._text.keys import id_of_key
from littlehorse.client import RunRow
from tests.conformance.oracle import Effect, Facts
from tests.conformance.program import ledger
from tests.conformance.runs import Case
from tests.conformance.scenes import Scene
from tests.conformance.stage import Stage
from tests.conformance.ways.command_line import lh
from tests.conformance.ways.interface import Interface, Refused

_DEFAULTS = {"priority": "normal"}


def differences(subject: str, found: Facts, expected: Facts) -> Iterator[str]:
    """Names each field of a claim that is wrong."""
    for name in sorted(found.keys() | expected.keys()):
        if found.get(name) != expected.get(name):
            yield f"{subject} has {name} = {found.get(name)} instead of {expected.get(name)}"


def check_effects(stage: Stage, case: Case, expected: Sequence[Effect]) -> Iterator[str]:
    """Each effect has happened once, with the right values."""
    path = stage.folder / ledger.EFFECTS
    booked = [Effect(**json.loads(line)) for line in path.read_text().splitlines()] if path.exists() else []
    found = [effect for effect in booked if effect.facts.get("number") == ledger.describe(case.fields["number"])]
    stages, expected_stages = [effect.stage for effect in found], [effect.stage for effect in expected]
    if stages != expected_stages:
        yield f"the {case.name} run has the effects {stages} instead of {expected_stages}"
        return
    for effect, wanted in zip(found, expected, strict=True):
        yield from differences(f"the effect `{effect.stage}` of the {case.name} run", effect.facts, wanted.facts)


def _paths(stage: Stage, scene: Scene) -> dict[str, str]:
    """Returns the path that the latest release gives to each searchable field."""
    edit = stage.release.edit
    names = [name for name in scene.searchable if name != "priority" or edit.has_priority]
    return {name: f"claim.{edit.broker if name == 'broker' else to_camel(name)}" for name in names}


def check_rows(stage: Stage, scene: Scene, cases: Sequence[Case]) -> Iterator[str]:
    """The list has each run, with its key and its searchable values."""
    rows: Mapping[str, RunRow] = {row.id: row for row in stage.client.list_runs(scene.target.workflow).rows}
    for case in cases:
        row = rows.get(case.address.id)
        if row is None:
            yield f"the list lacks the {case.name} run"
            continue
        if case.address.key is not None:
            key = case.address.key if case.has_given_key else id_of_key(case.address.key)
            if row.key != key:
                yield f"the row of the {case.name} run has the key {row.key!r} instead of {key!r}"
        fields = {**_DEFAULTS, **case.final_fields}
        expected = {path: ledger.describe(fields[name]) for name, path in _paths(stage, scene).items()}
        shown = {path: ledger.describe(row.variables[path]) for path in expected if path in row.variables}
        yield from differences(f"the row of the {case.name} run", shown, expected)


def check_searches(stage: Stage, scene: Scene, cases: Sequence[Case], interface: Interface) -> Iterator[str]:
    """A search by each value of each run finds what a scan of the runs finds."""
    names = {case.address.id: case.name for case in cases}
    for name, path in _paths(stage, scene).items():
        values = {case.address.id: {**_DEFAULTS, **case.final_fields}[name] for case in cases}
        for value in dict.fromkeys(values.values()):
            expected = sorted(names[id] for id, own in values.items() if own == value)
            subject = f"a search for {path} = {ledger.describe(value)}"
            try:
                found = sorted(names.get(id, id) for id in interface.search(path, value))
            except Refused as refusal:
                yield f"{subject} is refused: {refusal}"
                continue
            if found != expected:
                yield f"{subject} finds the runs {found} instead of {expected}"


def check_signatures(stage: Stage, cases: Sequence[Case]) -> Iterator[str]:
    """The export of the period has the signature of each run, with the amount that its signer saw."""
    latest = stage.site.now() + timedelta(days=1)
    period = f"--earliest={latest - timedelta(days=3):%Y-%m-%d}", f"--latest={latest:%Y-%m-%d}"
    exported = json.loads(lh(stage.access, "signatures", "export", *period, "--output=json"))["signatures"]
    for case in cases:
        own = [signature for signature in exported if signature["run"].startswith(case.address.id)]
        amounts = [signature["values"].get("claim.amount") for signature in own]
        if amounts != [str(case.fields["amount"])]:
            yield f"the signatures of the {case.name} run cover {amounts} instead of {case.fields['amount']}"
