"""Each value arrives or is refused at each boundary, and leaks no secret, however the program is installed.

03/E-3100, E-3101, E-3103.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.variants import variants

HERE = Path(__file__).parent
FOLDERS = {"checkout": ("source", "site-packages"), "site-packages": ("site-packages",) * 2, "target": ("task",) * 2}


def install(source: str, path: str, folder: Path) -> None:
    """Copies a module, and lists it as an installer does, unless it is in a checkout."""
    (folder / path).parent.mkdir(parents=True)
    (folder / path).with_name("__init__.py").touch()
    shutil.copy(HERE / source, folder / path)
    if folder.name != "source":
        metadata = folder / f"{Path(path).parent}-1.0.dist-info"
        metadata.mkdir()
        (metadata / "RECORD").write_text(f"{path},,\n")


@pytest.mark.parametrize("layout", variants(list(FOLDERS), quick=["target"]))
def test_all_values_at_all_boundaries(layout: str, tmp_path: Path) -> None:
    application, library = (tmp_path / name for name in FOLDERS[layout])
    install("samples.py", "shop/samples.py", application)
    install("vendor.py", "vendor/__init__.py", library)
    paths = [str(application), str(library), *filter(None, [os.environ.get("PYTHONPATH")])]
    command = [sys.executable, "-c", "from tests.durable.values.all_boundaries.crossings import main; main()"]
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(paths)}
    done = subprocess.run(command, cwd=HERE.parents[3], env=environment, capture_output=True, text=True)
    assert re.fullmatch(r"[1-9]\d+ crossings\n", done.stdout), done.stdout + done.stderr
