"""Another server of a cluster sends the messages that the lost leader of the metadata has not sent."""

from __future__ import annotations

from pathlib import Path

import grpc
import pytest

from littlehorse._connection.admin.admin_pb2 import PutNotificationChannelRequest
from littlehorse._connection.admin.people_pb2 import PersonName, PutPersonRequest
from littlehorse.model import PutUserTaskDefRequest, RunWfRequest, VariableValue
from littlehorse.workflow import Workflow, WorkflowThread
from tests.server.cluster.live.servers import cluster
from tests.server.people.post import post_office
from tests.server.security.callers import Callers
from tests.support.driver import eventually

MAIL_SECONDS = 120


def ask(thread: WorkflowThread) -> None:
    """Assigns a form."""
    thread.assign_user_task("check", user_id=thread.declare_str("user"))


@pytest.mark.slow
@pytest.mark.timeout(400)
def test_a_failover_loses_no_message(tmp_path: Path) -> None:
    """06/E-9114: when the leader is killed, one message was accepted, and the other was deferred."""
    with post_office() as post, cluster(tmp_path, shards=2) as servers:
        servers.start_first()
        servers.grow()
        post.refused.add("bob@example.com")
        leader = servers.leader("metadata")
        with Callers(servers.servers[(leader + 1) % 3].address) as callers:
            channel = PutNotificationChannelRequest(
                name="staff", target="ops@example.com", smtp=post.url, topics=["people"], dashboard="https://lh.test/"
            )
            callers.call("", "PutNotificationChannel", channel)
            callers.call("", "PutUserTaskDef", PutUserTaskDefRequest(name="check"))
            callers.call("", "PutWfSpec", Workflow("ask", ask).compile())
            for name in ("ann", "bob"):
                callers.call("", "PutPerson", PutPersonRequest(name=name, address=f"{name}@example.com"))
                variables = {"user": VariableValue(str=name)}
                callers.call("", "RunWf", RunWfRequest(wf_spec_name="ask", id=name, variables=variables))

            def has_failed() -> bool:
                try:
                    return bool(callers.call("", "GetPerson", PersonName(name="bob")).error)
                except grpc.RpcError:
                    return False

            eventually(lambda: post.to("ann") and has_failed(), "both were attempted", MAIL_SECONDS, pause=0.2)
        servers.servers[servers.leader("metadata")].kill()
        post.refused.clear()
        [mail] = eventually(lambda: post.to("bob"), "the new leader sends it", MAIL_SECONDS, pause=0.2)
    assert mail.forms == ["bob/0-1"]
    assert len({mail.id for mail in post.to("ann")}) == 1
