"""The rights of clerks hold at every server, also where calls are forwarded and shards are read remotely."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import grpc
import pytest

from littlehorse._connection.admin.admin_pb2 import ChangeInboxTaskRequest
from littlehorse.model import UserTaskRunId
from tests.server.cluster.live.servers import JOIN_SECONDS, cluster
from tests.server.security.callers import Callers
from tests.server.security.sign_in.issuer import Issuer
from tests.server.security.sign_in.office import Office, refusal, runs_of, values
from tests.support.driver import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
CHANGE = "lhadmin.Admin/ChangeInboxTask"


def test_every_server_enforces_the_groups(tmp_path: Path, issuer: Issuer) -> None:
    """06/U-90, U-91, U-95: three of the four servers do not lead the shard, and one does not store it."""
    with cluster(tmp_path, 4, copies=3) as servers, ExitStack() as stack:
        servers.start_first()
        servers.grow()
        eventually(lambda: list(tmp_path.glob("*/shards/*.remote")), "a server lacks the shard", JOIN_SECONDS)
        # The servers have joined without tokens.
        for server in servers.servers:
            server.kill()
            server.arguments += issuer.issuer_flags
        servers.start_all()
        offices = [Office(stack.enter_context(Callers(server.address)), issuer) for server in servers.servers]
        first = offices[0]

        def can_search(office: Office, token: str) -> bool:
            try:
                return not office.search(token).missing_shards
            except grpc.RpcError:
                return False

        eventually(lambda: can_search(first, first.admin), "the cluster works again", JOIN_SECONDS)
        first.set_up()
        payroll = first.offer("payroll", "payroll")
        tasks = [first.offer(f"box-{number}", "warehouse", seconds=9000 - 1000 * number) for number in range(3)]
        clerks = [first.clerk(f"clerk-{number}", "warehouse") for number in range(len(offices))]
        for office, clerk in zip(offices, clerks, strict=True):
            eventually(partial(is_locked, office), "it is locked")
            eventually(partial(can_search, office, clerk), "it has the principals", JOIN_SECONDS)
            check_limits(office, clerk, payroll, tasks[0])
            assert runs_of(office.search(clerk)) == ["box-2", "box-1", "box-0"]
        with ThreadPoolExecutor(len(offices)) as pool:
            for task in tasks:
                request = ChangeInboxTaskRequest(id=task, action="COMPLETE", results=values(count=1))
                calls = [
                    pool.submit(o.callers.code, t, CHANGE, None, request) for o, t in zip(offices, clerks, strict=True)
                ]
                assert sorted(call.result() for call in calls) == ["FAILED_PRECONDITION"] * 3 + ["OK"]


def is_locked(office: Office) -> bool:
    """Returns whether a server has learned that `anonymous` has no rights."""
    return office.callers.code(office.issuer.token("visitor"), CHANGE) == "PERMISSION_DENIED"


def check_limits(office: Office, clerk: str, foreign: UserTaskRunId, own: UserTaskRunId) -> None:
    """Checks that a server refuses the task of another group, and the name of another user."""
    for call in (
        lambda: office.get(clerk, foreign),
        lambda: office.change(clerk, foreign, "COMPLETE", count=1),
        lambda: office.change(clerk, own, "COMPLETE", user="boss", count=1),
    ):
        assert refusal(call).startswith("PERMISSION_DENIED")
