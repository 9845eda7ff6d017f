"""Reads the operator's keys from a file or a command, for the server and for the commands that open its files."""

from __future__ import annotations

import base64
import contextlib
import os
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from littlehorse._server.errors import CopyError
from littlehorse.shard import keyring
from littlehorse.shard.data_key import DataKey
from littlehorse.shard.store_errors import StoreDamaged

FILE_VARIABLE = "LHS_ENCRYPTION_KEY_FILE"
COMMAND_VARIABLE = "LHS_ENCRYPTION_KEY_COMMAND"
# A key service that takes longer is considered down.
COMMAND_SECONDS = 30
# Enough for a thousand keys.
SOURCE_BYTES_MAX = 64 << 10


class UnusableKey(Exception):
    """The keys cannot be read. The message is a sentence without its full stop, and never contains a key."""

    def __init__(self, message: str, *, is_permanent: bool = True) -> None:
        super().__init__(message)
        self.is_permanent = is_permanent
        self.sentence = f"{message[0].upper()}{message[1:]}."


@dataclass(frozen=True, slots=True)
class KeySource:
    """Where the keys come from. It is false if neither a file nor a command is set."""

    file: Path | None
    command: str | None

    def __bool__(self) -> bool:
        return bool(self.file or self.command)

    def __str__(self) -> str:
        return "the output of the key's command" if self.command else f"the key file {self.file}"

    def read(self) -> list[bytes]:
        """Returns the keys, one for each line, with the one that encrypts first. Raises UnusableKey."""
        if self.file and self.command:
            raise UnusableKey("the key has both a file and a command: set only one of them")
        content = self._run(self.command) if self.command else self._read_file()
        if len(content) > SOURCE_BYTES_MAX:
            raise UnusableKey(f"{self} has more than {SOURCE_BYTES_MAX >> 10} KiB")
        lines = enumerate((line.strip() for line in content.decode("utf-8-sig", "replace").splitlines()), 1)
        keys = [self._parse(number, line) for number, line in lines if line and not line.startswith("#")]
        if not keys:
            raise UnusableKey(f"{self} has no key: create one with `openssl rand -base64 32`")
        return keys

    def _read_file(self) -> bytes:
        assert self.file is not None, "the source is set"
        try:
            with self.file.open("rb") as file:
                return file.read(SOURCE_BYTES_MAX + 1)
        except OSError as error:
            raise UnusableKey(f"{self} cannot be read: {error.strerror}") from error

    def _run(self, command: str) -> bytes:
        try:
            ended = subprocess.run(
                command, shell=True, stdin=subprocess.DEVNULL, capture_output=True, timeout=COMMAND_SECONDS, check=False
            )
        except subprocess.TimeoutExpired:
            raise UnusableKey(f"the key's command took more than {COMMAND_SECONDS} s", is_permanent=False) from None
        if ended.returncode:
            reason = ended.stderr.decode(errors="replace").strip().rpartition("\n")[2][:300].rstrip(".")
            text = f"the key's command ended with exit code {ended.returncode}" + (f": {reason}" if reason else "")
            raise UnusableKey(text, is_permanent=False)
        return ended.stdout

    def _parse(self, number: int, line: str) -> bytes:
        key = b""
        with contextlib.suppress(ValueError):
            key = bytes.fromhex(line) if len(line) == 2 * keyring.KEY_BYTES else base64.b64decode(line, validate=True)
        if len(key) != keyring.KEY_BYTES:
            raise UnusableKey(
                f"line {number} of {self} is not {keyring.KEY_BYTES} bytes in base64 or hex: "
                "create a key with `openssl rand -base64 32`"
            )
        return key

    def use(self) -> None:
        """Makes this process encrypt with these keys, if there are any. Raises UnusableKey."""
        if not self:
            return
        keys = self.read()
        # With a command such as `openssl rand`, everything would be lost at the next start.
        if self.command and keys[0] not in self.read():
            raise UnusableKey("the key's command prints another key each time: it must fetch a stored key")
        keyring.use(keys)


def use_keys_of_environment() -> None:
    """Gives a command the keys that the server's variables name. Raises CopyError."""
    file, command = (os.environ.get(name, "").strip() for name in (FILE_VARIABLE, COMMAND_VARIABLE))
    try:
        KeySource(Path(file) if file else None, command or None).use()
    except UnusableKey as error:
        raise CopyError(f"{error.sentence}") from error


def as_text(keys: Sequence[bytes]) -> str:
    """Returns keys as a source has them."""
    return "".join(f"{key.hex()}\n" for key in keys)


def require_keys(data_dir: Path) -> None:
    """Raises MissingKey unless this process can read all stores of a directory. Changes nothing."""
    for store in store_folders(data_dir):
        # Opening the store reports damage, with its remedy.
        with contextlib.suppress(StoreDamaged, PermissionError):
            DataKey.read(store, store)


def wrap_data_keys(copy: Path) -> None:
    """Makes all stores of a new copy need the key that encrypts now, and no other one. Raises OSError."""
    for store in store_folders(copy) if keyring.current_id() else ():
        key = DataKey.read(store, store) or DataKey.create(store)
        if key.needs_previous_key:
            key.wrap(store)


def store_folders(data_dir: Path) -> Iterator[Path]:
    """Yields the stores that a directory has, whatever its number of shards."""
    shards = (path for path in data_dir.glob("shards/*") if path.name.isdecimal())
    return filter(os.path.isdir, [data_dir / "meta", *shards])
