"""Deploys a program of this repository, and runs its workers."""

import contextlib
import os
import signal
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from bench.cases.cluster import wait_until
from bench.contract import TIMEOUT_S
from bench.driver import ROOT
from bench.server import BenchError

WORKER_STOP_S = 10


def address_settings(addresses: Sequence[str]) -> dict[str, str]:
    """Returns the settings of a client that knows these servers."""
    hosts, _, last_port = ",".join(addresses).rpartition(":")
    return {"LHC_API_HOST": hosts, "LHC_API_PORT": last_port}


@contextlib.contextmanager
def running_workers(
    lh: Path,
    source: str,
    settings: Mapping[str, str],
    folder: Path,
    count: int = 1,
    flags: Sequence[str] = (),
    *,
    worker_lh: Sequence[str] = (),
    ready_timeout_s: float = TIMEOUT_S,
) -> Iterator[list[int]]:
    """Runs `lh work` for a module during the block, with only these `LHC_` variables, and yields the processes' ids.

    Its log is in `folder`. The words in `worker_lh` replace `lh` for the workers, but not for the deployment.
    """
    environment = {name: value for name, value in os.environ.items() if not name.startswith("LHC_")}
    environment.update(settings)
    deployed = subprocess.run([lh, "deploy", source], cwd=ROOT, env=environment, capture_output=True, text=True)
    if deployed.returncode:
        raise BenchError(f"lh deploy failed: {deployed.stdout}{deployed.stderr}")
    log = folder / f"{source}.log"
    process_ids = []
    with log.open("w") as output, contextlib.ExitStack() as running:
        for _ in range(count):
            command = [*(worker_lh or [str(lh)]), "work", source, *flags]
            worker = subprocess.Popen(command, cwd=ROOT, env=environment, stdout=output, stderr=output, process_group=0)
            running.callback(_stop, worker)
            process_ids.append(worker.pid)
        wait_until(
            lambda: log.read_text().count("Working on") >= count,
            f"the workers have started; see {log}",
            ready_timeout_s,
        )
        yield process_ids


def _stop(worker: subprocess.Popen[bytes]) -> None:
    worker.terminate()
    try:
        worker.wait(WORKER_STOP_S)
    except subprocess.TimeoutExpired:  # without servers, it would keep its results for minutes
        os.killpg(worker.pid, signal.SIGKILL)
        worker.wait()
