"""`lh repairs`: rescues, resumes, stops or deletes all WfRuns that match a filter, after a trial with one of them.

The server executes a repair as a background job. These commands create it, change its state, and poll it:

    "tries" ──► "tried" ──► "works" ──► "done"

A repair "tries" one run. After a good result it has "tried", and waits until the operator orders another trial, or lets
it work on the remaining runs. The operator can make it "paused", and the server makes it "stopped" if its action does
not help. `_server/jobs/repair_job.py` has the exact rules.

Each run gets one of the `RESULTS`: the action was "good", the run is in the "same" trouble again, something "other" has
happened, or the action was "refused". A *pending* run will migrate later. The server counts it as good, so the output
subtracts it from that count.
"""

from __future__ import annotations

import argparse
import time
from dataclasses import replace

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.commands.many_runs import task_filter
from littlehorse._cli.commands.many_runs.causes import (
    other_rescues,
    present_causes,
    replay_of_trial,
    versions_of_reruns,
)
from littlehorse._cli.commands.runs.correction import parse_bulk_correction
from littlehorse._cli.commands.runs.filters import add_variable_filter, search_request
from littlehorse._cli.display.output import Block, CommandResult, FieldList, Table
from littlehorse._cli.errors import CliError
from littlehorse._cli.lookup import get_wf_spec
from littlehorse._cli.parser import Assignments, add_override, whole_number
from littlehorse._connection.admin.admin_pb2 import (
    ChangeRepairRequest,
    CreateRepairRequest,
    GetRepairRequest,
    ListRepairsRequest,
    ListRepairsResponse,
    Repair,
)
from littlehorse._connection.admin.repair_outcome import count_left_behind, is_incomplete
from littlehorse._connection.reads import if_permitted
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations import repairs
from littlehorse._operations.migrate.stored_plans import put_plans_of_failed_runs
from littlehorse._runs.display.statuses import run_status, status_word, status_words
from littlehorse._runs.fallback.names import node_title
from littlehorse._runs.versions import counted
from littlehorse._values.readers.durations import second_text
from littlehorse._values.readers.timestamps import earliest, from_milliseconds, latest
from littlehorse.model import ERROR, EXCEPTION, STARTING, SearchWfRunRequest, SearchWfSpecRequest

# Maximum time that a command waits for the trial. A task may take longer.
TRIAL_SECONDS = 30.0
POLL_SECONDS = 0.3
NOTHING = "No run matched."
ENDED = ("COMPLETED", "HALTED", "ERROR", "EXCEPTION")
CANCELLABLE = ("STARTING", "RUNNING", "HALTED", "ERROR")
# The state that each command sets.
_STATES = {"try": "tries", "continue": "works", "pause": "paused", "end": "done"}
STATES = {
    "tries": "TRYING ONE",
    "tried": "WAITING FOR YOU",
    "works": "WORKING",
    "paused": "PAUSED",
    "stopped": "STOPPED",
    "done": "DONE",
}
RESULTS = {"good": "continues", "same": "same error again", "other": "other error", "refused": "refused"}
PENDING = "moves later"
RESULTS_OF = {
    "resume": {"good": "resumed", "same": "still stopped", "other": "resumed, then failed"},
    "stop": {"good": "stopped", "same": "still running", "other": "had ended"},
    "cancel": {"good": "cancelled"},
    "delete": {"good": "deleted"},
    "migrate": {"good": "migrated", "same": "migrated, but failed again", "other": "has failed"},
    "rerun": {"good": "rerun", "same": "failed again"},
}


def add_id_argument(parser: argparse.ArgumentParser) -> None:
    """Declares the argument of the commands about one repair."""
    parser.add_argument("id", metavar="REPAIR", help="id of the repair, as `lh repairs list` shows it")


def add_order_arguments(parser: argparse.ArgumentParser, name: str) -> None:
    """Declares the arguments of a command that changes the state of a repair."""
    add_id_argument(parser)
    if name in ("try", "continue"):
        _add_rate(parser)
    if name == "continue":
        parser.add_argument("--wait", action="store_true", help="wait for the end, and show all results")
    if name == "try":
        parser.add_argument("--migrate", action="store_true", help="rescue with the latest version from now on")
    parser.set_defaults(state=_STATES[name], rate=None, wait=False, migrate=False)


