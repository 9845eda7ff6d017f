"""Fixtures for the tests of the SDK, whose folders import them."""

import json
import os
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

import littlehorse.worker


@pytest.fixture(autouse=True)
def no_client_settings(monkeypatch: pytest.MonkeyPatch) -> None:
    """Removes client settings of the surrounding environment, so that they do not configure the clients under test."""
    for key in list(os.environ):
        if key.startswith(("LHC_", "LHW_")):
            monkeypatch.delenv(key)


@pytest.fixture(params=[pytest.param("extension", marks=pytest.mark.extension), "grpc"])
def transport(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> str:
    """The transport between workers and server; each test runs with both."""
    monkeypatch.setattr(littlehorse.worker, "USE_EXTENSION", request.param == "extension")
    return str(request.param)


@pytest.fixture(scope="session")
def published_python(repository: Path) -> Path:
    """A Python with the published client: LH_WIRE_PYTHON, or that of the environment that `make test` creates."""
    interpreter = Path(os.environ.get("LH_WIRE_PYTHON") or repository / ".venv-wire" / "bin" / "python")
    if not interpreter.exists():
        pytest.skip(f"the published client is not installed: no {interpreter} (`make test` installs it)")
    return interpreter


@pytest.fixture(scope="session")
def json_output_of() -> Callable[..., Any]:
    """Returns a function that runs an interpreter with arguments and returns the JSON that it prints."""

    def run(interpreter: Path, *arguments: str) -> Any:
        # -I: our own package must not be found through PYTHONPATH or the working directory.
        environment = {key: value for key, value in os.environ.items() if not key.startswith(("LHC_", "LHW_"))}
        environment["TZ"] = "UTC"  # where this client accepts a datetime without a time zone, like the published one
        command = [str(interpreter), "-I", *arguments]
        result = subprocess.run(command, check=True, capture_output=True, text=True, timeout=100, env=environment)
        return json.loads(result.stdout)

    return run
