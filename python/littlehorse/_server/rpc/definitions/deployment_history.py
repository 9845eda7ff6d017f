"""Remembers which code each definition has had, so that superseded code does not return by accident (02/E-5404).

For example, code A is deployed, then code B, and then a worker that still has A restarts and deploys it again. The
server sees only digests, which the deployments compute.
"""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import sha256

from littlehorse._connection.admin.definition_owners_pb2 import Release
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange
from littlehorse._server.services import Services

DEPLOYMENTS_MAX = 100
"""Number of the latest deployments that a definition remembers. No process of an older one is likely to be left."""


def _entry_name(prefix: str, kind: str, name: str) -> str:
    return f"{prefix}/{kind}/{sha256(name.encode()).hexdigest()}"  # names have a maximum length


class DeploymentHistory:
    """The deployments of a task, a workflow, a limit or an application, as the deployment of `claimed` sees them."""

    def __init__(self, services: Services, call: Call, claimed: Release) -> None:
        name = _entry_name("deployments", claimed.kind, claimed.name)
        self.claimed = claimed
        self._key = services.definitions.key(Kind.RELEASE, call.tenant, name)
        self._stored = services.definitions.get(Kind.RELEASE, call.tenant, name)
        self._history = Release.FromString(self._stored.value if self._stored else b"")
        # A new number declares that known code is meant as a new release.
        same_code = (known for known in self._history.deployments if known.digest == claimed.digest)
        self._earlier = next((known for known in same_code if claimed.number in ("", known.number)), None)

    @property
    def is_empty(self) -> bool:
        """Whether no deployment is recorded."""
        return self._stored is None

    @property
    def is_changed(self) -> bool:
        """Whether the definition has been deployed before, but never with this code and number."""
        return not self.is_empty and self._earlier is None and self.claimed.kind != "application"

    @property
    def is_replaced(self) -> bool:
        """Whether this code has been deployed before, and other code has followed it."""
        return self._earlier is not None and self._earlier.is_replaced

    def expect[Response](self, change: MetadataChange[Response]) -> None:
        """Makes a change valid only while no other deployment is recorded."""
        change.expects.setdefault(self._key, self._stored.version if self._stored else 0)

    def record[Response](self, change: MetadataChange[Response], replaces_others: bool) -> None:
        """Adds the deployment to a change."""
        deployments = self._history.deployments
        for known in deployments:
            known.is_replaced = known.digest != self.claimed.digest and (known.is_replaced or replaces_others)
        if self._earlier is None:
            deployments.add(digest=self.claimed.digest, number=self.claimed.number)
            del deployments[:-DEPLOYMENTS_MAX]
        self.expect(change)
        if (value := self._history.SerializeToString()) != (self._stored.value if self._stored else b""):
            change.put(self._key, value, self._stored)


def superseded(histories: Sequence[DeploymentHistory]) -> list[Release]:
    """Returns the parts of a deployment that later ones have replaced, if it only repeats an earlier deployment.

    A deployment with any new code is a new release, even if it also reverts a part of the program.
    """
    if any(history.is_changed for history in histories):
        return []
    replaced = (history.claimed for history in histories if history.is_replaced)
    return [Release(kind=release.kind, name=release.name, application=release.application) for release in replaced]


def forget_deployments[Response](
    services: Services, call: Call, kind: str, name: str, change: MetadataChange[Response]
) -> None:
    """Lets a change delete the history of a definition, so that it binds no successor with the same name."""
    for prefix in ("deployments", "history"):
        if (stored := services.definitions.get(Kind.RELEASE, call.tenant, _entry_name(prefix, kind, name))) is not None:
            change.delete(stored)


def has_early_hotfix(services: Services, call: Call, claimed: Release) -> bool:
    """Returns whether a server up to 0.5.0 has recorded a deployment without a number after the claimed release.

    Its digests depend on the compiler, so only the number can be compared. The record counts until the next deployment.
    """
    stored = services.definitions.get(Kind.RELEASE, call.tenant, _entry_name("history", claimed.kind, claimed.name))
    history = Release.FromString(stored.value if stored else b"")
    is_hotfixed = history.number == claimed.number and any(known.is_replaced for known in history.deployments)
    return is_hotfixed and DeploymentHistory(services, call, claimed).is_empty
