"""`lh holds` and `lh runs export`: keep a case from every deletion, and hand it to an auditor."""

from __future__ import annotations

import argparse
import os
from pathlib import Path

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display.output import CommandResult, Table, struct_of
from littlehorse._cli.display.transfer_bar import transfer_bar
from littlehorse._cli.errors import CliError
from littlehorse._cli.input.ids import parse_wf_run_id
from littlehorse._cli.parser import whole_number
from littlehorse._connection.admin.legal_holds_pb2 import LegalHold, LiftLegalHoldRequest, PlaceLegalHoldRequest
from littlehorse._operations import holds
from littlehorse._values.files.server import as_rpc_errors
from littlehorse._values.readers.durations import second_text
from littlehorse._values.readers.timestamps import from_milliseconds
from littlehorse.client.case_export.archive import CaseArchive, export_case
from littlehorse.client.holds import hold_json


def _add_run(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("wf_run", metavar="RUN", help="any run of the case")


def add_place_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh holds place`."""
    _add_run(parser)
    parser.add_argument("--reason", required=True, metavar="TEXT", help="why; it is kept on record with your name")


def add_lift_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh holds lift`."""
    add_place_arguments(parser)
    parser.add_argument("--number", type=_number, default=0, metavar="N", help="the hold, if the case has several")


def add_list_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh holds list`."""
    parser.add_argument("wf_run", nargs="?", metavar="RUN", help="only this case, including its lifted holds")


def add_export_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh runs export`."""
    _add_run(parser)
    parser.add_argument("--to", type=Path, metavar="FILE", help="a new file (default: case-RUN.zip)")


def _number(text: str) -> int:
    if not 0 < (number := whole_number(text)) < 1 << 32:
        raise argparse.ArgumentTypeError("give a number that `lh holds list` shows")
    return number


def place(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Places a hold."""
    request = PlaceLegalHoldRequest(wf_run_id=parse_wf_run_id(arguments.wf_run), reason=arguments.reason)
    hold = holds.place(connection.call, request)
    text = f"The case {hold.wf_run_id.id} is under hold {hold.number}. Nothing of it is deleted until that is lifted."
    return CommandResult(struct_of(hold_json(hold)), [], text)


def lift(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Lifts a hold."""
    id = parse_wf_run_id(arguments.wf_run)
    hold = holds.lift(
        connection.call, LiftLegalHoldRequest(wf_run_id=id, reason=arguments.reason, number=arguments.number)
    )
    text = f"Lifted hold {hold.number} of {hold.wf_run_id.id}. Without another hold, its retention applies again."
    return CommandResult(struct_of(hold_json(hold)), [], text)


def list_all(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Lists holds, newest first."""
    id = None if arguments.wf_run is None else parse_wf_run_id(arguments.wf_run)
    found = holds.list_holds(connection.call, id)[::-1]
    headings = ["WF RUN", "NUMBER", "WF SPEC", "PLACED", "BY", "REASON"]
    rows = [[it.wf_run_id.id, str(it.number), it.wf_spec_name, *_cells(it.placed)] for it in found]
    if any(hold.HasField("lifted") for hold in found):
        headings += ["LIFTED", "LIFTED BY", "BECAUSE"]
        rows = [row + _cells(hold.lifted) for row, hold in zip(rows, found, strict=True)]
    table = Table(headings, rows, complete=["REASON", "BECAUSE"])
    return CommandResult(struct_of({"holds": list(map(hold_json, found))}), [table])


def _cells(action: LegalHold.Action) -> list[str]:
    return [second_text(from_milliseconds(action.time_ms)) if action.time_ms else "", action.principal, action.reason]


def export(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Writes the archive to a new file, which only its owner can read."""
    archive = export_case(connection.call, parse_wf_run_id(arguments.wf_run), connection.blobs())
    path: Path = arguments.to or Path(archive.file_name)
    try:
        with as_rpc_errors():
            _write_new(path, archive)
    except OSError as error:
        raise CliError(f"Cannot write {path}: {error.strerror}. Choose another file with --to.") from error
    lines = [f"Wrote {path}. Unpack it, and open index.html.", *archive.omissions]
    return CommandResult(struct_of({"file": str(path), "omissions": archive.omissions}), [], "\n".join(lines))


def _write_new(path: Path, archive: CaseArchive) -> None:
    """Leaves no part of an archive behind if it fails."""
    size, done = sum(file.size for file in archive.files.values()), 0
    file = open(path, "xb", opener=lambda name, flags: os.open(name, flags, 0o600))  # noqa: SIM115
    try:
        with file, transfer_bar(path.name, size) as on_progress:
            for chunk in archive.chunks():
                on_progress(done := done + file.write(chunk))
    except BaseException:
        path.unlink()
        raise
