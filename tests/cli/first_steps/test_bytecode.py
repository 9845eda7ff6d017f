"""`lh` imports a program as its files are now, whatever Python has cached."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

# Each call is a process of its own, as each command of `lh` is.
PRINT_FEE = "import sys; from littlehorse._cli.user_code import import_source; print(import_source(sys.argv[1]).FEE)"


def imported_fee(folder: Path, source: str) -> str:
    """Imports a source as `lh` does, with Python's cache turned on."""
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}
    return subprocess.check_output([sys.executable, "-c", PRINT_FEE, source], cwd=folder, env=environment, text=True)


@pytest.mark.parametrize(
    ("source", "edited"),
    [("fees.py", "fees.py"), ("fees", "fees.py"), ("payouts.py", "fees.py"), ("shop/fees.py", "shop/fees.py")],
)
def test_an_edit_that_keeps_the_size_and_the_time_is_noticed(tmp_path: Path, source: str, edited: str) -> None:
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/__init__.py").touch()
    (tmp_path / "payouts.py").write_text("from fees import FEE\n")
    for fee in (2, 3):
        (tmp_path / edited).write_text(f"FEE = {fee}\n")
        os.utime(tmp_path / edited, (1_000_000_000, 1_000_000_000))
        assert imported_fee(tmp_path, source) == f"{fee}\n"


def test_an_unchanged_file_is_not_compiled_again(tmp_path: Path) -> None:
    (tmp_path / "fees.py").write_text("FEE = 2\n")
    imported_fee(tmp_path, "fees.py")
    (cached,) = tmp_path.glob("__pycache__/*.pyc")
    written_ns = cached.stat().st_mtime_ns
    assert imported_fee(tmp_path, "fees.py") == "2\n"
    assert cached.stat().st_mtime_ns == written_ns
