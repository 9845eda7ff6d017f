"""`lh mcp`: offers workflows as tools to language-model assistants, by the Model Context Protocol."""

from __future__ import annotations

import argparse
import asyncio
import logging
import secrets
import signal
import sys
from collections.abc import Coroutine
from importlib.util import find_spec
from pathlib import Path
from typing import Any, NoReturn
from urllib.parse import urlsplit

from littlehorse._cli.access.command_config import CommandConfig
from littlehorse._cli.access.connection import Connection
from littlehorse._cli.errors import CliError
from littlehorse._connection.loopback import is_loopback
from littlehorse._process.own_version import own_version
from littlehorse._runs.display.terminal import Screen, visible
from littlehorse._text.properties_file import read_text
from littlehorse.config import LHConfig

DEFAULT_ADDRESS = "127.0.0.1:8090"
TOKEN_LENGTH_MIN = 16


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh mcp`."""
    parser.description = (
        "Offer workflows as tools to a language-model assistant, by the Model Context Protocol. The assistant starts "
        "this command and uses its standard input and output; with --http, it connects to an address. All calls have "
        "your rights and your tenant."
    )
    parser.add_argument(
        "--workflow",
        action="append",
        metavar="NAME",
        help="reach only this workflow, with its runs and forms; NAME* is a prefix; repeatable (default: all)",
    )
    parser.add_argument(
        "--http",
        nargs="?",
        const=DEFAULT_ADDRESS,
        metavar="HOST:PORT",
        type=_parse_address,
        help=f"serve HTTP until Ctrl-C (default address: {DEFAULT_ADDRESS})",
    )
    token = parser.add_mutually_exclusive_group()
    token.add_argument(
        "--token-file",
        type=Path,
        metavar="FILE",
        help="with --http: file with the token that requests must contain (default: a new one, which is printed)",
    )
    token.add_argument(
        "--no-token",
        action="store_true",
        help="with --http: accept requests without a token; every program that can connect then has your rights",
    )
    parser.add_argument(
        "--trusted-network",
        action="store_true",
        help="with --no-token: accept an address that other machines can reach",
    )
    parser.add_argument(
        "--origin",
        action="append",
        default=[],
        type=_parse_origin,
        metavar="URL",
        help="with --http: a web site whose pages may send requests, e.g. https://chat.example.com; repeatable",
    )


def serve(connection: Connection, arguments: argparse.Namespace) -> NoReturn:
    """Serves the protocol until the assistant closes standard input, or with --http until Ctrl-C.

    Then ends the process, because a printed result would be an invalid message of the protocol.
    """
    if arguments.http is None and (arguments.token_file or arguments.no_token or arguments.origin):
        raise CliError("--token-file, --no-token and --origin need --http.", exit_code=2)
    if arguments.no_token and not (is_loopback(arguments.http) or arguments.trusted_network):
        raise CliError(
            f"Anyone who can reach {arguments.http} would have your rights: leave out --no-token, or listen on "
            "127.0.0.1. If everyone in that network may have them, add --trusted-network.",
            exit_code=2,
        )
    if find_spec("mcp") is None:
        raise CliError("lh mcp needs another package: pip install 'mcp>=2.4,<3'.")
    from littlehorse._mcp.server import WorkflowServer

    logging.getLogger("littlehorse.mcp_server").setLevel(logging.WARNING)
    # By default, Ctrl-C would wait for the thread that reads standard input.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    config = CommandConfig(connection.settings)
    server = WorkflowServer(config, arguments.workflow or ["*"], own_version())
    if arguments.http is None:
        asyncio.run(_until_closed(server.run_stdio_async(), config))
        sys.exit()
    from littlehorse._mcp.http_listener import HttpListener, HttpOptions

    token = _token(arguments)
    try:
        listener = HttpListener(server, HttpOptions(arguments.http, token, arguments.origin))
    except OSError as error:
        raise CliError(f"lh mcp cannot listen on {arguments.http}: {error.strerror}.") from error
    text = f"The workflows of {connection.settings.address} are tools at {listener.url}"
    if token and arguments.token_file is None:
        text += f"\nRequests must have the header  Authorization: Bearer {token}"
    print(Screen.of(sys.stdout).finish(visible(text)), flush=True)
    asyncio.run(_until_closed(listener.serve(), config))
    sys.exit()


async def _until_closed(serving: Coroutine[Any, Any, None], config: LHConfig) -> None:
    try:
        await serving
    finally:
        await config.aclose()


def _token(arguments: argparse.Namespace) -> str:
    """Returns the token that requests must contain; empty with --no-token.

    A local address needs a token, too: a proxy makes the requests of other machines look like local ones.
    """
    if arguments.token_file is not None:
        try:
            token = read_text(arguments.token_file).strip()
        except (OSError, ValueError) as error:
            raise CliError(f"{arguments.token_file} cannot be read: {error}.") from error
        if len(token) < TOKEN_LENGTH_MIN or not token.isprintable():
            raise CliError(f"{arguments.token_file} must contain one line with {TOKEN_LENGTH_MIN} or more characters.")
        if not token.isascii():
            raise CliError(f"{arguments.token_file} must contain only ASCII characters, as HTTP headers do.")
        return token
    return "" if arguments.no_token else secrets.token_urlsafe()


def _parse_address(text: str) -> str:
    host, _, port = text.rpartition(":")
    if not host or not port.isdecimal() or int(port) > 65535 or (":" in host and not host.startswith("[")):
        raise argparse.ArgumentTypeError(f"{text!r} is not HOST:PORT, e.g. {DEFAULT_ADDRESS}")
    return text


def _parse_origin(text: str) -> str:
    parts = urlsplit(text)
    if parts.scheme not in ("http", "https") or not parts.netloc or parts.path.strip("/") or parts.query:
        raise argparse.ArgumentTypeError(f"{text!r} is not the address of a web site, e.g. https://chat.example.com")
    return f"{parts.scheme}://{parts.netloc}"
