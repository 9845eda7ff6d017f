"""`lh cluster recover`: lets one server continue alone after most of a cluster is permanently lost."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display.output import CommandResult, struct_of
from littlehorse._cli.errors import CliError

CONSEQUENCES = """{data_dir} holds the data of server {server}, up to these entries:

{ends}

If this server continues alone:
  - Work that the other servers acknowledged and this one did not receive is lost. If more than one server is left, look
    at each of them first, and choose the one with the highest term, then the highest entry.
  - Work that this server received and no majority confirmed stays and takes effect, although no client was told so.
  - The other servers can never come back with their data. Do not start them again: both sides would hand out the same
    tasks. Start new servers with --join and an empty data directory.
"""
CONFIRMATION_WORD = "recover"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh cluster recover`."""
    parser.description = (
        "Turn a stopped member of a cluster into a standalone server, with all the data that it has, after most "
        "servers of its cluster are permanently lost. The command says what may be lost, and asks before it changes "
        "anything. If you can still start the other servers, start them instead: then nothing is lost."
    )
    parser.add_argument("data_dir", metavar="DATA_DIR", type=Path, help="the --data-dir of the stopped server")
    parser.add_argument("--unsafe", action="store_true", help="required, because acknowledged work may be lost")
    parser.add_argument("--yes", action="store_true", help="do not ask")


def recover(_connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Makes the server independent, after a confirmation at the terminal or with --yes."""
    from littlehorse._server.cluster import unsafe_recovery
    from littlehorse._server.errors import CopyError
    from littlehorse._server.storage.key_source import use_keys_of_environment

    data_dir: Path = arguments.data_dir
    if not arguments.unsafe:
        raise CliError(
            "This can lose acknowledged work. If you can start enough of the other servers, start them instead; "
            "otherwise repeat the command with --unsafe."
        )
    try:
        use_keys_of_environment()
        survivor = unsafe_recovery.inspect(data_dir)
        ends = "\n".join(f"  shard {name}: term {term}, entry {index}" for name, term, index in survivor.ends)
        print(CONSEQUENCES.format(data_dir=data_dir, server=survivor.server, ends=ends), file=sys.stderr)
        if not arguments.yes and not is_confirmed():
            raise CliError("Nothing was changed.")
        unsafe_recovery.recover(data_dir)
    except CopyError as error:
        raise CliError(str(error)) from error
    except OSError as error:
        raise CliError(error.strerror or str(error)) from error
    message = struct_of({"directory": str(data_dir), "server": survivor.server})
    return CommandResult(
        message, [], f"This is now a standalone server. Start it without --join: lh server start --data-dir {data_dir}"
    )


def is_confirmed() -> bool:
    """Asks at the terminal whether to continue."""
    print(f"Type {CONFIRMATION_WORD!r} to continue: ", end="", file=sys.stderr, flush=True)
    return sys.stdin.readline().strip() == CONFIRMATION_WORD
