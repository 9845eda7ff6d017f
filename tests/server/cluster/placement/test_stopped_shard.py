"""Most servers of one shard fail: the rest continues, and nothing leads an operator away from starting them again."""

from __future__ import annotations

import json
import re
from contextlib import suppress
from pathlib import Path
from typing import Any

import grpc
import pytest

from littlehorse import _core
from littlehorse._connection.admin.admin_pb2 import DeleteLimitRequest, Limit
from littlehorse._connection.admin.client import AdminClient
from littlehorse.model import (
    OutputTopicConfig,
    PutQuotaRequest,
    PutTenantRequest,
    RunWfRequest,
    SearchWfRunRequest,
    TenantId,
)
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from littlehorse.workflow import WorkflowThread
from tests.faults.soak import specs
from tests.faults.soak.calls import CHANNEL_OPTIONS
from tests.server.cluster.live.servers import JOIN_SECONDS, Cluster, cluster
from tests.server.cluster.live.test_changes import completed_runs
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.wire.queries.test_changes import receiver

SERVERS, SHARDS, COPIES = 5, 4, 3
METADATA = "metadata"
STOPPED = re.compile(r"shards? 0\b.* no majority")


def spread_voters(servers: Cluster) -> list[set[int]] | None:
    """Returns the voters of each run shard once all servers have their share, and nothing moves."""
    shards = servers.shards()
    if len(shards) < servers.groups or len(shards.pop(METADATA)["voters"]) < SERVERS:
        return None
    if any(it["voters"] != it["planned"] or it["learners"] or it["isChanging"] for it in shards.values()):
        return None
    voters = [set(map(int, shards[str(shard)]["voters"])) for shard in range(SHARDS)]
    shares = sorted(sum(server in it for it in voters) for server in range(1, SERVERS + 1))
    return voters if shares == [2, 2, 2, 3, 3] else None


def start_run(stub: LittleHorseStub, name: str, shard: int, *, fails: bool = False) -> str:
    """Starts a run in a shard; returns its id."""
    ids = (f"{name}-{number}" for number in range(1_000))
    request = RunWfRequest(
        wf_spec_name="fails" if fails else "ends",
        id=next(it for it in ids if _core.shard_of("default", it, SHARDS) == shard),
    )

    def is_started() -> bool:
        try:
            stub.RunWf(request, timeout=DEADLINE_SECONDS)
        except grpc.RpcError as error:
            return error.code() is grpc.StatusCode.ALREADY_EXISTS
        return True

    eventually(is_started, f"{request.id} is started", JOIN_SECONDS)
    return request.id


def is_deployed(stub: LittleHorseStub) -> bool:
    """Deploys the workflow that fails. An election in the metadata group may interrupt that."""
    with suppress(grpc.RpcError):
        return bool(stub.PutWfSpec(specs.wf_spec("fails", divide_by_zero), timeout=DEADLINE_SECONDS).id.name)
    return False


def are_settings_changed(channel: grpc.Channel) -> bool:
    """Changes a tenant, its quota and a limit, none of which concerns the runs. An election may interrupt that."""
    stub, admin = LittleHorseStub(channel), AdminClient(channel)
    quota = PutQuotaRequest(tenant=TenantId(id="shop"), write_requests_per_second=5)
    with suppress(grpc.RpcError):
        stub.PutTenant(PutTenantRequest(id="shop"), timeout=DEADLINE_SECONDS)
        stub.PutQuota(quota, timeout=DEADLINE_SECONDS)
        stub.PutWfSpec(specs.wf_spec("limited", lambda thread: None), timeout=DEADLINE_SECONDS)
        limit = admin.call("PutLimit", Limit(name="few", workflow="limited", running=1), DEADLINE_SECONDS)
        assert limit.is_counting, "the runs of the stopped shard are unknown"
        admin.call("DeleteLimit", DeleteLimitRequest(name="few"), DEADLINE_SECONDS)
        return True
    return False


