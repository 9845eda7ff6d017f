"""`lh runs download`: saves a file of a run (11/E-9421)."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display.output import CommandResult, struct_of
from littlehorse._cli.display.transfer_bar import transfer_bar
from littlehorse._cli.errors import CliError
from littlehorse._cli.input.ids import parse_wf_run_id
from littlehorse._runs.display.terminal import one_line
from littlehorse._runs.files import FoundFile, fetch_run_files
from littlehorse._values.files.content import write_whole
from littlehorse._values.files.server import as_rpc_errors
from littlehorse.client.catalog.file_names import safe_file_name

_DIGEST_DIGITS_MIN = 8
"""As many digits of a SHA-256 as the descriptions of files have. Fewer may be a word."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh runs download`."""
    parser.add_argument("wf_run", metavar="RUN", help="id of the run")
    parser.add_argument(
        "file",
        nargs="?",
        metavar="FILE",
        help="if the run has several: the file's name, its variable, `result`, or the first 8 digits of its SHA-256",
    )
    parser.add_argument(
        "--to", metavar="PATH", help="where to write it, or - for standard output (default: a new file with its name)"
    )


def download(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Writes the file. A path keeps its former content unless that succeeds."""
    if arguments.to == "-" and arguments.output == "json":
        raise CliError("--to - prints the file itself: leave out --output json.", exit_code=2)
    file = _chosen(list(fetch_run_files(connection.call, parse_wf_run_id(arguments.wf_run))), arguments.file)
    store, target = connection.blobs(), arguments.to
    try:
        with as_rpc_errors(), transfer_bar(file.name or file.path, file.size) as on_progress:
            chunks = _counted(file.chunks(store), on_progress)
            if target == "-":
                sys.stdout.buffer.writelines(chunks)
                sys.stdout.buffer.flush()
                return CommandResult({}, [])
            if target is None or Path(target).is_dir():
                # The sender has chosen the name, so it must neither lead elsewhere nor replace a file.
                target = Path(target or "", ".".join(safe_file_name(file.name or file.path, file.head(store))))
                if target.exists(follow_symlinks=False):
                    raise CliError(f"{target} exists already. To replace it, add --to {target}.")
            write_whole(Path(target), chunks)
    except BrokenPipeError:
        raise
    except OSError as error:
        raise CliError(f"The file was not saved to {target or 'this folder'}: {error.strerror}.") from error
    facts = {"file": str(target), "name": file.name, "size": file.size, "sha256": file.sha256}
    return CommandResult(struct_of(facts), [], f"Wrote {target} ({file.size:,} bytes).")


def _chosen(files: list[FoundFile], wanted: str | None) -> FoundFile:
    """Returns the only file that fits. Raises CliError, which lists the candidates."""
    fitting = [it for it in files if wanted is None or _fits(it, wanted)]
    if len({it.sha256 for it in fitting}) == 1:
        return fitting[0]
    if not files:
        raise CliError("The values of this run that you may read have no file.")
    firsts = {it.sha256: it for it in reversed(fitting or files)}
    lines = [
        one_line(f"  {sha256[:_DIGEST_DIGITS_MIN]}  {it.name or '-'} ({it.size:,} bytes) in {it.path}")
        for sha256, it in reversed(firsts.items())
    ]
    problem = "The run has several such files" if fitting else f"The run has no file {wanted!r}"
    raise CliError(f"{problem}. Choose one by its name or its digits:", details=lines)


def _fits(file: FoundFile, wanted: str) -> bool:
    return wanted in (file.name, file.path) or (len(wanted) >= _DIGEST_DIGITS_MIN and file.sha256.startswith(wanted))


def _counted(chunks: Iterable[bytes], on_progress: Callable[[int], None]) -> Iterator[bytes]:
    done = 0
    for chunk in chunks:
        yield chunk
        on_progress(done := done + len(chunk))
