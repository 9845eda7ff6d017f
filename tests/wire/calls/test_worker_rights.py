"""A worker with the minimal permissions (08/A-8)."""

from pathlib import Path
from typing import Any

import grpc
import pytest

from littlehorse.config import LHConfig
from littlehorse.model import PutPrincipalRequest, RunWfRequest, ServerACL, ServerACLs
from tests.server.security.certificates import Authority
from tests.support.driver import Client, EventLoopThread, ServerProcess
from tests.wire.calls.test_tls import encrypted, settings


def rights(**of_resources: "list[str]") -> ServerACLs:
    """Creates one ACL for each resource."""
    return ServerACLs(
        acls=[
            ServerACL(resources=[f"ACL_{resource.upper()}"], allowed_actions=actions)
            for resource, actions in of_resources.items()
        ]
    )


def test_a_worker_with_minimal_rights(
    fresh_server: ServerProcess, tmp_path: Path, loop_thread: EventLoopThread
) -> None:
    """08/A-8, P-11: it registers its TaskDef, polls and reports, but cannot start a run."""
    authority = Authority(tmp_path / "certificates")
    server = encrypted(fresh_server, authority, "--client-ca", str(authority.certificate), "--admin", "boss")
    boss, worker = (settings(server, authority, authority.issue(name, name)) for name in ("boss", "worker"))

    def put(name: str, acls: ServerACLs) -> None:
        config = LHConfig()
        config.load(boss)
        config.stub().PutPrincipal(PutPrincipalRequest(id=name, global_acls=acls, overwrite=True))

    put("boss", rights(all_resources=["ALL_ACTIONS"]))
    put("anonymous", ServerACLs())
    put("worker", rights(task=["READ", "RUN", "WRITE_METADATA"], workflow=["READ"]))

    async def greet(name: str) -> str:
        return f"hello {name}"

    with (
        Client(server.address, loop_thread, "worker", worker) as minimal,
        Client(server.address, loop_thread, "boss", boss) as owner,
    ):
        task_def = minimal.work("greet", greet)

        def entrypoint(thread: Any) -> None:
            thread.execute(task_def, "ann")

        greeting = owner.deploy("greeting", entrypoint)
        run = owner.run(greeting)
        assert owner.task_runs(run)[0].attempts[0].output.str == "hello ann"
        with pytest.raises(grpc.RpcError) as refused:
            minimal.stub.RunWf(RunWfRequest(wf_spec_name=greeting))
        assert refused.value.code() is grpc.StatusCode.PERMISSION_DENIED
