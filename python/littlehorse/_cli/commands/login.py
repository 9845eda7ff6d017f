"""`lh login` and `lh logout`: get a token for a person from the configured OpenID provider, and revoke it."""

from __future__ import annotations

import argparse
import os
import sys
import time
import webbrowser
from collections.abc import Mapping
from typing import Any

from littlehorse._cli.access.connection import ConnectionSettings
from littlehorse._cli.access.loopback import CallbackServer
from littlehorse._cli.access.stored_login import expiry_text
from littlehorse._cli.display.output import CommandResult, FieldList
from littlehorse._cli.errors import CliError
from littlehorse._connection.openid.client import DEVICE_GRANT, IdentityProvider, ProviderError, Refused
from littlehorse._runs.display.terminal import Screen, one_line

# Leaves time to find a password and a second factor.
LOGIN_SECONDS = 300.0
# Default delay between two polls if the provider names none, and its increment after a `slow_down` (RFC 8628, 3.5).
POLL_SECONDS = 5


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh login`."""
    parser.description = (
        "Log in at the OpenID provider in LHC_OAUTH_SERVER_URL, as the client in LHC_OAUTH_CLIENT_ID. Later commands "
        "use this login and renew it. Programs do not log in: they use LHC_OAUTH_CLIENT_SECRET."
    )
    parser.add_argument(
        "--device",
        action="store_true",
        help="show a code that you type in a browser on any device (the default on a machine without a display)",
    )
    parser.add_argument(
        "--scope",
        action="append",
        default=[],
        help="request more scopes than openid, e.g. offline_access if the provider renews logins only with it",
    )
    parser.add_argument(
        "--id-token",
        action="store_true",
        help="send the ID token to the server, for providers whose access tokens it cannot verify",
    )


def login(arguments: argparse.Namespace) -> CommandResult:
    """Gets a token through the browser or with a device code, and stores it."""
    settings = ConnectionSettings.of(arguments)
    if settings.login is None:
        if settings.oauth is not None and settings.oauth[1]:
            raise CliError("No login is needed: with LHC_OAUTH_CLIENT_SECRET each command gets a token automatically.")
        raise CliError("The login provider is missing: set LHC_OAUTH_SERVER_URL and LHC_OAUTH_CLIENT_ID.")
    if not settings.is_tls:
        raise CliError("lh only sends a login over TLS: set LHC_API_PROTOCOL to TLS first.")
    scope = " ".join(["openid", *arguments.scope])
    try:
        provider = IdentityProvider.discover(settings.login.issuer, settings.login.client_id)
        if arguments.device or not _has_browser(os.environ):
            token = _by_code(provider, scope)
        else:
            token = _by_browser(provider, scope, settings.login.callback_port)
    except ProviderError as error:
        raise CliError(one_line(str(error))) from error
    settings.login.save(token, uses_id_token=arguments.id_token)
    facts = [
        ("Provider", settings.login.issuer),
        ("Login", settings.login.until()),
        ("Saved in", str(settings.login.file)),
    ]
    return CommandResult({}, [FieldList(facts)], "You are logged in. Next: lh whoami")


def logout(arguments: argparse.Namespace) -> CommandResult:
    """Deletes the stored token and revokes it at the provider. Deletes it even if the provider cannot be reached."""
    found = ConnectionSettings.of(arguments).login
    token = None if found is None else found.read()
    if found is None or token is None:
        return CommandResult({}, [], "You were not logged in.")
    found.delete()
    try:
        provider = IdentityProvider.discover(found.issuer, found.client_id)
        is_revoked = provider.revoke(token.data.get("refresh_token") or token.token)
        problem = "" if is_revoked else "The provider does not support logging out."
    except ProviderError as error:
        problem = one_line(str(error))
    note = "You are logged out."
    if problem:
        note += f" {problem} Anyone with a copy of the login can therefore use it {expiry_text(token.data)}."
    return CommandResult({}, [], note)


def _by_browser(provider: IdentityProvider, scope: str, port: int) -> dict[str, Any]:
    """Runs the authorization code flow with PKCE (RFC 7636)."""
    from authlib.common.security import generate_token

    verifier, nonce = generate_token(64), generate_token(32)
    with CallbackServer(port) as loopback:
        session = provider.session(scope=scope, redirect_uri=loopback.redirect_uri, code_challenge_method="S256")
        address, state = session.create_authorization_url(
            provider.endpoint("authorization"), code_verifier=verifier, nonce=nonce
        )
        loopback.send_to(address, state)
        _print_status(f"Log in with your browser. If it does not open: {loopback.url}")
        webbrowser.open(loopback.url)
        code = loopback.code(LOGIN_SECONDS)
    token = provider.token(session, grant_type="authorization_code", code=code, code_verifier=verifier)
    provider.verify(token.get("id_token"), nonce)
    return token


def _by_code(provider: IdentityProvider, scope: str) -> dict[str, Any]:
    """Runs the device authorization flow, for machines without a browser (RFC 8628)."""
    found = provider.device_code(scope)
    try:
        device_code, user_code, address = found["device_code"], found["user_code"], found["verification_uri"]
        delay, deadline = float(found.get("interval", POLL_SECONDS)), time.monotonic() + float(found["expires_in"])
    except (KeyError, TypeError, ValueError) as error:
        raise CliError(f"The provider at {provider.issuer} did not return a code to enter.") from error
    _print_status(f"Open {address} in a browser on any device, and type {user_code}")
    while time.monotonic() < deadline:
        time.sleep(delay)
        try:
            return provider.token(grant_type=DEVICE_GRANT, device_code=device_code)
        except Refused as refusal:
            if refusal.reason == "slow_down":
                delay += POLL_SECONDS
            elif refusal.reason != "authorization_pending":
                raise
    raise CliError("Nobody typed the code in time: try again.")


def _has_browser(environment: Mapping[str, str]) -> bool:
    """Returns whether a browser can open on the user's own screen. Text browsers cannot show most login pages."""
    if environment.get("BROWSER"):
        return True
    if sys.platform in ("darwin", "win32"):
        return "SSH_CONNECTION" not in environment
    return bool(environment.get("DISPLAY") or environment.get("WAYLAND_DISPLAY"))


def _print_status(text: str) -> None:
    """Prints a status line while the command waits."""
    print(Screen.of(sys.stderr).finish(one_line(text)), file=sys.stderr, flush=True)
