"""`manage.py lh`: runs a command of `lh` with the project's settings, tasks and workflows."""

from __future__ import annotations

import argparse
import os
import site
import sys
import sysconfig
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from django.conf import settings
from django.core.management.base import BaseCommand, CommandError

from littlehorse._cli.main import main
from littlehorse._connection.client_settings import API_HOST, API_PORT, program_defaults
from littlehorse._connection.loopback import is_loopback
from littlehorse.config import LHConfig

PROJECT = "littlehorse.django.project"


class Command(BaseCommand):
    help = "Runs a command of lh for this project, such as dev, work, deploy or runs list. See `lh help`."
    requires_system_checks = ()

    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        parser.add_argument("words", nargs=argparse.REMAINDER, help="the command, without the name of a file")

    def run_from_argv(self, argv: Sequence[str]) -> None:
        """Runs `lh` as the program of this process, which may then start its own command line as a child."""
        words = _without_options_of_django(argv[2:])
        _export_settings()
        sys.argv = ["lh", *_for_project(words)]
        sys.exit(main())

    def handle(self, *arguments: Any, words: list[str], **options: Any) -> None:
        """Serves `call_command`."""
        environment = dict(os.environ)
        _export_settings()
        try:
            exit_code = main(_for_project(words))
        finally:
            os.environ.clear()
            os.environ.update(environment)
        if exit_code:
            raise CommandError(f"lh {' '.join(words[:1])} has failed", returncode=exit_code)


def _without_options_of_django(words: Sequence[str]) -> list[str]:
    """Removes the options that `manage.py` has applied already."""
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--settings")
    parser.add_argument("--pythonpath")
    return parser.parse_known_args(words)[1]


def _export_settings() -> None:
    """Gives `lh` and its child processes the server and the import path of the project."""
    # With a host and a port, `lh` does not use the context that its user has chosen for other work.
    for name, value in ({API_HOST: "localhost", API_PORT: "2023"} | program_defaults()).items():
        os.environ.setdefault(name, value)
    # Python's own folders would break any other Python that a task starts.
    libraries = [sysconfig.get_path("stdlib"), *site.getsitepackages(), site.getusersitepackages()]
    folders = [Path(folder).absolute() for folder in sys.path if os.path.isdir(folder or ".")]
    own_folders = [folder for folder in folders if not any(map(folder.is_relative_to, libraries))]
    os.environ["PYTHONPATH"] = os.pathsep.join(map(str, own_folders))


def _for_project(words: list[str]) -> list[str]:
    """Adds the project as the source of definitions, and default options, which the user's own options override."""
    command, options = words[:1], words[1:]
    if command in (["work"], ["deploy"], ["rollback"]):
        # The project's web processes do not read the file in the home directory either.
        has_source_of_settings = any(word.startswith(("--context", "--config")) for word in options)
        return [*command, PROJECT, *([] if has_source_of_settings else [f"--config-file={os.devnull}"]), *options]
    if command == ["dev"]:
        address = LHConfig().bootstrap_servers[0].replace("localhost:", "127.0.0.1:")
        if not is_loopback(address):
            raise SystemExit(f"lh: dev starts a server on this machine, but the project uses the one at {address}.")
        return [*command, PROJECT, f"--listen={address}", *options]
    if words[:2] == ["schedules", "create"] and not any(word.startswith("--time-zone") for word in words):
        return [*words[:2], f"--time-zone={settings.TIME_ZONE}", *words[2:]]
    return words
