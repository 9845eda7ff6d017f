"""Passes the requests of `lh cluster recover-shards` to the server that runs in a data directory.

```text
DATA_DIR/recovery/
    command/request.json, response-ID.json one request at a time
    command/N/                             shard N from a backup, in a data directory of its own
    N.replica/, N.ready/                   this server's replica of shard N with all its log, and the repaired store
```

Requests are files instead of RPCs, so only somebody with access to a server's files can recover shards, and a restored
shard never crosses the network twice.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import secrets
import shutil
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from littlehorse._server import engine
from littlehorse._server.errors import CopyError
from littlehorse._server.storage.data_copy import set_owner_like

FOLDER = "recovery"
POLL_SECONDS = 0.2
ACCEPT_SECONDS = 60.0
"""How long a server may take to notice a request."""


def command_folder(data_dir: Path) -> Path:
    """Returns the folder of the command's files."""
    return data_dir / FOLDER / "command"


@contextlib.contextmanager
def open_requests(data_dir: Path) -> Iterator[Callable[[dict[str, Any]], Any]]:
    """Yields a function that sends a request and returns the response. Both raise CopyError and OSError."""
    identity = engine.stored_identity(str(data_dir))
    if identity is None or identity.is_backup:
        raise CopyError(f"{data_dir} is not the data directory of a server.")
    _require_running(data_dir)
    folder = command_folder(data_dir)
    folder.parent.mkdir(exist_ok=True)
    with (folder.parent / "LOCK").open("a") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            raise CopyError(f"Another command is recovering shards in {data_dir}.") from error
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
        try:
            yield lambda request: _ask(data_dir, request)
        finally:
            shutil.rmtree(folder, ignore_errors=True)


def take_request(data_dir: Path) -> dict[str, Any] | None:
    """Removes the request and returns it; None if there is none."""
    path = command_folder(data_dir) / "request.json"
    with contextlib.suppress(FileNotFoundError):
        request = dict(json.loads(path.read_text("utf-8")))
        path.unlink()
        return request
    return None


def respond(data_dir: Path, request: dict[str, Any], response: dict[str, Any]) -> None:
    """Writes the response, which has an `answer` or an `error`, unless the command has ended."""
    with contextlib.suppress(FileNotFoundError):
        _write(command_folder(data_dir) / f"response-{request['id']}.json", response)


def _ask(data_dir: Path, request: dict[str, Any]) -> Any:
    folder, id = command_folder(data_dir), secrets.token_hex(8)
    set_owner_like(folder.parent, data_dir)
    _write(folder / "request.json", request | {"id": id})
    deadline, path = time.monotonic() + ACCEPT_SECONDS, folder / f"response-{id}.json"
    process = _require_running(data_dir)
    while not path.exists():
        time.sleep(POLL_SECONDS)
        if _require_running(data_dir) != process:
            raise CopyError("The server has restarted: repeat the command, which continues what is left.")
        if time.monotonic() > deadline and (folder / "request.json").exists():
            raise CopyError("The server does not accept the request: it is still starting, or has an older release.")
    response = json.loads(path.read_text("utf-8"))
    if "error" in response:
        raise CopyError(response["error"])
    return response["answer"]


def _write(path: Path, content: dict[str, Any]) -> None:
    unfinished = path.with_suffix(".unfinished")
    unfinished.write_text(json.dumps(content), "utf-8")
    # The server may run as another user, who must read the file. Other users cannot enter the data directory.
    unfinished.chmod(0o644)
    unfinished.rename(path)


def _require_running(data_dir: Path) -> bytes:
    """Returns what identifies the process of the server."""
    try:
        engine.lock(str(data_dir), shared=True).release()
    except OSError:
        return (data_dir / "LOCK").read_bytes()
    raise CopyError(
        f"No server runs in {data_dir}: start it, and repeat the command. If most servers of the cluster are lost, see "
        "`lh cluster recover --help`."
    )
