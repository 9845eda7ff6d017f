"""Workflows with jitter, a deadline or an expiry wait for the upgrade of all servers."""

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from littlehorse._definitions.spec_extensions import EXPIRES
from littlehorse._server.data_services import Call
from littlehorse._server.errors import RpcError
from littlehorse._server.internal.cluster_pb2 import ServerEntry
from littlehorse._server.rpc.definitions import wf_spec
from littlehorse.durable import Backoff
from littlehorse.workflow import Workflow
from tests.server.fakes import TENANT, FakeServer


def test_an_earlier_server_prevents_the_new_options(server: FakeServer) -> None:
    """04/E-1632 04/E-1633 04/E-1635: its replicas would compute other results."""
    cluster: Any = SimpleNamespace(members=SimpleNamespace(all=lambda: {1: ServerEntry(machine_version=13)}))
    entrypoints: list[Any] = [
        lambda thread: thread.execute("pay", exponential_backoff=Backoff(jitter=1).to_message()) and None,
        lambda thread: thread.execute("pay", exponential_backoff=Backoff(deadline=9).to_message()) and None,
        lambda thread: thread.declare_int(EXPIRES, 0),
    ]
    for entrypoint in entrypoints:
        request = Workflow("pays", entrypoint).compile()
        with pytest.raises(RpcError, match="or an expiry yet: server 1 runs an earlier release"):
            wf_spec.put(replace(server.services, cluster=cluster), Call(TENANT, "anonymous"), request)
