"""Tests the checks of tools/pgo.py."""

import os
import subprocess
import sys
from pathlib import Path
from zipfile import ZipFile

import pytest

from tools.pgo import ROOT, PgoError, read_extension, require_same_symbols

MANIFEST = """
[package]
name = "lh_core"
edition = "2024"
"""


def test_a_profile_with_other_symbols_is_refused() -> None:
    """Builds with different options of cargo give the same function different hashes."""

    def symbols(hash_digit: bytes) -> bytes:
        return b"\0".join(b"_RNvCs" + 11 * hash_digit + b"_7lh_core" + name for name in (b"4open", b"5close"))

    require_same_symbols(symbols(b"a"), symbols(b"a"))
    with pytest.raises(PgoError, match="only 0 of the 2 functions"):
        require_same_symbols(symbols(b"a"), symbols(b"b"))


def test_a_wheel_has_the_symbols_of_its_profile_and_no_line_numbers(
    repository: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Cargo builds a small program twice with our settings: without a profile, and with a profile."""
    ours = (repository / "Cargo.toml").read_text()
    (tmp_path / "Cargo.toml").write_text(MANIFEST + ours[ours.index("[profile.release]") : ours.index("[profile.dev]")])
    (tmp_path / "src").mkdir()
    (tmp_path / "src" / "main.rs").write_text("fn main() { println!(); }")
    profile = tmp_path / "empty.profdata"
    profile.touch()
    monkeypatch.setenv("CARGO_PROFILE_WHEEL_LTO", "off")  # it would compile the standard library again

    def build() -> bytes:
        command = ["cargo", "build", "--profile", "wheel", "--target-dir", "target"]
        subprocess.run(command, cwd=tmp_path, env=os.environ, check=True)
        return (tmp_path / "target" / "wheel" / "lh_core").read_bytes()

    profiled = build()
    monkeypatch.setattr(os, "environ", os.environ | {"RUSTFLAGS": f"-Cprofile-use={profile}"})
    with ZipFile(tmp_path / "engine.whl", "w") as wheel:
        wheel.writestr("littlehorse/_core.abi3.so", build())
    packaged = read_extension(tmp_path / "engine.whl")

    require_same_symbols(profiled, packaged)
    assert len(packaged) < 1 << 20, "the line numbers of the standard library alone are larger"


def test_the_tool_starts_before_the_package_is_installed() -> None:
    """`make wheel` can be the first command in a clone."""
    program = "import sys; sys.modules['littlehorse'] = None; import tools.pgo"
    done = subprocess.run([sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
