"""Starts runs and reads their results under callgrind, with a recorded run as every response: `client FILE`."""

import asyncio
import gc
import os

from bench.cost.probes.process import counting, override, run_and_exit, stop_clock
from bench.cost.probes.workloads import CLIENT_RUNS, WORKLOADS, Recording, Workload
from bench.peers.programs.load import IN_FLIGHT, RESULT_SECONDS_MAX
from littlehorse.client import AsyncClient, direct, rpcs
from littlehorse.durable.definitions import TaskDefinition

RESPONSES_AT_ONCE = 8
"""The number of responses that the client finds in one turn of its event loop."""


class RecordedServer:
    """Replaces the extension's `UnaryClient`, and gives every call the same response."""

    def __init__(self, response: bytes) -> None:
        self._response = response
        self._calls: list[tuple[int, str, bytes, direct.Metadata, float]] = []
        self._always_readable = os.eventfd(1)
        self.start = self._calls.extend

    def fileno(self) -> int:
        """See `UnaryClient`."""
        return self._always_readable

    def take(self) -> list[tuple[int, bytes]]:
        """See `UnaryClient`."""
        responses = [(call[0], self._response) for call in self._calls[:RESPONSES_AT_ONCE]]
        del self._calls[:RESPONSES_AT_ONCE]
        return responses


async def _count(workload: Workload) -> None:
    client = AsyncClient()
    # Otherwise gRPC would make the first call, to the real server.
    override(rpcs.direct_channel(client._connection.config, "RunWf", True), "has_answered", True)
    start = client.run_task if isinstance(workload.definition, TaskDefinition) else client.start
    value = workload.load.input(0)
    expected = workload.load.result(0)

    async def run_in_sequence() -> None:
        for _ in range(CLIENT_RUNS // IN_FLIGHT):
            run = await start(workload.definition, value)
            result = await run.result(timeout=RESULT_SECONDS_MAX)
            if result != expected:
                raise ValueError(f"A result is {result!r} instead of {expected!r}")

    await run_in_sequence()  # reads the definitions
    await asyncio.gather(*(run_in_sequence() for _ in range(IN_FLIGHT)))
    gc.collect()
    with counting():
        await asyncio.gather(*(run_in_sequence() for _ in range(IN_FLIGHT)))


def main(path: str) -> None:
    """Measures the workload of the recording in this file."""
    recording = Recording.read(path)
    override(direct.AsyncDirectChannel, "_connect", lambda self: RecordedServer(recording.finished_run))
    stop_clock("monotonic", 100.0)
    asyncio.new_event_loop().run_until_complete(_count(WORKLOADS[recording.workload]))


if __name__ == "__main__":
    run_and_exit(main)
