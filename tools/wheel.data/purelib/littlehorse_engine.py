"""Entry point of `lh`: explains the error when files of the package `littlehorse` are missing.

The published littlehorse-client installs into the same folder. If it is installed later, it overwrites files of this
package, and uninstalling it removes them. So this module is outside that folder, and makes no assumptions about its
content.
"""

import os
import sys

EXPLANATION = (
    "lh: littlehorse-client has replaced or removed files of littlehorse-engine, because both install into the folder"
    " `littlehorse`: uninstall littlehorse-client, then install littlehorse-engine again with --force-reinstall."
)


def main() -> int:
    """Runs `lh`; returns its exit code."""
    if os.getpid() == 1:
        import signal

        # Linux drops a signal for which the first process of a container has no handler yet.
        signal.signal(signal.SIGTERM, lambda number, _frame: os._exit(128 + number))
    try:
        from littlehorse._cli.main import main as run

        # Each command imports its own dependencies.
        return run()
    except ImportError:
        if not has_published_client():
            raise
        print(EXPLANATION, file=sys.stderr)
        return 1


def has_published_client() -> bool:
    """Returns whether the published client is installed, or the first file that its removal deletes is missing."""
    # Imported here, because a command that works should not wait for these imports.
    from importlib.metadata import PackageNotFoundError, distribution
    from importlib.util import find_spec

    try:
        distribution("littlehorse-client")
    except PackageNotFoundError:
        package = find_spec("littlehorse")
        return package is None or package.origin is None
    return True
