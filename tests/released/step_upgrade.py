"""Upgrades a cluster of a real older build whose Python workflows have open built-in steps (04/TW-79, TW-80).

python -m tests.released.step_upgrade ../older/.venv/bin/lh

The older build must be one with a single queue `python-step`.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from littlehorse.client import Client
from tests.released.cluster_upgrade import upgrade
from tests.server.cluster.live.servers import Cluster, cluster
from tests.support.driver import DEADLINE_SECONDS, LH, eventually

SOURCE = """
from littlehorse.durable import workflow

@workflow
async def {name}(text: str) -> None:
    print(text)
"""
RUNS = 12


@contextlib.contextmanager
def worker(program: str | Path, source: Path) -> Iterator[Path]:
    """Runs the workers of a file, and yields the file with their output."""
    output = source.with_suffix(".out")
    with output.open("w") as log:
        environment = os.environ | {"PYTHONUNBUFFERED": "1"}
        process = subprocess.Popen([program, "work", source], stdout=log, stderr=log, env=environment)
    try:
        eventually(lambda: "Working on" in output.read_text(), "the worker is ready")
        yield output
    finally:
        process.terminate()
        process.wait()


def start(workflow: str) -> list[str]:
    with Client() as client:
        return [client.start(workflow, inputs={"text": f"text of {workflow}"}).id for _ in range(RUNS)]


def finish(ids: list[str], what: str) -> None:
    with Client() as client:
        assert {client.run_by_id(id).wait(DEADLINE_SECONDS) for id in ids} == {"COMPLETED"}
    print(what, flush=True)


def check(servers: Cluster, older: str, folder: Path) -> None:
    for server in servers.servers:
        server.program = older
    servers.start_first()
    servers.grow()
    os.environ["LHC_API_HOST"], _, os.environ["LHC_API_PORT"] = servers.servers[0].address.rpartition(":")
    ours, theirs, third = (folder / f"{name}.py" for name in ("ours", "theirs", "third"))
    for source, program in ((ours, older), (theirs, older), (third, LH)):
        source.write_text(SOURCE.format(name=source.stem))
        subprocess.run([program, "deploy", source], check=True, capture_output=True)
    with worker(LH, ours):
        finish(start("ours"), "a new worker has worked with older servers")
        upgrade(servers, servers.servers[0])
        finish(start("ours"), "and during the upgrade")
    left_open = {name: start(name) for name in ("theirs", "ours")}
    for server in servers.servers[1:]:
        upgrade(servers, server)
    with worker(LH, ours) as output:
        finish(left_open["ours"] + start("ours"), "it has finished the steps that were left open")
    assert "text of theirs" not in output.read_text()
    with worker(older, third):
        finish(left_open["theirs"] + start("third"), "an older worker has received the steps of old and new WfSpecs")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("older", help="the `lh` of the older release")
    older = parser.parse_args().older
    with tempfile.TemporaryDirectory() as name, cluster(Path(name), shards=3) as servers:
        check(servers, older, Path(name))


if __name__ == "__main__":
    main()
