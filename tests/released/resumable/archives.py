"""Names the files that a59bcc16 has written.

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
