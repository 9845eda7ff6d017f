"""Copies the records of erasures from the metadata to the places of the backups that this server knows."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable

from littlehorse._process.loggers import logger_of
from littlehorse._server.backup.backup_list import BackupList
from littlehorse._server.backup.erasures import places
from littlehorse._server.definitions import CLUSTER_SCOPE, Definitions, Kind
from littlehorse._server.errors import CopyError
from littlehorse._server.storage.data_copy import describe_error

logger = logger_of(__name__)

# Interval of attempts while a place cannot be written.
RETRY_SECONDS = 60.0


class ErasurePublisher:
    """Each server has one, because each knows only its own backups, which may be on its own disk."""

    def __init__(
        self,
        definitions: Definitions,
        backups: BackupList,
        archive: Callable[[], str],
        applied_erasures: Callable[[], int],
    ) -> None:
        """`archive` returns the address of the present archive, if there is one."""
        self._definitions = definitions
        self._backups = backups
        self._archive = archive
        self._applied_erasures = applied_erasures
        self._lock = threading.Lock()
        # The number of erasures and the addresses at the latest attempt, and when to repeat one that has failed.
        self._attempted: tuple[int, list[str]] | None = None
        self._retry_at = 0.0
        self.errors: dict[str, str] = {}
        """Why the place of a backup or an archive lacks a record, by the address of that backup or archive."""

    def problems(self) -> list[str]:
        """Returns the errors, for the status of the server."""
        return [f"a restore would bring back erased data: {error}" for error in dict.fromkeys(self.errors.values())]

    def records(self) -> list[bytes]:
        """Returns all records of the cluster."""
        entries = self._definitions.in_all_tenants(Kind.ERASURE)
        return [stored.value for tenant, stored in entries if tenant != CLUSTER_SCOPE]  # that one is the search key

    def step(self) -> None:
        """Publishes the records if there is a new erasure or a new backup, or if an earlier attempt has failed."""
        is_retry_due = bool(self.errors) and time.monotonic() > self._retry_at
        if is_retry_due or self._attempted != (self._applied_erasures(), self._addresses()):
            self.publish()

    def publish(self) -> None:
        """Writes the records that any place lacks, and notes its failures in `errors`. Raises RpcError."""
        with self._lock:
            erasures, addresses = self._applied_erasures(), self._addresses()
            contents = self.records() if addresses else []
            archive = self._archive()
            by_address = {it: it if it == archive else places.place_of(it) for it in addresses if contents}
            failures = {place: self._write(place, contents) for place in set(by_address.values())}
            # A directory has them too, because people copy it without its neighbours.
            errors = {
                address: failures[place] or (self._write(address, contents) if places.takes_own(address) else "")
                for address, place in by_address.items()
            }
            self.errors = {address: error for address, error in errors.items() if error}
            self._attempted, self._retry_at = (erasures, addresses), time.monotonic() + RETRY_SECONDS

    def _addresses(self) -> list[str]:
        try:
            backups = [entry.directory for entry in self._backups.existing()]
        except ValueError:  # `lh erase` fails when it lists the backups, and the next backup begins a new list
            backups = []
        return list(filter(None, [*backups, self._archive()]))

    def _write(self, place: str, contents: list[bytes]) -> str:
        try:
            places.write(place, contents)
        except (CopyError, OSError) as error:
            reason = describe_error(error) if isinstance(error, OSError) else str(error)
            text = f"the record of an erasure cannot be stored in {place}: {reason.removesuffix('.')}"
            logger.warning("%s", text)
            return text
        return ""
