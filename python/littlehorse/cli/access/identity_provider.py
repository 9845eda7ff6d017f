"""Calls the OpenID provider where people log in, and turns its errors into sentences."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote

from littlehorse.cli.errors import CliError
from littlehorse.connection.proxies import request_proxies
from littlehorse.runs.display.terminal import one_line

# For each request.
TIMEOUT_SECONDS = 20.0
# Asymmetric algorithms only: the published keys of a provider verify them. HMAC would need a shared secret.
ALGORITHMS = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA")
# Maximum difference between the provider's clock and ours.
LEEWAY_SECONDS = 60
DEVICE_GRANT = "urn:ietf:params:oauth:grant-type:device_code"


class Refused(CliError):
    """A rejection by the provider. `reason` is one of the codes of RFC 6749 and RFC 8628."""

    def __init__(self, message: str, reason: str) -> None:
        super().__init__(message)
        self.reason = reason


@dataclass(frozen=True, slots=True)
class IdentityProvider:
    """An OpenID provider, called as a client with or without a secret. All methods raise CliError."""

    issuer: str
    client_id: str
    # Provider metadata of OpenID Connect Discovery 1.0.
    about: dict[str, Any] = field(repr=False)
    client_secret: str | None = field(default=None, repr=False)

    @classmethod
    def discover(cls, issuer: str, client_id: str) -> IdentityProvider:
        """Fetches the provider's metadata, which names its endpoints."""
        from authlib.oidc.discovery import get_well_known_url

        _require_encryption(issuer)
        about = _get(issuer, get_well_known_url(issuer, external=True))
        if str(about.get("issuer")).rstrip("/") != issuer.rstrip("/"):
            raise CliError(
                f"The provider at {issuer} identifies itself as {about.get('issuer')}: set LHC_OAUTH_SERVER_URL to "
                "that address."
            )
        return cls(issuer, client_id, about)

    def endpoint(self, name: str) -> str:
        """Returns the address of an endpoint, e.g. of `token`."""
        address = self.about.get(f"{name}_endpoint")
        if not isinstance(address, str):
            raise CliError(f"The provider at {self.issuer} has no {name.replace('_', ' ')} endpoint.")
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
                secret, method = quote(secret, safe=""), "client_secret_basic"
        return OAuth2Session(self.client_id, secret, token_endpoint_auth_method=method, **options)

    def token(self, session: Any = None, **request: Any) -> dict[str, Any]:
        """Requests a token from the token endpoint; returns its response."""
        with _as_cli_errors(self.issuer):
            address = self.endpoint("token")
            found = (session or self.session()).fetch_token(
                address, timeout=TIMEOUT_SECONDS, proxies=request_proxies(address), **request
            )
        if not isinstance(found.get("access_token"), str):
            raise CliError(f"The provider at {self.issuer} answered without a token.")
        return dict(found)

    def device_code(self, scope: str) -> dict[str, Any]:
        """Requests a code that a person types on another device (RFC 8628)."""
        form = {"client_id": self.client_id, "scope": scope}
        with _as_cli_errors(self.issuer):
            address = self.endpoint("device_authorization")
            response = self.session().post(
                address, data=form, withhold_token=True, timeout=TIMEOUT_SECONDS, proxies=request_proxies(address)
            )
            return _object(self.issuer, response)

    def revoke(self, token: str) -> bool:
        """Revokes a token; returns False if the provider has no revocation endpoint (RFC 7009)."""
        if "revocation_endpoint" not in self.about:
            return False
        with _as_cli_errors(self.issuer):
            address = self.endpoint("revocation")
            response = self.session().revoke_token(
                address, token=token, timeout=TIMEOUT_SECONDS, proxies=request_proxies(address)
            )
            response.raise_for_status()
        return True

    def verify(self, id_token: Any, nonce: str) -> None:
        """Checks that the provider has issued this id token for this login (OpenID Connect Core 1.0, 3.1.3.7)."""
        from joserfc import jwt
        from joserfc.errors import JoseError
        from joserfc.jwk import KeySet

        keys: Any = _get(self.issuer, str(self.about.get("jwks_uri")))
        claims = jwt.JWTClaimsRegistry(
            leeway=LEEWAY_SECONDS,
            iss={"essential": True, "value": self.about["issuer"]},
            aud={"essential": True, "value": self.client_id},
            exp={"essential": True},
            nonce={"essential": True, "value": nonce},
        )
        try:
            claims.validate(jwt.decode(str(id_token), KeySet.import_key_set(keys), ALGORITHMS).claims)
        except (JoseError, ValueError) as error:
            raise CliError(f"The id token from the provider at {self.issuer} cannot be trusted ({error}).") from error


def _require_encryption(address: str) -> None:
    from authlib.common.security import is_secure_transport

    if not is_secure_transport(address):
        raise CliError(f"{address} is not a valid login address: it must begin with https://.")


def _get(issuer: str, address: str) -> dict[str, Any]:
    import requests

    with _as_cli_errors(issuer):
        return _object(issuer, requests.get(address, timeout=TIMEOUT_SECONDS, proxies=request_proxies(address)))


def _object(issuer: str, response: Any) -> dict[str, Any]:
    """Returns the JSON object of a response."""
    try:
        found = response.json()
    except ValueError:
        found = None
    if isinstance(found, dict) and isinstance(found.get("error"), str):
        raise _refusal(issuer, found["error"], found.get("error_description"))
    if not response.ok or not isinstance(found, dict):
        raise CliError(
            f"{issuer} is not an OpenID provider (status {response.status_code}): set LHC_OAUTH_SERVER_URL to the "
            "address of the issuer, such as https://login.example.com/realms/shop."
        )
    return found


def _refusal(issuer: str, reason: str, description: Any) -> Refused:
    return Refused(f"The provider at {issuer} refused the request: {one_line(str(description or reason))}.", reason)


@contextmanager
def _as_cli_errors(issuer: str) -> Iterator[None]:
    """Converts connection errors and rejections of the provider to CliError."""
    import requests
    from authlib.common.errors import AuthlibBaseError

    try:
        yield
    except AuthlibBaseError as error:
        raise _refusal(issuer, error.error, error.description) from error
    except requests.exceptions.SSLError as error:
        raise CliError(
            f"This machine does not trust the certificate of {issuer}: set REQUESTS_CA_BUNDLE to the file of its "
            "authority."
        ) from error
    except requests.exceptions.ProxyError as error:
        raise CliError(
            f"The provider at {issuer} cannot be reached through the proxy of this machine: check https_proxy, or add "
            "the provider to no_proxy."
        ) from error
    except (requests.ConnectionError, requests.Timeout) as error:
        raise CliError(f"No provider answers at {issuer}, the address in LHC_OAUTH_SERVER_URL.") from error
    except (requests.RequestException, ValueError) as error:
        raise CliError(f"The request to the provider at {issuer} failed ({one_line(str(error))}).") from error
