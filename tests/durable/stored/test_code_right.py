"""Only authenticated principals with the right `code` give workers code to execute."""

from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest

from littlehorse._cli.commands.identity import _acls
from littlehorse._connection.admin.workflow_activation_pb2 import ReadRowsRequest, StageRowsRequest
from littlehorse._connection.admin.workflow_code_pb2 import PutWfSpecWithCodeRequest
from littlehorse._definitions.rights import describe
from littlehorse.durable import workflow
from littlehorse.durable.serving.versions import Versions
from littlehorse.model import ListTaskRunsRequest, RunWfRequest, ServerACLs, WfSpecId
from littlehorse.worker.calling.activations import CannotExecute
from littlehorse.worker.task_definition import put_task_def_request
from tests.server.security.callers import ADMIN, Callers
from tests.server.security.conftest import no_client_settings, provider, server
from tests.support.driver import ServerProcess

__all__ = ["no_client_settings", "provider", "server"]

RIGHTS = {
    "author": "workflow:all",
    "of-others": "workflow:write,code:refund-*,code:orde",
    "of-order": "workflow:write,code:order",
    "of-all": "workflow:write,code",
    "worker": "task:run:order-python-step",
    "other-worker": "workflow:read,task:read,task:run:python-step",
}


@workflow
async def order() -> str:
    return "first".title()


@workflow(name="order")
async def edited() -> str:
    return "second".title()


def test_the_right_to_deploy_code(server: ServerProcess) -> None:
    """08/A-12; 03/E-1120, E-1123 to E-1125"""
    compiled, own, id = order.compile(), edited.compile().code, WfSpecId(name="order")
    assert compiled.code is not None
    assert own is not None
    bundle = compiled.code.bundle
    assert (
        describe(ServerACLs(acls=_acls("code,code:a*")))
        == "deploy the code of workflows; deploy the code of workflows named a*"
    )
    with Callers(server.address) as callers:

        def deployer_after(caller: str, stored: bytes = bundle.to_bytes()) -> str:
            code = {"bundle": stored, "deployer": ADMIN}
            callers.call(
                caller, "PutWfSpecWithCode", PutWfSpecWithCodeRequest(name="order", wf_spec=compiled.request, code=code)
            )
            return str(callers.call(ADMIN, "GetWfSpecCode", id).deployer)

        def load() -> Any:
            host = SimpleNamespace(tenant="default", code_keys=())
            call: Any = SimpleNamespace(host=host, rpc=partial(callers.call, "worker"))
            return Versions(own).get(call, id, bundle.header).program

        for name, function in compiled.steps.items():
            callers.call(ADMIN, "PutTaskDef", put_task_def_request(function, name))
        for name, rights in (RIGHTS | {ADMIN: "all:all"}).items():
            callers.put(ADMIN, name, ServerACLs(acls=_acls(rights)))
        assert {deployer_after(it) for it in ("author", "of-others")} == {""}
        with pytest.raises(CannotExecute, match="the right `code`"):
            load()
        for caller in ("of-order", "of-all", ADMIN):
            assert deployer_after(caller) == caller
        assert deployer_after("author", b"other code") == ADMIN
        assert load().bundle.header == bundle.header

        run = callers.call(ADMIN, "RunWf", RunWfRequest(wf_spec_name="order"))
        task = callers.call(ADMIN, "ListTaskRuns", ListTaskRunsRequest(wf_run_id=run.id)).results[0].id
        requests = {
            "GetWfSpecCode": id,
            "ReadRows": ReadRowsRequest(task_run_id=task),
            "StageRows": StageRowsRequest(task_run_id=task),
        }
        for caller, codes in (("worker", {"OK", "FAILED_PRECONDITION"}), ("other-worker", {"PERMISSION_DENIED"})):
            assert {callers.code(caller, f"lhadmin.Admin/{rpc}", request=it) for rpc, it in requests.items()} == codes
