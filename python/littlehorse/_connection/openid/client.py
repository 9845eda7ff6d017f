"""Calls the OpenID provider where people log in, and turns its errors into sentences."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from http import HTTPStatus
from typing import Any
from urllib.parse import quote

from littlehorse._connection.loopback import is_trusted_url
from littlehorse._connection.openid import discovery
from littlehorse._connection.openid.discovery import TIMEOUT_SECONDS, FetchError, connection_problem, quoted
from littlehorse._connection.openid.tokens import CLOCK_LEEWAY_SECONDS, InvalidToken, SignedToken, is_time
from littlehorse._connection.proxies import request_proxies

DEVICE_GRANT = "urn:ietf:params:oauth:grant-type:device_code"
# Refusals that do not concern the login.
_TEMPORARY = ("server_error", "temporarily_unavailable", "too_many_requests", "slow_down")


class ProviderError(Exception):
    """A request to the provider has failed. The text is a sentence, and may repeat what the provider has sent."""


class Refused(ProviderError):
    """A rejection by the provider. `reason` is one of the codes of RFC 6749 and RFC 8628."""

    def __init__(self, message: str, reason: str, status: int | None = None) -> None:
        super().__init__(message)
        self.reason = reason
        self.is_temporary = reason in _TEMPORARY or status == HTTPStatus.TOO_MANY_REQUESTS


@dataclass(frozen=True, slots=True)
class IdentityProvider:
    """An OpenID provider, called as a client with or without a secret. All methods raise ProviderError."""

    issuer: str
    client_id: str
    # Provider metadata of OpenID Connect Discovery 1.0.
    about: dict[str, Any] = field(repr=False)
    client_secret: str | None = field(default=None, repr=False)

    @classmethod
    def discover(cls, issuer: str, client_id: str, setting: str = "LHC_OAUTH_SERVER_URL") -> IdentityProvider:
        """Fetches the provider's metadata, which names its endpoints. `setting` is the source of `issuer`."""
        _require_encryption(issuer)
        try:
            return cls(issuer, client_id, discovery.discover(issuer, setting))
        except FetchError as error:
            raise ProviderError(
                f"The provider at {issuer} {error}. {setting} must be the address of the issuer, such as "
                "https://login.example.com/realms/shop."
            ) from error

    def endpoint(self, name: str) -> str:
        """Returns the address of an endpoint, e.g. of `token`."""
        address = self.about.get(f"{name}_endpoint")
        if not isinstance(address, str):
            raise ProviderError(f"The provider at {self.issuer} has no {name.replace('_', ' ')} endpoint.")
        _require_encryption(address)
        return address

    def session(self, **options: Any) -> Any:
        """Returns an Authlib session for these endpoints."""
        from authlib.integrations.requests_client import OAuth2Session

        secret, method = self.client_secret, "none"
        if secret is not None:
            offered = self.about.get("token_endpoint_auth_methods_supported") or ["client_secret_basic"]
            # Providers disagree on whether the header is escaped, so text that needs it goes into the form if it may.
            is_plain = all(quote(text, safe="") == text for text in (self.client_id, secret))
            if "client_secret_post" in offered and not (is_plain and "client_secret_basic" in offered):
                method = "client_secret_post"
            else:
                method = "client_secret_basic"  # Authlib escapes the secret
        return OAuth2Session(self.client_id, secret, token_endpoint_auth_method=method, **options)

    def token(self, session: Any = None, **request: Any) -> dict[str, Any]:
        """Requests a token from the token endpoint; returns its response."""
        session = session or self.session()
        session.register_compliance_hook("access_token_response", partial(_check_rate_limit, self.issuer))
        with _as_provider_errors(self.issuer):
            address = self.endpoint("token")
            found = session.fetch_token(address, timeout=TIMEOUT_SECONDS, proxies=request_proxies(address), **request)
        if not isinstance(found.get("access_token"), str):
            raise ProviderError(f"The provider at {self.issuer} answered without a token.")
        return dict(found)

    def device_code(self, scope: str) -> dict[str, Any]:
        """Requests a code that a person types on another device (RFC 8628)."""
        form = {"client_id": self.client_id, "scope": scope}
        with _as_provider_errors(self.issuer):
            address = self.endpoint("device_authorization")
            response = self.session().post(
                address, data=form, withhold_token=True, timeout=TIMEOUT_SECONDS, proxies=request_proxies(address)
            )
            return _object(self.issuer, response)

    def revoke(self, token: str) -> bool:
        """Revokes a token; returns False if the provider has no revocation endpoint (RFC 7009)."""
        if "revocation_endpoint" not in self.about:
            return False
        with _as_provider_errors(self.issuer):
            address = self.endpoint("revocation")
            response = self.session().revoke_token(
                address, token=token, timeout=TIMEOUT_SECONDS, proxies=request_proxies(address)
            )
            response.raise_for_status()
        return True

    def verify(self, id_token: Any, nonce: str) -> None:
        """Checks that the provider has issued this id token for this login (OpenID Connect Core 1.0, 3.1.3.7)."""
        from littlehorse._connection.openid.keys import KeySet

        token = SignedToken.parse(id_token)
        try:
            if token is None:
                raise InvalidToken("is missing, or is not a signed JWT")
            with _as_provider_errors(self.issuer):
                keys = KeySet.fetch(self.about)
            token.verify(self.issuer, [self.client_id], keys.verify, CLOCK_LEEWAY_SECONDS)
            self._check_login(token, nonce)
        except InvalidToken as error:
            message = f"The id token from the provider at {self.issuer} cannot be trusted: it {error}."
            raise ProviderError(message) from error

    def _check_login(self, token: SignedToken, nonce: str) -> None:
        claims = token.claims
        if token.issuer != self.about["issuer"]:
            raise InvalidToken(f"spells its issuer {quoted(claims['iss'])}, unlike the discovery document")
        if claims.get("azp", self.client_id) != self.client_id:
            raise InvalidToken(f"was issued to the client {quoted(claims['azp'])}")
        if claims.get("nonce") != nonce:
            raise InvalidToken("belongs to another login")
        issued_at = claims.get("iat", 0)
        if not is_time(issued_at) or issued_at > time.time() + CLOCK_LEEWAY_SECONDS:
            raise InvalidToken("is dated in the future: compare the clocks of this machine and the provider")


