"""Misspelt names and comments in the settings of a client (09/PY-7)."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from littlehorse._connection.client_settings import NAMES, ClientSettings, read_settings_file
from tests.support.driver import LH


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "client.env"


@pytest.mark.parametrize(
    ("line", "warning"),
    [
        ("LHC_TENANTID=acme", "LHC_TENANTID in .* write LHC_TENANT_ID"),
        ("LHC_TENANT=acme", "write LHC_TENANT_ID"),
        ("lhc_tenant_id=acme", "write LHC_TENANT_ID"),
        ("lhc.tenant.id=acme", "write LHC_TENANT_ID"),
        ("LCH_TENANT_ID=acme", "write LHC_TENANT_ID"),
        ("LHW_TENANT_ID=acme", "write LHC_TENANT_ID"),
        ("LHC_COLOUR=red", "LHC_COLOUR in .* has no effect$"),
    ],
)
def test_mistakes_are_logged(file: Path, line: str, warning: str, caplog: pytest.LogCaptureFixture) -> None:
    """With the file, and without values."""
    file.write_text(f"LHC_API_HOST=example.org\n{line}\n")
    read_settings_file(file)
    [message] = caplog.messages
    assert re.search(warning, message)
    assert str(file) in message
    assert line.partition("=")[2] not in message.replace(str(file), "")


def test_misspelt_variables_are_logged_once(file: Path, caplog: pytest.LogCaptureFixture) -> None:
    """Other programs and the server may have entries in the same file or environment."""
    file.write_text("LHC_TENANT_ID=a\nLHC_INFLIGHT_TASKS=2\nLHS_CA_CERT=b\nDATABASE_URL=c #d\n")
    for _ in range(2):
        ClientSettings({"LHC_TENANTID": "acme", "LHC_SERVICE_PORT_GRPC": "1", "HOME": "/"}).load(file)
    assert caplog.messages == [
        "LHC_TENANTID in the environment is not a setting, and has no effect: write LHC_TENANT_ID"
    ]


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("c#/ca.pem", "c#/ca.pem"),
        ("a \\# b.pem", "a # b.pem"),
        ('\\"a".pem', '"a".pem'),
        ("C:\\\\new\\\\ca.pem", "C:\\new\\ca.pem"),
    ],
)
def test_escapes_keep_a_character(file: Path, text: str, value: str, caplog: pytest.LogCaptureFixture) -> None:
    """These are the remedies that the refusals name."""
    file.write_text(f"LHC_CA_CERT={text}\n")
    assert (read_settings_file(file), caplog.messages) == ({"LHC_CA_CERT": value}, [])


def test_the_command_line_shows_the_warning(file: Path) -> None:
    """Here for a file in another format."""
    file.write_text('{"LHC_TENANT_ID": "acme"}\n')
    command = [LH, "contexts", "add", "shop", "--config-file", str(file)]
    done = subprocess.run(command, env={"HOME": str(file.parent)}, capture_output=True, text=True)
    assert f"lh: {file} has no settings" in done.stderr


def test_every_setting_has_its_name_listed(repository: Path) -> None:
    """Otherwise its use would cause a warning."""
    files = [*(repository / "python/littlehorse").rglob("*.py"), *(repository / "docs/spec").glob("08-*.md")]
    used = {name for path in files for name in re.findall(r"[\"`](LH[CW]_[A-Z_]*[A-Z])[\"`]", path.read_text())}
    assert used - NAMES == set()
