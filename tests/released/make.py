"""Creates the data directories of a stored format with the build to be released, and records its responses.

    python -m tests.released.make FORMAT

For another build than that of this checkout, set `LH_BINARY` to its `lh` and PYTHONPATH to its `python/`.
"""

import argparse
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path

from littlehorse.model import LHStatus, WfRunId
from tests.released import copies, scenes
from tests.released.endings import RunFinisher, end
from tests.released.queries import all_queries
from tests.released.records import END, Record, execute
from tests.support.driver import Client, EventLoopThread, ServerProcess, eventually

# After that time nothing is due any more: silent workers are removed after 90 s, tasks time out after 60 s.
DUE_AFTER_SECONDS = 95
# Minimum number of runs that complete before the server is killed. Every tenth has an input that is split in the log.
BUSY_RUNS = 10
RUNS_PER_LARGE_ONE = 10
SHARDS = {"stopped": "2", "crashed": "1", "resumed": "1"}
# Runs that continue after the restart of `resumed`, each by another kind of command.
RESUMED = ("children", "condition", "event-awaited", "form-saved", "interrupted", "key-awaited", "task-running")


def create(data_dir: Path, how_it_ends: str, loop: EventLoopThread) -> None:
    """Runs a server with all runs of `scenes`, and ends it as the name says."""
    server = ServerProcess(data_dir, "--shards", SHARDS[how_it_ends])
    try:
        with Client(server.start(), loop, "make") as client:
            open_runs = scenes.play(client)
            if any(client.stub.GetWfRun(run.id).status != LHStatus.RUNNING for run in open_runs):
                raise AssertionError("this machine is too slow: raise DUE_SECONDS")
            if how_it_ends == "crashed":
                kill_at_work(server, client)
                return
        assert server.terminate() == 0, server.log()
        if how_it_ends == "resumed":
            with Client(server.start(), loop, "resume") as client:
                eventually(client.is_reached, "the connection is renewed after the restart")
                RunFinisher(client).finish([WfRunId(id=name) for name in RESUMED])
                server.kill()
    finally:
        server.kill()


def kill_at_work(server: ServerProcess, client: Client) -> None:
    """Kills the server while runs are started and tasks completed in parallel."""
    enough = threading.Event()

    def work(worker: str) -> None:
        for number in count():
            text = scenes.LARGE_TEXT if number % RUNS_PER_LARGE_ONE == 0 else "input"
            client.start("one-task", f"busy-{worker}-{number}", text=text)
            scenes.report(client, client.take("done"))
            if number == BUSY_RUNS:
                enough.set()

    with ThreadPoolExecutor() as pool:
        working = [pool.submit(work, worker) for worker in ("ada", "bob", "eve")]
        assert enough.wait(60), "the runs go on"
        server.kill()
        assert all(each.exception() is not None for each in working), "a call that was cut"


def record_results(data_dir: Path, loop: EventLoopThread) -> Record:
    """Opens a copy, waits for all due timers, and records the responses to all queries; then ends all runs."""
    server = ServerProcess(data_dir)
    try:
        record = Record.begin()
        with Client(server.start(), loop, "tell") as client:

            def settled() -> bool:
                before = dict(record.results)
                record.results = {str(query): execute(client, query, record.opened_s) for query in all_queries(client)}
                return record.results == before

            eventually(settled, "nothing happens any more", seconds=120)
            record.results[END] = end(client, record.runs())
        assert server.terminate() == 0, server.log()
    finally:
        server.kill()
    return record


def main() -> int:
    """Creates all directories; returns the exit code."""
    parser = argparse.ArgumentParser(prog="tests.released.make", description=__doc__)
    parser.add_argument("format", type=int, help="the number of the stored format")
    parser.add_argument("--answers", action="store_true", help="keep the directories, and record the responses again")
    chosen = parser.parse_args()
    stored_format = chosen.format
    loop = EventLoopThread()
    with tempfile.TemporaryDirectory(prefix="lh-released-") as folder:
        if not chosen.answers:
            for how_it_ends in copies.ENDS:
                data_dir = Path(folder) / how_it_ends
                create(data_dir, how_it_ends, loop)
                copies.pack(data_dir, copies.archive(stored_format, how_it_ends))
            print(f"made; waiting {DUE_AFTER_SECONDS} s until all is due", flush=True)
            threading.Event().wait(DUE_AFTER_SECONDS)
        for how_it_ends in copies.ENDS:
            copy = copies.unpack(copies.archive(stored_format, how_it_ends), Path(folder) / f"{how_it_ends}-copy")
            record = record_results(copy, loop)
            record.write(copies.record(stored_format, how_it_ends))
            print(f"{how_it_ends}: {len(record.results)} answers", flush=True)
    loop.close()
    return 0


if __name__ == "__main__":
    sys.exit(main())
