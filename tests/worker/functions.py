"""Task functions and hooks that other processes can import. They communicate with their tests through files."""

from __future__ import annotations

import contextlib
import multiprocessing
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from littlehorse.durable import task
from littlehorse.exceptions import LHTaskException
from littlehorse.model import VariableValue
from littlehorse.worker import TaskInfo

SECONDS = 60


def hold(path: str) -> str:
    """Writes its process id to the file, and waits for a file `PATH.go`, whose text says how to end."""
    with open(path, "a") as file:
        print(os.getpid(), file=file)
    go, deadline = Path(f"{path}.go"), time.monotonic() + SECONDS
    while not (go.exists() and (order := go.read_text())):
        assert time.monotonic() < deadline
        time.sleep(0.01)
    if order == "die":
        os.kill(os.getpid(), signal.SIGKILL)
    if order == "compute":
        go.with_suffix(".computing").touch()
        return str(10**10**10)  # holds the interpreter's lock
    return order


def hold_program(path: str) -> str:
    """Like `hold`, in a program that the function starts."""
    code = f"import os, time; print(os.getpid(), file=open({path!r}, 'a'), flush=True); time.sleep({SECONDS})"
    return str(subprocess.run([sys.executable, "-c", code], check=False).returncode)


def fork(how: str) -> str:
    """Returns the exit code of a forked process that ends by itself, or by a signal right after its start."""
    seconds = 0 if how == "none" else SECONDS
    child = multiprocessing.get_context("fork").Process(target=time.sleep, args=(seconds,))
    child.start()
    if how != "none":
        child.terminate()
    child.join(SECONDS / 2)
    return str(child.exitcode)


class OutOfStock(LHTaskException):
    """A business exception with a constructor of its own, and an attribute that cannot be pickled."""

    def __init__(self, left: int) -> None:
        super().__init__("out-of-stock", f"only {left} left", VariableValue(int=left))
        self.lock = threading.Lock()


def reserve(left: str) -> str:
    """Raises a business exception."""
    raise OutOfStock(int(left))


def place() -> str:
    """Names the current process and thread."""
    return f"{os.getpid()}/{threading.get_ident()}"


def note(text: str) -> None:
    """Adds a line with the current place to the file that the environment names."""
    with open(os.environ["NOTES"], "a") as file:
        print(text, place(), file=file)


def noted(what: str) -> str:
    """Notes its call, and raises if it is asked to."""
    note("function")
    if what == "raise":
        raise LookupError("no such order")
    return what


@contextlib.contextmanager
def outer(task: TaskInfo) -> Iterator[None]:
    """A hook that tries to suppress exceptions."""
    note(f"{task.task_def_name}:{task.wf_run_id}:{task.attempt_number}")
    try:
        yield
    except LookupError:
        note("caught")
    else:
        note("after")


@contextlib.contextmanager
def inner(task: TaskInfo) -> Iterator[None]:
    """A hook that only prepares."""
    note("inner")
    yield


@task
def mail(user: str) -> None: ...


def forget_mails() -> None:
    with ThreadPoolExecutor() as pool:
        pool.map(mail, ["ada"])
