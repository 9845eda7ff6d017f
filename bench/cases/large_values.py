"""Runs the case `large_values`: the bytes that a server writes for a run whose steps all read the same large value."""

import random
import shutil
from pathlib import Path

from bench.contract import Contract
from bench.process import resident_peak_bytes, written_bytes
from bench.raw_worker import RawWorker
from bench.server import running_server
from bench.setting import Setting
from bench.summary import Summary, single_server
from littlehorse.model import LHStatus, RunWfRequest, VariableValue, WfRunId
from littlehorse.workflow import Workflow, WorkflowThread

NAME = "bench-reader"
STEPS = 100
LETTERS = "abcdefghijklmnopqrstuvwxyz0123456789"


def read_repeatedly(thread: WorkflowThread) -> None:
    """Passes the same variable to every step."""
    document = thread.declare_str("document")
    for _ in range(STEPS):
        thread.execute(NAME, document)


def large_values(setting: Setting) -> Summary:
    """Measures the bytes that a server writes to files for one run of 100 steps, until it has stopped."""
    # The letters are random, because the store compresses its files.
    text = "".join(random.Random(7).choices(LETTERS, k=setting.sizes.value_bytes))
    folder, log = setting.out / "large-values-data", setting.out / "large-values-server.log"
    problems = []
    with (
        running_server(folder, setting.shards, log, setting.lh, is_kept=True) as server,
        Contract(server.address) as contract,
    ):
        contract.put_task_def(NAME)
        contract.put_workflow(Workflow(NAME, read_repeatedly))
        worker = RawWorker(contract.stub, NAME)
        before, sent = written_bytes(server.process_id), 0
        run = RunWfRequest(wf_spec_name=NAME, id=NAME, variables={"document": VariableValue(str=text)})
        contract.call("RunWf", run)
        for _ in range(STEPS):
            task = worker.take()
            sent += task.ByteSize()
            if task.variables[0].value.str != text:
                problems = ["a task got another value"]
            worker.report(task, VariableValue(str="read"))
        worker.close()
        if contract.call("GetWfRun", WfRunId(id=NAME)).status != LHStatus.COMPLETED:
            problems.append("the run has not completed")
        peak_bytes = resident_peak_bytes(server.process_id)
        stored_before = _store_files(folder)
        written = written_bytes(server.process_id) - before - sent
    # The store writes its files at the end, or when the log is long.
    written += sum(size for path, size in _store_files(folder).items() if path not in stored_before)
    shutil.rmtree(folder)
    return (
        {"steps": STEPS, "value_bytes": len(text), "written_bytes": written, "peak_memory_bytes": peak_bytes}
        | single_server(setting.shards).as_keys()
        | {"errors": 0, "problems": problems}
    )


def _store_files(folder: Path) -> dict[Path, int]:
    return {path: path.stat().st_size for path in folder.rglob("*.sst")}
