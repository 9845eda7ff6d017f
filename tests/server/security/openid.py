"""An OpenID provider on loopback for tests, with logins by a browser or by a code (RFC 7636, RFC 8628)."""

import time
from hashlib import sha256
from typing import Any
from urllib.parse import parse_qs, urlencode, urlsplit

from authlib.common.encoding import to_unicode, urlsafe_b64encode

from tests.server.security.provider import HOUR, Provider
from tests.server.security.sign_in.issuer import public_jwk, sign

CLIENT = "lh"
DEVICE_GRANT = "urn:ietf:params:oauth:grant-type:device_code"


class OpenIdProvider(Provider):
    """Every user is Ann. Each login returns a token and a refresh token, which works once."""

    def __init__(self) -> None:
        super().__init__()
        self.expires_in = HOUR
        # Returned to the browser instead of a code, e.g. {"error": "access_denied"}.
        self.login_error: dict[str, str] = {}
        # Errors for the next requests for a device's token.
        self.device_errors: list[str] = []
        self.claims: dict[str, Any] = {}
        self.header: dict[str, Any] = {}
        self.keys = [public_jwk("ec")]
        self.grants: list[str] = []
        self.revoked: list[str] = []
        self.scopes: list[str] = []
        self._login: dict[str, str] = {}
        self._refresh_token = ""

    def handle_get(self, path: str) -> "tuple[int, dict[str, Any], dict[str, str]]":
        """Serves the endpoints, the keys, and the login page, which needs no input."""
        address = urlsplit(path)
        if address.path == "/.well-known/openid-configuration":
            names = ("authorization", "token", "device_authorization", "revocation")
            endpoints = {f"{name}_endpoint": f"{self.url}/{name}" for name in names}
            return 200, {"issuer": self.url, "jwks_uri": f"{self.url}/keys", **endpoints}, {}
        if address.path == "/keys":
            return 200, {"keys": self.keys}, {}
        if address.path != "/authorization":
            return 404, {}, {}
        self._login = {name: values[0] for name, values in parse_qs(address.query).items()}
        assert (self._login["client_id"], self._login["code_challenge_method"]) == (CLIENT, "S256")
        self.scopes.append(self._login["scope"])
        response = {"state": self._login["state"], **(self.login_error or {"code": "code"})}
        return 302, {}, {"Location": f"{self._login['redirect_uri']}?{urlencode(response)}"}

    def handle_post(self, path: str, form: "dict[str, list[str]]", authorization: str) -> "tuple[int, dict[str, Any]]":
        """Returns status and body of the response to a POST."""
        sent = {name: values[0] for name, values in form.items()}
        if path == "/device_authorization":
            self.scopes.append(sent["scope"])
            code = {"device_code": "device", "user_code": "WDJB-MJHT", "verification_uri": f"{self.url}/device"}
            return 200, {**code, "expires_in": HOUR, "interval": 0}
        if path == "/revocation":
            self.revoked.append(sent["token"])
            return 200, {}
        if path != "/token" or sent["grant_type"] == "client_credentials":
            return super().handle_post(path, form, authorization)
        self.grants.append(sent["grant_type"])
        if sent["grant_type"] == DEVICE_GRANT and self.device_errors:
            return 400, {"error": self.device_errors.pop(0)}
        return (200, self._tokens()) if self._is_valid_grant(sent) else (400, {"error": "invalid_grant"})

    def _is_valid_grant(self, sent: "dict[str, str]") -> bool:
        """Returns whether the grant belongs to the present login or to the last token."""
        if sent["grant_type"] == "authorization_code":
            challenge = to_unicode(urlsafe_b64encode(sha256(sent["code_verifier"].encode()).digest()))
            return (sent["code"], sent["redirect_uri"], challenge) == (
                "code",
                self._login["redirect_uri"],
                self._login["code_challenge"],
            )
        if sent["grant_type"] == "refresh_token":
            return sent["refresh_token"] == self._refresh_token
        return (sent["grant_type"], sent["device_code"]) == (DEVICE_GRANT, "device")

    def _tokens(self) -> "dict[str, Any]":
        number, now = len(self.grants), int(time.time())
        token, self._refresh_token = f"token-{number}", f"renews-{number}"
        self.token_info[token] = {"active": True, "scope": "openid", "client_id": CLIENT, "username": "ann"}
        self.token_info[token]["exp"] = now + HOUR
        claims = {"iss": self.url, "aud": CLIENT, "sub": "1", "iat": now, "exp": now + HOUR}
        claims |= {"nonce": self._login.get("nonce", ""), **self.claims}
        found = {"access_token": token, "refresh_token": self._refresh_token, "token_type": "Bearer"}
        id_token = sign(claims, "ec", **self.header)
        return {**found, "expires_in": self.expires_in, "id_token": id_token}
