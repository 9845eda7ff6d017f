"""Reads settings from the environment and from files. Flags override the environment, which overrides a file."""

from __future__ import annotations

import difflib
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from littlehorse._server.settings import legacy_variables
from littlehorse._server.settings.identity_settings import LISTENER_FILE
from littlehorse._server.settings.setting import PREFIX, Setting
from littlehorse._text.properties_file import read_properties


class InvalidSetting(ValueError):
    """A setting has an invalid value; the message is one sentence that names the setting and its source."""


class Variables:
    """Variables of one source, from which settings are read."""

    def __init__(self, settings: Sequence[Setting], variables: Mapping[str, str], source: str) -> None:
        # Compose files and templates pass unset variables as empty text.
        self._variables = {name: text.strip() for name, text in variables.items() if text.strip()}
        self._names = {setting.variable for setting in settings} | {
            name for setting in settings for name in setting.existing
        }
        self._source = source

    def find(self, setting: Setting) -> tuple[Any, str] | None:
        """Returns the value of a setting and the name of its variable; None if it is not set. Raises InvalidSetting."""
        names: dict[str, Callable[[str], str]] = {setting.variable: str, **setting.existing}
        for name, translate in names.items():
            if name in self._variables:
                try:
                    return setting.parse(translate(self._variables[name])), f"{name} in {self._source}"
                except ValueError as error:
                    raise InvalidSetting(f"{name} in {self._source}: {error}") from error
        return None

    @property
    def listener_files(self) -> dict[str, str]:
        """Certificates and keys of single listeners (08/L-4), by their variables."""
        return {name: text for name, text in self._variables.items() if LISTENER_FILE.fullmatch(name)}

    @property
    def ignored_variables(self) -> list[str]:
        """Names of variables that are known from existing deployments but have no effect (08/S-1)."""
        return sorted(name for name in self._variables.keys() - self._names if legacy_variables.is_ignored(name))

    @property
    def unknown(self) -> list[str]:
        """A message for every unknown variable, with the most similar known name."""
        names = self._variables.keys() - self._names
        known = self.listener_files.keys()
        return [self._suggest(name) for name in sorted(names - known) if not legacy_variables.is_ignored(name)]

    def _suggest(self, name: str) -> str:
        # The name may be written like a flag.
        variable = PREFIX + name.lstrip("-").upper().replace("-", "_").removeprefix(PREFIX)
        extended = [name for name in sorted(self._names) if name.startswith(variable)]
        similar = extended or difflib.get_close_matches(variable, self._names, n=1, cutoff=0)
        return f"{name} in {self._source} is not a setting; the most similar one is {similar[0]}"


def of_environment(settings: Sequence[Setting], environment: Mapping[str, str]) -> Variables:
    """Reads the environment, in which other programs may have variables with the same prefix (08/S-2)."""
    own = {name: text for name, text in environment.items() if name.startswith(PREFIX)}
    return Variables(settings, own, "the environment")


def of_file(settings: Sequence[Setting], path: Path) -> Variables:
    """Reads a properties file. Raises InvalidSetting, also for unknown variables: a file has only settings."""
    try:
        variables = Variables(settings, read_properties(path, ("",)), str(path))
    except OSError as error:
        raise InvalidSetting(f"{path}: {error.strerror}") from error
    except ValueError as error:
        raise InvalidSetting(str(error)) from error
    if variables.unknown:
        raise InvalidSetting("; ".join(variables.unknown))
    return variables
