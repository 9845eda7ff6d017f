"""Type checkers know messages and RPCs without the stub packages of protobuf and gRPC."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.locked

PROGRAM = """\
from littlehorse.config import LHConfig
from littlehorse.model import *
from littlehorse.model import LHStatus, PutTaskDefRequest, RunWfRequest, VariableType, WfRunId
from littlehorse.model.variable_pb2 import VariableValue

stub = LHConfig().stub()
run = stub.GetWfRun(WfRunId(id="x"), timeout=5)
reveal_type(run)
reveal_type(run.status)
reveal_type(LHStatus.Name(run.status))
reveal_type(VariableType.Value("STR"))
reveal_type(run.thread_runs[0].error_message)
reveal_type([thread.child_thread_ids[0] for thread in run.thread_runs])
reveal_type(stub.ListVariables)
reveal_type(RunWfRequest().variables["x"])
reveal_type(VariableValue(str="x").str)
reveal_type(PutTaskDefRequest.FromString(b""))
reveal_type(TaskDefId(name="found by the star").name)

async def ask() -> None:
    reveal_type(await LHConfig().stub(async_channel=True).GetWfRun(WfRunId(id="x")))

stub.GetWfRun("x")
RunWfRequest(name="x")
RunWfRequest(wf_spec_name=5)
run.status = "COMPLETED"
"""
REVEALED = [
    "littlehorse.model.wf_run_pb2.WfRun",
    "littlehorse.model.common_enums_pb2.LHStatus",
    "str",
    "littlehorse.model.common_enums_pb2.VariableType",
    "str",
    "list[int]",
    "littlehorse.model.stub_classes.UnaryUnary[littlehorse.model.service_pb2.ListVariablesRequest, "
    "littlehorse.model.service_pb2.VariableList]",
    "littlehorse.model.type_definition_pb2.VariableValue",
    "str",
    "littlehorse.model.service_pb2.PutTaskDefRequest",
    "str",
    "littlehorse.model.wf_run_pb2.WfRun",
]
ERRORS = ["arg-type", "call-arg", "arg-type", "assignment"]


@pytest.fixture(scope="module")
def package(repository: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with our package and the stubs that `proto/stubs.py` generates for it."""
    folder = tmp_path_factory.mktemp("package")
    shutil.copytree(repository / "python" / "littlehorse", folder / "littlehorse")
    program = """
import sys, tempfile
from pathlib import Path
import generate, stubs
with tempfile.TemporaryDirectory() as scratch:
    out = Path(scratch) / "model"
    descriptors = generate.run_protoc(generate.MODEL_PROTOS, [generate.MODEL_PROTOS], out, with_service=False)
stubs.write(descriptors, Path(sys.argv[1]))
"""
    command = [sys.executable, "-c", program, str(folder / "littlehorse" / "model")]
    subprocess.run(command, check=True, cwd=repository / "proto", timeout=60)
    return folder


def test_results_are_known_without_further_packages(package: Path) -> None:
    """09 section 11, point 6: mypy sees no installed package here, so grpc and google.protobuf are unknown to it."""
    program = package / "program.py"
    program.write_text(PROGRAM, "utf-8")
    options = ["--strict", "--no-site-packages", "--ignore-missing-imports", "--follow-imports=silent"]
    options += ["--config-file=", f"--cache-dir={package / 'cache'}"]
    command = [sys.executable, "-m", "mypy", *options, program.name]
    environment = os.environ | {"MYPYPATH": str(package)}
    result = subprocess.run(command, capture_output=True, text=True, env=environment, cwd=package, timeout=110)
    lines = [line for line in result.stdout.splitlines() if line.startswith(program.name)]
    assert [line.split('"')[1] for line in lines if "Revealed type" in line] == REVEALED, result
    assert [line.rpartition("[")[2].rstrip("]") for line in lines if ": error:" in line] == ERRORS, result
