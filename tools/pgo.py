"""Writes a profile of the server under load, by which the compiler optimises another build of it.

`make release-pgo` and `make wheel` run it: `python -m tools.pgo PROFILE`. It builds the extension with counters, runs a
server, a Python worker and a client with it in a copy of the package, and merges what the counters have written. The
package itself is not changed.
`python -m tools.pgo PROFILE BUILD` checks that the profile belongs to a build, which is a library or a wheel.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from zipfile import ZipFile

from bench.driver import drive
from bench.peers.python import application_on
from bench.server import BenchError, running_server
from bench.setting import FULL, Setting

ROOT = Path(__file__).resolve().parents[1]
# Long enough for some 100,000 tasks, even with counters and on a busy machine.
LOAD_SECONDS = 20
# A function of the crate. The digits after `Cs` differ between builds with different options.
CORE_SYMBOL = re.compile(rb"_RNv[Nvt]*Cs[0-9A-Za-z]+_7lh_core\w+")


class PgoError(Exception):
    """An error that ends the program. Its message is for the user."""


def require_same_symbols(profile: bytes, library: bytes) -> None:
    """Checks that a profile names functions of a library: the compiler silently ignores others. Raises PgoError."""
    present = set(CORE_SYMBOL.findall(library))
    known = present.intersection(CORE_SYMBOL.findall(profile))
    if 2 * len(known) <= len(present):
        raise PgoError(f"the profile has only {len(known)} of the {len(present)} functions of lh_core in the extension")


def read_extension(build: Path) -> bytes:
    """Returns the content of a library, or of the extension in a wheel."""
    if build.suffix != ".whl":
        return build.read_bytes()
    with ZipFile(build) as wheel:
        return wheel.read("littlehorse/_core.abi3.so")


def main(profile: Path) -> None:
    """Writes the profile to this file."""
    host = _output("rustc", "--print", "host-tuple").strip()
    profdata = Path(_output("rustc", "--print", "sysroot").strip(), "lib", "rustlib", host, "bin", "llvm-profdata")
    if not profdata.exists():
        raise PgoError("llvm-profdata is missing: run `rustup component add llvm-tools`, or use `make wheel-plain`")
    profile.parent.mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory() as folder:
        counters = Path(folder, "counters")
        library = _build(counters, host, profile.parent)
        program = _install(library, Path(folder, "site"))
        _run_load(Path(folder), program)
        written = sorted(str(path) for path in counters.glob("*.profraw"))
        if not written:
            raise PgoError("the server has written no counters")
        _output(str(profdata), "merge", f"--output={profile}", *written)


def _build(counters: Path, host: str, target: Path) -> Path:
    """Builds the extension with counters that are written to a folder; returns the path of the library."""
    # `require_same_symbols` reads the names in the profile, so they must not be compressed.
    flags = [f"-Cprofile-generate={counters}", "-Cllvm-args=-enable-name-compression=false"]
    environment = os.environ | {"CARGO_TARGET_DIR": str(target), "CARGO_ENCODED_RUSTFLAGS": "\x1f".join(flags)}
    # With --target, the flags do not apply to build scripts and macros.
    command = ["cargo", "build", "--locked", "--profile", "wheel", "--target", host]
    command += ["--package", "lh_python", "--features", "extension-module"]
    if subprocess.run(command, cwd=ROOT, env=environment, check=False).returncode:
        raise PgoError("the extension with counters was not built")
    return target / host / "wheel" / ("lib_core.dylib" if sys.platform == "darwin" else "lib_core.so")


def _install(library: Path, site: Path) -> Path:
    """Copies the package with another extension; returns the path of its `lh`, which has a `python` beside it."""
    shutil.copytree(ROOT / "python", site, ignore=shutil.ignore_patterns("_core.*.so", "__pycache__"))
    shutil.copy(library, site / "littlehorse" / "_core.abi3.so")
    program, python = site / "lh", site / "python"
    run = "from littlehorse._cli.main import main; raise SystemExit(main())"
    python.write_text(f'#!/bin/sh\nPYTHONPATH="{site}" exec "{sys.executable}" "$@"\n', "utf-8")
    program.write_text(f'#!/bin/sh\nexec "{python}" -c "{run}" "$@"\n', "utf-8")
    python.chmod(0o755)
    program.chmod(0o755)
    return program


def _run_load(folder: Path, program: Path) -> None:
    """Runs the native driver's tasks and the real order on a server, each in a steady load and then one by one."""
    try:
        with running_server(folder / "data", 1, folder / "server.log", program) as server:
            for subcommand, seconds in (("chain", LOAD_SECONDS), ("latency", LOAD_SECONDS // 4)):
                done = drive(subcommand, {"server": server.address, "seconds": seconds})
                if not done["sound"]:
                    raise PgoError(f"the load failed: {done}")
            setting = Setting(replace(FULL, window_s=LOAD_SECONDS), folder, program)
            application_on([server], setting).measure("order", setting, with_single_runs=True)
    except BenchError as error:
        raise PgoError(str(error)) from error


def _output(*command: str) -> str:
    """Returns the output of a program. Raises PgoError if it is missing or fails."""
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False)
    except FileNotFoundError:
        raise PgoError(f"{command[0]} is missing") from None
    if done.returncode:
        raise PgoError(f"{command[0]} ended with {done.returncode}: {done.stderr.strip()}")
    return done.stdout


if __name__ == "__main__":
    try:
        if len(sys.argv) > 2:
            require_same_symbols(Path(sys.argv[1]).read_bytes(), read_extension(Path(sys.argv[2])))
        else:
            main(Path(sys.argv[1]).absolute())
    except PgoError as failure:
        sys.exit(f"pgo: {failure}")
