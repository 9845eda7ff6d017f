"""Creates keys, and waits for the servers that use them."""

from __future__ import annotations

import base64
import json
import secrets
from pathlib import Path
from typing import Any

from littlehorse.shard import keyring
from tests.faults.backups import lh
from tests.server.archive.ledger import SECONDS
from tests.support.driver import eventually


class Key:
    """A random key, as `openssl rand -base64 32` prints it."""

    def __init__(self) -> None:
        self.secret = secrets.token_bytes(32)
        self.line = base64.b64encode(self.secret).decode()
        self.id = keyring.id_of(self.secret)


def write_keys(file: Path, *keys: Key) -> Path:
    """Replaces a key file at once, as Kubernetes does."""
    file.with_suffix(".new").write_text("".join(f"{key.line}\n" for key in keys))
    return file.with_suffix(".new").replace(file)


def encrypted(address: str, key: Key) -> list[dict[str, Any]]:
    """Waits until `lh encryption` says that all servers need only this key; returns their rows."""

    def rows() -> list[dict[str, Any]]:
        outcome = lh("encryption", "--output", "json", address=address)
        found: list[dict[str, Any]] = json.loads(outcome.stdout)["servers"] if outcome.returncode == 0 else []
        return found if all(row["key"] == key.id for row in found) else []

    return eventually(rows, "all data are encrypted", SECONDS, 0.5)
