"""A task that kills its worker fails alone, and its error says so."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from littlehorse.client import Client, RunFailed
from littlehorse.durable import deploy
from tests.worker.operating import programs
from tests.worker.operating.test_work_command import lh_work
from tests.worker.runs import SECONDS

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300), pytest.mark.usefixtures("lh_server")]

OPTIONS = (programs.__name__, "--processes=1", "--heartbeat-timeout=4")


@pytest.mark.parametrize("resize", [programs.resize, programs.resize_in_thread], ids=["async", "thread"])
def test_only_the_task_that_kills_its_worker_fails(resize: Any, tmp_path: Path) -> None:
    """04/E-2310, E-2311, E-2312: all six begin together, and three deaths would use up their retries."""
    deploy(resize)
    with Client() as client:
        runs = {name: client.run_task(resize, name) for name in ("a", "b", "huge", "c", "d", "e")}
        with lh_work(tmp_path, *OPTIONS):
            with pytest.raises(RunFailed, match="This task probably kills its worker"):
                runs.pop("huge").result(timeout=4 * SECONDS)
            assert [run.result(timeout=SECONDS) for run in runs.values()] == list(runs)


@pytest.mark.parametrize("resize", [programs.resize, programs.resize_in_thread], ids=["async", "thread"])
def test_the_error_of_a_task_without_retries_names_the_remedy(resize: Any, tmp_path: Path) -> None:
    """04/E-2310."""
    deploy(resize)
    with Client() as client, lh_work(tmp_path, *OPTIONS):
        run = client.task(resize, retries=0)("huge")
        with pytest.raises(RunFailed, match=r"it has died or lost its connection\..*raise its `retries`"):
            run.result(timeout=SECONDS)
