"""`lh contexts`, and the precedence of settings from contexts, the environment and files."""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from littlehorse._cli.access.sources import Contexts
from littlehorse.model import Principal, PrincipalId, TaskDef, WfSpec
from tests.cli.conftest import CannedServer, Result

Lh = Callable[[str], Result]


@pytest.fixture
def port(canned: CannedServer, monkeypatch: pytest.MonkeyPatch) -> str:
    """The port of the server, removed from the environment."""
    canned.replies["Whoami"] = Principal(id=PrincipalId(id="ann"))
    port = os.environ["LHC_API_PORT"]
    for name in ("LHC_API_HOST", "LHC_API_PORT"):
        monkeypatch.delenv(name)
    return port


def facts(result: Result) -> dict[str, str]:
    """Returns the fields that `lh whoami` prints."""
    assert result.exit_code == 0, result.err
    lines = (line.partition("  ") for line in result.out.splitlines())
    return {name: value.strip() for name, _, value in lines}


def test_the_lifecycle_of_a_context(canned: CannedServer, lh: Lh, home: Path, port: str) -> None:
    """Its file is a properties file like the one in the home directory, and readable by its owner only."""
    added = lh(f"contexts add prod --address 127.0.0.1:{port} --tenant acme")
    file = home / ".config/littlehorse.contexts/prod.config"
    assert (added.exit_code, str(file) in added.out) == (0, True)
    assert file.read_text() == f"LHC_API_HOST=127.0.0.1\nLHC_API_PORT={port}\nLHC_TENANT_ID=acme\n"
    assert file.stat().st_mode & 0o777 == 0o600
    assert "--overwrite replaces it" in lh("contexts add prod").err

    assert facts(lh("whoami --context prod"))["Context"] == "prod"
    assert json.loads(lh("--context prod -o json whoami").out)["id"] == {"id": "ann"}
    assert lh("contexts use prod").out == "Commands now go to prod.\n"
    assert facts(lh("whoami")) | {"Settings": ""} == {
        "Principal": "ann",
        "Rights": "none",
        "Server": f"127.0.0.1:{port}",
        "Connection": "not encrypted",
        "Tenant": "acme",
        "Context": "prod",
        "Settings": "",
    }
    assert [sent["tenantid"] for sent in canned.metadata] == ["acme"] * 3
    assert json.loads(lh("contexts list -o json").out)["prod"]["isChosen"] is True
    assert lh("contexts list").out.splitlines()[1].split() == ["*", "prod", f"127.0.0.1:{port}", "no", "acme"]

    assert lh("contexts remove prod").exit_code == 0
    assert lh("contexts list").out.startswith("(none)")
    assert "There is no context prod: `lh contexts add` creates one." in lh("whoami --context prod").err


def test_a_named_context_ignores_the_environment(
    canned: CannedServer, lh: Lh, port: str, monkeypatch: pytest.MonkeyPatch, unused_address: str
) -> None:
    """Its server gets no tenant, address or credentials from the environment."""
    lh(f"contexts add prod --address 127.0.0.1:{port}")
    host, _, other = unused_address.rpartition(":")
    for name, value in {"API_HOST": host, "API_PORT": other, "API_PROTOCOL": "TLS", "TENANT_ID": "acme"}.items():
        monkeypatch.setenv(f"LHC_{name}", value)
    assert facts(lh("whoami --context prod"))["Settings"].endswith("prod.config, then defaults")
    assert "tenantid" not in canned.metadata[0]


def test_the_current_context_has_the_lowest_precedence(
    canned: CannedServer, lh: Lh, home: Path, port: str, monkeypatch: pytest.MonkeyPatch, unused_address: str
) -> None:
    """The environment overrides single settings; an explicit server or file replaces the whole context."""
    lh(f"contexts add prod --address 127.0.0.1:{port} --tenant acme")
    lh("contexts use prod")
    monkeypatch.setenv("LHC_TENANT_ID", "other")
    file = home / ".config/littlehorse.contexts/prod.config"
    assert facts(lh("whoami"))["Settings"] == f"LHC_TENANT_ID from the environment, then {file}, then defaults"
    assert canned.metadata[-1]["tenantid"] == "other"
    monkeypatch.delenv("LHC_TENANT_ID")

    lh(f"contexts add away --address {unused_address} --tenant acme")
    lh("contexts use away")
    monkeypatch.setenv("LHC_API_PORT", port)
    monkeypatch.setenv("LHC_API_HOST", "127.0.0.1")
    assert facts(lh("whoami"))["Context"].startswith("none: away is not used while")
    assert (
        "This does not apply to this shell, because its environment has LHC_API_HOST and LHC_API_PORT."
        in lh("contexts use prod").out
    )
    monkeypatch.delenv("LHC_API_PORT")
    monkeypatch.delenv("LHC_API_HOST")

    lh("contexts use away")
    plain = home / "plain.config"
    plain.write_text(f"LHC_API_HOST=127.0.0.1\nLHC_API_PORT={port}\n")
    assert "Context" not in facts(lh(f"whoami --config-file {plain}"))
    assert "tenantid" not in canned.metadata[-1]
    (home / ".config/littlehorse.config").write_text(plain.read_text())
    assert lh("contexts use").out == "No context is selected now.\n"
    assert facts(lh("whoami"))["Settings"] == f"{home}/.config/littlehorse.config, then defaults"


