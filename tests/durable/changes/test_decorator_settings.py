"""The options of a library's decorator that come from settings are the worker's (03/E-2484)."""

import sys
from pathlib import Path
from typing import Any

import pytest

from littlehorse.client import AsyncClient
from littlehorse.durable import deploy
from littlehorse.worker import Workers
from tests.durable.values.modules import SECONDS, module_of
from tests.support.variants import variants

pytestmark = [
    pytest.mark.anyio,
    pytest.mark.usefixtures("lh_server"),
    pytest.mark.filterwarnings("ignore:'asyncio.iscoroutinefunction' is deprecated:DeprecationWarning:backoff"),
]

HEADER = """
import logging, os, backoff, httpx, stamina
from loguru import logger
from tenacity import *
N = int(os.environ["ATTEMPTS"])
log = logging.getLogger(__name__)
class Busy(Exception): ...
class Limit:
    def __init__(self, count): self.count = count
    def __call__(self, state): return state.attempt_number >= self.count
@task
async def fail() -> None: raise Busy
async def once(tries):
    tries.append(1)
    await fail()
@workflow
async def main() -> int:
    tries = []
    try:
        return await run(tries) or len(tries)
    except (Busy, RetryError):
        return len(tries)
"""
FUNCTION = "\nasync def run(tries): await once(tries)"
METHOD = """
class Bank:
    @{}
    async def pay(self, tries): await once(tries)
async def run(tries): await Bank().pay(tries)
"""
PROGRAMS = {
    "tenacity": "@retry(stop=stop_after_attempt(N), retry=retry_if_exception(lambda e: type(e) is Busy))" + FUNCTION,
    "stamina": "@stamina.retry(on=Busy, attempts=N, wait_max=0)" + FUNCTION,
    "backoff": "@backoff.on_exception(backoff.constant, Busy, max_tries=N, interval=0)" + FUNCTION,
    "loguru": "@logger.catch(default=int(os.environ['ATTEMPTS']))" + FUNCTION,
    "own strategy in a stack": "@logger.catch\n@retry(stop=Limit(N))" + FUNCTION,
    "assignment": "run = retry(stop=stop_after_attempt(N))(once)",
    "method": METHOD.format("retry(stop=stop_after_attempt(N))"),
    "shared decorator": "again = retry(stop=stop_after_attempt(N))" + METHOD.format("again"),
    "shared strategy": "STOP = stop_after_attempt(N)" + METHOD.format("retry(stop=STOP)"),
    "shared options": "OPTIONS = dict(stop=stop_after_attempt(N))" + METHOD.format("retry(**OPTIONS)"),
    "shared loop": "LOOP = AsyncRetrying(stop=stop_after_attempt(N))\nasync def run(tries): await LOOP(once, tries)",
}


async def attempts(deployed: str, served: str, folder: Path) -> Any:
    """Returns the result of a run whose deployment has the setting 2, and whose worker has 3."""
    with pytest.MonkeyPatch.context() as patch:

        def load(source: str, setting: str) -> Any:
            patch.setenv("ATTEMPTS", setting)
            (folder / setting).mkdir()
            module = module_of(HEADER + source, folder / setting)
            patch.setitem(sys.modules, "flows", module)
            return module.main

        if served != deployed:
            patch.setenv("LHC_CODE_KEY", "k" * 44)
        deploy(load(deployed, "2"))
        async with AsyncClient() as client:
            run = await client.start("main")
            async with Workers([load(served, "3")]):
                return await run.result(timeout=SECONDS)


@pytest.mark.parametrize("program", variants(PROGRAMS, quick=list(PROGRAMS)[::3]))
async def test_an_option_from_a_setting_is_the_workers(program: str, tmp_path: Path) -> None:
    assert await attempts(PROGRAMS[program], PROGRAMS[program], tmp_path) == 3


async def test_options_from_the_source_stay_with_their_version(tmp_path: Path) -> None:
    options = "retry=retry_if_exception_type((Busy, httpx.HTTPError)), after=after_log(log, logging.INFO)"
    source = f"@retry(stop=stop_after_attempt(4), {options})" + FUNCTION
    assert await attempts(source, source.replace("4", "5"), tmp_path) == 4


async def test_a_worker_without_the_decorator_warns(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    assert await attempts(PROGRAMS["tenacity"], FUNCTION, tmp_path) == 2
    assert "no options in flows.run" in caplog.text
