"""Signs stored code and rows, and decides whether a worker may execute another version (03/E-1125, E-1126)."""

from __future__ import annotations

import contextlib
import hmac
import json
import logging
import os
import secrets
import tempfile
from dataclasses import dataclass, field
from pathlib import Path

from littlehorse.config import LHConfig
from littlehorse.connection.admin.workflow_activation_pb2 import StateChange
from littlehorse.connection.admin.workflow_code_pb2 import WfSpecCode
from littlehorse.connection.client_settings import CODE_KEY

KEY_FILE = "littlehorse.code-key"
"""The key of one user, in the user's configuration folder. A deployment without LHC_CODE_KEY creates it."""

_SIGNED = b"s"
"""First byte of signed rows. The signature follows, and then the rows."""
_ROWS_START = len(_SIGNED) + 32

_log = logging.getLogger("littlehorse.workflow")


@dataclass(frozen=True, eq=False)
class Trust:
    """The rule for one workflow. `keys` are those of LHC_CODE_KEY: the first one signs, and all are accepted."""

    tenant: str
    workflow: str
    keys: tuple[str, ...] = field(repr=False)

    @classmethod
    def of(cls, config: LHConfig, workflow: str) -> Trust:
        """Raises ValueError for an invalid key."""
        return cls(config.tenant_id or "default", workflow, config.code_keys)

    def _signature(self, key: str, *subject: str, rows: bytes = b"") -> bytes:
        return hmac.digest(key.encode(), json.dumps([self.tenant, self.workflow, *subject]).encode() + rows, "sha256")

    def sign_code(self, header: str) -> bytes | None:
        """Returns the signature of the digests in a header; None if there is no key, and none can be created."""
        keys = self.keys or _user_keys() or _create_user_key()
        return self._signature(keys[0], "code", header) if keys else None

    def own_signatures(self, header: str, code: WfSpecCode) -> list[bool]:
        """Returns for each signature of a known key whether the version has got it late."""
        expected = [self._signature(key, "code", header) for key in self.keys or _user_keys()]
        return [it.is_late for it in code.signatures if any(hmac.compare_digest(it.value, own) for own in expected)]

    def refusal(self, header: str, code: WfSpecCode) -> str | None:
        """Returns why a worker of another version must not execute this code, and what to set; None if it may."""
        if self.own_signatures(header, code) or (code.deployer and not self.keys):
            return None
        if self.keys:
            return (
                f"its code is not signed with {CODE_KEY}. Keep a worker of that version, or add the key that it was "
                f"deployed with: {CODE_KEY}=NEW,OLD"
            )
        return (
            f"its code is neither signed with ~/.config/{KEY_FILE} nor deployed by a principal with the right "
            f"`code`. Keep a worker of that version, and give deployments and workers the same {CODE_KEY}"
        )

    def _rows_signature(self, key: str, digest: str, change: StateChange, rows: bytes) -> bytes:
        return self._signature(key, "rows", digest, change.id.hex(), change.base.hex(), rows=rows)

    def sign_rows(self, digest: str, change: StateChange) -> None:
        """Signs a change of a run whose code has this digest, if there is a key."""
        if self.keys:
            rows = change.rows
            change.rows = _SIGNED + self._rows_signature(self.keys[0], digest, change, rows) + rows

    def remove_signature(self, digest: str, change: StateChange) -> str | None:
        """Reverses `sign_rows`. Returns the key that has signed the change; None if no known one has."""
        stored = change.rows
        if not stored.startswith(_SIGNED):
            return None
        signature = stored[len(_SIGNED) : _ROWS_START]
        change.rows = rows = stored[_ROWS_START:]
        for key in self.keys:
            if hmac.compare_digest(signature, self._rows_signature(key, digest, change, rows)):
                return key
        return None


def _key_file() -> Path:
    return Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config", KEY_FILE)


def _user_keys() -> tuple[str, ...]:
    """Returns the key in the user's file, if there is one."""
    try:
        return tuple(_key_file().read_text("ascii").split())
    except (OSError, RuntimeError, UnicodeError) as error:  # containers often have no home folder
        _log.debug("There is no key in %s: %s", KEY_FILE, error)
        return ()


def _create_user_key() -> tuple[str, ...]:
    """Creates the user's file, which only its owner can read. Of concurrent deployments, the first one wins."""
    try:
        path = _key_file()
        path.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.NamedTemporaryFile("w", dir=path.parent) as file, contextlib.suppress(FileExistsError):
            print(secrets.token_hex(32), file=file, flush=True)
            os.fsync(file.fileno())
            os.link(file.name, path)
    except (OSError, RuntimeError) as error:
        _log.info("The code is not signed, because %s cannot be created: %s", KEY_FILE, error)
    return _user_keys()
