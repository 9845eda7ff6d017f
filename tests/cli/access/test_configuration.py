"""How `lh` finds its server: the configuration file and the environment."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from littlehorse.model import WfRun
from tests.cli.conftest import CannedServer, Result

Lh = Callable[[str], Result]


@pytest.fixture
def port(canned: CannedServer, monkeypatch: pytest.MonkeyPatch) -> str:
    """The port of the server, removed from the environment."""
    canned.replies = {"GetWfRun": WfRun()}
    port = os.environ["LHC_API_PORT"]
    for name in ("LHC_API_HOST", "LHC_API_PORT", "LHC_API_PROTOCOL"):
        monkeypatch.delenv(name, raising=False)
    return port


def save(home: Path, content: str) -> Path:
    """Writes the configuration file of the home directory."""
    path = home / ".config" / "littlehorse.config"
    path.parent.mkdir(exist_ok=True)
    path.write_text(content)
    return path


def test_the_file_of_the_home_directory_is_read(canned: CannedServer, lh: Lh, home: Path, port: str) -> None:
    """08/K-1."""
    save(home, f"LHC_API_HOST=127.0.0.1 \r\nLHC_API_PORT={port}\r\nLHC_TENANT_ID=acme\r\n")
    result = lh("get wf-run r1")
    assert result.exit_code == 0, result.err
    assert canned.metadata[0]["tenantid"] == "acme"


def test_the_environment_wins(
    canned: CannedServer, lh: Lh, home: Path, port: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """09/PY-7: each setting is overridden separately, as in every client."""
    save(home, "LHC_API_HOST=127.0.0.1\nLHC_API_PORT=1\nLHC_TENANT_ID=acme\n")
    monkeypatch.setenv("LHC_API_PORT", port)
    assert lh("get wf-run r1").exit_code == 0
    assert canned.metadata[0]["tenantid"] == "acme"


def test_another_file_can_be_selected(canned: CannedServer, lh: Lh, home: Path, port: str, tmp_path: Path) -> None:
    """08/K-1: it replaces the file in the home directory, and it must exist."""
    save(home, "LHC_API_PORT=1\n")
    other = tmp_path / "other"
    other.write_text(f"LHC_API_HOST=127.0.0.1\nLHC_API_PORT={port}\n")
    for flag in ("--config-file", "--configFile"):
        assert lh(f"get wf-run r1 {flag} {other}").exit_code == 0
    missing = lh(f"get wf-run r1 --config-file {tmp_path}/missing")
    assert (missing.exit_code, f"{tmp_path}/missing cannot be read: No such file" in missing.err) == (1, True)


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        ("LHC_API_PORT=http", "LHC_API_PORT is 'http' in {path}: set it to a port number"),
        ("LHC_API_HOST=http://localhost", "give the host without http://"),
        ("LHC_API_PROTOCOL=SSL", "LHC_API_PROTOCOL is 'SSL' in {path}: set it to TLS or PLAINTEXT"),
        ("LHC_API_PROTOCOL=TLS\nLHC_CA_CERT=/missing.pem", "LHC_CA_CERT names /missing.pem, which cannot be read"),
        ("LHC_TENANT_ID=tenänt", "LHC_TENANT_ID is 'tenänt' in {path}"),
        ("LHC_API_HOST=\\u12", "not a properties file"),
    ],
)
def test_mistakes_in_the_file_are_reported(lh: Lh, home: Path, port: str, content: str, cause: str) -> None:
    """The error has setting, value and file, in one line."""
    path = save(home, f"LHC_API_HOST=127.0.0.1\nLHC_API_PORT={port}\n{content}\n")
    result = lh("get wf-run r1")
    assert result.exit_code == 1
    assert cause.format(path=path) in result.err
    assert result.err.count("\n") == 1


@pytest.mark.usefixtures("canned")
def test_bytes_that_are_no_text_are_reported(lh: Lh) -> None:
    """For example a script in a legacy code page where UTF-8 is expected."""
    result = lh("get wf-run J\udcfcrgen")
    assert result.exit_code == 2
    assert "not UTF-8" in result.err


def test_an_inaccessible_home_directory_is_ignored(
    canned: CannedServer, lh: Lh, monkeypatch: pytest.MonkeyPatch
) -> None:
    """For example in a container that runs as another user than its HOME belongs to."""
    canned.replies = {"GetWfRun": WfRun()}
    monkeypatch.setenv("HOME", "/" + "x" * 300)  # a file system error that root gets, too
    assert lh("get wf-run r1").exit_code == 0
