"""`lh doctor DIR`: checks the files of a stopped server. The server package implements the check."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import nullcontext

from littlehorse._process.startup import Importing


def main(arguments: Sequence[str], importing: Importing = nullcontext) -> int:
    """Checks a data directory; returns 0 if it is sound, 1 if not."""
    # Imported here, because a machine with the command line only may lack the extension.
    with importing():
        from littlehorse._server.storage.doctor_command import main as examine

    return examine(arguments, "lh doctor")
