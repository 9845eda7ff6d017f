"""The check, the workers' fit and the code of an old version outlast the servers' processes."""

import asyncio
from pathlib import Path

import pytest

from littlehorse.client import AsyncClient
from littlehorse.durable import DeploymentError, deploy
from littlehorse.worker import Workers
from tests.durable.versions.releases import Shop
from tests.durable.versions.test_incompatible_tasks import IN_YEN, PAYMENTS, results, until_all_wait
from tests.server.cluster.live.servers import cluster

WAITING = PAYMENTS.replace("task, workflow", "receive, task, workflow").replace(
    "    return await", '    await receive("go")\n    return await'
)


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.timeout(240)
@pytest.mark.parametrize("size", [1, 3])
async def test_a_rollout_continues_after_all_servers_were_killed(
    size: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """03/E-1313, 04/E-1300, E-1301"""
    with cluster(tmp_path, size=size, shards=2) as servers:
        servers.start_first()
        servers.grow()
        host, _, port = servers.servers[0].address.rpartition(":")
        for name, value in {"LHC_API_HOST": host, "LHC_API_PORT": port, "XDG_CONFIG_HOME": str(tmp_path)}.items():
            monkeypatch.setenv(name, value)
        shop = Shop(tmp_path, monkeypatch)
        deploy(*(old := shop.load(text=WAITING)))
        async with AsyncClient() as client:
            for number in range(6):
                await client.start("checkout", key=f"old-{number}")
            deploy(*(new := shop.load(IN_YEN, WAITING)))
            async with Workers([new[1], old[0]]):
                await (run := await client.start("checkout", key="new")).send_event("go")
                await until_all_wait([run], "payment.currency is sent")
        for server in servers.servers:
            server.kill()
        await asyncio.gather(*(asyncio.to_thread(server.start) for server in servers.servers))
        with pytest.raises(DeploymentError, match=r"0\.0 of checkout, used by 6 open runs.* payment\.amount"):
            deploy(*shop.load({"amount": "cents"}, WAITING))
        async with AsyncClient() as client, Workers([new[1], old[0]]):
            earlier = [client.run(f"old-{number}") for number in range(6)]
            for each in earlier:
                await each.send_event("go")
            assert await results(*earlier) == ["5000 EUR"] * 6
            await until_all_wait([client.run("new")], "payment.currency is sent")
            async with Workers(new):
                assert await results(client.run("new")) == ["5000 JPY"]