def _require_encryption(address: str) -> None:
    if not is_trusted_url(address):
        raise ProviderError(f"{address} is not a valid login address: it must begin with https://.")


def _check_rate_limit(issuer: str, response: Any) -> Any:
    """Raises the error of a response with status 429. Authlib drops the status, and providers differ in their codes."""
    if response.status_code == HTTPStatus.TOO_MANY_REQUESTS:
        _object(issuer, response)
    return response


def _object(issuer: str, response: Any) -> dict[str, Any]:
    """Returns the JSON object of a response."""
    try:
        found = response.json()
    except ValueError:
        found = None
    if isinstance(found, dict) and isinstance(found.get("error"), str):
        raise _refusal(issuer, found["error"], found.get("error_description"), response.status_code)
    if not response.ok or not isinstance(found, dict):
        raise ProviderError(f"The provider at {issuer} sends no usable response (status {response.status_code}).")
    return found


def _refusal(issuer: str, reason: str, description: Any, status: int | None = None) -> Refused:
    return Refused(f"The provider at {issuer} refused the request: {description or reason}.", reason, status)


@contextmanager
def _as_provider_errors(issuer: str) -> Iterator[None]:
    """Converts connection errors and rejections of the provider to ProviderError."""
    import requests
    from authlib.common.errors import AuthlibBaseError

    try:
        yield
    except AuthlibBaseError as error:
        raise _refusal(issuer, error.error or "", error.description) from error
    except FetchError as error:
        raise ProviderError(f"The provider at {issuer} {error}.") from error
    except (requests.ConnectionError, requests.Timeout) as error:
        raise ProviderError(f"The provider at {issuer} {connection_problem(error)}.") from error
    except (requests.RequestException, ValueError) as error:
        raise ProviderError(f"The request to the provider at {issuer} failed ({error}).") from error
