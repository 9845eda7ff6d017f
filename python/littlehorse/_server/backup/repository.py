"""Stores backups incrementally in a bucket.

```text
PATH/
    backups/20261224T130000.000Z-OWNER.json    a manifest: the files of one backup, as lists of chunks
    chunks/OWNER/SHA256                        a piece of a file, shared by all backups that contain it
```

With a key, each chunk is encrypted, and its name is an HMAC, so that nobody can confirm a guess of its content.

The manifest is written last, so a backup exists only when it is complete. An owner is a server, which makes one backup
at a time and deletes only its own objects. So no lock is needed to keep a cleanup from deleting the chunks of a backup
in progress.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import re
from collections.abc import Collection, Iterator
from dataclasses import asdict, dataclass, replace
from datetime import UTC, datetime
from pathlib import Path, PurePosixPath
from typing import Any

from littlehorse._process.loggers import logger_of
from littlehorse._server.backup.bucket import Bucket
from littlehorse._server.errors import CopyError
from littlehorse.shard import keyring
from littlehorse.shard.durable import sync, sync_file

logger = logger_of(__name__)

FORMAT = 1
# Size of an object: the memory that a transfer needs, and what a failed request sends again.
CHUNK_BYTES = 8 << 20

_MANIFEST_NAME = re.compile(r"\d{8}T\d{6}\.\d{3}Z-([0-9a-f]+-\d+)\.json")


@dataclass(frozen=True, slots=True)
class BackupManifest:
    """The content of one backup. Paths are relative to its directory."""

    owner: str
    """The identity of the cluster in hex, a hyphen, and the number of the server."""
    created_ms: int
    kept_until_ms: int
    """0 = for ever."""
    directories: list[str]
    files: dict[str, list[str]]
    """The SHA-256 of each chunk of each file."""
    sizes: dict[str, int]
    """The bytes of each file."""
    key: str | None = None
    """The id of the key with which it is encrypted."""

    @property
    def name(self) -> str:
        """Name of the object. Names sort by time."""
        moment = datetime.fromtimestamp(self.created_ms // 1000, UTC)
        return f"{moment:%Y%m%dT%H%M%S}.{self.created_ms % 1000:03}Z-{self.owner}.json"

    @property
    def size(self) -> int:
        """Bytes of all files."""
        return sum(self.sizes.values())

    def below(self, folder: str) -> BackupManifest:
        """Returns a manifest with only the files in `folder`, which must have no subfolders."""
        names = {name.removeprefix(f"{folder}/"): name for name in self.files if name.startswith(f"{folder}/")}
        files = {inner: self.files[name] for inner, name in names.items()}
        sizes = {inner: self.sizes[name] for inner, name in names.items()}
        return replace(self, directories=[], files=files, sizes=sizes)

    @property
    def chunks(self) -> set[str]:
        """All chunks that the backup needs."""
        return {chunk for chunks in self.files.values() for chunk in chunks}


class Repository:
    """The backups below one address. Methods raise CopyError for the bucket, and OSError for local files."""

    def __init__(self, bucket: Bucket) -> None:
        self._bucket = bucket
        self.address = bucket.address

    def address_of(self, name: str) -> str:
        """Returns the address of one backup."""
        return f"{self._bucket.address}/backups/{name}"

    def names(self) -> list[str]:
        """Returns the names of all complete backups, the oldest first."""
        return sorted(filter(_MANIFEST_NAME.fullmatch, self._bucket.sizes("backups")))

    def latest(self) -> str:
        """Returns the name of the latest backup, if all belong to one cluster."""
        names = self.names()
        if not names:
            raise CopyError(f"{self._bucket.address} has no complete backup. For an archive, add --until TIME.")
        if len({name.split("-")[1] for name in names}) > 1:
            raise CopyError(
                f"{self._bucket.address} has backups of several clusters: "
                f"choose one from `lh backups list {self._bucket.address}`."
            )
        return names[-1]

    def save(self, directory: Path, owner: str, created_ms: int, kept_until_ms: int) -> BackupManifest:
        """Stores a directory as a backup. Uploads only the chunks that the bucket lacks."""
        folder = f"chunks/{owner}"
        stored = self._bucket.sizes(folder)
        directories: list[str] = []
        files: dict[str, list[str]] = {}
        key = keyring.current_id()
        added = keyring.ENVELOPE_BYTES if key else 0
        for path in sorted(_paths_below(directory)):
            name = path.relative_to(directory).as_posix()
            if path.is_dir():
                directories.append(name)
                continue
            files[name] = []
            with path.open("rb") as file:
                while content := file.read(CHUNK_BYTES):
                    chunk = keyring.digest(content).hex() if key else _digest(content)
                    if stored.get(chunk) != len(content) + added:
                        stored[chunk] = len(content) + added
                        self._bucket.put(
                            f"{folder}/{chunk}", keyring.encrypt(chunk.encode(), content) if key else content
                        )
                    files[name].append(chunk)
        sizes = {name: sum(stored[chunk] - added for chunk in chunks) for name, chunks in files.items()}
        manifest = BackupManifest(owner, created_ms, kept_until_ms, directories, files, sizes, key)
        # A lifecycle rule of the bucket may have deleted a chunk meanwhile.
        present = self._bucket.sizes(folder)
        if any(present.get(chunk) != stored[chunk] for chunk in manifest.chunks):
            raise CopyError(f"Objects of {self._bucket.address} were deleted during the backup: repeat the backup.")
        # Earlier releases refuse `key`, so it is omitted if possible.
        fields = {name: value for name, value in asdict(manifest).items() if value is not None}
        self._bucket.put(f"backups/{manifest.name}", seal(fields))
        return manifest

    def read(self, name: str) -> BackupManifest:
        """Returns the checked manifest of a backup."""
        address, content = self.address_of(name), self._bucket.get(f"backups/{name}")
        if content is None:
            raise CopyError(f"{address} does not exist.")
        try:
            manifest = BackupManifest(**unseal(content))
            paths = map(PurePosixPath, [*manifest.directories, *manifest.files])
            if manifest.name != name or any(path.is_absolute() or ".." in path.parts for path in paths):
                raise ValueError("wrong name")
        except (TypeError, ValueError) as error:
            raise CopyError(f"{address} is damaged: choose another backup.") from error
        return manifest

    def fetch(self, manifest: BackupManifest, directory: Path) -> None:
        """Writes the files of a backup durably to a new directory, and checks every chunk."""
        folders = [directory, *(directory / name for name in manifest.directories)]
        for folder in folders:
            folder.mkdir()
        for name, chunks in manifest.files.items():
            with (directory / name).open("xb") as file:
                for chunk in chunks:
                    file.write(self._read_chunk(manifest, chunk, name))
                file.flush()
                sync_file(file.fileno())
        for folder in folders:
            sync(folder)

    def _read_chunk(self, manifest: BackupManifest, chunk: str, file: str) -> bytes:
        name = f"chunks/{manifest.owner}/{chunk}"
        stored = self._bucket.get(name)
        if stored is not None and manifest.key is None and _digest(stored) == chunk:
            return stored
        if stored is not None and keyring.id_in(stored) == manifest.key:
            with contextlib.suppress(ValueError):
                return keyring.decrypt(chunk.encode(), stored, self.address_of(manifest.name))
        state = "missing" if stored is None else "damaged"
        raise CopyError(f"{self._bucket.address}/{name}, a part of {file}, is {state}.")

    def delete_expired(self, latest: BackupManifest) -> list[str]:
        """Deletes the owner's backups that had expired when `latest` was made, then the chunks that no backup needs.

        Returns the addresses of the deleted backups. A failure is logged, and the next backup continues the cleanup.
        """
        deleted = []
        try:
            for manifest in self._manifests(latest.owner):
                if manifest.name != latest.name and 0 < manifest.kept_until_ms < latest.created_ms:
                    self._bucket.delete(f"backups/{manifest.name}")
                    deleted.append(self.address_of(manifest.name))
            self.delete_unused_chunks(latest.owner, [latest.name])
        except CopyError as error:
            logger.warning("the backup is complete, but expired backups may remain: %s", error)
        return deleted

    def delete_unused_chunks(self, owner: str, known: Collection[str]) -> None:
        """Deletes the chunks that no backup needs. The owner must not be saving one.

        `known` has the names of backups that exist. A listing that lacks one of them may lack others too, and a damaged
        manifest may need any chunk, so both prevent the deletion.
        """
        manifests = self._manifests(owner)
        if missing := set(known) - {manifest.name for manifest in manifests}:
            raise CopyError(f"The bucket does not list {self.address_of(min(missing))}, so no chunks are deleted.")
        needed = {chunk for manifest in manifests for chunk in manifest.chunks}
        for chunk in self._bucket.sizes(f"chunks/{owner}").keys() - needed:
            self._bucket.delete(f"chunks/{owner}/{chunk}")

    def _manifests(self, owner: str) -> list[BackupManifest]:
        return [self.read(name) for name in self.names() if name.endswith(f"-{owner}.json")]


def seal(fields: dict[str, Any]) -> bytes:
    """Returns a manifest as JSON, with the number of the format and a checksum."""
    return json.dumps({"format": FORMAT, "sha256": _digest(json.dumps(fields).encode()), "content": fields}).encode()


def unseal(content: bytes) -> dict[str, Any]:
    """Reverses `seal`. Raises ValueError if the content is damaged, and CopyError for a later format."""
    match json.loads(content):
        case {"format": int(number)} if number > FORMAT:
            raise CopyError("The bucket has a backup of a later release: upgrade first.")
        case {"sha256": digest, "content": dict(fields)} if digest == _digest(json.dumps(fields).encode()):
            return fields
    raise ValueError("a manifest has a wrong checksum")


def find_backup(address: str) -> tuple[Repository, BackupManifest]:
    """Returns the backup that an address names, or the latest one below it. Raises CopyError."""
    base = repository_address(address)
    repository = Repository(Bucket(base))
    name = repository.latest() if base == address else address.rpartition("/")[2]
    return repository, repository.read(name)


def repository_address(address: str) -> str:
    """Returns the address of a repository, given that or the address of one of its backups."""
    base, _, name = address.rpartition("/backups/")
    return base if base and _MANIFEST_NAME.fullmatch(name) else address


def _paths_below(directory: Path) -> Iterator[Path]:
    """Yields all files and folders. Unlike `rglob`, it raises OSError for a folder that cannot be listed."""
    for path in directory.iterdir():
        yield path
        if path.is_dir():
            yield from _paths_below(path)


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()
