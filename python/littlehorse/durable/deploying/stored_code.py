"""Stores the frozen code of a workflow with its version, and says which open runs its workers could not execute."""

from __future__ import annotations

from littlehorse.config import LHConfig
from littlehorse.connection.admin.client import rpc_on
from littlehorse.connection.admin.workflow_code_pb2 import PutWfSpecWithCodeRequest, WfSpecCode
from littlehorse.durable.format.bundle import Bundle
from littlehorse.durable.serving.trust import Trust
from littlehorse.model import PutWfSpecRequest, WfSpec


def put_with_code(request: PutWfSpecRequest, bundle: Bundle, config: LHConfig, timeout: float | None) -> WfSpec:
    """Registers a resumable WfSpec with its signed code. Raises grpc.RpcError."""
    put = PutWfSpecWithCodeRequest(name=request.name, wf_spec=request, code={"bundle": bundle.to_bytes()})
    if (signature := Trust.of(config, request.name).sign_code(bundle.header)) is not None:
        put.code.signatures.add(value=signature)
    stored: WfSpec = rpc_on(config.channel(), "PutWfSpecWithCode")(put, timeout=timeout)
    return stored


def waiting_reason(trust: Trust, header: str, code: WfSpecCode | None) -> str | None:
    """Returns why a worker of another version with these settings would not continue the runs of a version."""
    if code is None:
        return "it was registered without its code. Keep a worker of that version"
    refusal = trust.refusal(header, code)
    if refusal is None and trust.keys and all(trust.own_signatures(header, code)):
        return "it is older than the key. Keep a worker of that version until each run has continued once with the key"
    return refusal
