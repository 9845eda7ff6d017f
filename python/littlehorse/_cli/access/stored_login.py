"""Stores the login of a person for `lh login`, provides a token for each call, and renews it before it expires."""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from littlehorse._cli.access import private_file
from littlehorse._cli.errors import CliError
from littlehorse._connection.client_settings import ClientSettings
from littlehorse._connection.openid.tokens import SignedToken, is_time
from littlehorse._runs.display.terminal import one_line
from littlehorse.client_interceptors import TOKEN_REFRESH_MARGIN, AccessToken, OAuthCredentialsProvider

CALLBACK_PORT = "LHC_OAUTH_CALLBACK_PORT"
DEFAULT_CALLBACK_PORT = 25242


@dataclass(frozen=True, slots=True)
class LoginStore:
    """The provider for logins that the settings name, and the file that stores the tokens (08/K-6)."""

    issuer: str
    client_id: str
    file: Path
    callback_port: int = DEFAULT_CALLBACK_PORT

    @classmethod
    def of(cls, settings: ClientSettings, file: Path) -> LoginStore | None:
        """Returns None if the settings name no provider for people, or a client secret, which is for programs.

        `file` stores the tokens unless the settings name another file. Raises ValueError.
        """
        issuer, client_id = settings.get("LHC_OAUTH_SERVER_URL"), settings.get("LHC_OAUTH_CLIENT_ID")
        if not issuer or not client_id or settings.get("LHC_OAUTH_CLIENT_SECRET"):
            return None
        port = settings.whole_number(CALLBACK_PORT, DEFAULT_CALLBACK_PORT)
        if not 0 <= port <= 65535:
            raise settings.wrong(CALLBACK_PORT, "set it to a port number that the provider knows, or to 0 for any port")
        return cls(issuer, client_id, settings.file("LHC_OAUTH_CREDENTIALS_LOCATION") or file, port)

    def exists(self) -> bool:
        """Returns whether a login is stored."""
        return self.read() is not None

    def read(self) -> AccessToken | None:
        """Returns the token, which may have expired; None without one of this provider. Raises CliError."""
        if not os.path.exists(self.file):
            return None
        try:
            found = json.loads(self.file.read_text("utf-8"))
            if (
                found.get("issuer", self.issuer) != self.issuer
                or found.get("client_id", self.client_id) != self.client_id
            ):
                return None
            if found.get("expiry"):
                found["expires_at"] = datetime.fromisoformat(found["expiry"]).timestamp()
            return AccessToken({**found, "access_token": found["access_token"]})
        except OSError as error:
            raise CliError(f"{self.file} cannot be read: {error.strerror}.") from error
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            raise CliError(f"{self.file} contains no login: log in again with `lh login`.") from error

    def until(self) -> str:
        """Returns how long the login is valid, as text; empty without one."""
        token = self.read()
        if token is None:
            return ""
        return "renewed automatically" if token.data.get("refresh_token") else expiry_text(token.data)

    def save(self, token: dict[str, Any], *, uses_id_token: bool = False) -> AccessToken:
        """Stores a token in the format of the published command line. Raises CliError.

        With `uses_id_token`, the ID token takes the place of the access token, now and after each renewal.
        """
        token = _with_id_token(token) if uses_id_token else token
        names = ("access_token", "token_type", "refresh_token", "uses_id_token")
        found = {name: token[name] for name in names if token.get(name)}
        if token.get("expires_at"):
            found["expiry"] = datetime.fromtimestamp(float(token["expires_at"]), UTC).isoformat()
        found |= {"issuer": self.issuer, "client_id": self.client_id}
        private_file.write(self.file, json.dumps(found, indent=2) + "\n")
        return AccessToken(token)

    def delete(self) -> None:
        """Deletes the stored login. Raises CliError."""
        private_file.delete(self.file)

    def access_token(self) -> AccessToken:
        """Returns a token that is still valid for a while, renewed if necessary. Raises CliError if there is none."""
        token = self._read_or_raise()
        if not _expires_soon(token):
            return token
        with private_file.exclusive_access(self.file):  # a provider may treat a second renewal as theft of the token
            token = self._read_or_raise()
            return self._renew(token) if _expires_soon(token) else token

    def _read_or_raise(self) -> AccessToken:
        token = self.read()
        if token is None:
            raise CliError("You are not logged in: log in with `lh login`.")
        return token

    def _renew(self, token: AccessToken) -> AccessToken:
        # Slow to import, and rarely needed.
        from littlehorse._connection.openid.client import IdentityProvider, ProviderError, Refused

        refresh_token = token.data.get("refresh_token")
        if not refresh_token:
            if token.is_expired():
                raise CliError("Your login has ended: log in again with `lh login`.")
            return token
        try:
            provider = IdentityProvider.discover(self.issuer, self.client_id)
            found = provider.token(grant_type="refresh_token", refresh_token=refresh_token)
        except Refused as refusal:
            if refusal.is_temporary:
                raise CliError(f"Your login cannot be renewed now: try again. {one_line(str(refusal))}") from refusal
            raise CliError(f"Your login has ended: log in again with `lh login`. {one_line(str(refusal))}") from refusal
        except ProviderError as error:
            raise CliError(one_line(str(error))) from error
        return self.save({"refresh_token": refresh_token, **found}, uses_id_token="uses_id_token" in token.data)


class LoginCredentials(OAuthCredentialsProvider):
    """Adds the token of a login to calls."""

    def __init__(self, login: LoginStore) -> None:
        super().__init__(login.client_id, None, None)
        self._login = login

    def access_token(self) -> AccessToken:
        """See `LoginStore.access_token`."""
        return self._login.access_token()


def _with_id_token(token: dict[str, Any]) -> dict[str, Any]:
    """Replaces the access token and its expiry by those of the ID token, which the server verifies."""
    found = SignedToken.parse(token.get("id_token"))
    if found is None or not is_time(expires_at := found.claims.get("exp")):
        raise CliError("The provider has sent no ID token: log in again with `lh login`.")
    return token | {"access_token": found.text, "expires_at": float(expires_at), "uses_id_token": True}


def _expires_soon(token: AccessToken) -> bool:
    """Returns whether a token expires soon. One without an expiry is valid until the server rejects it."""
    return "expires_at" in token.data and token.expires_within(TOKEN_REFRESH_MARGIN.total_seconds())


def expiry_text(token: Mapping[str, Any]) -> str:
    """Returns how long this token is valid, as text."""
    if "expires_at" not in token:
        return "until the provider ends it"
    return f"until {datetime.fromtimestamp(token['expires_at']).astimezone():%Y-%m-%d %H:%M %Z}"
