"""Stops, resumes, cancels and rescues runs, and deletes runs, schedules, correlated events and definitions."""

from __future__ import annotations

import argparse
import sys

from google.protobuf.empty_pb2 import Empty

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.commands import schedule
from littlehorse._cli.display.output import CommandResult, struct_of
from littlehorse._cli.display.run_status import run_status
from littlehorse._cli.display.wait_reasons import current_reasons, obstacle
from littlehorse._cli.errors import CliError
from littlehorse._cli.get_kinds import correlated_event_id
from littlehorse._cli.input.questions import agrees, can_ask
from littlehorse._cli.input.values import parse_result, parse_wf_run_id
from littlehorse._cli.lookup import find
from littlehorse._cli.parser import add_override, whole_number
from littlehorse._connection.admin.admin_pb2 import CancelWfRunRequest, RescuePlan
from littlehorse._connection.reads import if_permitted
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations import cancel as cancelling
from littlehorse._operations import schedules
from littlehorse._operations import stop as stopping
from littlehorse._operations.delete import delete_correlated_events, delete_run, delete_with_signatures
from littlehorse._operations.rescue import execution, planning
from littlehorse._operations.rescue.signed_skip import signature_refusal
from littlehorse._operations.rescue.skipped_steps import skipped_steps
from littlehorse._runs.declared.schemas import fetch_result_schema
from littlehorse._runs.display.terminal import one_line
from littlehorse._runs.replays import lines_of, refusal_of
from littlehorse._runs.story import describe_run, fetch_current_steps
from littlehorse._runs.story.outcome import cancellation_of
from littlehorse._runs.story.run_data import find_run
from littlehorse._runs.story.wait_reasons import tasks_with_workers
from littlehorse._text.run_ids import run_name
from littlehorse.client.errors import InvalidRequest
from littlehorse.client.repairs import result_writer
from littlehorse.model import (
    COMPLETED,
    ERROR,
    EXCEPTION,
    HALTED,
    HALTING,
    SearchWfRunRequest,
    TypeDefinition,
    VariableValue,
    WfRun,
    WfRunId,
    WfRunIdList,
)

# Maximum number of child runs that `lh runs cancel` examines for tasks that workers still have. Each takes some calls.
EXAMINED_CHILDREN_MAX = 50
_DISMISSED = "Its failed handlers of events were dismissed"


def add_thread_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments that identify a thread of a WfRun."""
    parser.add_argument("wf_run", metavar="RUN", help="id of the run (PARENT_CHILD for a child run)")
    parser.add_argument("--thread", type=whole_number, default=0, metavar="N", help="number of the thread (default: 0)")


def add_cancel_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh runs cancel`."""
    parser.add_argument("wf_run", metavar="RUN", help="id of the run (PARENT_CHILD for a child run)")
    parser.add_argument(
        "--reason", default="", metavar="TEXT", help="the reason, which is kept in the history of the run"
    )
    _add_force(parser)