def add_action_arguments(parser: argparse.ArgumentParser, does: str) -> None:
    """Declares the filters and the options of a command that creates a repair."""
    parser.add_argument("wf_spec", metavar="WORKFLOW", help="name of the workflow")
    if does in ("rescue", "cancel", "delete", "rerun"):
        parser.add_argument("--failure", metavar="NAME", help="only runs with this failure, e.g. TASK_FAILURE")
        parser.add_argument(
            "--cause", metavar="CAUSE", help="only runs with this cause: its id, such as c-1a2b3c4d, or a pasted error"
        )
    if does in ("cancel", "delete", "rerun"):
        statuses = CANCELLABLE if does == "cancel" else ENDED
        parser.add_argument(
            "--status", choices=statuses, type=run_status, required=True, metavar="STATUS", help=status_words(statuses)
        )
    add_run_filters(parser)
    task_filter.add_arguments(parser)
    parser.add_argument("--dry-run", action="store_true", help="list the runs instead of trying one, then wait")
    if does in ("rescue", "delete", "rerun"):
        parser.add_argument(
            "--ended-since",
            type=earliest,
            metavar="TIME",
            help="only runs that failed or ended since this time, whenever they started",
        )
    if does == "rescue":
        parser.add_argument("--skip-origin", action="store_true", help="skip the step where the failure began")
        parser.add_argument("--migrate", action="store_true", help="continue with the latest version of the workflow")
        parser.add_argument(
            "--force",
            action="store_true",
            help="even if runs have executed steps since their failure, or have raised an exception for it",
        )
    if does == "rerun":
        parser.add_argument(
            "--from", dest="step", metavar="STEP", help="step at which the reruns begin (default: that of --task)"
        )
        parser.add_argument(
            "--set",
            action=Assignments,
            metavar="NAME=VALUE",
            help="a new value to use from that step on; repeatable (`--var` selects the runs)",
        )
        parser.add_argument(
            "--force", action="store_true", help="even if that repeats completed work, or changes signed values"
        )
        parser.add_argument("--migrate", action="store_true", help="execute the latest version of the workflow")
    if does in ("rescue", "rerun"):
        add_override(parser, "even if that changes what people have signed")
    parser.set_defaults(override_signatures=False)
    unused = dict.fromkeys(("failure", "cause", "status", "step", "set"))
    parser.set_defaults(does=does, skip_origin=False, force=False, migrate=False, **unused)


def add_run_filters(parser: argparse.ArgumentParser) -> None:
    """Declares the filters that apply to all actions, and the rate."""
    parser.add_argument("--node", metavar="STEP", help="only runs that are at this step, e.g. charge-card")
    add_variable_filter(parser)
    parser.add_argument(
        "--earliest", type=earliest, metavar="TIME", help="earliest start: a date, a time, or an age (2h)"
    )
    parser.add_argument(
        "--latest", type=latest, metavar="TIME", help="latest start: a date (the whole day counts), a time, or an age"
    )
    parser.add_argument("--parent", metavar="RUN", help="only children of this run")
    parser.set_defaults(major=None, revision=None, full_tree=False)
    _add_rate(parser)