def test_the_settings_of_a_former_home_are_found(
    lh: Lh, home: Path, port: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Up to release 0.4.0, the home of the image was its volume, which `XDG_CONFIG_DIRS` now names."""
    lh(f"contexts add prod --address 127.0.0.1:{port}")
    lh("contexts use prod")
    volume = (home / ".config").rename(home / "volume")
    monkeypatch.setenv("XDG_CONFIG_DIRS", os.pathsep.join([str(home / "other"), str(volume)]))
    assert Contexts().sources().file == volume / "littlehorse.contexts/prod.config"

    lh("contexts use")
    settings = f"LHC_API_HOST=127.0.0.1\nLHC_API_PORT={port}\n"
    for folder in (volume, home / ".config"):
        folder.mkdir(exist_ok=True)
        (folder / "littlehorse.config").write_text(settings)
        assert Contexts().sources().file == folder / "littlehorse.config"


def test_deploy_uses_the_context(
    canned: CannedServer, lh: Lh, port: str, monkeypatch: pytest.MonkeyPatch, unused_address: str, tmp_path: Path
) -> None:
    """Functions of the SDK that the program calls use it, too."""
    lh(f"contexts add prod --address 127.0.0.1:{port}")
    monkeypatch.setenv("LHC_API_PORT", unused_address.rpartition(":")[2])
    canned.replies |= {"PutTaskDef": TaskDef(), "PutWfSpec": WfSpec(), "GetLatestWfSpec": WfSpec()}
    program = tmp_path / "deployed_to_a_context.py"
    program.write_text("from littlehorse.workflow import Workflow\n\norder = Workflow('order', lambda thread: None)\n")
    assert lh(f"deploy {program} --context prod").exit_code == 0
    assert [request.name for request in canned.requests("PutWfSpec")] == ["order"]


def test_settings_of_a_file_become_a_context(lh: Lh, home: Path, tmp_path: Path) -> None:
    """Flags override settings of the file, and relative certificate paths become absolute."""
    (tmp_path / "ca.pem").write_text("-----BEGIN CERTIFICATE-----")
    old = tmp_path / "old.config"
    old.write_text(f"LHC_API_HOST=old.example.com\nLHC_TENANT_ID=acme\nLHC_CA_CERT={tmp_path}/ca.pem\n")
    assert lh(f"contexts add prod --config-file {old} --address [::1]:5").exit_code == 0
    assert (home / ".config/littlehorse.contexts/prod.config").read_text().splitlines() == [
        "LHC_API_HOST=::1",
        "LHC_API_PORT=5",
        "LHC_API_PROTOCOL=TLS",
        f"LHC_CA_CERT={tmp_path}/ca.pem",
        "LHC_TENANT_ID=acme",
    ]


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("contexts add ../up", "'../up' cannot be the name of a context"),
        ("contexts add a --address http://localhost:5", "give the host without http://"),
        ("contexts add a --address localhost:http", "LHC_API_PORT is 'http': set it to a port number from 1 to 65535."),
        ("contexts add a --ca-cert missing.pem", "missing.pem, which cannot be read"),
        ("contexts add a --config-file missing", "missing cannot be read"),
        ("contexts use a", "There is no context a: `lh contexts add` creates one."),
        ("whoami --context a --config-file b", "not allowed with argument"),
    ],
)
def test_mistakes_leave_nothing_behind(lh: Lh, home: Path, command: str, message: str) -> None:
    """The error is one sentence, and no partial context is stored."""
    result = lh(command)
    assert (result.exit_code != 0, message in result.err) == (True, True), result.err
    assert not list(home.glob(".config/littlehorse.contexts/*"))


def test_a_broken_context_does_not_hide_the_others(lh: Lh, home: Path) -> None:
    """Its file was edited by hand."""
    lh("contexts add good")
    (home / ".config/littlehorse.contexts/bad.config").write_text("LHC_API_HOST=a\nLHC_API_PORT=http\n")
    (home / ".config/littlehorse.contexts/cut.config").write_text("")
    rows = lh("contexts list").out.splitlines()
    assert "LHC_API_PORT is 'http'" in rows[1]
    assert rows[3].split()[:2] == ["good", "localhost:2023"]
    assert "cut.config does not name a server: add LHC_API_HOST." in lh("whoami --context cut").err
    (home / ".config/littlehorse.contexts/current").write_text("")
    assert "current does not name the current context: `lh contexts use` chooses one." in lh("whoami").err
    assert lh("contexts use good").exit_code == 0


def test_a_folder_that_cannot_be_written_is_named(lh: Lh, home: Path) -> None:
    """For example in a container with a read-only home directory."""
    (home / ".config").write_text("a file")
    for command in ("contexts add prod", "contexts use"):
        result = lh(command)
        assert (result.exit_code, result.err.count("\n")) == (1, 1)
        assert f"{home}/.config/littlehorse.contexts/" in result.err
        assert "cannot be written: Not a directory." in result.err
