"""mypy and pyright accept the correct lines of `typed_program.py`, and report each of its mistakes."""

import json
import shutil
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

pytestmark = pytest.mark.locked

PROGRAM = Path(__file__).with_name("typed_program.py")


def marked(mark: str) -> set[int]:
    return {number for number, line in enumerate(PROGRAM.read_text().splitlines(), 1) if f"  # {mark}" in line}


def output_of(command: list[str], folder: Path) -> str:
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False).stdout


@pytest.mark.slow
def test_mypy_reports_exactly_the_mistakes(repository: Path) -> None:
    output = output_of([sys.executable, "-m", "mypy", "--output=json", str(PROGRAM)], repository)
    reports = [json.loads(line) for line in output.splitlines()]
    lines = {
        each["line"] for each in reports if each["severity"] == "error" and Path(each["file"]).name == PROGRAM.name
    }
    assert lines == marked("wrong"), output


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("node") is None, reason="pyright needs Node.js")
def test_pyright_reports_exactly_the_mistakes(tmp_path: Path) -> None:
    package = find_spec("pyright")
    assert package is not None
    assert package.origin is not None
    # The package's own command would look for a newer release.
    script = Path(package.origin).parent / "dist" / "index.js"
    shutil.copy(PROGRAM, tmp_path)
    output = output_of(["node", str(script), "--outputjson", "--pythonpath", sys.executable, PROGRAM.name], tmp_path)
    reports = json.loads(output)["generalDiagnostics"]
    lines = {each["range"]["start"]["line"] + 1 for each in reports if each["severity"] == "error"}
    assert lines == marked("wrong"), output
