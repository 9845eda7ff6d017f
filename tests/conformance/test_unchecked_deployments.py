"""A deployment that cannot see the open runs does not replace their code (03/E-8400)."""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import grpc
import pytest

from littlehorse._cli.commands.identity import _acls
from littlehorse.client import Client
from littlehorse.durable import DeploymentError, deploy
from littlehorse.durable.deploying.check.comparison import DeploymentCheck
from littlehorse.model import GetLatestWfSpecRequest, PutPrincipalRequest, ServerACLs, WfSpecId
from tests.conformance.disturbances import Server
from tests.conformance.sites import Site
from tests.durable.values.modules import module_of

FIRST = """
from dataclasses import dataclass
@dataclass
class Price:
    cents: int = 0
@task(name="quote")
async def quote() -> Price:
    return Price(5)
@workflow(name="sell")
async def sell() -> str:
    return str((await quote()).cents)
"""
RENAMED = FIRST.replace("cents", "amount")


def test_a_deployer_without_read_rights_is_refused(site_for: Callable[[Server], Site], tmp_path: Path) -> None:
    admin = site_for(Server.SECURED).new_tenant()
    rights = {admin.tenant: ServerACLs(acls=_acls("workflow:write,task:all,code"))}
    with admin.config() as own, replace(admin, principal="blind-ci").config() as blind, Client(own) as client:
        own.stub().PutPrincipal(PutPrincipalRequest(id="blind-ci", per_tenant_acls=rights, overwrite=True))
        deploy(module_of(FIRST, tmp_path).sell, config=own)
        client.start("sell")
        with pytest.raises(DeploymentError, match=r"The open runs could not be checked: .*Nothing was registered"):
            deploy(module_of(RENAMED, tmp_path).sell, config=blind)
        assert own.stub().GetLatestWfSpec(GetLatestWfSpecRequest(name="sell")).id == WfSpecId(name="sell")


class StoppedShard(grpc.RpcError):
    def code(self) -> grpc.StatusCode:
        return grpc.StatusCode.UNAVAILABLE

    def details(self) -> str:
        return "shard 2 has no majority"


def test_beside_a_stopped_shard_only_an_edit_needs_force(
    site_for: Callable[[Server], Site], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(check: DeploymentCheck) -> None:
        raise StoppedShard

    monkeypatch.setattr(DeploymentCheck, "run", fail)
    first, renamed = module_of(FIRST, tmp_path), module_of(RENAMED, tmp_path)
    with site_for(Server.SHARED).new_tenant().config() as config:
        for _ in ("new", "unchanged"):
            deploy(first.sell, config=config)
        with pytest.raises(DeploymentError, match="could not be checked: shard 2 has no majority"):
            deploy(renamed.sell, config=config)
        deploy(renamed.sell, config=config, force=True)
