"""`lh applications`: shows what applications own, transfers definitions, grants rights, and closes applications.

An application's key is the `LHC_CODE_KEY` of its latest deployment. A closed application refuses programs that
have neither the key nor a grant.
"""

from __future__ import annotations

import argparse
from typing import get_args

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.commands.identity import principal_blocks
from littlehorse._cli.display.output import CommandResult, Sentences, Table, struct_of
from littlehorse._cli.errors import CliError
from littlehorse._cli.lookup import find
from littlehorse._cli.owners import callers_by_definition, owners_with
from littlehorse._connection.admin.definition_owners_pb2 import CloseApplicationRequest, Ownership
from littlehorse._connection.admin.owners import APPLICATION_PREFIX, OwnedKind, stray_advice
from littlehorse._connection.reads import PERMISSION_DENIED, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.rights import additive_acl, deployer_acl, on_call_acl, worker_acl
from littlehorse.durable.applications import require_valid_name
from littlehorse.model import Principal, PrincipalId, PutPrincipalRequest, ServerACL, TaskDefId

_KINDS = get_args(OwnedKind)


def add_get_arguments(shown: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh applications get`."""
    shown.add_argument("application", metavar="APPLICATION", help="name of the application")


def add_grant_arguments(granted: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh applications grant`."""
    granted.add_argument("application", metavar="APPLICATION", help="name of the application, which may be new")
    for flag, verb in (
        ("--deployer", "deploy"),
        ("--worker", "serve"),
        ("--on-call", "read, cancel and rescue the runs of"),
    ):
        text = f"let this principal {verb} the application; repeatable"
        granted.add_argument(flag, action="append", default=[], metavar="PRINCIPAL", help=text)
    granted.add_argument("--tenant", help="tenant of the application (default: that of this command)")


def add_transfer_arguments(moved: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh applications transfer`."""
    moved.add_argument("kind", choices=_KINDS, metavar="KIND", help=", ".join(_KINDS))
    moved.add_argument("name", metavar="NAME", help="name of the definition")
    owner = moved.add_mutually_exclusive_group(required=True)
    owner.add_argument("--to", metavar="APPLICATION", help="its new owner")
    owner.add_argument("--to-none", action="store_true", help="let any program deploy it")


def add_name_argument(parser: argparse.ArgumentParser) -> None:
    """Declares the argument of `lh applications close` and `open`."""
    parser.add_argument("application", metavar="APPLICATION", help="name of the application")


def list_all(connection: Connection, _arguments: argparse.Namespace) -> CommandResult:
    """Calls ListOwners, and counts the definitions of each application."""
    owners = owners_with(connection)
    table = Table(["NAME", *(f"{kind.upper()}S" for kind in _KINDS)])
    content = []
    for application in owners.applications:
        owned = {f"{kind}s": owners.names(kind, application) for kind in _KINDS}
        table.rows.append([application, *(str(len(names)) for names in owned.values())])
        content.append({"name": application, **owned})
    return CommandResult(struct_of({"applications": content}), [table])


def get(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Lists the definitions of an application, each with the workflows whose latest versions call it."""
    owners = owners_with(connection, arguments.application)
    callers = callers_by_definition(connection, owners)
    table = Table(["KIND", "NAME", "CALLED BY"], complete=["CALLED BY"])
    content = []
    for kind in _KINDS:
        for name in owners.names(kind, arguments.application):
            table.rows.append([kind, name, ", ".join(map(str, callers[kind, name]))])
            content.append(
                {"kind": kind, "name": name, "callers": [caller._asdict() for caller in callers[kind, name]]}
            )
    name = arguments.application
    is_closed, release = name in owners.closed, owners.releases.get(name)
    strays = [] if is_closed else _stray_workers(connection, name)
    lines = [f"{name} is {'closed' if is_closed else 'open'} to programs without its key."]
    lines += [f"Its highest release is {release}."] if release else []
    lines += [f"Workers without its key: {', '.join(strays)}", stray_advice(name)] if strays else []
    state = {"name": name, "isClosed": is_closed, "release": release, "strayWorkers": strays}
    return CommandResult(struct_of({**state, "definitions": content}), [table, Sentences(lines)])


def _stray_workers(connection: Connection, application: str) -> list[str]:
    """Returns the workers that have recently served an application without its key, if the caller may see workers."""
    with ignoring(PERMISSION_DENIED):
        group = find(connection, RPC.GetTaskWorkerGroup, TaskDefId(name=APPLICATION_PREFIX + application))
        return sorted(group.task_workers) if group else []
    return []


def close(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls CloseApplication, and names the workers that this excludes (08/E-5410)."""
    name = arguments.application
    closed = connection.call_admin(RPC.CloseApplication, CloseApplicationRequest(name=name))
    lines = [f"{name} is closed: deployments and workers need its key or a grant."]
    if strays := _stray_workers(connection, name):
        lines.append(f"These workers get no more tasks: {', '.join(strays)}")
    return CommandResult(closed, [Sentences(lines)])


def reopen(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls CloseApplication to open an application."""
    opened = connection.call_admin(
        RPC.CloseApplication, CloseApplicationRequest(name=arguments.application, opens=True)
    )
    return CommandResult(opened, [Sentences([f"{opened.name} is open to programs without its key."])])


def transfer(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls TransferDefinition."""
    if not arguments.to_none:
        _require_name(arguments.to)
    request = Ownership(kind=arguments.kind, name=arguments.name, application=arguments.to)
    former: Ownership = connection.call_admin(RPC.TransferDefinition, request)
    new, old = (owned.application or "no application" for owned in (request, former))
    return CommandResult(request, [], f"The {request.kind} {request.name} now belongs to {new}, instead of {old}.")


def grant(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls PutPrincipal for each deployer, worker and on-call engineer (08/E-4220, E-5420)."""
    _require_name(arguments.application)
    grants = [(id, deployer_acl(arguments.application)) for id in arguments.deployer]
    grants += [(id, worker_acl(arguments.application)) for id in arguments.worker]
    grants += [(id, on_call_acl(arguments.application)) for id in arguments.on_call]
    if not grants:
        raise CliError("Name at least one principal with --deployer, --worker or --on-call.", exit_code=2)
    tenant = arguments.tenant or connection.settings.tenant or "default"
    stored = {id: _add_acl(connection, id, acl, tenant, is_person=id in arguments.on_call) for id, acl in grants}
    return CommandResult(stored, [block for principal in stored.values() for block in principal_blocks(principal)])


def _require_name(application: str) -> None:
    try:
        require_valid_name(application)
    except ValueError as error:
        raise CliError(f"{error}.", exit_code=2) from error


def _add_acl(connection: Connection, id: str, acl: ServerACL, tenant: str, *, is_person: bool) -> Principal:
    """Adds a right in one tenant, because another tenant may have an application of the same name.

    A new principal of a person would replace the rights that the person has from groups, so it is made additive.
    """
    existing: Principal | None = find(connection, RPC.GetPrincipal, PrincipalId(id=id))
    before = existing or Principal()
    if before.global_acls.acls and tenant not in before.per_tenant_acls:
        raise CliError(
            f"{id} has rights in all tenants, which rights in {tenant} would replace there. Use another principal, or "
            f"remove its rights first: lh principals put {id} --overwrite"
        )
    request = PutPrincipalRequest(
        id=id, global_acls=before.global_acls, per_tenant_acls=before.per_tenant_acls, overwrite=True
    )
    if acl not in request.per_tenant_acls[tenant].acls:
        request.per_tenant_acls[tenant].acls.append(acl)
    if is_person and existing is None:
        request.per_tenant_acls[tenant].acls.append(additive_acl())
    stored: Principal = connection.call(RPC.PutPrincipal, request)
    return stored
