"""`lh workflows sign`: shows the stored code of the versions in use, and signs it with LHC_CODE_KEY (03/E-2452).

Workers execute the code that the server stores for a Python workflow. Workers that have a key accept only code that was
signed with it, so versions that were deployed without the key need a signature afterwards. With `--source`, only
versions whose code was compiled from that source are signed, and the operator reviews just their stored values.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display.output import CommandResult, Table, struct_of
from littlehorse._cli.errors import CliError
from littlehorse._cli.input.questions import agrees, can_ask
from littlehorse._cli.lookup import find
from littlehorse._cli.owners import owners_with
from littlehorse._connection.admin.owners import Owners, latest_calls
from littlehorse._connection.admin.workflow_code_pb2 import SignWfSpecCodeRequest, WfSpecCode
from littlehorse._connection.client_settings import CODE_KEY
from littlehorse._connection.reads import PERMISSION_DENIED, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import activation_header, is_resumable
from littlehorse._runs.display.terminal import visible
from littlehorse._runs.versions import Version, VersionsInUse
from littlehorse.model import GetLatestWfSpecRequest

if TYPE_CHECKING:
    from littlehorse.config import LHConfig
    from littlehorse.durable.format.bundle import Bundle
    from littlehorse.durable.serving.trust import Trust

_CALL_SECONDS = 30


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh workflows sign`."""
    parser.description = (
        f"Show the stored code of the versions in use that {CODE_KEY} has not signed, and sign it after you confirm. "
        "Workers with that key then execute the code, and accept the states that its runs have got without the key."
    )
    parser.add_argument("workflow", nargs="?", default="", metavar="WORKFLOW", help="default: all workflows")
    parser.add_argument("--application", default="", metavar="NAME", help="only the workflows of this application")
    parser.add_argument("--version", metavar="MAJOR.REVISION", help="only this version")
    parser.add_argument(
        "--source",
        metavar="FILE.py|MODULE",
        help="only the versions that were made from this source; shows just their stored values",
    )
    parser.add_argument("--yes", action="store_true", help="do not ask")


@dataclass(frozen=True)
class _Unsigned:
    """A version that lacks a signature of its code or of its runs."""

    version: Version
    trust: Trust
    code: WfSpecCode
    bundle: Bundle

    @property
    def title(self) -> str:
        return f"version {self.version.number} of {self.version.workflow}"


