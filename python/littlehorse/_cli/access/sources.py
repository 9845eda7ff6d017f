"""Finds the settings of a command. In order of precedence:

1. the context that `--context` names, and no other source
2. the environment, setting by setting
3. the file that `--config-file` names; or else the context that `lh contexts use` has chosen, unless the environment
   names a server; or else the file in the home directory

A context is a named file with the settings of one server, which `lh contexts` manages.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from littlehorse._cli.access import private_file
from littlehorse._cli.errors import CliError
from littlehorse._connection.client_settings import API_HOST, API_PORT, ClientSettings
from littlehorse._text.properties_file import read_properties

# The published command line reads the same file (08/K-1, section 7).
CONFIG_FILE = Path(".config", "littlehorse.config")
CREDENTIALS_FILE = Path(".config", "littlehorse.credentials")
# Each context is a file of settings like the one above, NAME.config, in this folder. CURRENT names the chosen one.
CONTEXTS = Path(".config", "littlehorse.contexts")
CURRENT = "current"
_CURRENT_KEY = "LH_CONTEXT"
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")


@dataclass(frozen=True, slots=True)
class Sources:
    """The sources from which the settings of one command are read."""

    # Takes precedence over the file, setting by setting; empty if the command line names a context.
    environment: Mapping[str, str] = field(repr=False)
    file: Path | None
    context: str | None = None
    # The chosen context, if it is ignored because the environment names a server.
    ignored_context: str | None = None
    credentials: Path = CREDENTIALS_FILE

    def load(self) -> ClientSettings:
        """Reads the settings. Raises CliError if the file is unreadable or invalid, or if a context names no server."""
        settings = ClientSettings(self.environment)
        try:
            if self.file is not None:
                settings.load(self.file)
        except OSError as error:
            raise CliError(f"{self.file} cannot be read: {error.strerror}.") from error
        except ValueError as error:
            raise CliError(f"{error}.") from error
        # A truncated file must not lead to localhost, which is another server.
        if self.context is not None and not settings.get(API_HOST):
            raise CliError(f"{self.file} does not name a server: add {API_HOST}.")
        return settings

    def describe(self) -> Iterator[tuple[str, str]]:
        """Yields the context, and the sources in order of precedence."""
        if self.context is not None:
            yield "Context", self.context
        elif self.ignored_context is not None:
            yield "Context", f"none: {self.ignored_context} is not used while the environment names a server"
        names = ", ".join(sorted(name for name in self.environment if name.startswith("LHC_")))
        parts = [f"{names} from the environment"] if names else []
        parts += [str(self.file)] if self.file is not None else []
        yield "Settings", ", then ".join([*parts, "defaults"])


class Contexts:
    """The contexts of a user, stored below the home directory that the environment names."""

    def __init__(self, environment: Mapping[str, str] = os.environ) -> None:
        self._environment = environment
        self.home = Path(environment.get("HOME") or os.path.expanduser("~"))
        self.folder = self._find(CONTEXTS)

    def _find(self, path: Path) -> Path:
        """Returns a path below the home directory, unless only a folder of `XDG_CONFIG_DIRS` has its name.

        The container image names its former home there.
        """
        folders = filter(None, self._environment.get("XDG_CONFIG_DIRS", "").split(os.pathsep))
        candidates = [self.home / path, *(Path(folder, path.name) for folder in folders)]
        return next(filter(os.path.exists, candidates), candidates[0])

    def file(self, name: str) -> Path:
        """Returns the path of a context's settings. Raises CliError for an invalid name."""
        if not _NAME.fullmatch(name):
            raise CliError(
                f"{name!r} cannot be the name of a context: use letters, digits, hyphens, dots and _.", exit_code=2
            )
        return self.folder / f"{name}.config"

    def credentials(self, name: str) -> Path:
        """Returns the path of a context's login."""
        return self.file(name).with_suffix(".credentials")

    def existing(self, name: str) -> Path:
        """Returns the file of an existing context. Raises CliError that lists the contexts if it does not exist."""
        file = self.file(name)
        if not os.path.exists(file):
            known = ", ".join(self.names())
            hint = f"there are {known}" if known else "`lh contexts add` creates one"
            raise CliError(f"There is no context {name}: {hint}.")
        return file

    def names(self) -> list[str]:
        """Returns the names of all contexts, sorted."""
        return sorted(file.stem for file in self.folder.glob("*.config")) if os.path.exists(self.folder) else []

    def current(self) -> str | None:
        """Returns the chosen context. Raises CliError if its name cannot be read."""
        file = self.folder / CURRENT
        if not os.path.exists(file):
            return None
        advice = "`lh contexts use` chooses one"
        try:
            name = read_properties(file, (_CURRENT_KEY,)).get(_CURRENT_KEY)
        except (OSError, ValueError) as error:
            raise CliError(f"{file} does not name the current context ({error}): {advice}.") from error
        if not name:  # a truncated file must not lead to another server
            raise CliError(f"{file} does not name the current context: {advice}.")
        return name

    def choose(self, name: str | None) -> None:
        """Chooses the context of all commands that name none; None = no context. Raises CliError."""
        if name is None:
            private_file.delete(self.folder / CURRENT)
        else:
            private_file.write(self.folder / CURRENT, f"{_CURRENT_KEY}={name}\n")

    def sources(self, config_file: str | None = None, context: str | None = None) -> Sources:
        """Returns the sources for a command line with these flags. Raises CliError if the context does not exist."""
        if context is not None:
            return Sources({}, self.existing(context), context, credentials=self.credentials(context))
        credentials = self._find(CREDENTIALS_FILE)
        if config_file is not None:
            return Sources(self._environment, Path(config_file), credentials=credentials)
        current = self.current()
        # Certificates, tenant and login of a context are valid for its own server only.
        names_server = any(self._environment.get(name) for name in (API_HOST, API_PORT))
        if current is not None and not names_server:
            return Sources(self._environment, self.existing(current), current, credentials=self.credentials(current))
        default = self._find(CONFIG_FILE)
        file = default if os.path.exists(default) else None  # `Path.exists` raises if the home directory is unreadable
        return Sources(self._environment, file, ignored_context=current, credentials=credentials)
