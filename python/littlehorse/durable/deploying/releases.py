"""Keeps an older deployment from replacing a newer one (02/E-5400 to E-5404).

Deployments can reach the server out of order, as when an old worker restarts, or the CI job of release 41 is repeated
after that of release 42. The server recognises that in two ways:

* It remembers the digests of the code that each definition has had (`digest.py`). A deployment that only repeats
  earlier code, and would undo a later deployment, is *superseded* and writes nothing.
* It remembers the highest number of each application, workflow and task. That also covers code which it has never seen.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import cached_property
from typing import TYPE_CHECKING

from littlehorse._connection.admin.client import calls_on
from littlehorse._connection.admin.definition_owners_pb2 import ClaimReleasesRequest, Release
from littlehorse._connection.admin.key_proofs import key_proofs
from littlehorse._connection.reads import PERMISSION_DENIED, UNIMPLEMENTED, find, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.workflow_release import (
    is_transferred,
    release_of,
    release_of_environment,
    release_of_task,
)
from littlehorse.config import LHConfig
from littlehorse.durable.deploying import CALL_SECONDS
from littlehorse.durable.deploying.digest import digests_of
from littlehorse.durable.deploying.task_schemas import stored_schemas
from littlehorse.model import GetLatestWfSpecRequest

if TYPE_CHECKING:
    from littlehorse.durable.deploying.deployment import Deployment

_WITHOUT_HISTORY = (PERMISSION_DENIED, UNIMPLEMENTED)
"""The answers to a principal that may only read, and those of a server that has only the RPCs of the contract."""


class Releases:
    """The code and the numbers of one deployment, compared with the server's. All methods raise grpc.RpcError."""

    def __init__(self, deployment: Deployment, config: LHConfig) -> None:
        self._config = config
        self._call = calls_on(config.channel(), CALL_SECONDS)
        self._resets = deployment.resets_release
        self._deployment = deployment
        self._own = {(release.kind, release.name): release for release in _releases_of(deployment) if release.number}
        self.higher: dict[tuple[str, str], int] = {}
        """The numbers of the higher releases that are in force, by kind and name.

        If a deployment without a number has followed this release, the entry has this deployment's own number.
        """
        self._replaced: list[Release] = []
        self.recorded: dict[tuple[str, str], bytes] = {}
        """The digests that `record` has stored, with which the server ignores the writes of an overtaken deployment."""
        self.compare()

    @cached_property
    def _with_digests(self) -> list[Release]:
        """The whole deployment. The server of a developer or a test keeps no history, because each edit is meant."""
        if self._deployment.is_local:
            return []
        digests = digests_of(self._deployment)
        source = self._deployment.source
        limits = self._deployment.limits.by_name
        releases = {(release.kind, release.name): release for release in _releases_of(self._deployment)}
        for kind, name in digests.keys() - releases.keys():
            application = limits[name].application if kind == "limit" else source.application
            releases[kind, name] = Release(
                kind=kind, name=name, application=application, number=_text(self._deployment.release)
            )
        for subject, release in releases.items():
            release.digest = digests[subject]
        return list(releases.values())

    def compare(self) -> None:
        """Asks the server what is in force, because another deployment may overtake this one at any moment."""
        if self._resets:
            return
        if self._own:
            self._compare_numbers()
        if self._with_digests and not self._deployment.goes_back:
            with ignoring(*_WITHOUT_HISTORY):
                self._claim(self._with_digests, is_dry=True, records_digest=True)

    def _compare_numbers(self) -> None:
        with ignoring(PERMISSION_DENIED):
            self._claim(self._own.values(), is_dry=True)
            return
        for subject, release in self._own.items():
            if (in_force := self._in_definition(release)) > int(release.number):
                self.higher[subject] = in_force

    def _in_definition(self, release: Release) -> int:
        """Returns the release that a definition itself names, for a principal that may only read."""
        if release.kind == "task":
            return release_of_task(stored_schemas(release.name, self._config, CALL_SECONDS), release.application) or 0
        if release.kind == "workflow":
            latest = find(self._call, RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=release.name), PERMISSION_DENIED)
            if latest and not is_transferred(latest, release.application):
                return release_of(latest) or 0
        return 0

    def record(self) -> None:
        """Records the code, and the release of the applications. A function gets its number when it is registered."""
        if self._resets and self._own:
            self._claim(self._own.values(), is_dry=False)
        elif applications := [release for release in self._own.values() if release.kind == "application"]:
            self._claim(applications, is_dry=False)
        in_force = [release for release in self._with_digests if (release.kind, release.name) not in self.higher]
        if in_force and not self.is_superseded:
            with ignoring(*_WITHOUT_HISTORY):
                self._claim(in_force, is_dry=False, records_digest=True)
                self.recorded = {(release.kind, release.name): release.digest for release in in_force}

    def _claim(self, releases: Iterable[Release], is_dry: bool, records_digest: bool = False) -> None:
        request = ClaimReleasesRequest(
            releases=releases,
            is_dry=is_dry,
            resets=self._resets or (records_digest and self._deployment.goes_back),
            key_proofs=key_proofs(self._config.code_keys),
            records_digest=records_digest,
            prunes=self._deployment.prunes,
        )
        response = self._call(RPC.ClaimReleases, request)
        self.higher |= {(release.kind, release.name): int(release.number) for release in response.higher}
        self._replaced = list(response.superseded) or self._replaced

    @property
    def is_superseded(self) -> bool:
        """Whether the deployment must write nothing: it repeats old code, or an application has a higher release."""
        return bool(self._replaced) or any(kind == "application" for kind, _ in self.higher)

    def describe(self) -> Iterator[str]:
        """Yields a sentence for each later deployment that stays in force."""
        of_applications = {subject: number for subject, number in self.higher.items() if subject[0] == "application"}
        if self._replaced and not self.higher:
            first = min(self._replaced, key=lambda release: release.kind == "application")
            yield (
                f"This code has been superseded, so nothing is deployed: a later deployment has changed the "
                f"{first.kind} {first.name}. To go back to it, as after a revert, use `lh rollback`"
            )
        for (kind, name), number in (of_applications or self.higher).items():
            own = int(self._own[kind, name].number)
            older = f"release {number} stays in force, because release {own} is older"
            if number == own:
                yield (
                    f"{kind.capitalize()} {name}: a later deployment without a number stays in force, because release "
                    f"{own} was already deployed. To replace it, use a higher release or `lh rollback`"
                )
            elif kind == "application":
                yield (
                    f"Application {name}: {older}, so nothing is deployed. To go back to it, use `lh rollback`. "
                    "If your numbering has started again, add --reset-release"
                )
            else:
                yield f"{kind.capitalize()} {name}: the definition of {older}"


def _releases_of(deployment: Deployment) -> Iterator[Release]:
    """Yields the release of each application, task and workflow of a deployment. Its number may be empty.

    An application takes its release only from the environment, because the option `release` of one workflow says
    nothing about the rest of the application.
    """
    source = deployment.source
    subjects = [("application", name, name, release_of_environment()) for name in sorted(deployment.applications)]
    release_of_tasks = deployment.release
    for task in (task for task in deployment.tasks.values() if not task.is_external):
        subjects.append(("task", task.name, task.application, release_of_tasks))
    for workflow in deployment.registrations:
        subjects.append(("workflow", workflow.name, workflow.definition.application, workflow.release))
    for request in source.requests if deployment.resets_release else ():  # the builder compares its own releases
        subjects.append(("workflow", request.name, source.application, release_of(request)))
    for kind, name, application, number in subjects:
        yield Release(kind=kind, name=name, application=application, number=_text(number))


def _text(number: int | None) -> str:
    return "" if number is None else str(number)
