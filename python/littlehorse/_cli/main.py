"""`lh`: parses the command line and runs the command.

Only the module of that command is imported, because imports take time. A server does not load what only clients need.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from contextlib import nullcontext

from littlehorse._cli.command_table import build_parser
from littlehorse._cli.commands import completion, server
from littlehorse._cli.data_files import doctor
from littlehorse._process.startup import Importing, lasting_imports

# Flags with a value that all commands for a server share.
SHARED_FLAGS = ("--context", "--config-file", "--configFile", "--output", "-o")


def main(arguments: Sequence[str] | None = None) -> int:
    """Runs one command; returns the exit code: 0 done, 1 failed, 2 wrong command line."""
    try:
        if arguments is None:
            return _run(_command_first(sys.argv[1:]), lasting_imports)
        return _run(_command_first(list(arguments)), nullcontext)
    except BrokenPipeError:
        # The reader of standard output has closed it, as in `lh runs list | head`. That is not an error.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 0
    except ImportError as error:
        if error.name != "littlehorse._server":
            raise
        print(f"lh: {error}", file=sys.stderr)  # the package without the server says how to get it
        return 1


def _run(given: list[str], importing: Importing) -> int:
    if given[:1] == ["help"]:
        given = [*given[1:], "--help"]
    if given[:1] == ["server"]:
        return server.main(given[1:], importing)
    if given[:1] == ["doctor"]:
        return doctor.main(given[1:], importing)
    if given[:1] == [completion.NAMES_COMMAND]:
        from littlehorse._cli.completion_names import print_names

        return print_names(*given[1:3])
    if not given:
        build_parser("").print_help()
        return 2
    with importing():
        parsed = build_parser(" ".join(given[:2])).parse_args(given)
    if parsed.command == "completion":
        print(completion.script(parsed.shell, build_parser()), flush=True)
        return 0
    with importing():
        from littlehorse._cli.execution import execute

    return execute(parsed)


def _command_first(given: list[str]) -> list[str]:
    """Moves shared flags behind the command. The published command line accepts them before it, too."""
    flags: list[str] = []
    while given and given[0].partition("=")[0] in SHARED_FLAGS:
        words = 1 if "=" in given[0] else 2
        if len(given) <= words:
            break
        flags, given = [*flags, *given[:words]], given[words:]
    return [*given, *flags]


if __name__ == "__main__":
    sys.exit(main())
