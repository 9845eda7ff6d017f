"""Tells the server which stored code a worker trusts, so that deployments can protect open runs (03/E-2451)."""

from __future__ import annotations

import logging

import grpc

import littlehorse.worker.settings as settings
from littlehorse.config import LHConfig
from littlehorse.connection.admin.client import rpc_on
from littlehorse.connection.admin.workflow_code_pb2 import ListWfSpecCodeResponse, PutWorkerTrustRequest
from littlehorse.durable.serving.trust import Trust
from littlehorse.worker.transport import HEARTBEAT_CHANNEL

_log = logging.getLogger("littlehorse.workflow")


async def report_trust(config: LHConfig, workflow: str) -> None:
    """Reports the keys of a worker that starts. Warns if its successor would not continue the runs of today."""
    trust = Trust.of(config, workflow)
    put = rpc_on(config.channel(name=HEARTBEAT_CHANNEL, async_channel=True), "PutWorkerTrust")
    request = PutWorkerTrustRequest(name=workflow, trust=trust.report())
    try:
        latest: ListWfSpecCodeResponse = await put(request, timeout=settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS)
    except grpc.RpcError as error:  # deployments then assume that workers have their settings
        _log.debug("Workflow %s: the server was not told which code this worker trusts: %s", workflow, error.details())
        return
    for version in latest.versions:
        if refusal := trust.refusal(version.header, version.code):
            _log.warning(
                "Workflow %s: workers with changed code will not continue the runs of version %s.%s, because %s",
                workflow,
                version.id.major_version,
                version.id.revision,
                refusal,
            )
