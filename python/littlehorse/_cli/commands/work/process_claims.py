"""Lets the supervisor of a worker process see its attempts, and end them when it has died (04/E-2822).

A process claims its attempts under worker numbers, which it reports to the supervisor (`ProcessFacts.workers`). A
`SettleClaims` request with only such a number lists its claims, and one with `settlements` ends them.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence

import grpc

from littlehorse._connection.admin.client import rpc_on
from littlehorse._connection.admin.task_claims_pb2 import (
    ClaimSettlement,
    SettleClaimsRequest,
    SettleClaimsResponse,
    TaskClaim,
)
from littlehorse._connection.rpc_table import RPC
from littlehorse.config import LHConfig


def report_death(config: LHConfig, workers: Sequence[int]) -> None:
    """Ends the attempts that were claimed under these numbers. If that fails, the heartbeat timeout ends them."""
    from littlehorse.worker.session.claims import CLAIMS_PER_CALL  # a supervisor rarely needs that package

    try:
        settlements = [
            ClaimSettlement(claim=claim, outcome=ClaimSettlement.DISCONNECTED, evidence=ClaimSettlement.EXIT)
            for worker in workers
            for claim in _call(config, SettleClaimsRequest(worker=worker)).claims
        ]
        for start in range(0, len(settlements), CLAIMS_PER_CALL):
            _call(config, SettleClaimsRequest(settlements=settlements[start : start + CLAIMS_PER_CALL]))
    except grpc.RpcError as error:
        print(f"lh: The end of a worker process cannot be reported: {error.details()}", file=sys.stderr, flush=True)


def may_have_attempts(config: LHConfig, workers: Sequence[int]) -> bool:
    """Returns False if the servers confirm that no attempt under these numbers has any time left."""
    try:
        lists = [_call(config, SettleClaimsRequest(worker=worker)) for worker in workers]
        return any(listed.is_partial or any(_has_time(config, claim) for claim in listed.claims) for listed in lists)
    except grpc.RpcError:
        return True


def _has_time(config: LHConfig, claim: TaskClaim) -> bool:
    """Returns whether an attempt is within its timeout. An overdue one only waits for the end of its process."""
    from littlehorse._connection.admin.admin_pb2 import WatchTaskAttemptRequest, WatchTaskAttemptResponse
    from littlehorse.worker.session.claims import CALL_SECONDS

    if claim.has_ended:
        return False
    request = WatchTaskAttemptRequest(task_run_id=claim.task_run_id, attempt_number=claim.attempt_number)
    response = rpc_on(config.channel(), RPC.WatchTaskAttempt)(request, timeout=CALL_SECONDS)
    return response.state not in (WatchTaskAttemptResponse.OVERDUE, WatchTaskAttemptResponse.ENDED)


def _call(config: LHConfig, request: SettleClaimsRequest) -> SettleClaimsResponse:
    from littlehorse.worker.session.claims import CALL_SECONDS

    def call() -> SettleClaimsResponse:
        response: SettleClaimsResponse = rpc_on(config.channel(), RPC.SettleClaims)(request, timeout=CALL_SECONDS)
        return response

    return config._watch(RPC.SettleClaims).run(call)
