"""Stores the frozen code of a workflow with its version, and says which open runs its workers could not execute."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Iterator

import grpc

from littlehorse.config import LHConfig
from littlehorse.connection.admin.admin_pb2 import CountWfRunsRequest
from littlehorse.connection.admin.client import rpc_on
from littlehorse.connection.admin.workflow_code_pb2 import (
    ListWfSpecCodeRequest,
    ListWfSpecCodeResponse,
    PutWfSpecWithCodeRequest,
)
from littlehorse.durable.activation.bundle import Bundle, digests_in
from littlehorse.durable.activation.trust import Trust
from littlehorse.model import PutWfSpecRequest, SearchWfRunRequest, WfSpec

_log = logging.getLogger("littlehorse")
_OPEN = ("STARTING", "RUNNING", "HALTING", "HALTED")


def put_with_code(request: PutWfSpecRequest, bundle: Bundle, config: LHConfig, timeout: float | None) -> WfSpec:
    """Registers a resumable WfSpec with its signed code. Raises grpc.RpcError."""
    put = PutWfSpecWithCodeRequest(name=request.name, wf_spec=request, code={"bundle": bundle.to_bytes()})
    if (signature := Trust.of(config, request.name).sign_code(bundle.header)) is not None:
        put.code.signatures.add(value=signature)
    stored: WfSpec = rpc_on(config.channel(), "PutWfSpecWithCode")(put, timeout=timeout)
    return stored


def waiting_runs(workflow: str, bundle: Bundle, config: LHConfig, timeout: float) -> Iterator[str]:
    """Yields a sentence for each version whose open runs a worker with this code and these settings would refuse."""
    trust, request = Trust.of(config, workflow), ListWfSpecCodeRequest(name=workflow)
    try:
        versions = rpc_on(config.channel(), "ListWfSpecCode")(request, timeout=timeout).versions
    except grpc.RpcError as error:
        if error.code() is not grpc.StatusCode.UNIMPLEMENTED:  # a server of an earlier release has no such versions
            raise
        return
    others = (it for it in versions if digests_in(it.header)[0] != bundle.code_digest)
    reasons = {f"{it.id.major_version}.{it.id.revision}": reason for it in others if (reason := _refusal(trust, it))}
    consequence = "will wait once all workers have the new code, because"
    counts = _open_runs(workflow, config, timeout) if reasons else Counter()
    if counts is None:
        number, reason = reasons.popitem()
        yield f"any open runs of version {number}{' and of earlier ones' * bool(reasons)} {consequence} {reason}"
        return
    for number, reason in reasons.items():
        if runs := counts[number]:
            yield f"{runs:,} open run{'s' * (runs > 1)} of version {number} {consequence} {reason}"


def _refusal(trust: Trust, version: ListWfSpecCodeResponse.Version) -> str | None:
    if not version.HasField("code"):
        return "it was registered without its code. Keep a worker of that version"
    refusal = trust.refusal(version.header, version.code)
    if refusal is None and trust.keys and all(trust.own_signatures(version.header, version.code)):
        return "it is older than the key. Keep a worker of that version until each run has continued once with the key"
    return refusal


def _open_runs(workflow: str, config: LHConfig, timeout: float) -> Counter[str] | None:
    """Returns the number of open runs by version; None if they cannot be counted."""
    request = CountWfRunsRequest(wf_spec=workflow, all_days=True)
    try:
        # The counts lack the latest runs until a search has flushed the shards.
        config.stub().SearchWfRun(SearchWfRunRequest(wf_spec_name=workflow, limit=1), timeout=timeout)
        counts = rpc_on(config.channel(), "CountWfRuns")(request, timeout=timeout).counts
    except grpc.RpcError as error:  # counting needs a right of its own, and all shards
        _log.info("The open runs of workflow %s were not counted: %s", workflow, error.details())
        return None
    return Counter({f"{it.major_version}.{it.revision}": sum(it.runs.get(each, 0) for each in _OPEN) for it in counts})
