"""The code blocks of the README work. `tests/packaging` follows the first screen with a wheel of a clean clone."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.docs.pages import all_blocks
from tests.docs.readme import following_readme
from tests.support.driver import DEADLINE_SECONDS


def test_the_first_screen_can_be_followed(repository: Path, tmp_path: Path) -> None:
    """The example also takes the path that waits for its event."""
    with following_readme(repository, tmp_path, Path(sys.executable).parent) as reader:
        large = "lh runs start order --id large --var customer=Acme --var cents=200000"
        reader.type(f"{large}\nlh events send large approved false\nlh runs describe large")
        assert "rejected" in reader.printed


@pytest.mark.slow
def test_the_commands_for_a_clone(repository: Path, tmp_path: Path) -> None:
    """Continuous integration runs `make test` and `make docs`. The program of `make run` runs here, on a free port."""
    targets = re.findall(r"^make (\S+)", all_blocks(repository / "README.md")[-1].text, re.MULTILINE)
    assert targets == ["run", "test", "docs"]
    makefile = (repository / "Makefile").read_text()
    assert re.search(r"^run: .*\n\t@\$\(PY\) examples/quickstart/run.py\n\n", makefile, re.MULTILINE)
    assert re.search(r"^REST_PARTS := .* 'docs&' ", makefile, re.MULTILINE)
    assert re.findall(r"parts=\(.*\b(test|test-rest)[ )]", (repository / ".ci/run").read_text()) == [
        "test",
        "test-rest",
    ]
    assert "part: [rest, " in (repository / ".github/workflows/nightly.yml").read_text()

    folder = tmp_path / "examples/quickstart"
    shutil.copytree(repository / "examples/quickstart", folder, ignore=shutil.ignore_patterns("data"))
    program, usual = folder / "run.py", '"127.0.0.1:2023"'
    assert usual in program.read_text()
    program.write_text(program.read_text().replace(usual, '"127.0.0.1:0"'))
    done = subprocess.run([sys.executable, program], capture_output=True, text=True, timeout=4 * DEADLINE_SECONDS)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "└─ ship(" in done.stdout
    assert "└─ refund(" in done.stdout
