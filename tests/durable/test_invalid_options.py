"""A workflow's `except` never takes an invalid option for a failure of the task (03/E-7601)."""

from pathlib import Path

import pytest

from littlehorse.client import RunFailed
from littlehorse.durable import CompileError, task, workflow
from tests.durable.values.modules import main_with, module_of, result_of


@task
def read() -> str:
    return "read"


@workflow
async def scan(retries: int) -> str:
    try:
        return await read.with_options(retries=retries)()
    except Exception:
        return "unreadable"


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_an_invalid_option_fails_the_run() -> None:
    with pytest.raises(RunFailed, match="retries is -1"):
        await result_of(scan, -1)


def test_a_deployment_refuses_an_unknown_option_in_a_table(tmp_path: Path) -> None:
    head = "OPTIONS = {'retrys': 2}\n@task\ndef read() -> None: ...\n"
    with pytest.raises(CompileError, match="but not retrys"):
        module_of(head + main_with("await read.with_options(**OPTIONS)()"), tmp_path).main.compile()
