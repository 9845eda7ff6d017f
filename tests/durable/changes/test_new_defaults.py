"""The first deployment after 0.5.0 names what changes for a program. Until then, its events reach all runs."""

from pathlib import Path

import pytest

from littlehorse.client import Client
from littlehorse.durable import deploy
from littlehorse.durable.deploying import registration
from littlehorse.testing import Server
from tests.durable.values.modules import module_of

SECONDS = 60

PROGRAM = """
from littlehorse.durable import receive

@task
def render() -> None: ...

@task(retries=2)
async def notify() -> None: ...

@workflow
async def main() -> int:
    await render()
    await notify()
    await receive("opened", bool, key="shop", broadcast=True)
    return await receive("price", int, key="tea")
"""


def test_the_first_deployment_names_each_step(
    lh_server: Server, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """05/E-7050, 05/E-7052"""
    module = module_of(PROGRAM, tmp_path)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(registration, "COMPILER", 2)
        workers = lh_server.workers(module.main)
    with workers, Client() as client:
        client.send_event("opened", "shop", True)
        client.send_event("price", "tea", 5)
        assert [client.start(module.main).result(timeout=SECONDS) for _ in range(2)] == [5, 5]
        assert not caplog.text

        deploy(module.main)
        assert "each event price of a key now reaches only one run" in caplog.text
        assert "event opened" not in caplog.text
        assert "A timeout now waits until the function of render returns" in caplog.text
        assert "A retry of notify no longer repeats" in caplog.text
        for price in (6, 7):
            client.send_event("price", "tea", price)
        assert [client.start(module.main).result(timeout=SECONDS) for _ in range(2)] == [6, 7]

        caplog.clear()
        deploy(module.main)
        assert not caplog.text


def test_the_workers_of_a_test_share_its_key_also_in_continuous_integration(
    lh_server: Server, tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    """03/E-2454"""
    monkeypatch.setenv("CI", "true")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "new home"))
    with lh_server.workers(module_of(PROGRAM, tmp_path).main):
        assert "only a key in the home folder" not in caplog.text
