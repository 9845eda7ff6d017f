"""Declares the flags of `lh dashboard`, and reads them."""

from __future__ import annotations

import argparse
import os
from collections.abc import Callable
from pathlib import Path

from littlehorse._web.settings.address import DEFAULT_ADDRESS, ServerTarget, parse_dashboard_address
from littlehorse._web.settings.process import ProviderSettings, WebSettings, parse_public_url

# Other users of the machine could read a secret in the command line.
SECRET_VARIABLE = "LHS_DASHBOARD_CLIENT_SECRET"


def add_web_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the flags."""
    add = parser.add_argument
    add(
        "--listen",
        metavar="HOST:PORT",
        type=_argument_type(parse_dashboard_address),
        default=DEFAULT_ADDRESS,
        help="address to listen on (default: %(default)s)",
    )
    add("--url", type=_argument_type(parse_public_url), help="address that browsers use, with the path of a proxy")
    add("--tls-cert", metavar="FILE", type=Path, help="PEM file of the certificate for browsers")
    add("--tls-key", metavar="FILE", type=Path, help="PEM file of its key")
    add("--inbound-webhooks", metavar="FILE", type=Path, help="TOML file that defines inbound webhooks")
    add("--issuer", metavar="URL", help="OpenID provider at which users log in")
    add("--client-id", metavar="ID", help=f"client id of the dashboard there; a secret is read from {SECRET_VARIABLE}")
    add("--scopes", metavar="NAMES", help="scopes of a login, separated by spaces")


def web_settings_of(arguments: argparse.Namespace, server: ServerTarget) -> WebSettings:
    """Returns the settings that the flags describe. Raises ValueError."""
    provider = None
    if arguments.issuer and arguments.client_id:
        secret = os.environ.get(SECRET_VARIABLE) or None
        provider = ProviderSettings(
            arguments.issuer, arguments.client_id, secret, arguments.scopes, issuer_setting="--issuer"
        )
    elif arguments.issuer or arguments.client_id or arguments.scopes:
        raise ValueError("a login at a provider needs both --issuer and --client-id")
    return WebSettings(
        server,
        arguments.listen,
        arguments.url,
        certificate=arguments.tls_cert,
        key=arguments.tls_key,
        provider=provider,
        inbound_webhooks=arguments.inbound_webhooks,
    )


def _argument_type(parse: Callable[[str], str]) -> Callable[[str], str]:
    def parse_argument(text: str) -> str:
        try:
            return parse(text)
        except ValueError as error:
            raise argparse.ArgumentTypeError(str(error)) from error

    return parse_argument
