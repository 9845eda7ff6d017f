"""Runs that 6cb5db69 left with type notes, receipts, policies and checkpoints finish without a deployment."""

from pathlib import Path

import pytest

from littlehorse.client import Client
from littlehorse.durable import workflow
from tests.released import copies
from tests.released.noted import program, scenes
from tests.released.operated import settings
from tests.released.trust import sign_with_key_file
from tests.support.driver import ServerProcess


async def successor() -> str:
    """Stands for a later version of any workflow."""
    return await program.owners_like("the stored code was not used")


@pytest.mark.locked
@pytest.mark.parametrize("has_same_source", [pytest.param(True, id="no key"), pytest.param(False, id="other source")])
def test_open_runs_finish(has_same_source: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1125, E-2200."""
    folder = copies.unpack(scenes.ARCHIVE, tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "configuration"))
    monkeypatch.setenv(program.DATABASE_VARIABLE, str(folder / scenes.DATABASE))
    functions = scenes.own_functions()
    if not has_same_source:
        monkeypatch.setenv("LHC_CODE_KEY", scenes.CODE_KEY)
        for flow in scenes.WORKFLOWS:
            functions |= workflow(name=flow.name)(successor).compile().steps
    saved = [scenes.FAILED, *(scene for moment in scenes.MOMENTS for scene in scenes.scenes_at(moment))]
    server = ServerProcess(folder / "server")
    try:
        for name, value in settings(server.start()).items():
            monkeypatch.setenv(name, value)
        if has_same_source:
            sign_with_key_file()
        with Client() as client, scenes.serving(functions):
            client.run(scenes.FAILED.key).rescue()
            for scene in saved:
                client.run(scene.key).send_event("go")
            results = {scene.key: client.run(scene.key).result(timeout=60) for scene in saved}
    finally:
        server.kill()
    assert results == {scene.key: scene.result for scene in saved}
