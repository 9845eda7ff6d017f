"""Executes the external tasks of a row as the published Java client does: with plain JSON, and no type notes."""

from __future__ import annotations

import json
import queue
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from decimal import Decimal
from pathlib import Path

import grpc

from littlehorse import model
from tests.conformance.program import ledger
from tests.conformance.ways.interface import WAIT_SECONDS, Access

_RECORD = model.TypeDefinition(primitive_type=model.JSON_OBJ)
_STAGES = {"open-claim": "opened", "close-claim": "closed"}


def _echo(data: dict[str, object]) -> str:
    """Returns a record as Java writes it, whose `BigDecimal` is a JSON number."""
    others = json.dumps({name: value for name, value in data.items() if name != "amount"})
    return f'{{"amount": {data["amount"]}, {others[1:]}'


class _Worker(threading.Thread):
    """Polls one task, also through outages of the server."""

    def __init__(self, access: Access, task: str, folder: Path, fails_once: bool) -> None:
        super().__init__(daemon=True)
        self._stub = access.config().stub()
        self._task = task
        self._folder = folder
        self._fails_once = fails_once
        self._is_stopped = threading.Event()
        self._polls: queue.Queue[model.PollTaskRequest | None] = queue.Queue()
        parameter = model.VariableDef(name="claim", type_def=_RECORD)
        result = model.ReturnType(return_type=_RECORD)
        self._stub.PutTaskDef(model.PutTaskDefRequest(name=task, input_vars=[parameter], return_type=result))

    def run(self) -> None:
        poll = model.PollTaskRequest(task_def_id=model.TaskDefId(name=self._task), client_id="java")
        while not self._is_stopped.is_set():
            polls = self._polls = queue.Queue()
            polls.put(None if self._is_stopped.is_set() else poll)
            try:
                for response in self._stub.PollTask(iter(polls.get, None), wait_for_ready=True):
                    if response.HasField("result"):
                        self._send(self._execute(response.result))
                    polls.put(poll)
            except grpc.RpcError:  # the server is down, or its disk is full
                polls.put(None)
                self._is_stopped.wait(0.1)

    def stop(self) -> None:
        self._is_stopped.set()
        self._polls.put(None)

    def _execute(self, task: model.ScheduledTask) -> model.ReportTaskRun:
        data = json.loads(task.variables[0].value.json_obj, parse_float=Decimal)
        report = model.ReportTaskRun(task_run_id=task.task_run_id, attempt_number=task.attempt_number)
        report.time.GetCurrentTime()
        must_wait = self._fails_once and ledger.is_first_try(data["number"], self._folder)
        if must_wait or (self._folder / ledger.FAILING).exists():
            report.status = model.TASK_FAILED
            report.error.message = "java.io.IOException: the reply was lost"
            return report
        # Java ignores a field whose name differs.
        known = {name: value for name, value in data.items() if "_" not in name}
        ledger.book(_STAGES[self._task], ledger.fields_in_json(known), self._folder)
        report.status = model.TASK_SUCCESS
        report.output.json_obj = _echo(data)
        return report

    def _send(self, report: model.ReportTaskRun) -> None:
        while not self._is_stopped.is_set():
            try:
                self._stub.ReportTask(report, timeout=WAIT_SECONDS)
            except grpc.RpcError:  # the same outages
                self._is_stopped.wait(0.1)
            else:
                return


@contextmanager
def serving_externally(access: Access, folder: Path, fails_once: bool) -> Iterator[None]:
    """Registers the tasks, and executes them during the block. With `fails_once`, each job needs a retry."""
    workers = [_Worker(access, task, folder, fails_once) for task in _STAGES]
    for worker in workers:
        worker.start()
    try:
        yield
    finally:
        for worker in workers:
            worker.stop()
