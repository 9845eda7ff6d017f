"""Runs in a process of the pool, and executes the tasks that the worker sends through a pipe.

For each task, the worker sends a request, and the process replies when it has imported the function. The worker then
sends BEGIN or SKIP. After BEGIN, the process sends the log when the function has ended, and then the outcome.
Between two tasks, the worker may send MEASURE, and the process replies with its memory in megabytes.
"""

from __future__ import annotations

import contextlib
import copyreg
import decimal
import multiprocessing
import os
import pickle
import signal
import sys
import threading
import traceback
from collections.abc import Callable
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

import littlehorse.worker.settings as settings
from littlehorse._connection.trace_context import continue_trace, task_headers
from littlehorse._values.files.stores import BlobStore, current_store
from littlehorse._values.passing.saved_rows import current_rows
from littlehorse.exceptions import LHTaskException
from littlehorse.logs import current_task
from littlehorse.model.object_id_pb2 import WfRunId
from littlehorse.model.service_pb2 import ScheduledTask
from littlehorse.model.type_definition_pb2 import VariableValue
from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.calling.exception_details import describe
from littlehorse.worker.calling.forks import STOP_SIGNALS, isolate_forks
from littlehorse.worker.calling.memory import resident_megabytes
from littlehorse.worker.calling.task_log import TaskLog, collect_records, current_log

BEGIN, SKIP, MEASURE = b"begin", b"skip", b"measure"

_NOTE_BYTES = 128
"""Space for the note of a truncated log, so that the worker does not truncate that again."""
_PR_SET_PDEATHSIG = 1
"""The option of Linux's `prctl` that signals a process when its parent ends."""
_OWN_FOLDER = str(Path(__file__).parent)


def _message(name: str, data: bytes) -> Any:
    """Parses a message from another process."""
    return _MESSAGES[name].FromString(data)


def _as_bytes(message: Any) -> tuple[Callable[[str, bytes], Any], tuple[str, bytes]]:
    """Serializes a message for pickle, which cannot find its class by the name that protobuf gives it (PY-4)."""
    return _message, (type(message).__name__, message.SerializeToString())


_MESSAGES: dict[str, Any] = {"WfRunId": WfRunId, "VariableValue": VariableValue, "ScheduledTask": ScheduledTask}
for _kind in _MESSAGES.values():
    copyreg.pickle(_kind, _as_bytes)


def pack_request(call: Callable[[], Any], task: ScheduledTask) -> bytes:
    """Returns the request for a call. The inputs of the task are omitted, because `call` contains them."""
    ids = ScheduledTask(task_run_id=task.task_run_id, task_def_id=task.task_def_id, attempt_number=task.attempt_number)
    return pickle.dumps(partial(_run, call, ids, task_headers(task), current_log.get(), current_store.get()))


def _run(
    call: Callable[[], Any], task: ScheduledTask, trace: dict[str, str], log: TaskLog | None, blobs: BlobStore | None
) -> Any:
    current_store.set(blobs)
    current_task.set(RunningAttempt(task))
    if log is not None:
        collect_records()
        current_log.set(log)
    with continue_trace(trace), decimal.localcontext():
        return call()


def serve(pipe: Connection) -> None:
    """Executes tasks until the worker ends."""
    _end_with_worker()
    if sys.platform != "win32":
        os.setsid()  # so that the worker can kill the programs that a task has started, too
    # Service managers signal all processes, but the worker decides when they end. Programs would inherit SIG_IGN.
    for number in STOP_SIGNALS:
        signal.signal(number, lambda number, frame: None)
    isolate_forks(always=True)
    with contextlib.suppress(EOFError, ConnectionError):  # the worker has ended
        while True:
            _serve_task(pipe)


def _serve_task(pipe: Connection) -> None:
    current_rows.set(None)
    request = pipe.recv_bytes()
    if request == MEASURE:
        pipe.send_bytes(b"%d" % resident_megabytes())
        return
    call, failure = _outcome(partial(pickle.loads, request))
    pipe.send_bytes(b"")
    if pipe.recv_bytes() == SKIP:
        return
    result, failure = _outcome(call) if failure is None else (None, failure)
    log = current_log.get()
    current_log.set(None)
    pipe.send_bytes(b"" if log is None else log.text(settings.LOG_MAX_BYTES - _NOTE_BYTES).encode())
    for stream in (sys.stdout, sys.stderr):  # the process ends by SIGKILL
        with contextlib.suppress(AttributeError, ValueError, OSError):  # it is missing or closed
            stream.flush()
    if failure is None:
        packed, failure = _outcome(partial(pickle.dumps, (result, None, "", b"")))
    pipe.send_bytes(packed if failure is None else _pack_error(failure))


def _outcome(call: Callable[[], Any]) -> tuple[Any, BaseException | None]:
    """Returns the result or the exception of a call."""
    try:
        return call(), None
    except BaseException as error:  # every exception belongs to the task
        return None, error


def _pack_error(error: BaseException) -> bytes:
    """Returns an exception with its traceback from the function on. Replaces one that the worker could not unpickle."""
    frames = error.__traceback__
    while frames is not None and frames.tb_frame.f_code.co_filename.startswith(_OWN_FOLDER):
        frames = frames.tb_next
    text, details = "".join(traceback.format_exception(type(error), error, frames)), describe(error)
    try:
        if isinstance(error, LHTaskException):  # a subclass may have another constructor
            error = LHTaskException(error.exception_name, error.message, error.content)
        packed = pickle.dumps((None, error, text, details))
        pickle.loads(packed)
    except Exception:  # exception classes can define their own pickling
        return pickle.dumps((None, RuntimeError(type(error).__name__), text, details))
    return packed


def _end_with_worker() -> None:
    """Ends this process when the worker has ended, even by SIGKILL: its attempt will be given to another worker."""
    worker = multiprocessing.parent_process()
    assert worker is not None

    def wait() -> None:
        worker.join()
        os._exit(1)

    threading.Thread(target=wait, name="lh-worker-watch", daemon=True).start()
    if sys.platform == "linux":  # the thread cannot run while a function holds the interpreter's lock
        import ctypes

        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
