"""`lh backups restore --plan`: fills several servers from a backup or an archive, each with its share of the shards."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any

from littlehorse._cli.display.output import CommandResult, FieldList, Table, struct_of
from littlehorse._cli.errors import CliError
from littlehorse._cli.parser import whole_number
from littlehorse._connection.admin.cluster_advice import size_text

COPIES_DEFAULT = 3
USAGE = (
    "Write the plan with `lh backups restore BACKUP PLAN --servers N`, with --until and --copies if you need them. "
    "Then restore each server with `lh backups restore BACKUP DATA_DIR --plan PLAN --server NUMBER`."
)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments for several servers."""
    parser.add_argument("--servers", metavar="N", type=whole_number, help="write a plan for this number of servers")
    parser.add_argument(
        "--copies",
        metavar="N",
        type=whole_number,
        help=f"number of replicas of each shard in the plan (default: {COPIES_DEFAULT})",
    )
    parser.add_argument("--plan", metavar="PLAN", type=Path, help="the file that --servers has written")
    parser.add_argument(
        "--server", metavar="NUMBER", type=whole_number, help="restore this server of the plan; the first is 1"
    )


def is_requested(arguments: argparse.Namespace) -> bool:
    """Returns whether the command has one of these arguments."""
    return bool(_given(arguments) - {"until"})


def restore(arguments: argparse.Namespace, until_ms: int | None) -> CommandResult:
    """Writes a plan, or fills one of its servers. Raises CopyError."""
    given = _given(arguments)
    if given == {"plan", "server"}:
        return _fill(arguments.backup, arguments.plan, arguments.server, arguments.data_dir)
    if given - {"copies", "until"} != {"servers"}:
        raise CliError(USAGE, exit_code=2)
    copies = COPIES_DEFAULT if arguments.copies is None else arguments.copies
    return _plan(arguments.backup, until_ms, arguments.data_dir, arguments.servers, copies)


def _given(arguments: argparse.Namespace) -> set[str]:
    names = ("plan", "servers", "copies", "server", "until")
    return {name for name in names if getattr(arguments, name) is not None}


def _plan(backup: str, until_ms: int | None, path: Path, servers: int, copies: int) -> CommandResult:
    from littlehorse._server.backup.restore.members import make_plan

    plan = make_plan(backup, until_ms, path, servers, copies)
    table = Table(["SERVER", "SHARDS", "DATA"], complete=["SHARDS"])
    rows: list[dict[str, Any]] = []
    for server in range(1, servers + 1):
        share = plan.share(server)
        # The last part of a share is the metadata group, which is not listed as a shard.
        shards, size = [it.shard for it in share[:-1]], sum(it.size for it in share)
        table.rows.append([str(server), ", ".join(map(str, shards)), size_text(size)])
        rows.append({"server": server, "shards": shards, "bytes": size})
    message = struct_of({"plan": str(path), "backup": plan.address, "servers": rows})
    note = (
        f"Copy {path} to each machine, and use each number once: "
        f"lh backups restore {plan.address} DATA_DIR --plan {path.name} --server NUMBER"
    )
    return CommandResult(message, [table], note)


def _fill(backup: str, path: Path, server: int, data_dir: Path) -> CommandResult:
    from littlehorse._server.backup.restore.members import restore_member

    plan, size = restore_member(backup, path, server, data_dir)
    shards = [it.shard for it in plan.share(server)[:-1]]
    message = struct_of({"directory": str(data_dir), "bytes": size, "server": server, "shards": shards})
    facts = [
        ("Directory", str(data_dir)),
        ("Server", f"{server} of {plan.servers}"),
        ("Shards", ", ".join(map(str, shards))),
        ("Size", size_text(size)),
        ("Checked", "sound"),
    ]
    note = f"Start it with the addresses of all servers: lh server start --data-dir {data_dir} --servers HOST:PORT,…"
    return CommandResult(message, [FieldList(facts)], note)
