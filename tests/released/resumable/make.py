"""Creates the data directories with the open runs of `scenes.py`.

    ../released/.venv/bin/python -m tests.released.resumable.make

Use the `python` of a build of a59bcc16, and set `LH_BINARY` to its `lh`. Only this file uses that build's private
names: it reads the rows of the runs, and refuses to save them unless they have every encoding that the build has.
"""

import asyncio
import importlib
import json
import os
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from traceback import StackSummary
from typing import Any
from unittest import mock

from littlehorse.client import AsyncClient
from tests.released import copies
from tests.released.operated import settings
from tests.released.resumable import program
from tests.released.resumable.archives import CODE_KEY, CONTENTS, SIGNED, UNSIGNED
from tests.released.resumable.scenes import SCENES, leave_runs
from tests.released.workflows import waiting
from tests.released.workflows.make import relative_frame
from tests.support.driver import ServerProcess

NOTES = {
    "clock", "debt", "digests", "expired", "hidden", "is_behind", "is_cancelled", "masked", "masked_in", "pause",
    "postponed", "postponed_in", "renewed", "rivalled", "texts", "timeout_ms", "withheld",
}  # fmt: skip


def private(module: str) -> Any:
    """Returns a module of the released build, which later ones need not have."""
    return importlib.import_module(f"littlehorse.durable.{module}")


@contextmanager
def recording_changes() -> Iterator[dict[str, list[Any]]]:
    """Collects the changes of each run since its latest whole state, as pairs of a header and rows."""
    run_state = private("activation.run_state")
    write_change = run_state.RunState.change
    chains: dict[str, list[Any]] = defaultdict(list)

    def record(state: Any, rows: Any) -> Any:
        change = write_change(state, rows)
        chain = chains[private("machine.scope").scope.host.run_id]
        if not change.base:
            chain.clear()
        chain.append(run_state._decoded(change)[:2])
        return change

    with mock.patch.object(run_state.RunState, "change", record):
        yield chains


class Contents:
    """The forms that some states have."""

    def __init__(self) -> None:
        self.versions: set[int] = set()
        self.notes: set[str] = set()
        self.tags: set[str] = set()
        self.names: set[str] = set()
        self.attributes: dict[str, set[str]] = defaultdict(set)

    def add_state(self, chain: list[Any]) -> None:
        """Adds the rows that a worker reads when it loads a state."""
        header = chain[-1][0]
        self.versions.add(header["machine"])
        self.notes.update(header["notes"])
        self.tags.update(row[0] for _, rows in chain for row in rows.values() if row[0] == "~")
        rows = private("state.loading").merge(rows for _, rows in chain)
        seen = {1}
        pending = [rows[1]]
        while pending:
            first, *parts = pending.pop()
            if first == "@":
                self.names.add(parts[0] if parts[0].startswith("rt:") else parts[0].partition(":")[0] + ":")
            elif isinstance(first, str):
                self._add_row(first, parts)
                pending += [part for part in parts if isinstance(part, list)]
            elif first not in seen:
                seen.add(first)
                pending.append(rows[first])

    def _add_row(self, tag: str, parts: list[Any]) -> None:
        self.tags.add(tag)
        if tag == "instance" and str(parts[0][-1]).startswith("rt:"):
            self.attributes[parts[0][-1]].update(parts[1::2])

    def missing(self) -> set[str]:
        """Returns what the build can write, and no state has."""
        runtime = private("machine.runtime")
        classes = {f"rt:{name}" for name in runtime.__all__ if isinstance(getattr(runtime, name), type)}
        # A Fault discards its activation, and rows have `Selections` as a tag.
        classes -= {"rt:BaseException", "rt:Fault", "rt:Selections"}
        tags = {*private("state.table").Table()._tags, "~", private("state.scanning").LOST}
        names = classes | {"class:", "error:", "live:", "u:"}
        versions = {f"version {version}" for version in {1, 2} - self.versions}
        return (names - self.names) | (tags - self.tags) | (NOTES - self.notes) | versions

    def to_json(self) -> str:
        """Returns them as the text of `CONTENTS`."""
        return json.dumps(vars(self), default=sorted, indent=1, sort_keys=True) + "\n"


async def play() -> Contents:
    """Leaves the runs, and returns the forms in their states."""
    waiting.EFFECTS.clear()
    program.deploy_first_versions()
    contents = Contents()
    async with AsyncClient() as client:
        with recording_changes() as chains:
            await leave_runs(client, SCENES, partial(program.workers, program.own_functions()))
        for run_id, chain in chains.items():
            if await client.run_by_id(run_id).status() in ("RUNNING", "HALTED", "ERROR"):
                contents.add_state(chain)
    return contents


def save(archive: Path) -> None:
    """Runs a server, ends it, and packs its directory. That of the signed runs is killed, so only its log has them."""
    with tempfile.TemporaryDirectory(prefix="lh-released-") as name:
        folder = Path(name) / "data"
        folder.mkdir()
        server = ServerProcess(folder / "server", "--shards", "1")
        try:
            environment = settings(server.start()) | {"XDG_CONFIG_HOME": str(Path(name) / "configuration")}
            if archive == SIGNED:
                environment["LHC_CODE_KEY"] = CODE_KEY
            with (
                mock.patch.dict(os.environ, environment),
                mock.patch.object(StackSummary, "format_frame_summary", relative_frame),
            ):
                contents = asyncio.run(play())
            if archive != SIGNED:
                assert server.terminate() == 0, server.log()
        finally:
            server.kill()
        assert not contents.missing(), sorted(contents.missing())
        CONTENTS.write_text(contents.to_json())
        (folder / "server.log").unlink()
        (folder / "effects.json").write_text(json.dumps(waiting.EFFECTS))
        copies.pack(folder, archive)


if __name__ == "__main__":
    save(UNSIGNED)
    save(SIGNED)
