"""Signs stored code and rows, and decides whether a worker may execute another version (03/E-1125, E-1126).

A worker executes the stored code of older versions, so anyone who could store a bundle could run code on workers.
Deployments therefore sign the digests of a version with LHC_CODE_KEY, a key that the workers share. Workers with that
key also sign the rows of runs, because rows decide which code runs with which data.

Without LHC_CODE_KEY, a worker accepts code that is signed with the user's key file, or that a principal with the right
`code` has stored.

A *header* is the JSON text with the digests of a version (`Bundle.header`).
"""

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

from littlehorse._connection.admin.workflow_activation_pb2 import StateChange
from littlehorse._connection.admin.workflow_code_pb2 import CodeSignature, WfSpecCode, WorkerTrust
from littlehorse._connection.client_settings import CODE_KEY
from littlehorse.config import LHConfig

KEY_FILE = "littlehorse.code-key"
"""The key of one user, in the user's configuration folder. A deployment without LHC_CODE_KEY creates it."""

_CODE, _RUNS = "code", "runs"
"""What a signature of a version vouches for: its code, or the unsigned rows of its runs, which it then *adopts*."""
_KEY_ID_BYTES = 8

_SIGNED = b"s"
"""First byte of signed rows. The signature follows, and then the rows."""
_ROWS_START = len(_SIGNED) + 32

_log = logging.getLogger("littlehorse.workflow")


@dataclass(frozen=True, eq=False)
class Trust:
    """The keys that a worker trusts for one workflow. The first key of LHC_CODE_KEY signs, and all are accepted."""

    tenant: str
    workflow: str
    keys: tuple[str, ...] = field(repr=False)

    @classmethod
    def of(cls, config: LHConfig, workflow: str) -> Trust:
        """Returns the keys of a configuration for a workflow. Raises ValueError for an invalid key."""
        return cls(config.tenant_id or "default", workflow, config.code_keys)

    def _signature(self, key: str, *subject: str, rows: bytes = b"") -> bytes:
        return hmac.digest(key.encode(), json.dumps([self.tenant, self.workflow, *subject]).encode() + rows, "sha256")

    @property
    def _accepted_keys(self) -> tuple[str, ...]:
        return self.keys or _user_keys()

    def report(self) -> WorkerTrust:
        """Returns what a worker with these keys tells deployments (03/E-2451)."""
        return WorkerTrust(has_code_key=bool(self.keys), key_ids=map(_key_id, self._accepted_keys))

    def sign_code(self, header: str) -> CodeSignature | None:
        """Returns the signature of the digests in a header; None if there is no key, and none can be created."""
        keys = self._accepted_keys or _create_user_key()
        if not keys:
            return None
        return CodeSignature(value=self._signature(keys[0], _CODE, header), key_id=_key_id(keys[0]))

    def adopt_runs(self, header: str) -> CodeSignature:
        """Returns the signature by which workers accept the unsigned rows of a version's runs (03/E-2453)."""
        key = self.keys[0]
        return CodeSignature(value=self._signature(key, _RUNS, header), key_id=_key_id(key), adopts_runs=True)

    def signer_id(self, header: str, signature: CodeSignature) -> bytes | None:
        """Returns the id of the known key that has made a signature, if any."""
        subject = _RUNS if signature.adopts_runs else _CODE
        for key in self._accepted_keys:
            if hmac.compare_digest(signature.value, self._signature(key, subject, header)):
                return _key_id(key)
        return None

    def has_signed(self, header: str, code: WfSpecCode, *, runs: bool = False) -> bool:
        """Returns whether a known key has signed the code of a version, or has adopted its `runs`."""
        fitting = (signature for signature in code.signatures if signature.adopts_runs == runs)
        return any(self.signer_id(header, signature) for signature in fitting)

    def refusal(self, header: str, code: WfSpecCode) -> str | None:
        """Returns why a worker of another version must not execute this code, and what to do; None if it may."""
        # The server sets `deployer` if a principal with the right `code` has stored the version.
        if self.has_signed(header, code) or (code.deployer and not self.keys):
            return None
        if self.keys:
            return (
                f"its code is not signed with {CODE_KEY}. Review and sign it with `lh workflows sign {self.workflow}`, "
                f"or add the key that it was deployed with: {CODE_KEY}=NEW,OLD"
            )
        return (
            f"its code is neither signed with ~/.config/{KEY_FILE} nor deployed by a principal with the right "
            f"`code`. Give deployments and workers the same {CODE_KEY}, and run `lh workflows sign {self.workflow}`"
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


def _key_id(key: str) -> bytes:
    return hmac.digest(key.encode(), b"key id", "sha256")[:_KEY_ID_BYTES]


def _key_file() -> Path:
    return Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config", KEY_FILE)


def _user_keys() -> tuple[str, ...]:
    """Returns the key in the user's file, if there is one, or else in a folder of `XDG_CONFIG_DIRS`."""
    try:
        folders = filter(None, os.environ.get("XDG_CONFIG_DIRS", "").split(os.pathsep))
        files = [_key_file(), *(Path(folder, KEY_FILE) for folder in folders)]
        return tuple(next(filter(os.path.exists, files), files[0]).read_text("ascii").split())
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
