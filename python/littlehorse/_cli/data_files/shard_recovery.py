"""`lh cluster recover-shards`: restarts the shards that have lost most of their servers, while the others work."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import Any

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.data_files import buckets
from littlehorse._cli.data_files.copy_errors import explaining_copy_errors
from littlehorse._cli.data_files.recovery import is_confirmed
from littlehorse._cli.display.output import CommandResult, struct_of
from littlehorse._cli.errors import CliError
from littlehorse._values.readers.timestamps import from_milliseconds, time_text

CONSEQUENCES = """
What these shards did after those times is lost. The other shards keep everything.
  - Runs that began there later are gone, with their child runs. The other runs repeat their later steps, so tasks may
    be executed again. First stop workers that still try to report tasks of that time.
  - Later events, answers to user tasks, and changes of runs and schedules must be sent again. A correlated event that
    was deleted after its first use may reach another run. This server repeats the erasures once the shards work.
  - Limits count the repeated tasks and runs, but these do not wait again: a limit can be exceeded until they end.
  - Readers of the change feed that have seen later changes get an error, and must choose a new position."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh cluster recover-shards`."""
    parser.description = (
        "Restart the shards that have permanently lost most of their servers, each from its latest surviving replica "
        "or from a backup. Run it on the machine of any running server. The other shards keep working. The command "
        "says what may be lost, and asks before it changes anything. If you can still start the lost servers, start "
        "them instead."
    )
    parser.add_argument("data_dir", metavar="DATA_DIR", type=Path, help="the --data-dir of a running server")
    parser.add_argument(
        "--from", dest="backup", metavar="BACKUP", help="a backup or the archive, for shards without a later replica"
    )
    parser.add_argument(
        "--unsafe", action="store_true", help="recover; without it, the command only says what it would do"
    )
    parser.add_argument("--yes", action="store_true", help="do not ask")


def recover(_connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Shows what a recovery would lose, and executes it after a confirmation."""
    from littlehorse._server import engine
    from littlehorse._server.backup.recovery.request import command_folder, open_requests
    from littlehorse._server.backup.recovery.restored import restore_shards
    from littlehorse._server.storage.data_copy import as_copy_errors

    data_dir: Path = arguments.data_dir
    request: dict[str, Any] = {"with_restored": arguments.backup is not None}
    no_shards = struct_of({"shards": []})
    # Called only for its check: it raises CliError for a URL that is not a valid s3:// address.
    buckets.is_address(arguments.backup)
    with explaining_copy_errors(), as_copy_errors(), open_requests(data_dir) as ask:
        if arguments.backup is not None and (lost := ask({})["lost"]):
            identity = engine.stored_identity(str(data_dir))
            assert identity is not None, "a server runs there"
            restore_shards(arguments.backup, identity.cluster, lost, command_folder(data_dir))
        preview = ask(request)
        if not preview["lost"]:
            return CommandResult(no_shards, [], "Every shard has a majority of its servers: nothing was changed.")
        print(describe(preview), file=sys.stderr)
        if not arguments.unsafe:
            raise CliError("Nothing was changed. To recover the shards like this, add --unsafe.")
        if not arguments.yes and not is_confirmed():
            raise CliError("Nothing was changed.")
        done = ask(request | {"confirmed": preview["decision"]})
    if not done["lost"]:
        return CommandResult(no_shards, [], "The shards have their majority again: nothing was changed.")
    note = "The shards work again, each on one server until others have copied it: see `lh cluster status`."
    return CommandResult(struct_of({"shards": done["shards"], "removedServers": done["removed"]}), [], note)


def describe(preview: dict[str, Any]) -> str:
    """Returns what a recovery does, and what it may lose."""
    lines = []
    for it in preview["shards"]:
        moment = from_milliseconds(it["asOfMs"])
        source = f"its replica on server {it['server']}" if it["isReplica"] else "the backup"
        lines.append(f"Shard {it['shard']} continues from {source}, as of {time_text(moment)} (entry {it['entry']}).")
        if it["hasLostMessages"]:
            lines.append("  Some of its work is certainly lost: other shards have received later messages from it.")
        lines += [
            f"  The schedule {name} may repeat one start, and skips its other overdue starts."
            for name in it["schedules"]
        ]
    lines.append(CONSEQUENCES)
    if removed := ", ".join(map(str, preview["removed"])):
        lines.append(
            f"  - These servers will be removed permanently, and must never be started with their old data: {removed}."
        )
    return "\n".join([*lines, ""])
