"""`lh runs diff --archive`: says in words which definitions and WfRuns changed between two moments of an archive."""

from __future__ import annotations

import json
from collections import Counter
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._cli.data_files.copy_errors import explaining_copy_errors
from littlehorse._cli.display.output import CommandResult, Sentences, struct_of
from littlehorse._cli.display.value_pairs import from_first_difference
from littlehorse._cli.errors import CliError
from littlehorse._runs.fallback.names import is_generated, node_title
from littlehorse._runs.story.python_values import readable
from littlehorse._text.run_ids import run_name
from littlehorse._values.readers.timestamps import from_milliseconds, time_text
from littlehorse._web.dashboard.json_view import value_text
from littlehorse.model import COMPLETED, ERROR, EXCEPTION, HALTED, STARTING, VariableValue

if TYPE_CHECKING:
    from littlehorse._server.backup.archive_diff import RunChange, RunState
    from littlehorse._server.backup.definition_diff import DefinitionChange

# WfRuns that are listed. The summary counts all.
RUNS_MAX = 30


class _Outcome(NamedTuple):
    """What has happened to some runs of a workflow."""

    tenant: str
    workflow: str
    fate: str


def compare_moments(archive: Path | str, first: Timestamp, last: Timestamp | None) -> CommandResult:
    """Restores both moments to temporary directories, and compares them. `last` None = the end of the archive."""
    # Imported here, because a machine with the command line only may lack the extension.
    from littlehorse._server.backup.archive_diff import RunChange, changes_between
    from littlehorse._server.backup.archive_moments import last_moment_ms

    definitions: list[DefinitionChange] = []
    summary: Counter[_Outcome] = Counter()
    runs: list[dict[str, Any]] = []
    with explaining_copy_errors():
        if last is None:
            last = from_milliseconds(max(last_moment_ms(archive), first.ToMilliseconds()))
        if first.ToMilliseconds() > last.ToMilliseconds():
            raise CliError(f"--from {time_text(first)} is later than --until {time_text(last)}.", exit_code=2)
        for change in changes_between(archive, first.ToMilliseconds(), last.ToMilliseconds()):
            if not isinstance(change, RunChange):
                definitions.append(change)
                continue
            state = change.after or change.before
            assert state is not None, "it exists at one of the moments"
            summary[_Outcome(change.tenant, state.wf_run.wf_spec_id.name, _fate(change))] += 1
            if len(runs) < RUNS_MAX:
                words = [_fate(change), *_changed_variables(change)]
                runs.append({"tenant": change.tenant, "id": run_name(state.wf_run.id), "changes": words})
    return _result(f"From {time_text(first)} to {time_text(last)}:", definitions, summary, runs)


def _result(
    title: str, definitions: list[DefinitionChange], summary: Counter[_Outcome], runs: list[dict[str, Any]]
) -> CommandResult:
    counts = summary.most_common()
    content: dict[str, Any] = {
        "definitions": [asdict(it) | {"details": list(it.details)} for it in definitions],
        "changes": [
            {"tenant": tenant, "workflow": name, "change": fate, "runs": count}
            for (tenant, name, fate), count in counts
        ],
        "runs": runs,
    }
    paragraphs = [
        [title, *([_sentence(it) for it in definitions] or ["No definition has changed."])],
        [f"{name}{_of(tenant)}: {count:,} {fate}" for (tenant, name, fate), count in counts] or ["No run has changed."],
        [f"Run {run['id']}{_of(run['tenant'])} {'; '.join(run['changes'])}" for run in runs],
    ]
    unlisted = summary.total() - len(runs)
    note = f"{unlisted:,} more runs have changed" if unlisted else ""
    return CommandResult(struct_of(content), [Sentences(lines) for lines in paragraphs if lines], note)


def _sentence(change: DefinitionChange) -> str:
    details = f" ({'; '.join(change.details)})" if change.details else ""
    return f"The {change.kind} {change.name}{_of(change.tenant)} was {change.change}{details}."


def _of(tenant: str) -> str:
    return "" if tenant in ("", "default") else f" of tenant {tenant}"


def _fate(change: RunChange) -> str:
    """Returns what has happened to a run, in the same words for all runs with the same fate."""
    before, after = change.before, change.after
    if after is None:
        return "deleted"
    status, place = after.wf_run.status, _place(after)
    if before is not None and (before.wf_run.status, _place(before)) == (status, place):
        return "changed"
    if status == STARTING:
        return "began to wait for a limit"
    ends = {COMPLETED: "completed", HALTED: "stopped", ERROR: f"failed at {place}", EXCEPTION: f"failed at {place}"}
    end = ends.get(status, f"went on to {place}")
    return f"started and {end}" if before is None else end


def _changed_variables(change: RunChange) -> list[str]:
    if change.before is None or change.after is None:
        return []
    words = []
    for name, variable in sorted(change.after.variables.items()):
        old = readable(change.before.variables[name].value if name in change.before.variables else VariableValue())
        new = readable(variable.value)
        if not is_generated(name) and _content(old) != _content(new):
            texts = from_first_difference(value_text(old), value_text(new))
            words.append(f"{name}: {' → '.join(texts)}")
    return words


def _content(value: VariableValue) -> object:
    """Returns what a value means, whatever its type notes, the spelling of its JSON, and the order of its keys are."""
    if value.WhichOneof("value") in ("json_obj", "json_arr", "array", "map", "struct"):
        return json.dumps(json.loads(value.json_obj or value.json_arr or value_text(value)), sort_keys=True)
    return [content for _, content in value.ListFields()], value.WhichOneof("value")


def _place(state: RunState) -> str:
    return ", ".join(sorted({node_title(node.node_name) for node in state.nodes})) or "its end"
