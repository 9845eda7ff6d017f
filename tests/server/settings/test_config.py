"""Tests the table of settings, from which the command line, its help and the documentation are derived."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import pytest

from littlehorse._server.settings import config
from littlehorse._server.settings.config import SETTINGS, InvalidSetting, ServerConfig, from_arguments
from littlehorse._server.storage.data_dir import resolve_data_dir


def test_every_field_has_one_setting() -> None:
    """Table and class must agree."""
    *fields, files = (field.name for field in dataclasses.fields(ServerConfig))
    assert [setting.name for setting in SETTINGS] == fields
    assert files == "listener_files", "variables that name a listener, which no flag can"
    assert all(setting.reason.endswith(".") for setting in SETTINGS)


def test_no_flag_is_needed() -> None:
    """The defaults are those of the documentation."""
    config = from_arguments([], "lh")
    assert (config.data_dir, config.listen, config.time_zone) == (Path("lh-data"), "127.0.0.1:2023", "UTC")
    assert (config.max_connections, config.drain_seconds) == (10_000, 5.0)
    assert (config.advertise, config.shards, config.threads, config.memory_limit) == (None, None, None, None)
    assert config.dashboard is None


def test_flags() -> None:
    """Each flag is parsed in its unit."""
    arguments = "--data-dir /d --listen [::1]:0 --advertise lh.example.com:443 --shards 3 --memory-limit 256MiB"
    arguments += " --threads 2"
    arguments += " --max-connections 500 --time-zone Asia/Tokyo --drain-seconds 2.5 --dashboard off --movable-clock"
    assert from_arguments(arguments.split(), "lh") == dataclasses.replace(
        from_arguments([], "lh"),
        data_dir=Path("/d"),
        listen="[::1]:0",
        advertise="lh.example.com:443",
        shards=3,
        threads=2,
        memory_limit=256 << 20,
        max_connections=500,
        time_zone="Asia/Tokyo",
        drain_seconds=2.5,
        dashboard="off",
        movable_clock=True,
    )


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--listen 2023", "is not HOST:PORT"),
        ("--listen localhost:99999", "is not HOST:PORT"),
        ("--advertise http://x:1", "is not HOST:PORT"),
        ("--shards 0", "is not a number from 1"),
        ("--shards 1025", "is not a number from 1 to 1024"),
        ("--shards two", "is not a number from 1"),
        ("--threads 65", "is not a number from 1 to 64"),
        ("--memory-limit 1", "is too small"),
        ("--memory-limit 1,5GB", "is not a size"),
        ("--memory-limit 1XB", "is not a size"),
        ("--memory-limit GB", "is not a size"),
        ("--memory-limit ١G", "is not a size"),
        ("--memory-limit 63MiB", "is too small; the server needs at least 64MiB"),
        ("--max-connections 0", "is not a number from 1"),
        ("--drain-seconds -1", "expected one argument|is not a number of seconds"),
        ("--drain-seconds soon", "is not a number of seconds"),
        ("--dashboard 8080", "is neither HOST:PORT"),
        ("--oauth-introspect-url login.example.com/introspect", "is not a URL such as https://"),
        ("--nonsense", "unrecognized arguments"),
        ("stray", "unrecognized arguments"),
    ],
)
def test_invalid_flags_are_reported(arguments: str, message: str) -> None:
    """The error is one sentence that names the mistake and refers to the help."""
    with pytest.raises(InvalidSetting, match=message) as error:
        from_arguments(arguments.split(), "lh server start")
    assert "lh server start --help" in str(error.value)


@pytest.mark.parametrize(
    ("text", "size"),
    [
        ("512MB", 512_000_000),
        ("512 mb", 512_000_000),
        ("512M", 512 << 20),
        ("512m", 512 << 20),
        ("512Mi", 512 << 20),
        ("1G", 1 << 30),
        ("1gib", 1 << 30),
        ("1.5GiB", 3 << 29),
        ("0.1GB", 100_000_000),
        ("2TB", 2 * 10**12),
        ("268435456", 1 << 28),
        ("268435456B", 1 << 28),
        ("262144K", 1 << 28),
    ],
)
def test_sizes(text: str, size: int) -> None:
    """K, Ki and KiB are 1,024 bytes as for containers and the JVM, KB to TB steps of 1,000 as for disks."""
    assert config.parse_bytes(text) == size


def test_help_and_documentation_name_everything(capsys: pytest.CaptureFixture[str]) -> None:
    """Both are printed from the table."""
    with pytest.raises(SystemExit) as ended:
        from_arguments(["--help"], "lh server start")
    assert ended.value.code == 0
    help_text = " ".join(capsys.readouterr().out.split())
    for setting in SETTINGS:
        assert setting.flag in help_text
        assert setting.reason in help_text
        assert f"* **`{setting.flag}`** " in config.markdown()


def test_threads_are_half_the_processors() -> None:
    """There is at least one thread."""
    for processors, threads in [(1, 1), (2, 1), (9, 4), (16, 8)]:
        assert config.default_threads(processors) == threads


def test_the_number_of_shards_at_first() -> None:
    """An existing directory keeps its number until its stores are open; a new one gets that of the operator."""
    path = Path("data")
    assert resolve_data_dir(path, None, None, 4).run_shards == 4
    assert resolve_data_dir(path, 2, None, 4).run_shards == 2
    assert resolve_data_dir(path, None, 3, 4).run_shards == 3
    assert resolve_data_dir(path, 5, 3, 4).run_shards == 3


def test_paths_of_the_stores() -> None:
    """Run shards come in order, then the metadata group."""
    paths = resolve_data_dir(Path("data"), 2, None, 1).stores
    assert [path.as_posix() for path in paths] == ["data/shards/0", "data/shards/1", "data/meta"]


def test_the_documentation_is_up_to_date(repository: Path) -> None:
    """docs/reference/server-settings.md must contain the list as it is printed."""
    assert config.markdown() in (repository / "docs/reference/server-settings.md").read_text("utf-8")