def _add_rate(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rate", type=whole_number, metavar="N", help="runs per second, 1 to 100 (default: 5)")


def create(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Creates a repair, and waits for the result of the trial."""
    request = CreateRepairRequest(
        wf_spec=arguments.wf_spec,
        does=arguments.does,
        node=arguments.node,
        failure=arguments.failure,
        ended_since_ms=since.ToMilliseconds() if (since := getattr(arguments, "ended_since", None)) else 0,
        cause=arguments.cause,
        search=search_request(connection, arguments),
        skips=arguments.skip_origin,
        rate=arguments.rate,
        step=arguments.step,
        force=arguments.force,
        overrides_signatures=arguments.override_signatures,
        migrates=arguments.migrate,
        task=task_filter.of(connection, arguments),
    )
    if request.does == "rerun" and not (request.step or request.HasField("task")):
        raise CliError("A rerun needs --from STEP, or --task NAME.", exit_code=2)
    # Even the trial of a rerun repeats later tasks, and these runs have not failed.
    request.previews = arguments.dry_run or (request.does == "rerun" and request.HasField("task"))
    if arguments.set:
        wf_spec = get_wf_spec(connection, arguments.wf_spec, None, None)
        for text in arguments.set:
            name, value = parse_bulk_correction(connection, wf_spec, text)
            request.variables[name].CopyFrom(value)
    frees_places = request.does == "cancel" and arguments.status in ("RUNNING", "HALTED")
    starts_others = frees_places and _has_waiting_runs(connection, request.wf_spec)
    status = arguments.status or "RUNNING"
    warnings = put_plans_of_failed_runs(connection.call, request.wf_spec, status) if request.migrates else []
    if request.does == "rescue":
        warnings += other_rescues(connection, request)
    if request.does == "rerun" and not request.migrates:
        warnings += versions_of_reruns(connection, request)
    result = create_and_try(connection, request)
    if starts_others:
        warnings.append(
            f"Runs of {request.wf_spec} are waiting for a limit, and will start in place of the cancelled ones. If "
            f"they should end too, cancel them first: lh repairs cancel {request.wf_spec} --status starting, with the "
            "same filters"
        )
    return replace(result, note="\n".join([*warnings, result.note]).rstrip())


def _has_waiting_runs(connection: Connection, wf_spec: str) -> bool:
    search = SearchWfRunRequest(wf_spec_name=wf_spec, status=STARTING, limit=1)
    return if_permitted(lambda: bool(connection.call(RPC.SearchWfRun, search).results), otherwise=False)


def create_and_try(connection: Connection, request: CreateRepairRequest) -> CommandResult:
    """Creates a repair, and waits for the result of the trial."""
    result = _after_trial(connection, repairs.create(connection.call_admin, request))
    if result.note != NOTHING:
        return result
    if not _is_known(connection, request.wf_spec):
        return replace(result, note=f"{NOTHING} There is no workflow {request.wf_spec}.")
    return replace(result, note="\n".join([NOTHING, *present_causes(connection, request)]))


def _is_known(connection: Connection, wf_spec: str) -> bool:
    """Returns whether a WfSpec of this name may exist: True, too, if the caller may not search for it.

    Runs remain after their WfSpec is deleted, so a correct name may match none.
    """
    search = SearchWfSpecRequest(name=wf_spec, limit=1)
    return if_permitted(lambda: bool(connection.call(RPC.SearchWfSpec, search).results), otherwise=True)


def change_repair(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Sets the state of a repair."""
    request = ChangeRepairRequest(
        id=arguments.id, state=arguments.state, rate=arguments.rate, migrates=arguments.migrate
    )
    reply = repairs.change(connection.call, request)
    if arguments.wait:
        while reply.state == "works":
            time.sleep(POLL_SECONDS)
            reply = connection.call_admin(RPC.GetRepair, GetRepairRequest(id=reply.id))
        result = show(connection, arguments)
        return replace(result, exit_code=1) if reply.state == "stopped" else result
    return _after_trial(connection, reply) if arguments.state == "tries" else _result(reply)


def show(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls GetRepair."""
    return _result(connection.call_admin(RPC.GetRepair, GetRepairRequest(id=arguments.id, all_results=True)))


def list_all(connection: Connection, _arguments: argparse.Namespace) -> CommandResult:
    """Calls ListRepairs."""
    reply: ListRepairsResponse = connection.call_admin(RPC.ListRepairs, ListRepairsRequest(brief=True))
    table = Table(["REPAIR", "STATE", "ACTION", "WF SPEC", "CREATED", "SUCCEEDED", "OTHERS"])
    for repair in reply.repairs:
        good, failed = repair.good - repair.pending, repair.same + repair.other + repair.refused + repair.pending
        state = _state(repair)
        table.rows.append([repair.id, state, repair.does, repair.wf_spec, _time(repair), str(good), str(failed)])
    return CommandResult(reply, [table])


def _after_trial(connection: Connection, repair: Repair) -> CommandResult:
    deadline = time.monotonic() + TRIAL_SECONDS
    while repair.state == "tries" and time.monotonic() < deadline:
        time.sleep(POLL_SECONDS)
        repair = connection.call_admin(RPC.GetRepair, GetRepairRequest(id=repair.id))
    result = _result(repair)
    return replace(result, note="\n".join([*replay_of_trial(connection, repair), result.note]))


def _state(repair: Repair) -> str:
    state = "INCOMPLETE" if is_incomplete(repair) else STATES[repair.state]
    return state.lower()


def _omissions(repair: Repair) -> str:
    if repair.does != "rerun" or repair.runs:
        return ""
    if repair.force or repair.search.status in (ERROR, EXCEPTION):
        return "reruns of the selected runs"
    return "reruns of the selected runs, and runs that have been rerun already (--force repeats them)"


def _result(repair: Repair) -> CommandResult:
    words = RESULTS | RESULTS_OF.get(repair.does, {})
    if repair.does == "rescue":
        words["good"] = "rescued"
    filters = [f"{name} {text}" for name, text in (("failure", repair.failure), ("cause", repair.cause)) if text]
    counts = {result: getattr(repair, result) for result in RESULTS} | {"good": repair.good - repair.pending}
    facts = [
        ("Repair", repair.id),
        ("State", _state(repair)),
        ("Action", _action(repair)),
        ("WfSpec", repair.wf_spec),
        ("Node", node_title(repair.node)),
        ("Only", ", ".join(filters)),
        ("With task", task_filter.describe(repair.task)),
        ("From", repair.step),
        ("Leaves out", _omissions(repair)),
        ("Sets", ", ".join(repair.variables)),
        *_preview(repair),
        ("Created", _time(repair)),
        ("Rate", f"{repair.rate} runs per second"),
        *((words[result].capitalize(), str(count or "")) for result, count in counts.items()),
        (PENDING.capitalize(), str(repair.pending or "")),
        ("Still open", str(len(repair.watched) or "")),
    ]
    blocks: list[Block] = [FieldList(facts)]
    if repair.results:
        rows = [
            [run.run, PENDING if run.is_pending else words[run.result], status_word(run.text)] for run in repair.results
        ]
        is_moving = repair.does == "migrate" or repair.migrates
        blocks.append(Table(["WF RUN", "RESULT", "NOW"], rows, complete=["NOW"] if is_moving else []))
    notes = [_next_step_hint(repair)]
    if len(repair.results) < sum(counts.values()) + repair.pending:
        notes.insert(0, f"These are the latest {len(repair.results)} results. To see all: lh repairs show {repair.id}")
    has_failed = repair.does == "migrate" and count_left_behind(repair) > repair.pending
    has_failed |= repair.migrates and repair.refused > 0
    return CommandResult(repair, blocks, "\n".join(filter(None, notes)), exit_code=int(has_failed))


def _action(repair: Repair) -> str:
    choices = {
        "skips the failed step": repair.skips,
        "forced": repair.force,
        "with the latest version": repair.migrates,
    }
    return ", ".join([repair.does, *(text for text, is_chosen in choices.items() if is_chosen)])


def _preview(repair: Repair) -> list[tuple[str, str]]:
    """Returns the facts that the preview of a repair has found."""
    preview = repair.preview
    if not preview.runs:
        return []
    selected = counted(preview.runs, "run") + ("" if preview.is_complete else " so far")
    others = ", ..." if preview.runs > len(preview.first_runs) else ""
    facts = [("Selected", f"{selected}: {', '.join(preview.first_runs)}{others}")]
    if repair.does == "rerun":
        repeats = (f"{title} in {counted(runs, 'run')}" for title, runs in sorted(preview.repeats.items()))
        facts.append(("Would run again", ", ".join(repeats) or "no later step"))
    return facts


def _next_step_hint(repair: Repair) -> str:
    """Returns the suggested next command, or an empty text."""
    id, state = repair.id, repair.state
    if repair.is_ended_early:
        return "The repair was ended before it had examined all runs."
    if state == "done" and repair.does == "migrate" and count_left_behind(repair):
        return (
            "Some runs were not moved. Repeating the same `lh runs migrate` finds those that are still on the old "
            "version."
        )
    if state == "done":
        return "" if repair.results else NOTHING
    if state == "tried" and not repair.results:
        keys = "Steps after the chosen one get new idempotency keys. " if repair.preview.repeats else ""
        return f"{keys}Nothing has been changed yet. Next: lh repairs try {id}"
    if state in ("tried", "paused"):
        return f"Next: lh repairs continue {id}"
    if state == "stopped":
        return _advice_after_stop(repair)
    return f"The repair continues in the background. To see its progress: lh repairs show {id}"


def _advice_after_stop(repair: Repair) -> str:
    """Returns how to continue a stopped repair, after the reason if its last run was refused."""
    last = repair.results[-1] if repair.results else None
    if last is not None and all(run.result == "refused" for run in repair.results):
        return f"{last.run} was refused. {last.text}\nTo try a further run: lh repairs try {repair.id}"
    return f"Fix the cause, then: lh repairs try {repair.id}"


def _time(repair: Repair) -> str:
    return second_text(from_milliseconds(repair.created_ms))
