"""Records the session of a worker with a real server: `record WORKLOAD FILE`.

The worker gets nothing until the server has fallen silent, and then all responses at once. The sizes of its batches
therefore follow from the workload, and not from the speed of the machine.
"""

from collections.abc import Callable
from time import monotonic, sleep, time  # these names keep the real clocks

from bench.cost.probes.lockstep import LockstepWorker, ReplayPipe
from bench.cost.probes.process import run_and_exit
from bench.cost.probes.workloads import WORKLOADS, Delivery, Recording, Workload
from littlehorse._connection.admin.admin_pb2 import PollStreamResponse, WorkerSessionRequest, WorkerSessionResponse
from littlehorse.client import Client, Run
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.durable.definitions import TaskDefinition
from littlehorse.model import WfRun
from littlehorse.worker.session.pipe import open_pipe

SILENCE_SECONDS = 0.3
POLL_SECONDS = 0.02
RECORDING_SECONDS_MAX = 600


class RecordingPipe(ReplayPipe):
    """Also sends the requests to a server, and collects the server's responses."""

    def __init__(self) -> None:
        super().__init__()
        self.send = self._send_to_server
        self._received = WorkerSessionResponse()
        self._unanswered_calls = 0
        self._deadline = monotonic() + RECORDING_SECONDS_MAX

    def open(self, server: str, config: LHConfig, on_readable: Callable[[], None]) -> ReplayPipe:
        """See `ReplayPipe`."""
        self._server = open_pipe(server, config, self._receive)
        return super().open(server, config, on_readable)

    def _send_to_server(self, request: bytes) -> None:
        self.requests.append(request)
        self._unanswered_calls += len(WorkerSessionRequest.FromString(request).calls)
        self._server.send(request)

    def _receive(self) -> None:
        responses, error = self._server.take()
        if error is not None:
            raise error
        response = WorkerSessionResponse.FromString(responses or b"")
        response.ClearField("receipts")  # the number of heartbeats depends on the duration
        if response.ByteSize():
            self._silent_since = monotonic()
            self._unanswered_calls -= len(response.acknowledged_calls) + len(response.results)
            self._received.MergeFrom(response)

    def next_delivery(self) -> Delivery:
        """Waits until the server has answered all calls and is silent."""
        self._silent_since = monotonic()
        while self._unanswered_calls or monotonic() < self._silent_since + SILENCE_SECONDS:
            if monotonic() > self._deadline:
                raise TimeoutError(f"The runs have not finished within {RECORDING_SECONDS_MAX} seconds")
            sleep(POLL_SECONDS)
            self._receive()
        _join_streams(self._received)
        delivery = Delivery(time(), self._received.SerializeToString())
        self._received = WorkerSessionResponse()
        return delivery


def _join_streams(response: WorkerSessionResponse) -> None:
    """Leaves one entry for each poll stream, however the server has divided its tasks among responses."""
    streams: dict[int, PollStreamResponse] = {}
    for part in response.streams:
        streams.setdefault(part.number, PollStreamResponse()).MergeFrom(part)
    response.ClearField("streams")
    response.streams.extend(streams[number] for number in sorted(streams))


def _execute(
    workload: Workload, client: Client, worker: LockstepWorker, pipe: RecordingPipe
) -> tuple[list[Delivery], WfRun]:
    """Executes all runs of a workload and checks their results. Returns the deliveries, and the first run."""
    start = client.run_task if isinstance(workload.definition, TaskDefinition) else client.start
    deliveries = []
    runs: list[Run[object]] = []
    worker.rewind()
    while True:
        for _ in range(min(workload.starts_per_delivery, workload.runs - len(runs))):
            runs.append(start(workload.definition, workload.load.input(len(runs))))
        delivery = pipe.next_delivery()
        if delivery.responses:
            deliveries.append(delivery)
            worker.execute(delivery)
        elif all(run.status() != "RUNNING" for run in runs):
            break
    results = [run.result() for run in runs]
    if results != [workload.load.result(number) for number in range(workload.runs)]:
        raise ValueError(f"The runs have wrong results: {results}")
    return deliveries, runs[0]._fetch()


def main(name: str, path: str) -> None:
    """Records the workload with this name."""
    workload = WORKLOADS[name]
    deploy(workload.definition)
    client = Client()
    pipe = RecordingPipe()
    worker = LockstepWorker(workload, pipe)
    warmup, _ = _execute(workload, client, worker, pipe)
    measured, first_run = _execute(workload, client, worker, pipe)
    Recording(name, warmup, measured, worker.reports(), first_run.SerializeToString()).write(path)


if __name__ == "__main__":
    run_and_exit(main)
