"""Shows the caller's rights, and stores tenants, quotas and principals."""

from __future__ import annotations

import argparse
from collections.abc import Iterator

from google.protobuf.empty_pb2 import Empty

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display.output import Block, CommandResult, FieldList
from littlehorse._cli.errors import CliError
from littlehorse._cli.lookup import find
from littlehorse._cli.parser import whole_number
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.rights import (
    ACTIONS,
    EVERYTHING,
    RESOURCES,
    auditor_acl,
    code_acl,
    describe,
    inbox_acl,
    override_acl,
    requester_acl,
    struct_reader_acl,
)
from littlehorse.model import (
    ACL_ALL_RESOURCES,
    ALL_ACTIONS,
    Principal,
    PrincipalId,
    PutPrincipalRequest,
    PutQuotaRequest,
    PutTenantRequest,
    Quota,
    ServerACL,
    ServerACLs,
    Tenant,
    TenantId,
)

ANONYMOUS = "anonymous"
OPEN_TO_ALL = "Anyone who can connect to this server has full access."


def add_put_tenant_arguments(tenant: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh tenants put`."""
    tenant.add_argument("id", metavar="TENANT", help="name of the tenant")
    changes = tenant.add_mutually_exclusive_group()
    changes.add_argument("--changes", action="store_true", help="record its changes from now on: see `lh changes`")
    changes.add_argument("--no-changes", action="store_true", help="stop recording its changes")


def add_put_quota_arguments(quota: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh quotas put`."""
    quota.add_argument("tenant", metavar="TENANT", help="name of the tenant")
    quota.add_argument("rate", metavar="RATE", type=whole_number, help="changes per second")
    quota.add_argument("--principal", help="limit only this principal")


def add_put_principal_arguments(principal: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh principals put`."""
    principal.add_argument(
        "id",
        metavar="PRINCIPAL",
        help="common name of a certificate, id of an OAuth client, user name, group:NAME, or anonymous",
    )
    principal.add_argument("--admin", action="store_true", help="grant all rights")
    principal.add_argument(
        "--acl",
        action="append",
        default=[],
        type=_acls,
        metavar="RESOURCE:ACTION",
        help=(
            "e.g. workflow:run, all:read, or workflow:run:order-* for names that begin with order-; repeatable. "
            "auditor reads all runs and signatures. requester:order, or requester:order-*, starts runs and reads none. "
            "inbox, or inbox:GROUP, is the only right that staff need for their user tasks. "
            "code, or code:order-*, lets workers execute the stored code that a deployer has registered. "
            "override-signatures lets operators force changes of signed values. "
            f"Resources: {', '.join(RESOURCES)}; actions: {', '.join(ACTIONS)}"
        ),
    )
    principal.add_argument("--tenant", help="grant the ACLs in this tenant only")
    existing = principal.add_mutually_exclusive_group()
    existing.add_argument("--overwrite", action="store_true", help="replace all rights of an existing principal")
    existing.add_argument(
        "--add",
        action="store_true",
        help="add to the rights of an existing principal, and keep its rights in other tenants",
    )


def _acls(text: str) -> list[ServerACL]:
    """Parses ACLs of the command line; commas separate several."""
    return [acl for part in text.split(",") for acl in _role(part) or [_acl(part)]]


def _role(text: str) -> list[ServerACL]:
    """Returns the ACLs of a ready-made role; none if the text names no role."""
    role, _, workflows = text.partition(":")
    if role == "auditor":
        if workflows:
            raise argparse.ArgumentTypeError("`auditor` covers all workflows, and takes no name")
        return [auditor_acl()]
    if role == "requester":
        if not workflows:
            raise argparse.ArgumentTypeError("`requester` needs its workflows: requester:NAME or requester:PREFIX*")
        return [requester_acl(workflows), struct_reader_acl()]
    return []


def _acl(text: str) -> ServerACL:
    resource, _, rest = text.partition(":")
    if resource == "code":
        return code_acl(rest or "*")
    if text == "override-signatures":
        return override_acl()
    if resource == "inbox":
        if rest.endswith("*"):
            raise argparse.ArgumentTypeError("`inbox:` needs the exact name of a group")
        return inbox_acl(rest)
    action, _, name = rest.partition(":")
    resource = resource.lower().removeprefix("acl_").replace("_", "-")
    if resource not in RESOURCES:
        raise argparse.ArgumentTypeError(f"{resource!r} is not a resource; the resources are {', '.join(RESOURCES)}")
    if action.lower() not in ACTIONS:
        raise argparse.ArgumentTypeError(f"{action!r} is not an action; the actions are {', '.join(ACTIONS)}")
    acl = ServerACL(resources=[RESOURCES[resource]], allowed_actions=[ACTIONS[action.lower()]])
    if name.endswith("*"):
        acl.prefix = name.removesuffix("*")
    elif name:
        acl.name = name
    return acl


def put_tenant(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls PutTenant. Without a flag, an existing tenant keeps its setting, which PutTenant would remove (07/T-1)."""
    request = PutTenantRequest(id=arguments.id)
    if arguments.changes:
        request.output_topic_config.SetInParent()
    elif not arguments.no_changes:
        existing: Tenant | None = find(connection, RPC.GetTenant, TenantId(id=arguments.id))
        if existing is not None and existing.HasField("output_topic_config"):
            request.output_topic_config.CopyFrom(existing.output_topic_config)
    reply: Tenant = connection.call(RPC.PutTenant, request)
    return CommandResult(reply, [], f"Stored tenant {reply.id.id}. Clients choose it with LHC_TENANT_ID.")


def put_quota(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls PutQuota."""
    principal_id = None if arguments.principal is None else PrincipalId(id=arguments.principal)
    tenant, rate = TenantId(id=arguments.tenant), arguments.rate
    request = PutQuotaRequest(tenant=tenant, principal=principal_id, write_requests_per_second=rate)
    reply: Quota = connection.call(RPC.PutQuota, request)
    return CommandResult(reply, [], f"Clients wait when they make more than {rate} changes per second.")


def put_principal(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls PutPrincipal."""
    acls = ServerACLs(acls=[acl for found in arguments.acl for acl in found])
    if arguments.admin:
        if acls.acls or arguments.tenant:
            raise CliError("--admin grants all rights everywhere: leave out --acl and --tenant.", exit_code=2)
        acls.acls.add(resources=[ACL_ALL_RESOURCES], allowed_actions=[ALL_ACTIONS])
    request = PutPrincipalRequest(id=arguments.id, overwrite=arguments.overwrite)
    if arguments.tenant:
        request.per_tenant_acls[arguments.tenant].CopyFrom(acls)
    else:
        request.global_acls.CopyFrom(acls)
    before = find(connection, RPC.GetPrincipal, PrincipalId(id=arguments.id)) if arguments.add else None
    if before is not None:
        _add_to(request, before)
    reply: Principal = connection.call(RPC.PutPrincipal, request)
    return CommandResult(reply, principal_blocks(reply))


def _add_to(request: PutPrincipalRequest, before: Principal) -> None:
    """Adds the present rights of a principal to the request, because PutPrincipal replaces all rights."""
    request.overwrite = True
    request.global_acls.acls.MergeFrom(before.global_acls.acls)
    for tenant, acls in before.per_tenant_acls.items():
        request.per_tenant_acls[tenant].MergeFrom(acls)


def principal_blocks(found: Principal) -> list[Block]:
    """Describes a principal and its rights."""
    return [FieldList([("Principal", found.id.id), *_rights(found)])]


def whoami(connection: Connection, _arguments: argparse.Namespace) -> CommandResult:
    """Calls Whoami, and shows the settings that identify the caller."""
    reply: Principal = connection.call(RPC.Whoami, Empty())
    settings = connection.settings
    name = reply.id.id
    if name == ANONYMOUS:
        name += " (the server does not authenticate callers)"
    encryption = "encrypted" if settings.is_tls else "not encrypted"
    facts = [
        ("Principal", name),
        *_rights(reply),
        ("Server", settings.address),
        ("Connection", encryption),
        ("Tenant", settings.tenant or ""),
        ("Login", "" if settings.login is None else settings.login.until() or "none: `lh login` logs you in"),
        *settings.sources.describe(),
    ]
    is_open = reply.id.id == ANONYMOUS and EVERYTHING in describe(reply.global_acls).split("; ")
    return CommandResult(reply, [FieldList(facts)], OPEN_TO_ALL if is_open else "")


def _rights(found: Principal) -> Iterator[tuple[str, str]]:
    yield "Rights", describe(found.global_acls)
    for tenant, acls in sorted(found.per_tenant_acls.items()):
        yield f"Rights in {tenant}", describe(acls)
