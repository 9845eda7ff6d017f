"""A type checker knows the request and the response of every RPC."""

import subprocess
import sys
from pathlib import Path

import pytest

from littlehorse._connection.admin import admin_pb2
from littlehorse.model import service_pb2

pytestmark = pytest.mark.locked

SERVICES = admin_pb2.DESCRIPTOR.services_by_name["Admin"], service_pb2.DESCRIPTOR.services_by_name["LittleHorse"]
HEAD = """\
from typing import Any
from littlehorse._connection.reads import Call, all_results
from littlehorse._connection.rpc_table import RPC
from littlehorse.model import SearchWfRunRequest, TaskDefId, WfRunId

def use(call: Call, request: Any) -> None:
    call(RPC.GetWfRun, WfRunId()).status
    all_results(call, RPC.SearchWfRun, SearchWfRunRequest())[0].id
"""


def test_mistakes_are_reported(repository: Path, tmp_path: Path) -> None:
    """A misspelt field in each response and in the results of pages, and a request of the wrong type."""
    mistakes = [f"call(RPC.{method.name}, request).misspelt" for service in SERVICES for method in service.methods]
    mistakes += ["all_results(call, RPC.SearchWfRun, SearchWfRunRequest())[0].idd", "call(RPC.GetWfRun, TaskDefId())"]
    (tmp_path / "program.py").write_text(HEAD + "".join(f"    {line}\n" for line in mistakes))
    (tmp_path / "mypy.ini").write_text(
        f"[mypy]\nstrict = True\nmypy_path = {repository / 'python'}\nfollow_imports = silent\n"
        # The root package would bring the whole SDK with it.
        "[mypy-littlehorse.worker.*,littlehorse.workflow.*,littlehorse.config,littlehorse.utils,littlehorse.lh_struct]\n"
        "follow_imports = skip\n"
    )
    output = subprocess.run([sys.executable, "-m", "mypy", "program.py"], cwd=tmp_path, capture_output=True, text=True)
    reported = {int(line.split(":")[1]) for line in output.stdout.splitlines() if ": error:" in line}
    first = HEAD.count("\n") + 1
    assert len(mistakes) > 200
    assert reported == set(range(first, first + len(mistakes))), output.stdout
