"""Runs programs under callgrind, which counts their instructions, and reads its profiles."""

import re
from collections.abc import Sequence
from pathlib import Path

from bench.peers.servers import run
from bench.server import BenchError


def launcher(profile: Path, *options: str) -> list[str]:
    """Returns the words that precede a program's command. Nothing is counted until instrumentation is switched on."""
    return [
        "valgrind",
        "--quiet",
        "--tool=callgrind",
        "--instr-atstart=no",
        f"--callgrind-out-file={profile}",
        *options,
    ]


def compile_library(name: str, folder: Path) -> Path:
    """Compiles a C file of this package into `folder`, and returns the path of the shared library."""
    source = Path(__file__).with_name(f"{name}.c")
    library = folder / f"{name}.so"
    run(["cc", "-O2", "-shared", "-fPIC", "-o", str(library), str(source)])
    return library


def instructions_in(profile: Path, functions: Sequence[str] = ()) -> int:
    """Returns the total of a profile.

    Raises:
        BenchError: the profile is incomplete, or lacks one of `functions`, whose cost would then look like a saving.
    """
    text = profile.read_text(encoding="utf-8", errors="replace")
    for function in functions:
        if not re.search(rf"^c?fn=.*{re.escape(function)}$", text, re.MULTILINE):
            raise BenchError(f"{profile} lacks the function {function}, which may have been renamed or inlined")
    total = re.search(r"^totals: (\d+)", text, re.MULTILINE)
    if total is None:
        raise BenchError(f"{profile} is incomplete")
    return int(total[1])
