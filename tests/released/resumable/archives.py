"""Names the files that a59bcc16 and later releases have written.

Each archive has the folder `server`, and in `effects.json` what the released workers have executed.
"""

from pathlib import Path

FOLDER = Path(__file__).parent

UNSIGNED = FOLDER / "unsigned-a59bcc16.tar.xz"
"""Workers had no key, and the server was stopped."""

SIGNED = FOLDER / "signed-a59bcc16.tar.xz"
"""Deployments and workers had `CODE_KEY`, and the server was killed."""

CONTENTS = FOLDER / "contents-a59bcc16.json"
"""The tags, names, attributes and notes in the states of these runs."""

CODE_KEY = "key-of-the-saved-runs"


def archive_of(commit: str, has_key: bool) -> Path:
    """Returns a later release's counterpart of `SIGNED` or `UNSIGNED`."""
    return FOLDER / f"{'signed' if has_key else 'unsigned'}-{commit}.tar.xz"
