"""Makes the principals of `--admin` admins, so that whoever starts a server can always get in (08/E-7161)."""

from __future__ import annotations

from collections.abc import Sequence

from littlehorse._process.loggers import logger_of
from littlehorse._server.definitions import CLUSTER_SCOPE, Kind, MetadataChange
from littlehorse._server.errors import StartError
from littlehorse._server.permissions import ANONYMOUS, is_admin
from littlehorse._server.rpc import cluster_objects
from littlehorse._server.rpc.principal import all_rights
from littlehorse._server.services import Services
from littlehorse.model import Principal, PrincipalId

logger = logger_of(__name__)

NO_ADMIN = (
    "Callers are authenticated, but none of them is an admin, and unknown callers have no rights. Name the first admin "
    "with --admin (LHS_ADMIN): the common name of a certificate, a user name, or group:NAME"
)


class NamedAdmins:
    """Stores the admins once per start, so that they can lose their rights until the next one."""

    def __init__(self, services: Services, names: Sequence[str]) -> None:
        self._services = services
        self._pending = list(names)

    def step(self) -> None:
        """Stores the admins that are not stored yet. Raises RpcError, for example while the metadata has no leader."""
        while self._pending:
            if self._services.definitions.change(self._promote_next):
                logger.info("%s is an admin now, because of --admin", self._pending[0])
            del self._pending[0]

    def require_any(self) -> None:
        """Raises StartError if no authenticated caller could manage this server."""
        stored = self._services.definitions.all(Kind.PRINCIPAL, CLUSTER_SCOPE)
        if not any(it.name != ANONYMOUS and is_admin(Principal.FromString(it.value)) for it in stored):
            raise StartError(f"{NO_ADMIN}.", is_permanent=True)

    def _promote_next(self) -> MetadataChange[bool]:
        name = self._pending[0]
        before = self._services.definitions.get(Kind.PRINCIPAL, CLUSTER_SCOPE, name)
        # Rights in a tenant would replace those of the admin there.
        if before is not None and is_admin(known := Principal.FromString(before.value)) and not known.per_tenant_acls:
            return MetadataChange(False)
        change = MetadataChange(True)
        principal = Principal(id=PrincipalId(id=name), global_acls=all_rights())
        cluster_objects.put(self._services, Kind.PRINCIPAL, principal, before, change)
        return change
