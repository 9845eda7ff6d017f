"""Tests settings from the environment and from files: precedence, and errors for invalid ones."""

from __future__ import annotations

from pathlib import Path

import pytest

from littlehorse._server.settings.config import SETTINGS, ResolvedConfig, resolve_settings
from littlehorse._server.settings.listeners import Listener, listeners_of
from littlehorse._server.settings.setting import Setting
from littlehorse._server.settings.setting_sources import InvalidSetting

VALUES = {
    "DIR": "/d", "FILE": "/f", "FORMAT": "json", "HOST:PORT": "127.0.0.1:77", "HOST:PORT,...": "a:1,b:2", "N": "3",
    "NAME": "shop", "SECONDS": "23", "SIZE": "1G", "URL": "http://127.0.0.1/introspect",
    "TEMPLATE": "https://jaeger.example.com/trace/{trace_id}",
    "ZONE": "Asia/Tokyo", "on/off": "on",
}  # fmt: skip
"""A value of each kind that differs from the default; other settings accept any text."""


def resolve(arguments: str = "", **environment: str) -> ResolvedConfig:
    """Resolves the settings of a server with this command line and environment."""
    return resolve_settings(arguments.split(), "lh server start", environment)


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """A settings file."""
    path = tmp_path / "server.properties"
    path.write_text("# the shop\nLHS_SHARDS=2\nLHS_TIME_ZONE = Europe/Berlin\n")
    return path


@pytest.mark.parametrize("setting", SETTINGS, ids=lambda setting: setting.name)
def test_every_flag_has_a_variable(setting: Setting, file: Path) -> None:
    """Flag and variable have the same meaning and format."""
    text = str(file) if setting.name == "config" else VALUES.get(setting.value, "any")
    text = "off" if setting.default == "on" else text
    by_flag, by_variable = resolve(f"{setting.flag} {text}"), resolve(**{setting.variable: text})
    assert by_variable.config == by_flag.config != resolve().config
    assert f"({setting.variable} in the environment)" in by_variable.summary
    assert f"({setting.flag})" in by_flag.summary


def test_precedence(file: Path) -> None:
    """The precedence applies to each setting separately."""
    config = resolve(f"--config {file} --listen [::1]:1", LHS_TIME_ZONE="Asia/Tokyo", LHS_LISTEN="[::1]:2").config
    assert (config.listen, config.time_zone, config.shards) == ("[::1]:1", "Asia/Tokyo", 2)
    assert config.drain_seconds == 5.0
    assert resolve(LHS_CONFIG=str(file)).config.time_zone == "Europe/Berlin"


def test_an_empty_variable_is_unset() -> None:
    """Compose files pass unset variables as empty text."""
    assert resolve(LHS_ADVERTISE="", LHS_SHARDS=" ") == resolve()


@pytest.mark.parametrize(
    ("line", "message"),
    [
        (
            "LHS_MAX_CONECTIONS=5",
            r"LHS_MAX_CONECTIONS in .*\.properties is not a setting; the most similar one is LHS_MAX_CONN",
        ),
        ("max-connections=5", "the most similar one is LHS_MAX_CONNECTIONS"),
        ("--drain=5", "the most similar one is LHS_DRAIN_SECONDS"),
        ("LHS_CONFIG=other", "LHS_CONFIG in .* is not a setting"),
        ("LHS_SHARDS=many", r"LHS_SHARDS in .*\.properties: 'many' is not a number from 1"),
        ("LHS_SHARDS=\\uZZZZ", "is not a properties file"),
    ],
)
def test_errors_in_a_file_are_reported(line: str, message: str, tmp_path: Path) -> None:
    """The error names the file, and for an unknown name the most similar one."""
    path = tmp_path / "server.properties"
    path.write_text(line)
    with pytest.raises(InvalidSetting, match=message):
        resolve(f"--config {path}")


def test_a_missing_file_is_reported() -> None:
    """The error names the file."""
    with pytest.raises(InvalidSetting, match="/no/such/file: No such file"):
        resolve("--config /no/such/file")


def test_errors_in_the_environment_are_reported() -> None:
    """An invalid value is an error; an unknown name only a warning, as it may belong to another program (08/S-2)."""
    with pytest.raises(InvalidSetting, match="LHS_SHARDS in the environment: '0' is not a number"):
        resolve(LHS_SHARDS="0")
    warnings = resolve(LHS_MEMORY="1G", LHC_API_HOST="x").warnings
    assert warnings == ["LHS_MEMORY in the environment is not a setting; the most similar one is LHS_MEMORY_LIMIT"]


def test_variables_of_existing_deployments() -> None:
    """They keep their format. 08/S-1: variables for other storage have no effect."""
    existing = resolve(
        LHS_LISTENERS="PLAIN:2024",
        LHS_LISTENERS_PROTOCOL_MAP="PLAIN:PLAIN",
        LHS_ADVERTISED_LISTENERS="PLAIN://lh.example.com:2023",
        LHS_CLUSTER_PARTITIONS="12",
        LHS_STATE_DIR="/lh-data",
        LHS_KAFKA_BOOTSTRAP_SERVERS="kafka:9092",
        LHS_LISTENER_PLAIN_CERT="/unused.pem",
        LHS_TRUSTED_NETWORK="on",
    )
    config = existing.config
    assert (config.data_dir, config.shards) == (Path("/lh-data"), 12)
    assert existing.warnings == ["settings without effect on this server: LHS_KAFKA_BOOTSTRAP_SERVERS"]
    assert config.listen == "0.0.0.0:2024"
    assert listeners_of(config) == [Listener("0.0.0.0:2024", "lh.example.com:2023")]
