"""Passes one large file through a workflow: `python -m bench.large_file [MIB]`.

Prints as JSON the rates of the upload and of a task that reads the file, the rate at which the disk takes the same
bytes, the growth of each process's peak memory, and the times of small jobs before and during the upload.
"""

import hashlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import TypeVar

from bench.percentile import spread
from bench.process import resident_peak_bytes
from bench.server import running_server
from littlehorse.client import Client
from littlehorse.durable import File, task, workflow

MIB = 1 << 20
QUIET_SECONDS = 3
SHARDS = 4

Result = TypeVar("Result")


@task(timeout=600)
def digest(file: File) -> str:
    """Reads the whole file."""
    with file.open() as stream:
        return hashlib.file_digest(stream, "sha256").hexdigest()


@task
async def ping() -> None:
    """A small job."""


@workflow
async def checking(file: File) -> str:
    """Passes the file on."""
    return await digest(file)


@contextmanager
def working() -> Iterator[int]:
    """Deploys this module and runs a worker. Provides the worker's process id."""
    lh = Path(sys.executable).with_name("lh")
    subprocess.run([lh, "deploy", "bench.large_file"], check=True, stdout=subprocess.DEVNULL)
    command = [lh, "work", "bench.large_file"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as worker:
        try:
            yield worker.pid
        finally:
            worker.terminate()


def timed(work: Callable[[], Result]) -> tuple[Result, float]:
    """Returns the result of some work, and its seconds."""
    start = time.perf_counter()
    return work(), time.perf_counter() - start


def copy_to_disk(source: Path, target: Path) -> None:
    """Writes and syncs a copy."""
    with source.open("rb") as reader, target.open("wb") as writer:
        shutil.copyfileobj(reader, writer, MIB)
        writer.flush()
        os.fsync(writer.fileno())


def small_jobs(client: Client, is_over: Callable[[], bool]) -> dict[str, float | None]:
    """Runs one small job after the other, and returns the percentiles of their times."""
    times = []
    while not is_over():
        times.append(1000 * timed(lambda: client.run_task(ping).result(timeout=60))[1])
    return spread(times, "ms")


def measure(source: Path, client: Client, process_ids: dict[str, int]) -> dict[str, object]:
    """Returns the figures."""
    client.start(checking, client.upload(b"warm-up", "small.bin")).result(timeout=60)
    end = time.monotonic() + QUIET_SECONDS
    quiet = small_jobs(client, lambda: time.monotonic() > end)
    _, disk_seconds = timed(lambda: copy_to_disk(source, source.with_name("copy")))
    peaks = {name: resident_peak_bytes(id) for name, id in process_ids.items()}
    with ThreadPoolExecutor() as threads:
        upload = threads.submit(timed, lambda: client.upload(source))
        busy = small_jobs(client, upload.done)
    file, upload_seconds = upload.result()
    found, read_seconds = timed(lambda: client.start(checking, file).result(timeout=600))
    if found != file.sha256:
        raise SystemExit("The task has read other bytes than were uploaded")
    seconds = {"disk": disk_seconds, "upload": upload_seconds, "read": read_seconds}
    return {
        "mib_per_s": {name: round(file.size / MIB / each) for name, each in seconds.items()},
        "added_mib": {name: (resident_peak_bytes(id) - peaks[name]) // MIB for name, id in process_ids.items()},
        "small_jobs": {"before": quiet, "during_upload": busy},
    }


def main(mebibytes: int) -> None:
    """Sets up a file of random bytes, a server and a worker."""
    with (
        tempfile.TemporaryDirectory() as folder,
        running_server(Path(folder, "data"), SHARDS, Path(folder, "server.log")) as server,
    ):
        with (source := Path(folder, "large.bin")).open("wb") as file:
            file.writelines(os.urandom(MIB) for _ in range(mebibytes))
            file.flush()
            os.fsync(file.fileno())
        os.environ["LHC_API_HOST"], _, os.environ["LHC_API_PORT"] = server.address.rpartition(":")
        with working() as worker, Client() as client:
            process_ids = {"server": server.process_id, "worker": worker, "client": os.getpid()}
            print(json.dumps(measure(source, client, process_ids)))


if __name__ == "__main__":
    main(int(sys.argv[1]) if sys.argv[1:] else 1024)
