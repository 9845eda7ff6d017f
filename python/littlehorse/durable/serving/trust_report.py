"""Tells the server which stored code a worker trusts, so that deployments can protect open runs (03/E-2451).

A worker executes the stored code of another version only if it trusts that code (`trust.py`). A deployment that knows
the workers' keys can notice that they would refuse the versions of open runs.
"""

from __future__ import annotations

import logging

import grpc

import littlehorse.worker.settings as settings
from littlehorse._connection.admin.client import rpc_on
from littlehorse._connection.admin.workflow_code_pb2 import ListWfSpecCodeResponse, PutWorkerTrustRequest
from littlehorse._connection.rpc_table import RPC
from littlehorse.config import LHConfig
from littlehorse.durable.format.bundle import Bundle
from littlehorse.durable.format.own_code import OwnCode
from littlehorse.durable.serving.comparison import describe_difference, irreplaceable_globals
from littlehorse.durable.serving.trust import Trust
from littlehorse.model.object_id_pb2 import WfSpecId
from littlehorse.worker.transport import HEARTBEAT_CHANNEL

_log = logging.getLogger("littlehorse.workflow")


async def report_trust(config: LHConfig, own: OwnCode) -> None:
    """Reports the keys of a worker that starts.

    It warns if the latest version is not trusted, because a worker with changed code could not continue its runs.
    """
    workflow = own.bundle.code["workflow"]
    trust = Trust.of(config, workflow)
    put = rpc_on(config.channel(name=HEARTBEAT_CHANNEL, async_channel=True), RPC.PutWorkerTrust)
    request = PutWorkerTrustRequest(name=workflow, trust=trust.report())
    try:
        latest: ListWfSpecCodeResponse = await put(request, timeout=settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS)
    except grpc.RpcError as error:  # deployments then assume that workers have the same keys as they do
        _log.debug("Workflow %s: the server was not told which code this worker trusts: %s", workflow, error.details())
        return
    for version in latest.versions:
        refusal = trust.refusal(version.header, version.code)
        if version.header != own.bundle.header:
            await _report_difference(config, own, version.id, request, is_trusted=not refusal)
        if refusal:
            _log.warning(
                "Workflow %s: workers with changed code will not continue the runs of version %s.%s, because %s",
                workflow,
                version.id.major_version,
                version.id.revision,
                refusal,
            )


async def _report_difference(
    config: LHConfig, own: OwnCode, id: WfSpecId, request: PutWorkerTrustRequest, is_trusted: bool
) -> None:
    """Logs how the latest version differs from this program (03/E-5460).

    If this worker will decline that version, it sends `request` again with the difference, so that `lh deploy` shows
    why (03/E-3313).
    """
    channel = config.channel(name=HEARTBEAT_CHANNEL, async_channel=True)
    timeout = settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS
    try:
        code = await rpc_on(channel, RPC.GetWfSpecCode)(id, timeout=timeout)
        stored = Bundle.from_bytes(code.bundle)
        if names := irreplaceable_globals(stored, own):
            _log.error("Workflow %s: this worker begins no run, because %s", id.name, describe_difference(names, own))
            request.trust.difference = ", ".join(sorted(names))
            await rpc_on(channel, RPC.PutWorkerTrust)(request, timeout=timeout)
        elif stored.code_digest != own.bundle.code_digest:
            _log.warning(
                "Workflow %s: this worker's code differs from the latest version %s.%s. %s If you have edited the "
                "workflow, run `lh deploy`",
                *(id.name, id.major_version, id.revision),
                "New runs execute the deployed code." if is_trusted else "New runs wait for another worker.",
            )
    except (grpc.RpcError, ValueError) as error:  # the first run of the version compares it again
        _log.debug("Workflow %s: its latest version was not compared: %s", id.name, error)
