"""`lh contexts`: stores the settings of several servers by name."""

from __future__ import annotations

import argparse
import os
import re
from pathlib import Path

from littlehorse._cli.access import private_file
from littlehorse._cli.access.connection import ConnectionSettings, read_certificates
from littlehorse._cli.access.sources import Contexts
from littlehorse._cli.display.output import CommandResult, Table, struct_of
from littlehorse._cli.errors import CliError
from littlehorse._connection.client_settings import (
    API_HOST,
    API_PORT,
    API_PROTOCOL,
    TENANT_ID,
    TLS_PROTOCOL,
    read_settings_file,
)
from littlehorse._text.typed_text import trimmed

# Flags of `lh contexts add` -> the setting and its description.
_FILES = {
    "ca-cert": ("LHC_CA_CERT", "certificate of the authority that signed the server's certificate"),
    "client-cert": ("LHC_CLIENT_CERT", "your client certificate"),
    "client-key": ("LHC_CLIENT_KEY", "the key of that certificate"),
}
_TEXTS = {
    "tenant": (TENANT_ID, "NAME", "the tenant whose definitions and runs you work with"),
    "oauth-server-url": ("LHC_OAUTH_SERVER_URL", "URL", "the OpenID provider for `lh login`"),
    "oauth-client-id": ("LHC_OAUTH_CLIENT_ID", "ID", "the client id of lh at that provider"),
}
# Settings that only encrypted connections use.
_NEEDS_TLS = ("LHC_CA_CERT", "LHC_CLIENT_CERT", "LHC_OAUTH_CLIENT_ID")
_ADDRESS = re.compile(r"(?P<host>\[[^\]]+\]|(?:https?://)?[^:/]+|[0-9a-f:]+)(?::(?P<port>[^:/]+))?", re.IGNORECASE)


def add_add_arguments(adding: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh contexts add`."""
    adding.add_argument("name", metavar="NAME", help="a name of your choice for the context")
    adding.add_argument("--address", metavar="HOST[:PORT]", help="address of the server (default: localhost:2023)")
    adding.add_argument(
        "--tls", action="store_true", help="encrypt the connection; a certificate or a login setting implies it"
    )
    for flag, (_, text) in _FILES.items():
        adding.add_argument(f"--{flag}", metavar="FILE", help=text)
    for flag, (_, metavar, text) in _TEXTS.items():
        adding.add_argument(f"--{flag}", metavar=metavar, help=text)
    adding.add_argument("--config-file", metavar="FILE", help="copy all other settings from this file")
    adding.add_argument("--overwrite", action="store_true", help="replace an existing context of that name")


def add_use_arguments(using: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh contexts use`."""
    using.add_argument(
        "name", metavar="NAME", nargs="?", help="a name from `lh contexts list`; omit it to select no context"
    )


def add_remove_arguments(removing: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh contexts remove`."""
    removing.add_argument("name", metavar="NAME", help="a name from `lh contexts list`")


def add(arguments: argparse.Namespace) -> CommandResult:
    """Writes the file of a context, after checking its settings."""
    contexts = Contexts()
    file = contexts.file(arguments.name)
    if os.path.exists(file) and not arguments.overwrite:
        raise CliError(f"The context {arguments.name} already exists: --overwrite replaces it.")
    settings = _settings(arguments)
    for key, value in settings.items():
        if not value.isprintable():
            raise CliError(f"{key} is {value!r}: remove the control characters.", exit_code=2)
    lines = [f"{key}={_escaped(value)}\n" for key, value in sorted(settings.items())]
    draft = file.with_suffix(".draft")
    private_file.write(draft, "".join(lines))
    try:
        read_certificates(ConnectionSettings.read({"HOME": str(contexts.home)}, config_file=str(draft)))
        os.replace(draft, file)
    except CliError as error:
        private_file.delete(draft)
        raise CliError(str(error).replace(f" in {draft}", "")) from error
    next_step = f"lh contexts use {arguments.name}, or --context {arguments.name} with a single command"
    return CommandResult({}, [], f"Saved in {file}\nNext: {next_step}")


def use(arguments: argparse.Namespace) -> CommandResult:
    """Chooses a context, or none."""
    contexts = Contexts()
    if arguments.name is not None:
        contexts.existing(arguments.name)
    contexts.choose(arguments.name)
    note = "No context is selected now." if arguments.name is None else f"Commands now go to {arguments.name}."
    names = [name for name in (API_HOST, API_PORT) if os.environ.get(name)]
    if arguments.name is not None and names:
        note += f" This does not apply to this shell, because its environment has {' and '.join(names)}."
    return CommandResult({}, [], note)


def show_all(_arguments: argparse.Namespace) -> CommandResult:
    """Lists all contexts with address, encryption and tenant."""
    contexts = Contexts()
    current = contexts.current()
    table, reply = Table(["", "NAME", "ADDRESS", "ENCRYPTED", "TENANT"]), {}
    for name in contexts.names():
        file = str(contexts.file(name))
        try:
            settings = ConnectionSettings.read(context=name)
            facts = [settings.address, "yes" if settings.is_tls else "no", settings.tenant or ""]
        except CliError as error:  # an invalid context does not hide the others
            facts = [str(error), "", ""]
        table.rows.append(["*" if name == current else "", name, *facts])
        reply[name] = {"address": facts[0], "tenant": facts[2], "file": file, "isChosen": name == current}
    note = f"The contexts are in {contexts.folder}" if table.rows else "Next: lh contexts add NAME --address HOST:PORT"
    return CommandResult(struct_of(reply), [table], note)


def remove(arguments: argparse.Namespace) -> CommandResult:
    """Deletes the settings and the login of a context."""
    contexts = Contexts()
    file = contexts.existing(arguments.name)
    if contexts.current() == arguments.name:
        contexts.choose(None)
    for each in (file, contexts.credentials(arguments.name)):
        private_file.delete(each)
    return CommandResult({}, [], f"Removed {arguments.name}")


def _settings(arguments: argparse.Namespace) -> dict[str, str]:
    """Returns the settings of a command line. They take precedence over those of its file."""
    try:
        found = read_settings_file(arguments.config_file) if arguments.config_file else {}
    except OSError as error:
        raise CliError(f"{arguments.config_file} cannot be read: {error.strerror}.") from error
    except ValueError as error:
        raise CliError(f"{error}.") from error
    if arguments.address is not None:
        address = _ADDRESS.fullmatch(trimmed(arguments.address))
        if address is None:
            raise CliError(f"{arguments.address!r} is not an address like prod.example.com:2023.", exit_code=2)
        found |= {API_HOST: address["host"].strip("[]"), API_PORT: address["port"] or "2023"}
    found.setdefault(API_HOST, "localhost")
    for flag, (key, _) in _FILES.items():
        value = getattr(arguments, flag.replace("-", "_")) or found.get(key)
        if value:
            found[key] = str(Path(value).expanduser().absolute())
    for flag, (key, _, _) in _TEXTS.items():
        value = getattr(arguments, flag.replace("-", "_"))
        if value is not None:
            found[key] = value
    if arguments.tls or (API_PROTOCOL not in found and any(key in found for key in _NEEDS_TLS)):
        found[API_PROTOCOL] = TLS_PROTOCOL
    return found


def _escaped(value: str) -> str:
    """Escapes a value for a properties file."""
    return re.sub(r"""[\\#"'“„‘]""", r"\\\g<0>", value)
