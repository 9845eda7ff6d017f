"""Runs the cases `tls` and `acl`: the cost of encryption and permissions, compared with a server without them.

`ratio_to_plain` and `ratio_to_open` divide the tasks per second by `plain_tasks_per_s` and `open_tasks_per_s`.
"""

import statistics
from collections.abc import Callable, Sequence

from bench.cases.throughput import drive_case, progress
from bench.contract import Contract
from bench.driver import Drive
from bench.server import Server, running_server
from bench.setting import Setting
from bench.summary import Summary, ratio, single_server, summarize
from littlehorse.model import (
    ACL_ALL_RESOURCES,
    ACL_TASK,
    ACL_WORKFLOW,
    ALL_ACTIONS,
    READ,
    RUN,
    WRITE_METADATA,
    PutPrincipalRequest,
    PutQuotaRequest,
    ServerACL,
    ServerACLs,
    TenantId,
)

PERMISSIONS = ServerACLs(
    acls=[
        *(ServerACL(resources=[ACL_TASK], allowed_actions=[action]) for action in (READ, RUN, WRITE_METADATA)),
        *(ServerACL(resources=[ACL_WORKFLOW], allowed_actions=[action]) for action in (READ, WRITE_METADATA)),
        # This is the prefix of the driver's workflows. It makes the server inspect the message of each RunWf.
        ServerACL(resources=[ACL_WORKFLOW], allowed_actions=[RUN], prefix="load-"),
    ]
)
"""All permissions that the driver needs, one by one."""
QUOTA_PER_S = 1_000_000
"""More than any server can reach here, so that the quota is counted but never exceeded."""


def tls(setting: Setting) -> Summary:
    """Measures `chain10` over TLS 1.3 and without it."""
    from tests.server.security.certificates import Authority  # needs a library that other cases do without

    authority = Authority(setting.out / "tls-certificates")
    certificate, key = authority.issue("server", "server")
    flags = ["--tls-cert", str(certificate), "--tls-key", str(key)]
    return _compare("plain", "tls", setting, flags, {"ca": authority.certificate}, lambda _: None)


def acl(setting: Setting) -> Summary:
    """Measures `chain10` by a caller with some permissions and a quota, and by one with all permissions."""
    return _compare("open", "acl", setting, [], {}, _restrict)


def _restrict(server: Server) -> None:
    everything = ServerACLs(acls=[ServerACL(resources=[ACL_ALL_RESOURCES], allowed_actions=[ALL_ACTIONS])])
    with Contract(server.address) as contract:
        quota = PutQuotaRequest(tenant=TenantId(id="default"), write_requests_per_second=QUOTA_PER_S)
        contract.call("PutQuota", quota)
        contract.call("PutPrincipal", PutPrincipalRequest(id="root", global_acls=everything))
        contract.call("PutPrincipal", PutPrincipalRequest(id="anonymous", global_acls=PERMISSIONS, overwrite=True))


def _compare(
    base: str,
    name: str,
    setting: Setting,
    flags: Sequence[str],
    options: dict[str, object],
    prepare: Callable[[Server], None],
) -> Summary:
    """Drives two servers alternately. `flags` and `options` apply to the secured one."""
    drives: dict[str, list[Drive]] = {base: [], name: []}
    out = setting.out
    with (
        running_server(out / f"{name}-{base}-data", setting.shards, out / f"{name}-{base}.log", setting.lh) as without,
        running_server(out / f"{name}-data", setting.shards, out / f"{name}.log", setting.lh, flags=flags) as secured,
    ):
        prepare(secured)
        sides = [(base, without, {}), (name, secured, options)]
        for number in range(1, setting.effort.rounds + 1):
            for side, server, extra_options in sides:
                drives[side].append(drive_case("chain10", setting, server, extra_options))
                speed = drives[side][-1]["tasks_per_s"]
                progress(f"round {number}/{setting.effort.rounds}  {side:<12} {speed:>10,.0f} tasks/s")
            sides.reverse()
    summary = summarize(drives[name], single_server(setting.shards))
    summary["problems"] += summarize(drives[base], single_server(setting.shards))["problems"]
    return summary | {
        f"ratio_to_{base}": ratio(drives[name], drives[base]),
        f"{base}_tasks_per_s": statistics.median(one["tasks_per_s"] for one in drives[base]),
    }