def sign(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Signs the versions that the operator accepts. The exit code is 1 if some stay unsigned."""
    from littlehorse._cli.access.command_config import CommandConfig

    config = CommandConfig(connection.settings)
    if not config.code_keys:
        raise CliError(f"Set {CODE_KEY} to the key of the workers. To create a key: openssl rand -hex 32")
    digests = _digests_of(arguments.source) if arguments.source else None
    table = Table(["WORKFLOW", "VERSION", "USED BY", "SIGNED"])
    rows = []
    for unsigned in _unsigned_versions(connection, config, _chosen_versions(connection, arguments)):
        version = unsigned.version
        is_chosen = digests is None or unsigned.bundle.code_digest in digests
        is_signed = is_chosen and _is_accepted(unsigned, is_known=digests is not None, is_confirmed=arguments.yes)
        if is_signed:
            _sign(connection, unsigned)
        outcome = "yes" if is_signed else "no" if is_chosen else "no: it has another source"
        table.rows.append([version.workflow, version.number, version.use or "new runs", outcome])
        rows.append({"workflow": version.workflow, "version": version.number, "signed": is_signed})
    content = struct_of({"versions": rows})
    if not rows:
        return CommandResult(content, [], "All versions in use are signed.")
    if all(row["signed"] for row in rows):
        return CommandResult(content, [table])
    return CommandResult(content, [table], "" if arguments.yes or can_ask() else "To sign, add --yes.", exit_code=1)


def _digests_of(source: str) -> Collection[str]:
    """Returns the digests of the code that this release compiles from a source."""
    from littlehorse._cli.commands.deployed.deploy import decorated_among
    from littlehorse._cli.program import import_program
    from littlehorse._cli.user_code import output_to_stderr

    with output_to_stderr():
        module = import_program(source)
        deployment = decorated_among(vars(module).values(), module, source)
    return {bundle.code_digest for bundle in deployment.bundles.values()}


def _versions_in_use(connection: Connection, workflow: str) -> list[Version]:
    """Returns the versions with runs or schedules, and the latest ones of their workflows."""
    versions = VersionsInUse(connection.call, [workflow]).versions
    for name in sorted({workflow, *(version.workflow for version in versions)} - {""}):
        latest = find(connection, RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=name))
        if latest is None and not versions:
            raise CliError(f"There is no workflow {name}. To see what exists: lh workflows list")
        if latest is not None and all(version.spec.id != latest.id for version in versions):
            versions.append(Version(latest))
    return versions


def _called_versions(connection: Connection, owners: Owners) -> list[Version]:
    """Returns the versions of applications that other workflows start, even if these callers have no run now."""
    ids = [
        caller.id
        for caller in latest_calls(connection.call)
        if any(owners.of("workflow", child) for child in caller.children)
    ]
    with ignoring(PERMISSION_DENIED):  # rights for single workflows do not show their callers
        callers = filter(None, (find(connection, RPC.GetWfSpec, id) for id in ids))
        versions = VersionsInUse(connection.call, [], callers=callers).versions
        return [version for version in versions if version.parents and owners.of("workflow", version.workflow)]
    return []


def _chosen_versions(connection: Connection, arguments: argparse.Namespace) -> list[Version]:
    """Returns the versions in use that the arguments select (03/E-5462)."""
    application, number = arguments.application, arguments.version
    owners = owners_with(connection, application) if application else Owners(connection.call)
    versions = _versions_in_use(connection, arguments.workflow)
    for called in _called_versions(connection, owners):
        if arguments.workflow in ("", called.workflow) and all(it.spec.id != called.spec.id for it in versions):
            versions.append(called)
    if application:
        versions = [version for version in versions if owners.of("workflow", version.workflow) == application]
    else:
        versions = _without_other_teams(connection, owners, versions, arguments.workflow)
    versions = [version for version in versions if number in (None, version.number)]
    if number is not None and not versions:
        raise CliError(f"Version {number} is not in use. To see those that are: lh workflows versions")
    return versions


def _without_other_teams(connection: Connection, owners: Owners, versions: list[Version], named: str) -> list[Version]:
    """Leaves out the applications of which the caller may read no code, unless they own the `named` workflow."""
    in_use = {owners.of("workflow", version.workflow) for version in versions}
    readable = set[str]()
    for version in versions:
        if (owner := owners.of("workflow", version.workflow)) not in readable:
            with ignoring(PERMISSION_DENIED):
                find(connection, RPC.GetWfSpecCode, version.spec.id)
                readable.add(owner)
    if not readable:
        return versions  # a caller without any right must get the server's refusal
    skipped = in_use - readable - {"", owners.of("workflow", named)}
    for application in sorted(skipped):
        print(f"Skipping the application {application}, whose code you may not read.", file=sys.stderr)
    return [version for version in versions if owners.of("workflow", version.workflow) not in skipped]


def _unsigned_versions(connection: Connection, config: LHConfig, versions: list[Version]) -> Iterator[_Unsigned]:
    from littlehorse.durable.deploying.review import verified
    from littlehorse.durable.deploying.stored_code import ExpectedWorkers
    from littlehorse.durable.serving.trust import Trust

    for version in versions:
        code = find(connection, RPC.GetWfSpecCode, version.spec.id) if is_resumable(version.spec) else None
        if code is None:
            continue
        trust = Trust.of(config, version.workflow)
        header = activation_header(version.spec)
        workers = ExpectedWorkers(config, version.workflow, _CALL_SECONDS, have_own_settings=True)
        listed = workers.find(version.spec.id)
        if listed is None:
            continue
        if workers.code_refusal(listed) or workers.rows_refusal(listed) or workers.may_have_stray_rows(listed):
            try:
                yield _Unsigned(version, trust, code, verified(header, code.bundle))
            except ValueError as error:
                where = f"version {version.number} of {version.workflow}"
                raise CliError(f"The stored code of {where} is damaged: {error}.") from error


def _is_accepted(unsigned: _Unsigned, is_known: bool, is_confirmed: bool) -> bool:
    """Shows what the signature would vouch for, and returns whether the operator accepts it."""
    from littlehorse.durable.deploying.review import listing, stored_values

    deployer = f"the principal {unsigned.code.deployer}" if unsigned.code.deployer else "an unknown deployer"
    heading = f"# {unsigned.title}, stored by {deployer} at {unsigned.version.spec.created_at.ToJsonString()}"
    try:
        lines = list(stored_values(unsigned.bundle) if is_known else listing(unsigned.bundle))
    except (LookupError, TypeError, ValueError, AttributeError, RecursionError) as error:
        raise CliError(f"The stored code of {unsigned.title} cannot be shown: {error!r}") from error
    for line in (heading, *lines, ""):
        print(visible(line), file=sys.stderr)
    return is_confirmed or (can_ask() and agrees(f"Let workers execute {unsigned.title}?"))


def _sign(connection: Connection, unsigned: _Unsigned) -> None:
    header = activation_header(unsigned.version.spec)
    for signature in (unsigned.trust.adopt_runs(header), unsigned.trust.sign_code(header)):
        request = SignWfSpecCodeRequest(wf_spec_id=unsigned.version.spec.id, signature=signature)
        connection.call_admin(RPC.SignWfSpecCode, request)
