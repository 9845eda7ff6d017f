"""Archives the programs of the tests, and records what the build compiles from them.

    ../released/.venv/bin/python -m tests.released.compiled.make

Run it with the `python` of a build of a59bcc16, in a checkout whose `tests/durable` and `examples` are of that commit.
"""

import re
import shutil
import tempfile
from pathlib import Path

from tests.durable.compiler import projects
from tests.durable.generated import comparison, external
from tests.durable.generated.programs import generate
from tests.durable.generated.tree import NUMBER
from tests.released import copies
from tests.released.compiled.pins import PINS, PROGRAMS, dumped
from tests.support.driver import ROOT

COMPILED = (
    "tests/durable/*_programs.py",
    "tests/durable/*/*_programs.py",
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
    "examples/stage.py",
    "examples/llm_review/model.py",
)
SEEDS = range(60)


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
        paths.append(f"projects/{re.sub('[^a-z]+', '-', name.lower())}")
        projects.write(text, folder / paths[-1])
    sources = {f"seed_{seed}.py": comparison._IMPORTS + str(generate(seed).tree) for seed in SEEDS}
    sources["external_seeds.py"] = external.module_source(range(20))
    (folder / "generated").mkdir()
    for name, source in sources.items():
        paths.append(f"generated/{name}")
        (folder / paths[-1]).write_text(source.replace(NUMBER, "0"))
    return paths


def main() -> None:
    """Writes the archive and the digests."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name) / "data"
        paths = write_programs(folder)
        copies.pack(folder, PROGRAMS)
        PINS.write_text("".join(f"{line}\n" for line in dumped(folder, paths)))


if __name__ == "__main__":
    main()