def _add_force(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--force", action="store_true", help="do not run the `finally` blocks of a Python workflow")


def add_rescue_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh runs rescue`."""
    add_thread_arguments(parser)
    instead = parser.add_mutually_exclusive_group()
    instead.add_argument(
        "--skip-origin",
        action="store_true",
        help="skip the step where the failure began instead of retrying it; a child run that has the step continues",
    )
    instead.add_argument(
        "--skip-own",
        action="store_true",
        help="skip the failed step of this thread; a child run for which it waits stays failed",
    )
    instead.add_argument(
        "--result", metavar="VALUE", help="continue with this result of the failed task instead of retrying it"
    )
    instead.add_argument(
        "--dismiss", action="store_true", help="give up the failed handlers of events; never skips a step of the run"
    )
    parser.add_argument(
        "--force",
        action="store_true",
        help="even if the run has executed steps since its failure, or has raised an exception of its own for it; "
        "includes --override-signatures",
    )
    add_override(parser, "skip, supply a result or change shown values after a signed form")
    parser.add_argument(
        "--migrate", action="store_true", help="continue with the latest version: its code, timeouts and retries"
    )
    parser.add_argument(
        "--dry-run", action="store_true", help="only show which steps a skip leaves out, or what --migrate would do"
    )


def add_delete_wf_run_arguments(runs: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh runs delete`."""
    runs.add_argument("wf_run", nargs="+", metavar="RUN", help="id of a run; several may be given")
    _add_force(runs)
    add_override(runs, "also delete its signatures, which otherwise stay for its retention")


def add_delete_schedule_arguments(of_schedule: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh schedules delete`."""
    of_schedule.add_argument("id", metavar="SCHEDULE", help="id of the schedule")


def add_delete_correlated_event_arguments(events: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh correlated-events delete`."""
    events.add_argument("id", nargs="+", metavar="KEY/EVENT", help="the id; separate its parts with / or spaces")


def stop(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Stops a thread. A thread that has ended already stays as it is (03/E-701)."""
    wf_run_id = parse_wf_run_id(arguments.wf_run)
    stopping.stop(connection.call, wf_run_id, arguments.thread)
    reply: WfRun = connection.call(RPC.GetWfRun, wf_run_id)
    # A thread with a task in progress is HALTING until that task has ended.
    reason = current_reasons(connection, reply) if arguments.output != "json" else ""
    if _status(reply, arguments.thread) in (HALTED, HALTING):
        note = f"Next: lh runs resume {arguments.wf_run}{_thread_text(arguments)}"
        children = SearchWfRunRequest(parent_wf_run_id=wf_run_id, limit=1)
        if if_permitted(lambda: bool(connection.call(RPC.SearchWfRun, children).results), otherwise=False):
            note = f"Its child runs are not stopped; `lh runs search --parent {arguments.wf_run}` lists them\n{note}"
    else:
        note = f"It had already ended. Next: lh runs describe {arguments.wf_run}"
    return CommandResult(reply, run_status(connection, reply, arguments.output, reason), note)


def resume(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Resumes a thread and shows the run as it is now, because the response is empty even if nothing was stopped."""
    wf_run_id = parse_wf_run_id(arguments.wf_run)
    before: WfRun = connection.call(RPC.GetWfRun, wf_run_id)
    stopping.resume(connection.call, wf_run_id, arguments.thread)
    reply: WfRun = connection.call(RPC.GetWfRun, wf_run_id)
    note = f"Next: lh runs describe {arguments.wf_run}"
    if others := _stopped_threads(reply):
        note = f"Thread {others[0]} remains stopped. Next: lh runs resume {arguments.wf_run} --thread {others[0]}"
    elif arguments.thread not in _stopped_threads(before):
        has_ended = _status(before, arguments.thread) in (COMPLETED, ERROR, EXCEPTION)
        note = f"{'It had already ended' if has_ended else 'It was not stopped'}. {note}"
    return CommandResult(
        reply, run_status(connection, reply, arguments.output, obstacle(connection, reply, arguments)), note
    )


def _stopped_threads(run: WfRun) -> list[int]:
    """Returns the numbers of the threads that a client has stopped."""
    return [it.number for it in run.thread_runs if any(reason.HasField("manual_halt") for reason in it.halt_reasons)]


def cancel(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Cancels a run, and says whether a worker still has a task of the run."""
    request = CancelWfRunRequest(
        wf_run_id=parse_wf_run_id(arguments.wf_run),
        reason=arguments.reason,
        force=arguments.force,
    )
    reply = cancelling.execute(connection.call_admin, request)
    notes = [f"Next: lh runs describe {arguments.wf_run}"]
    if reply.status != EXCEPTION:
        notes[:0] = ["The run will end after its `finally` blocks. With --force, it ends immediately."]
    if arguments.output != "json":
        notes[:0] = if_permitted(lambda: _work_of_children(connection, reply.id), otherwise=list[str]())
    return CommandResult(
        reply, run_status(connection, reply, arguments.output, obstacle(connection, reply, arguments)), "\n".join(notes)
    )


def _work_of_children(connection: Connection, wf_run_id: WfRunId) -> list[str]:
    """Returns a sentence for each cancelled run below this one of which a worker still has a task."""
    search = SearchWfRunRequest(parent_wf_run_id=wf_run_id, show_full_tree=True, limit=EXAMINED_CHILDREN_MAX + 1)
    children = connection.call(RPC.SearchWfRun, search).results
    sentences = []
    for id in children[:EXAMINED_CHILDREN_MAX]:
        child = find_run(connection.call, id)
        if child is None or cancellation_of(child) is None:
            continue
        if tasks := tasks_with_workers(describe_run(fetch_current_steps(connection.call, child))):
            sentences.append(f"A worker still has {', '.join(tasks)} of child run {run_name(id)}")
    if len(children) > EXAMINED_CHILDREN_MAX:
        sentences.append(
            f"Only {EXAMINED_CHILDREN_MAX} child runs were examined: workers may still have tasks of others"
        )
    return sentences


def rescue(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Retries or skips a failed step, supplies its result, or dismisses failed handlers."""
    wf_run_id = parse_wf_run_id(arguments.wf_run)
    skip = _skip_of(arguments)
    if arguments.dry_run and (skip is None or arguments.migrate):
        return _preview(connection, wf_run_id, arguments)
    if arguments.dismiss:
        execution.dismiss_handlers(connection.call, wf_run_id)
        return _rescued(connection, connection.call(RPC.GetWfRun, wf_run_id), arguments, [_DISMISSED])
    if arguments.thread and skip == "origin":
        raise CliError("--skip-origin finds the thread by itself, and excludes --thread.", exit_code=2)
    if arguments.thread and arguments.migrate and arguments.result is None:
        raise CliError("--migrate needs the right to read the run, and excludes --thread.")
    options = planning.Options(
        skip=skip,
        result=None if arguments.result is None else _result_writer(connection, arguments),
        force=arguments.force,
        override_signatures=arguments.override_signatures,
        migrate=arguments.migrate,
        thread=arguments.thread,
        allows_unread_run=True,
    )
    plan = planning.plan(connection.call, wf_run_id, options)
    if plan.refusal:
        raise CliError(plan.refusal)
    if arguments.dry_run:
        if refusal := signature_refusal(connection.call, plan):
            raise CliError(refusal)
        skipped = skipped_steps(connection.call, plan)
        content = struct_of({"skipped_steps": list(skipped.titles)})
        return CommandResult(content, [], f"{skipped.sentence()}\nNothing has been changed.".lstrip())
    notes = [] if skip is None else _announce_skip(connection, plan, arguments)
    try:
        outcome = execution.execute(connection.call, plan)
    except InvalidRequest as error:
        raise CliError(error.message) from error
    notes[:0] = [line for status in outcome.replay_statuses for line in lines_of(status)]
    if outcome.newer_versions:
        notes.insert(0, f"{outcome.newer_versions} If it fails again: lh runs rescue {arguments.wf_run} --migrate")
    return _rescued(connection, outcome.run, arguments, notes)


def _skip_of(arguments: argparse.Namespace) -> planning.Skip | None:
    if arguments.skip_origin:
        return "origin"
    return "own" if arguments.skip_own else None


def _announce_skip(connection: Connection, plan: planning.Plan, arguments: argparse.Namespace) -> list[str]:
    """Says beforehand if more than the failed step will not run, and asks at a terminal. Returns the later notes."""
    if not plan.failure.HasField("origin_wf_run_id"):  # the caller may not read the run
        return []
    if not plan.leaves_origin_failed:
        return ["The skipped step has no result, so the run fails if it uses one"]
    skipped = skipped_steps(connection.call, plan)
    alternative = f"To skip only the step that has failed: lh runs rescue {arguments.wf_run} --skip-origin"
    print(one_line(skipped.sentence()), alternative, sep="\n", file=sys.stderr)
    if can_ask() and not agrees("Continue without them?"):
        raise CliError("Nothing has been changed.")
    return [
        f"The step of thread {arguments.thread} was skipped. "
        f"The failure began in {skipped.abandoned}, which remains failed"
    ]


def _rescued(connection: Connection, run: WfRun, arguments: argparse.Namespace, notes: list[str]) -> CommandResult:
    status = run_status(connection, run, arguments.output, obstacle(connection, run, arguments))
    return CommandResult(run, status, "\n".join([*notes, f"Next: lh runs describe {arguments.wf_run}"]))


def _preview(connection: Connection, wf_run_id: WfRunId, arguments: argparse.Namespace) -> CommandResult:
    """Shows what a rescue with the latest version would do. It exits with 1 if that would be refused."""
    has_others = arguments.dismiss or arguments.thread or _skip_of(arguments) or arguments.result is not None
    if not arguments.migrate or has_others:
        raise CliError("--dry-run needs --migrate or a skip, and takes no other option than --force.", exit_code=2)
    status = execution.preview_rescue(connection.call, wf_run_id, force=arguments.force)
    command = f"lh runs rescue {arguments.wf_run} --migrate"
    if arguments.force:
        command += " --force"
    refusal = refusal_of(status)
    lines = [*lines_of(status), refusal or f"Nothing has been changed. To do this: {command}"]
    return CommandResult(status, [], "\n".join(lines), exit_code=int(bool(refusal)))


def _result_writer(connection: Connection, arguments: argparse.Namespace) -> planning.ResultWriter:
    """Returns the function that parses `--result`."""

    def parse(failure: RescuePlan, declared: TypeDefinition) -> VariableValue:
        schema = fetch_result_schema(connection.call, failure.task_def)
        return parse_result(
            arguments.result, declared, task=failure.task_def, struct_defs=connection.struct_def, schema=schema
        )

    return result_writer(connection.call, parse, None, arguments.migrate)


def delete_wf_run(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Deletes each run; stops at the first error. A run that does not exist is skipped."""
    deleted, lines = WfRunIdList(), []
    for wf_run_id in [parse_wf_run_id(text) for text in arguments.wf_run]:
        # DeleteWfRun responds the same in both cases, and also deletes events that were posted before a run (07/D-2).
        existed = find(connection, RPC.GetWfRun, wf_run_id) is not None
        signatures = 0
        if arguments.override_signatures:
            signatures = delete_with_signatures(connection.call, wf_run_id, force=arguments.force)
        else:
            delete_run(connection.call, wf_run_id, force=arguments.force)
        if existed:
            deleted.results.append(wf_run_id)
        name = run_name(wf_run_id)
        lines.append(f"Deleted {name}" if existed else f"There was no run {name}")
        if signatures:
            lines.append(f"Deleted {signatures} signature{'s' * (signatures != 1)} of {name}")
    return CommandResult(deleted, [], "\n".join(lines))


def delete_schedule(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Deletes a schedule. The server responds the same whether the schedule exists or not (07/SC-12)."""
    id = schedule.stored_id(connection, arguments)
    existed = if_permitted(lambda: find(connection, RPC.GetScheduledWfRun, id) is not None, otherwise=True)
    schedules.delete(connection.call, id)
    deleted = f"Deleted schedule {arguments.id}. The runs that it started continue."
    return CommandResult(Empty(), [], deleted if existed else f"There was no schedule {arguments.id}")


def delete_correlated_event(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Deletes the events of a key. The server responds the same whether it has any or not (05/E-55, E-89)."""
    id = correlated_event_id(arguments.id)
    existed = if_permitted(lambda: find(connection, RPC.GetCorrelatedEvent, id) is not None, otherwise=True)
    delete_correlated_events(connection.call, id)
    events = f"events {id.external_event_def_id.name} with key {id.key}"
    deleted = f"Deleted all {events}. Runs keep those that they have received."
    return CommandResult(Empty(), [], deleted if existed else f"There were no {events}")


def _status(run: WfRun, number: int) -> int | None:
    """Returns the status of a thread; None if the thread is archived, which means that it has ended."""
    return next((thread.status for thread in run.thread_runs if thread.number == number), None)


def _thread_text(arguments: argparse.Namespace) -> str:
    return f" --thread {arguments.thread}" if arguments.thread else ""