def search_error(stub: LittleHorseStub) -> str:
    """Returns the message with which a search fails."""
    with pytest.raises(grpc.RpcError) as refused:
        stub.SearchWfRun(SearchWfRunRequest(wf_spec_name="ends"), timeout=DEADLINE_SECONDS)
    return refused.value.details() or ""


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_the_other_shards_continue(tmp_path: Path) -> None:
    """Webhooks and notifications do, at a server that lacks the stopped shard. Its changes follow when it is back.

    Deployments and changes of settings succeed, and searches name the shard.
    """
    with cluster(tmp_path, SERVERS, SHARDS, copies=COPIES) as servers, receiver() as (received, url):
        servers.start_first()
        for server in servers.servers[1:]:
            servers.join(server)
        by_number = {servers.number(at): server for at, server in enumerate(servers.servers)}
        voters = eventually(lambda: spread_voters(servers), "the shards are spread", JOIN_SECONDS)
        # The leader survives, so the others still get answers from the server that they know as the leader.
        lost = sorted(voters[0] - {servers.number(servers.leader("0"))})[:2]
        working = next(shard for shard, it in enumerate(voters) if not it.issuperset(lost))
        outside = min(by_number.keys() - voters[0])
        sender = by_number[outside]

        def keep_sender() -> bool:
            """Returns whether the server without the shard leads the metadata, and else requests that."""
            leader = servers.servers[servers.leader(METADATA)]
            if leader is not sender:
                with suppress(grpc.RpcError):  # the next call repeats it
                    servers.call_admin(leader, "TransferShard", shard=METADATA, to=outside)
            return leader is sender

        def messages() -> list[dict[str, Any]]:
            keep_sender()
            return [json.loads(body) for _, body in received.taken]

        def delivered() -> set[str]:
            return completed_runs([change for message in messages() for change in message.get("changes", [])])

        def names_shard() -> bool:
            """Causes a further message, because a server with the shard may have sent the earlier ones."""
            runs.add(start_run(stub, f"further-{len(runs)}", working))
            return any(0 in message.get("missing_shards", []) for message in messages())

        with grpc.insecure_channel(sender.address, options=CHANNEL_OPTIONS) as channel:
            stub = LittleHorseStub(channel)
            stub.PutTenant(PutTenantRequest(id="default", output_topic_config=OutputTopicConfig()))
            stub.PutWfSpec(specs.wf_spec("ends", lambda thread: None))
            runs = {start_run(stub, "early", 0)}
            for number in lost:
                by_number[number].kill()
            advice = f"Server {lost[0]} does not answer: start it again with its data"
            eventually(lambda: advice in servers.command(sender, "status"), "the status advises", JOIN_SECONDS)
            eventually(keep_sender, "the server without the shard sends", JOIN_SECONDS)
            with pytest.raises(grpc.RpcError) as refused:
                servers.call_admin(sender, "RemoveServer", server=lost[0])
            assert refused.value.code() is grpc.StatusCode.FAILED_PRECONDITION

            eventually(lambda: is_deployed(stub), "a deployment succeeds", JOIN_SECONDS)
            eventually(lambda: STOPPED.search(search_error(stub)), "a search names the shard", JOIN_SECONDS)
            eventually(lambda: are_settings_changed(channel), "a tenant, a quota and a limit change", JOIN_SECONDS)
            late = start_run(stub, "late", working)
            start_run(stub, "failed", working, fails=True)
            servers.call_admin(sender, "PutWebhook", name="shop", url=url, position="oldest")
            servers.call_admin(sender, "PutNotificationChannel", name="team", target=url, topics=["failures"])
            eventually(lambda: late in delivered(), "the webhook gets the other shards", JOIN_SECONDS)
            eventually(names_shard, "a message names the missing shard", JOIN_SECONDS)
            eventually(lambda: "in fails fails" in json.dumps(messages()), "the failure is notified", JOIN_SECONDS)

        servers.start_all()
        eventually(lambda: delivered() == runs | {late}, "the changes of shard 0 follow", JOIN_SECONDS)
        assert not any(message.get("has_gap") for message in messages())


def divide_by_zero(thread: WorkflowThread) -> None:
    """Fails with a technical error."""
    number = thread.declare_int("number", default_value=0)
    number.assign(number.divide(number))
