"""Keeps a repeated deployment of the highest release from undoing a hotfix without a number (02/E-5404).

For example, release 7 is deployed, then a hotfix without a release number, and then a restart deploys release 7 again.
That repetition must not replace the hotfix.

The number alone does not identify a repetition, because a program may deploy new code under the same number. So the
server remembers a digest of each deployment of that release.
"""

from __future__ import annotations

from hashlib import sha256
from typing import TypeVar

from littlehorse._connection.admin.definition_owners_pb2 import Release
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange
from littlehorse._server.services import Services

Response = TypeVar("Response")

DEPLOYMENTS_MAX = 100
"""Number of the latest deployments that are remembered. An application may deploy each of its files separately."""


class DeploymentHistory:
    """The deployments of the highest release of an application or a definition, as a `claimed` release sees them."""

    def __init__(self, services: Services, call: Call, claimed: Release, highest: int | None) -> None:
        name = f"history/{claimed.kind}/{sha256(claimed.name.encode()).hexdigest()}"  # names have a maximum length
        self._number = claimed.number
        self._key = services.definitions.key(Kind.RELEASE, call.tenant, name)
        self._stored = services.definitions.get(Kind.RELEASE, call.tenant, name)
        self._history = Release.FromString(self._stored.value if self._stored else b"")
        is_obsolete = self._history.number != str(highest)  # for example, because the definition was deleted
        if is_obsolete or claimed.number not in ("", self._history.number):
            self._history = Release(number=claimed.number)

    def is_replaced(self, digest: bytes) -> bool:
        """Returns whether a hotfix has followed the deployment with this digest."""
        return any(known.digest == digest and known.is_replaced for known in self._history.deployments)

    def record(self, digest: bytes, change: MetadataChange[Response]) -> None:
        """Adds a deployment to a change. Without a number, it replaces all deployments that differ from it."""
        deployments = self._history.deployments
        for known in deployments:
            if known.digest == digest:
                known.is_replaced = False
            elif not self._number:
                known.is_replaced = True
        if self._number and all(known.digest != digest for known in deployments):
            deployments.add(digest=digest)
            del deployments[:-DEPLOYMENTS_MAX]
        value = self._history.SerializeToString()
        if deployments and value != (self._stored.value if self._stored else b""):
            change.put(self._key, value, self._stored)
