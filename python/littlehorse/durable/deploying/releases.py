"""Compares the release of a deployment with the highest releases that the server remembers (02/E-5400 to E-5402).

Deployments can reach the server out of order, as when the CI job of release 41 is repeated after that of release 42.
The server therefore remembers the highest release of each application, workflow and task, and a deployment leaves alone
whatever has a higher release than its own.

A deployment without a number is a *hotfix*. Repeating the last numbered deployment must not undo the hotfix, so the
server also remembers a digest of what that deployment has declared (`digest.py`).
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
    RELEASE_SETTING,
    is_transferred,
    release_of,
    release_of_environment,
    release_of_task,
)
from littlehorse.config import LHConfig
from littlehorse.durable.deploying import CALL_SECONDS
from littlehorse.durable.deploying.digest import digest_of
from littlehorse.durable.deploying.registration import DeploymentError
from littlehorse.durable.deploying.task_schemas import stored_schemas
from littlehorse.model import GetLatestWfSpecRequest

if TYPE_CHECKING:
    from littlehorse.durable.deploying.deployment import Deployment


class Releases:
    """The release numbers of one deployment, compared with the server's. All methods raise grpc.RpcError."""

    def __init__(self, deployment: Deployment, config: LHConfig) -> None:
        self._config = config
        self._call = calls_on(config.channel(), CALL_SECONDS)
        self._resets = deployment.resets_release
        self._deployment = deployment
        self._own = {(release.kind, release.name): release for release in _releases_of(deployment) if release.number}
        self.higher: dict[tuple[str, str], int] = {}
        """The numbers of the higher releases that are in force, by kind and name.

        If a hotfix is in force, the entry has this deployment's own number.
        """
        if self._resets and not self._own:
            raise DeploymentError(f"--reset-release needs the new number in {RELEASE_SETTING}")
        self.compare()

    @cached_property
    def _digest(self) -> bytes:
        return digest_of(self._deployment)

    def compare(self) -> None:
        """Updates `higher`, because another deployment may overtake this one at any moment."""
        if self._resets or not self._own:
            return
        with ignoring(UNIMPLEMENTED, PERMISSION_DENIED):
            self._claim(self._own.values(), is_dry=True)
            return
        for subject, release in self._own.items():
            if (in_force := self._in_definition(release)) > int(release.number):
                self.higher[subject] = in_force

    def _in_definition(self, release: Release) -> int:
        """Returns the release that a definition itself names, which is all that a server before 0.4 knows."""
        if release.kind == "task":
            return release_of_task(stored_schemas(release.name, self._config, CALL_SECONDS), release.application) or 0
        if release.kind == "workflow":
            latest = find(self._call, RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=release.name), PERMISSION_DENIED)
            if latest and not is_transferred(latest, release.application):
                return release_of(latest) or 0
        return 0

    def record(self) -> None:
        """Records the release of the applications. A task or a workflow gets its release when it is registered."""
        if not self._deployment.is_local:
            self._record_digest()  # first, so that the server still sees whether the number is new
        if self._resets:
            self._claim(self._own.values(), is_dry=False)
        elif applications := [release for release in self._own.values() if release.kind == "application"]:
            with ignoring(UNIMPLEMENTED):
                self._claim(applications, is_dry=False)

    def _record_digest(self) -> None:
        """Lets the server recognise a hotfix, and a later repetition of this deployment (02/E-5404)."""
        releases = _releases_of(self._deployment)
        in_force = [release for release in releases if (release.kind, release.name) not in self.higher]
        with ignoring(UNIMPLEMENTED, PERMISSION_DENIED):
            self._claim(in_force, is_dry=False, records_digest=True)

    def _claim(self, releases: Iterable[Release], is_dry: bool, records_digest: bool = False) -> None:
        request = ClaimReleasesRequest(
            releases=releases,
            is_dry=is_dry,
            resets=self._resets,
            key_proofs=key_proofs(self._config.code_keys),
            digest=self._digest,
            records_digest=records_digest,
        )
        for release in self._call(RPC.ClaimReleases, request).higher:
            self.higher[release.kind, release.name] = int(release.number)

    @property
    def is_superseded(self) -> bool:
        """Whether an application has a higher release, so that the deployment must write nothing."""
        return any(kind == "application" for kind, _ in self.higher)

    def describe(self) -> Iterator[str]:
        """Yields a sentence for each higher release that stays in force."""
        for (kind, name), number in self.higher.items():
            if self.is_superseded and kind != "application":
                continue
            own = int(self._own[kind, name].number)
            older = f"release {number} stays in force, because release {own} is older"
            if number == own:
                yield (
                    f"{kind.capitalize()} {name}: a later deployment without a number stays in force, because release "
                    f"{own} was already deployed. To replace it, use a higher release or --reset-release"
                )
            elif kind == "application":
                yield (
                    f"Application {name}: {older}, so nothing is deployed. To roll back, deploy the old code with a "
                    "higher release. If your numbering has started again, add --reset-release"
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
        yield Release(kind=kind, name=name, application=application, number="" if number is None else str(number))
