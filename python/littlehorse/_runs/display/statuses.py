"""Reads the status of a run, a step or a task, as the contract or the dashboard writes it."""

from collections.abc import Iterable

STATUS_WORDS = {
    "STARTING": "starting",
    "RUNNING": "running",
    "COMPLETED": "completed",
    "HALTING": "stopping",
    "HALTED": "stopped",
    "ERROR": "failed",
    "EXCEPTION": "exception",
    "TASK_SCHEDULED": "in the queue",
    "TASK_PENDING": "retry soon",
    "TASK_RUNNING": "running",
    "TASK_SUCCESS": "done",
    "TASK_FAILED": "failed",
    "TASK_TIMEOUT": "timed out",
    "TASK_EXCEPTION": "exception",
    "TASK_OUTPUT_SERDE_ERROR": "unreadable output",
    "TASK_INPUT_VAR_SUB_ERROR": "no usable input",
    "UNASSIGNED": "unassigned",
    "ASSIGNED": "assigned",
    "DONE": "done",
    "CANCELLED": "cancelled",
    "WAITING": "waiting",
    "EXPIRED": "expired",
    "PENDING": "pending",
}
"""The dashboard's word for each status of the contract, and of a row in the tree of calls."""

_OF_RUNS = {"FAILED": "ERROR", "STOPPED": "HALTED", "STOPPING": "HALTING"}
_OF_TASKS = {word.upper(): name for name, word in STATUS_WORDS.items() if name.startswith("TASK_")}


def status_word(name: str) -> str:
    """Returns the word for a status of the contract; any other text unchanged."""
    return STATUS_WORDS.get(name, name)


def typed_status(name: str) -> str:
    """Returns a status of the contract as one word for a command line; any other text unchanged."""
    if name.startswith("BULK_JOB_"):
        return name.removeprefix("BULK_JOB_").lower()
    return STATUS_WORDS[name].replace(" ", "-") if name in STATUS_WORDS else name


def status_words(names: Iterable[str]) -> str:
    """Lists statuses of the contract for a help text."""
    return ", ".join(map(typed_status, names))


def run_status(text: str) -> str:
    """Returns the contract's name. Other text is returned in capitals, for the parser's check of choices."""
    return _OF_RUNS.get(text.upper(), text.upper())


def task_status(text: str) -> str:
    """Like `run_status`, for a task. The prefix of the contract's name may be omitted."""
    name = text.upper()
    return _OF_TASKS.get(name.replace("-", " "), f"TASK_{name.removeprefix('TASK_')}")


def bulk_job_status(text: str) -> str:
    """Like `task_status`, for a bulk job."""
    return f"BULK_JOB_{text.upper().removeprefix('BULK_JOB_')}"
