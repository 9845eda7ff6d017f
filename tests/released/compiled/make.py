"""Archives the programs of the tests, and records what this build compiles from them."""

import shutil
import tempfile
from itertools import groupby
from pathlib import Path

from tests.durable.calls import generator
from tests.durable.compiler import projects
from tests.durable.generated import comparison, external
from tests.durable.generated.programs import generate
from tests.durable.generated.tree import NUMBER
from tests.released import copies
from tests.released.compiled import pins, settings_programs
from tests.support.driver import ROOT

COMPILED = (
    "tests/durable/*_programs.py",
    "tests/durable/*/*_programs.py",
    "tests/durable/*/*/*_programs.py",
    "tests/durable/compiler/control_flow.py",
    "tests/durable/compiler/values.py",
    "tests/durable/language/changes.py",
    "tests/durable/language/values.py",
    "tests/durable/samples/[!t]*.py",
    "tests/durable/samples/trip_saga.py",
    "examples/*/process.py",
)
IMPORTED = (
    "tests/durable/compiler/shop.py",
    "tests/durable/generated/library.py",
    "tests/durable/values/tables.py",
)
SEEDS = range(20)
CALL_SEEDS = range(150)


def copy(patterns: tuple[str, ...], folder: Path) -> list[str]:
    """Copies files of the checkout, and returns their paths."""
    paths = sorted(path.relative_to(ROOT) for pattern in patterns for path in ROOT.glob(pattern))
    for path in paths:
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / path, folder / path)
    return [path.as_posix() for path in paths]


def write_programs(folder: Path) -> list[str]:
    """Writes all programs, and returns their paths."""
    copy(IMPORTED, folder)
    paths = copy(COMPILED, folder)
    for name, text in projects.PROJECTS.items():
        paths.append(settings_programs.folder_of("projects", name))
        projects.write(text, folder / paths[-1])
    sources = {f"seed_{seed}.py": comparison._IMPORTS + str(generate(seed).tree) for seed in SEEDS}
    sources["external_seeds.py"] = external.module_source(range(20))
    (folder / "generated").mkdir()
    for name, source in sources.items():
        paths.append(f"generated/{name}")
        (folder / paths[-1]).write_text(source.replace(NUMBER, "0"))
    return paths


def write_files(files: settings_programs.Files, folder: Path) -> None:
    """Writes files below a folder."""
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def write_programs_with_settings(folder: Path) -> list[str]:
    """Writes the programs with settings, services and argument bindings, and returns their paths."""
    write_files({f"{name}.py": text for name, text in generator.SHARED_MODULES.items()}, folder / generator.PACKAGE)
    calls = {f"calls/seed_{seed}.py": generator.Program(seed).source for seed in CALL_SEEDS}
    write_files(calls, folder)
    paths = list(calls)
    for path, files in settings_programs.projects():
        write_files(files, folder / path)
        paths.append(path)
    return paths


def save() -> None:
    """Replaces the archive and the digests of the last release, and forgets the changes since."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name) / "data"
        paths = write_programs(folder) + write_programs_with_settings(folder)
        copies.pack(folder, pins.PROGRAMS)
        # Each top folder has its own process, as in the test, because programs share the names of their modules.
        groups = groupby(sorted(paths), lambda path: path.partition("/")[0])
        lines = [line for _, group in groups for line in pins.dumped(folder, group)]
    shutil.rmtree(pins.CHANGES, ignore_errors=True)
    pins.DIGESTS.write_text("".join(f"{line}\n" for line in lines))
