"""A bank that honours idempotency keys. Its state is in the folder that `BANK` names, so all processes share it."""

import fcntl
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


def _file(name: str) -> Path:
    return Path(os.environ["BANK"], name)


def lines(name: str) -> list[str]:
    return _file(name).read_text().splitlines() if _file(name).exists() else []


def note(name: str, line: str) -> None:
    with _file(name).open("a") as file:
        print(line, file=file)


@contextmanager
def _locked() -> Iterator[None]:
    with _file("lock").open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def book(entry: str, key: str | None = None) -> None:
    """Makes a payment, unless its key was used before."""
    with _locked():
        if key is None or key not in lines("keys"):
            note("keys", key or "")
            note("entries", entry)


def has(entry: str) -> bool:
    return entry in lines("entries")


def is_first(what: str) -> bool:
    """Returns whether this is the first time that anybody asks about `what`."""
    with _locked():
        is_new = what not in lines("seen")
        note("seen", what)
    return is_new


def fail_once(what: str) -> None:
    if is_first(f"failure {what}"):
        raise ConnectionError("the mail server is down")


def is_slow() -> bool:
    """Returns whether the trial holds back the answers of the bank, and lets it know that a caller waits."""
    if is_held := _file("hold").exists():
        _file("waiting").touch()
    return is_held


def take_too_long(what: str, seconds: float) -> None:
    """Outlasts a timeout. It returns as soon as something that should follow it has begun."""
    end = time.monotonic() + seconds
    while f"after {what}" not in lines("seen") and time.monotonic() < end:
        time.sleep(0.02)
