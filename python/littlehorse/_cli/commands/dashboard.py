"""`lh dashboard`: serves the dashboard of any server, with the rights of the user or to other users."""

from __future__ import annotations

import argparse
import secrets
import signal
import sys
import time
from dataclasses import replace

import grpc

from littlehorse._cli.access.connection import Connection, credentials, read_certificates
from littlehorse._cli.display.output import CommandResult
from littlehorse._cli.errors import CliError
from littlehorse._runs.display.terminal import Screen, visible
from littlehorse._web.arguments import add_web_arguments, web_settings_of
from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.in_process import serve_with
from littlehorse._web.settings.process import WebSettings

# Without letters and digits that are easily confused.
LETTERS = "ABCDEFGHJKLMNPQRSTUVWXYZ23456789"
CODE_LENGTH = 10


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh dashboard`."""
    parser.description = (
        "Serve the dashboard of the server on this machine until Ctrl-C. The dashboard calls the server with your "
        "certificate or login, so it asks for a code that only you can see. With --issuer, or for other machines, "
        "each user logs in instead, and has their own rights."
    )
    add_web_arguments(parser)


def show(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Serves the dashboard until Ctrl-C."""
    try:
        settings = _settings(connection, arguments)
        dashboard = serve_with(settings)
    except ValueError as error:
        raise CliError(f"The dashboard cannot start: {str(error).removesuffix('.')}.") from error
    if dashboard is None:
        raise CliError(f"The dashboard cannot listen on {arguments.listen}: choose another address with --listen.")
    text = f"The dashboard of {settings.server.address} is at {dashboard.url}"
    text += f" and, for browsers, at {settings.url}" if settings.url else ""
    text += f" and asks for the code {settings.server.code}" if settings.server.code else ""
    # Without a handler, SIGTERM would be ignored in process 1 of a container.
    previous = signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        print(Screen.of(sys.stdout).finish(visible(text)), flush=True)
        while True:
            time.sleep(3600)  # on Windows, Ctrl-C interrupts a sleep, but no wait for a lock
    except KeyboardInterrupt:
        pass
    finally:
        signal.signal(signal.SIGTERM, previous)
        dashboard.close()
    return CommandResult({}, [], "The dashboard has stopped.")


def _settings(connection: Connection, arguments: argparse.Namespace) -> WebSettings:
    """Returns the settings of the dashboard. If other users log in to it, it never gets this user's credentials."""
    own = connection.settings
    settings = web_settings_of(arguments, ServerTarget(own.address, tenant=own.tenant or ""))
    if settings.is_published or settings.provider is not None:
        trust = grpc.ssl_channel_credentials(read_certificates(own).authority) if own.is_tls else None
        return replace(settings, server=replace(settings.server, credentials=trust))
    is_authenticated = own.client_cert is not None or own.has_token
    code = "".join(secrets.choice(LETTERS) for _ in range(CODE_LENGTH)) if is_authenticated else ""
    server = replace(settings.server, credentials=credentials(own) if own.is_tls else None, code=code)
    return replace(settings, server=server)
