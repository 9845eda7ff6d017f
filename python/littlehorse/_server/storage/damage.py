"""Records the damage of a server, and says what helps (decision 028)."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

from littlehorse._server import engine
from littlehorse._server.errors import FailureKind, ServerFailure
from littlehorse._server.storage.data_copy import FREE_SPACE_MIN_BYTES, size_of
from littlehorse._server.storage.data_dir import DATA_PARTS
from littlehorse.shard.durable import write_file

MARKER = "DAMAGED"
"""File with the damage that a member of a cluster has found; empty = none."""
MEMBERS = "MEMBERS"
"""File with a line of addresses for each other member, because the metadata may be what is damaged."""
SET_ASIDE = "set-aside"
"""Directory with the damaged data of a server that has replaced itself."""
OTHERS_MIN = 2
"""Fewer other servers are no majority."""

SALVAGE = "save the undamaged data with `lh doctor DIR --salvage TARGET`"
RESTORE = f"restore the whole data directory from a backup, or {SALVAGE}"
REJOIN = (
    "if the other servers work, start this one with an empty --data-dir and --join, and keep this directory until it "
    "is ready; otherwise see `lh cluster recover --help`"
)
LOST = (
    "Do not start it there again, which could begin a new, empty cluster: bring the disk back, start it with an empty "
    "--data-dir and --join if other servers work, or restore a backup"
)
"""Advice for a server whose directory has disappeared."""

_MARKS = {
    FailureKind.LOST_WRITES: "the cluster has lost acknowledged writes",
    FailureKind.OLDER_COPY: "its data directory is an older copy or has lost files",
}
"""The words that identify these kinds in the file `MARKER`. They are a stored format, which all releases read."""

_RESTORE_ADVICE = re.compile(r"[.:] [Rr]estore (?:it|the) ")
"""The engine's messages about its log end with advice, which suits only a server without others."""


def last_copy(directory: Path) -> str:
    """Returns the advice for lost writes."""
    return (
        f'{directory} may have their last copy: keep it until you have saved them (see "Lost writes" in '
        "docs/operating/cluster-failures.md)"
    )


def set_aside_problem(data_dir: Path) -> str | None:
    """Returns the reminder of the data that a server has set aside; None if there is none."""
    aside = data_dir / SET_ASIDE
    former = recorded(aside)
    if former is not None and former.kind is FailureKind.LOST_WRITES:
        return f"{former.cause}. {last_copy(aside)}"
    return f"this server has replaced its damaged data: check its disk, then delete {aside}" if aside.exists() else None


def without_advice(failure: ServerFailure) -> str:
    """Returns the cause of a failure without advice and full stop."""
    cause = _RESTORE_ADVICE.split(failure.cause)[0]
    return cause.removesuffix(". Nothing was changed").removesuffix(".")


def with_advice(data_dir: Path, failure: ServerFailure) -> str:
    """Returns the damage of a server that cannot replace itself, and what its operator can do."""
    cause = without_advice(failure)
    if not is_member(data_dir):
        has_advice = _RESTORE_ADVICE.search(failure.cause)
        return str(failure).removesuffix(".") if has_advice else f"{cause}: {RESTORE}"
    if obstacle := replacement_obstacle(data_dir):
        cause += f", and this server cannot replace itself, because {obstacle}"
    if failure.kind is FailureKind.LOST_WRITES:
        return f"{cause}. {last_copy(data_dir)}. Start this server with another, empty --data-dir and --join"
    return f"{cause}: {REJOIN}"


def record(data_dir: Path, failure: ServerFailure) -> None:
    """Stores the damage of a member durably. Raises OSError."""
    text = without_advice(failure)
    mark = _MARKS.get(failure.kind, "")
    if mark not in text:
        text += f": {mark}"
    write_file(data_dir / MARKER, text + "\n")


def recorded(data_dir: Path) -> ServerFailure | None:
    """Returns the stored damage; None if there is none."""
    text = _read(data_dir / MARKER).strip()
    kind = next((kind for kind, mark in _MARKS.items() if mark in text), FailureKind.DAMAGE)
    return ServerFailure(kind, text) if text else None


def store_members(data_dir: Path, members: list[str]) -> None:
    """Stores the addresses of the other members: a line with commas for each member. Raises OSError."""
    if members != stored_members(data_dir) or not (data_dir / MEMBERS).exists():
        write_file(data_dir / MEMBERS, "".join(f"{addresses}\n" for addresses in members))


def stored_members(data_dir: Path) -> list[str]:
    """Reverses `store_members`."""
    return _read(data_dir / MEMBERS).split()


def is_member(data_dir: Path) -> bool:
    """Returns whether other servers may have the data of this directory. Earlier releases store no members."""
    has_no_others = (data_dir / MEMBERS).exists() and not stored_members(data_dir)
    return bool(_read(data_dir / "PEERS").strip()) and not has_no_others


def replacement_obstacle(data_dir: Path) -> str | None:
    """Returns why a member cannot replace itself, whatever the state of the others; None if it can."""
    if len(stored_members(data_dir)) < OTHERS_MIN:
        return "it knows fewer than two other servers"
    former = recorded(data_dir / SET_ASIDE)
    if former is not None and former.kind is FailureKind.LOST_WRITES:
        return f"it has done so before ({data_dir / SET_ASIDE} has writes that the cluster has lost)"
    if (data_dir / SET_ASIDE).exists():
        return f"it has done so before (check its disk, then delete {data_dir / SET_ASIDE})"
    try:
        if engine.stored_member(str(data_dir)) is None:
            return "it has lost its identity"
    except OSError:
        return "its identity cannot be read"
    needed = sum(size_of(data_dir / part) for part in DATA_PARTS) + FREE_SPACE_MIN_BYTES
    if shutil.disk_usage(data_dir).free < needed:
        return f"its disk lacks {needed >> 20} MiB for a second copy of its data"
    return None


def _read(file: Path) -> str:
    return file.read_text(errors="replace") if file.exists() else ""
