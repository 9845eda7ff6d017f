"""Saves the runs of `scenes.py` once more for each release since 0.2.0, using only public names."""

import asyncio
import json
from functools import partial

from littlehorse.client import AsyncClient
from tests.released.resumable import program
from tests.released.resumable.archives import archive_of
from tests.released.resumable.scenes import SCENES, leave_runs
from tests.released.saving import saved_server
from tests.released.workflows import waiting


async def play() -> None:
    """Leaves the runs."""
    waiting.EFFECTS.clear()
    program.deploy_first_versions()
    async with AsyncClient() as client:
        await leave_runs(client, SCENES, partial(program.workers, program.own_functions()))


def save(commit: str) -> None:
    """Writes an archive without a key after a clean stop, and an archive with a key after `kill -9`."""
    for has_key in (False, True):
        with saved_server(archive_of(commit, has_key), has_key=has_key) as server:
            asyncio.run(play())
            server.data_dir.with_name("effects.json").write_text(json.dumps(waiting.EFFECTS))
            if not has_key:
                assert server.terminate() == 0, server.log()
