"""Runs of Python workflows that a release left open finish with today's server and workers, without a deployment."""

import asyncio
import json
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from littlehorse.client import AsyncClient
from tests.released import copies
from tests.released.operated import settings
from tests.released.resumable import program
from tests.released.resumable.archives import CODE_KEY, SIGNED, UNSIGNED, archive_of
from tests.released.resumable.program import Functions, own_functions, successor_functions
from tests.released.resumable.scenes import RELEASES_THAT_COPY_GLOBALS, SCENES, finish_runs, outcome_with_copied_global
from tests.released.trust import sign_with_code_key, sign_with_key_file
from tests.released.workflows import waiting
from tests.released.workflows.scenes import Scene
from tests.support.driver import ServerProcess


def scenes_in(archive: Path) -> dict[str, Scene]:
    """Returns the scenes with the outcomes that the archive's release gives them."""
    has_copy = any(copies.PINNED_RELEASES[release] in archive.name for release in RELEASES_THAT_COPY_GLOBALS)
    return (
        SCENES | {"objects": replace(SCENES["objects"], outcome=outcome_with_copied_global())} if has_copy else SCENES
    )


async def finish(scenes: dict[str, Scene], functions: Functions, address: str) -> None:
    async with AsyncClient() as client:
        await finish_runs(client, scenes, partial(program.workers, functions), address)


@pytest.mark.parametrize(
    ("archive", "has_key", "functions"),
    [
        pytest.param(UNSIGNED, False, own_functions, id="no key"),
        pytest.param(SIGNED, True, successor_functions, id="key and other source"),
        pytest.param(UNSIGNED, True, own_functions, id="new key"),
        pytest.param(SIGNED, False, own_functions, id="lost key", marks=pytest.mark.slow),
        *(
            pytest.param(archive_of(commit, False), False, own_functions, id=f"{commit}, no key")
            for commit in copies.PINNED_RELEASES.values()
        ),
        *(
            pytest.param(
                archive_of(commit, True), True, successor_functions, id=f"{commit}, key", marks=pytest.mark.slow
            )
            for commit in copies.PINNED_RELEASES.values()
        ),
    ],
)
def test_open_runs_finish(
    archive: Path, has_key: bool, functions: Callable[[], Functions], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each run ends as its function does in Python, and no task is executed twice; 03/E-1125, E-1126, E-2481."""
    folder = copies.unpack(archive, tmp_path)
    waiting.EFFECTS.clear()
    waiting.EFFECTS.update(json.loads((folder / "effects.json").read_text()))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "configuration"))
    if has_key:
        monkeypatch.setenv("LHC_CODE_KEY", CODE_KEY)
    server = ServerProcess(folder / "server", "--movable-clock")
    try:
        for name, value in settings(server.start()).items():
            monkeypatch.setenv(name, value)
        if not has_key:
            sign_with_key_file()
        elif archive.name.startswith("unsigned"):
            sign_with_code_key()
        asyncio.run(finish(scenes_in(archive), functions(), server.address))
        assert server.terminate() == 0, server.log()
    finally:
        server.kill()
