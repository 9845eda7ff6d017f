"""A schedule says which options of an external task its jobs do not get (09/E-4235)."""

import pytest

from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable import external_task
from littlehorse.model import PutTaskDefRequest
from littlehorse.testing import Server


@external_task(name="archive", retries=3, timeout=600)
async def archive_patiently() -> None: ...


@external_task
async def archive() -> None: ...


def test_unused_options_are_refused(lh_server: Server) -> None:
    with LHConfig() as config, Client() as client:
        config.stub().PutTaskDef(PutTaskDefRequest(name="archive"))
        client.schedule(archive, "0 0 1 1 *")
        with pytest.raises(TypeError, match="archive would not get the retries and timeout of its declaration"):
            client.schedule(archive_patiently, "0 0 1 1 *")
