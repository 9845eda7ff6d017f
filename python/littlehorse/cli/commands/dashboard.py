"""`lh dashboard`: serves the dashboard of any server on this machine, with the rights of the user."""

from __future__ import annotations

import argparse
import secrets
import sys
import time

from google.protobuf.struct_pb2 import Struct

from littlehorse.cli.access.connection import Connection, credentials
from littlehorse.cli.display.output import CommandResult
from littlehorse.cli.display.terminal import Screen, visible
from littlehorse.cli.errors import CliError
from littlehorse.dashboard import DEFAULT_ADDRESS, ServerTarget, parse_dashboard_address
from littlehorse.dashboard.listener import serve

# Without letters and digits that are easily confused.
LETTERS = "ABCDEFGHJKLMNPQRSTUVWXYZ23456789"
CODE_LENGTH = 10


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh dashboard`."""
    parser.description = (
        "Serve the dashboard of the server on this machine until Ctrl-C. The dashboard calls the server with your "
        "certificate or login. Its page therefore asks for a code that only you see."
    )
    parser.add_argument(
        "--listen", metavar="HOST:PORT", type=_parse_address, default=DEFAULT_ADDRESS, help="default: %(default)s"
    )


def show(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Serves the dashboard until Ctrl-C."""
    settings = connection.settings
    is_authenticated = settings.client_cert is not None or settings.has_token
    code = "".join(secrets.choice(LETTERS) for _ in range(CODE_LENGTH)) if is_authenticated else ""
    target = ServerTarget(
        settings.address,
        credentials=credentials(settings) if settings.is_tls else None,
        tenant=settings.tenant or "",
        code=code,
    )
    dashboard = serve(arguments.listen, target)
    if dashboard is None:
        raise CliError(f"The dashboard cannot listen on {arguments.listen}: choose another address with --listen.")
    text = f"The dashboard of {settings.address} is at {dashboard.url}" + (
        f" and asks for the code {code}" if code else ""
    )
    try:
        print(Screen.of(sys.stdout).finish(visible(text)), flush=True)
        while True:
            time.sleep(3600)  # on Windows, Ctrl-C interrupts a sleep, but no wait for a lock
    except KeyboardInterrupt:
        pass
    finally:
        # Its threads would keep the process alive.
        dashboard.close()
    return CommandResult(Struct(), [], "The dashboard has stopped.")


def _parse_address(text: str) -> str:
    try:
        return parse_dashboard_address(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error
