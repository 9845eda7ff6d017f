"""Programs that use none of our additions run on a server that has only the RPCs of LittleHorse 1.3."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import grpc
import pytest

from littlehorse._cli.main import main
from littlehorse.client import Client, ClientError, RunFailed
from littlehorse.model import service_pb2
from littlehorse.testing import Server
from littlehorse.workflow import WorkflowThread
from tests.support import driver

CONTRACT = service_pb2.DESCRIPTOR.services_by_name["LittleHorse"]
PROGRAM = """
from littlehorse.workflow import Workflow

nap = Workflow("nap", lambda thread: thread.sleep(1))
"""


class ContractOnly(grpc.GenericRpcHandler):
    """Forwards the RPCs of the contract to a server. gRPC answers all others with UNIMPLEMENTED."""

    def __init__(self, channel: grpc.Channel) -> None:
        self._channel = channel

    def service(self, call: grpc.HandlerCallDetails) -> Any:
        """Returns the handler of a path."""
        if not call.method.startswith(f"/{CONTRACT.full_name}/"):
            return None

        def forward(requests: Iterator[bytes], context: grpc.ServicerContext) -> Iterator[bytes]:
            responses: Any = self._channel.stream_stream(call.method)(requests)
            context.add_callback(responses.cancel)
            try:
                yield from responses
            except grpc.RpcError as error:
                context.abort(error.code(), error.details() or "")

        return grpc.stream_stream_rpc_method_handler(forward)


@pytest.fixture
def address(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """The address of such a server, which the environment has too."""
    with grpc.insecure_channel(lh_server.address) as channel:
        proxy = grpc.server(ThreadPoolExecutor(32), handlers=[ContractOnly(channel)])
        port = proxy.add_insecure_port("127.0.0.1:0")
        proxy.start()
        monkeypatch.setenv("LHC_API_HOST", "127.0.0.1")
        monkeypatch.setenv("LHC_API_PORT", str(port))
        yield f"127.0.0.1:{port}"
        proxy.stop(None).wait()


def test_a_builder_workflow_with_its_worker_and_client(address: str) -> None:
    """The client starts it, learns of its failure, rescues it, sends its event and gets its result."""
    attempts: list[str] = []

    async def charge(item: str) -> str:
        attempts.append(item)
        if len(attempts) == 1:
            raise ConnectionError("the bank is down")
        return f"{item} paid"

    with (
        closing(driver.EventLoopThread()) as loop,
        driver.Client(address, loop, "contract") as program,
        Client() as client,
    ):
        task = program.work("charge", charge)

        def entrypoint(thread: WorkflowThread) -> None:
            receipt = thread.declare_str("receipt")
            receipt.assign(thread.execute(task, thread.declare_str("item").required()))
            thread.wait_for_event("shipped", return_type=str)
            thread.complete(receipt)

        run = client.workflow(program.deploy("order", entrypoint), key="order-1")(item="tea")
        with pytest.raises(RunFailed, match="the bank is down"):
            run.result(timeout=driver.DEADLINE_SECONDS)
        run.rescue()
        assert run.send_event("shipped", "today", event_id="parcel-1")
        assert not run.send_event("shipped", "today", event_id="parcel-1")
        assert run.result(timeout=driver.DEADLINE_SECONDS) == "tea paid"
        assert client.run_task(task, "cup").result(timeout=driver.DEADLINE_SECONDS) == "cup paid"
        with pytest.raises(ClientError, match="upgrade the servers first"):
            run.cancel()


@pytest.mark.usefixtures("address")
def test_lh_deploys_a_builder_workflow(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """A command that needs an addition says why it fails."""
    (tmp_path / "contract_naps.py").write_text(PROGRAM)
    assert main(["deploy", str(tmp_path / "contract_naps.py")]) == 0
    assert main(["version"]) == 0
    assert main(["limits", "list"]) == 1
    assert "upgrade the servers first" in capsys.readouterr().err
