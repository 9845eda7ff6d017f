"""Tells which release this program is, and from which commit it was built.

The build backends execute this file by itself, so it imports only the standard library.
"""

import subprocess
from functools import cache
from pathlib import Path

DISTRIBUTION = "littlehorse-engine"
COMMIT_FILE = Path(__file__).resolve().parents[1] / "commit.txt"
"""Exists in wheels and sdists."""

_COMMIT_DIGITS = 8


@cache
def own_version() -> str:
    """Returns the version of the installed package, such as `0.2.0`."""
    from importlib.metadata import PackageNotFoundError, version  # slow to import

    try:
        return version(DISTRIBUTION).removesuffix("+server")  # only installers need this label
    except PackageNotFoundError:
        return "not installed"


@cache
def own_commit() -> str:
    """Returns the first digits of the commit; an empty text if the source has come without its repository."""
    root = COMMIT_FILE.parent.parent.parent
    # An installed package may be inside the repository of an application, whose commit is not ours.
    if (root / ".git").exists() and (root / "rust" / "lh_machine").is_dir():
        return _checked_out_commit(root)
    return COMMIT_FILE.read_text("ascii").strip() if COMMIT_FILE.exists() else ""


def version_with_commit() -> str:
    """Returns a text such as `0.2.0 (commit 1a2b3c4d)`."""
    return f"{own_version()} (commit {own_commit() or 'unknown'})"


def _checked_out_commit(root: Path) -> str:
    command = ["git", "--git-dir", str(root / ".git"), "rev-parse", "HEAD"]
    try:
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout[:_COMMIT_DIGITS]
    except OSError, subprocess.CalledProcessError:  # git is not installed, or the repository has no commit
        return ""
