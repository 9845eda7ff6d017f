"""Reads JSON objects from files, from standard input, and from the command line itself."""

from __future__ import annotations

import json
import os
import sys
from typing import Any

from littlehorse._cli.errors import CliError
from littlehorse._values.readers.json_text import read_json

STANDARD_INPUT = "-"
FILE_BYTES_MAX = 32 << 20
"""Several times the largest request that a server accepts, since a file may be indented or in UTF-16."""


def title(path: str) -> str:
    """Returns the name of a source at the start of a sentence."""
    if _is_json(path):
        return "--input"
    return "Standard input" if path == STANDARD_INPUT else path


def _is_json(argument: str) -> bool:
    """Returns whether an argument is the JSON itself. A file with such a name has precedence."""
    return argument.lstrip().startswith(("{", "[")) and not os.path.isfile(argument)


def read_object(path: str) -> dict[str, Any]:
    """Returns the object in a file, in standard input for `-`, or in the argument itself. Raises CliError.

    A file may be in UTF-8, UTF-16 or UTF-32.
    """
    try:
        if _is_json(path):
            data = path.encode()
        elif path == STANDARD_INPUT:
            data = sys.stdin.buffer.read(FILE_BYTES_MAX + 1)
        else:
            with open(path, "rb") as file:
                data = file.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise CliError(f"{title(path)} cannot be read: {error.strerror}.") from error
    if len(data) > FILE_BYTES_MAX:
        raise CliError(f"{title(path)} is larger than {FILE_BYTES_MAX >> 20} MiB.")
    try:
        content = read_json(data.decode(json.detect_encoding(data)), is_file=True)
    except UnicodeDecodeError as error:
        raise CliError(f"{title(path)} contains bytes that are not UTF-8: save it as UTF-8.") from error
    except ValueError as error:
        raise CliError(f"{title(path)} cannot be read: {error}.") from error
    if not isinstance(content, dict):
        raise CliError(f'{title(path)} must contain a JSON object, e.g. {{"a": 1}}.')
    return content
