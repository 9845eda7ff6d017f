"""An identity provider on loopback for tests: issues tokens to clients and introspects them (RFC 6749, RFC 7662)."""

import base64
import json
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from types import TracebackType
from typing import Any
from urllib.parse import parse_qs

SERVER_ID, SERVER_SECRET = "lh-server", "server-secret"
HOUR = 3600


class Provider:
    """Every token is the id of its client, unless `token_info` has another response for it."""

    def __init__(self) -> None:
        self.token_info: dict[str, dict[str, Any]] = {}
        self.is_broken = False
        # Error for all token requests.
        self.token_error: dict[str, str] = {}
        # Introspected tokens, in order.
        self.introspected: list[str] = []
        # Part of every answer about a token that names no audience itself.
        self.audience = {"aud": "lh"}
        # Forms of the requests of programs for tokens, in order.
        self.token_requests: list[dict[str, list[str]]] = []
        provider = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                form = parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
                status, response = provider.handle_post(self.path, form, self.headers.get("Authorization", ""))
                self.send(status, response, {})

            def do_GET(self) -> None:
                self.send(*provider.handle_get(self.path))

            def send(self, status: int, response: "dict[str, Any]", headers: "dict[str, str]") -> None:
                body = json.dumps(response).encode()
                self.send_response(status)
                headers = {"Content-Type": "application/json", "Content-Length": str(len(body)), **headers}
                for name, value in headers.items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, format: str, *_args: Any) -> None:
                """Suppresses the log."""

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        self._thread = Thread(target=self._server.serve_forever, daemon=True)

    def __enter__(self) -> "Provider":
        self._thread.start()
        return self

    def __exit__(
        self, kind: "type[BaseException] | None", error: "BaseException | None", trace: "TracebackType | None"
    ) -> None:
        self._server.shutdown()
        self._server.server_close()
        self._thread.join()

    @property
    def flags(self) -> "tuple[str, ...]":
        """Flags that make a server use this provider. The token `root` is that of its admin."""
        return (
            *("--oauth-introspect-url", f"{self.url}/introspect"),
            *("--oauth-client-id", SERVER_ID, "--oauth-client-secret", SERVER_SECRET),
            *("--oauth-audience", "lh", "--admin", "root"),
        )

    def handle_get(self, path: str) -> "tuple[int, dict[str, Any], dict[str, str]]":
        """Returns status, body and headers of the response to a GET."""
        return 404, {}, {}

    def handle_post(self, path: str, form: "dict[str, list[str]]", authorization: str) -> "tuple[int, dict[str, Any]]":
        """Returns status and body of the response to a POST."""
        user, _, password = base64.b64decode(authorization.removeprefix("Basic ")).decode().partition(":")
        if self.is_broken:
            return 500, {}
        if path == "/token" and self.token_error:
            return 401, self.token_error
        if path == "/token" and form["grant_type"] == ["client_credentials"]:
            self.token_requests.append(form)
            return 200, {"access_token": user, "token_type": "Bearer", "expires_in": HOUR}
        if path != "/introspect" or (user, password) != (SERVER_ID, SERVER_SECRET):
            return 401, {}
        (token,) = form["token"]
        self.introspected.append(token)
        default = {"active": True, "scope": "lh", "client_id": token, "exp": int(time.time()) + HOUR}
        return 200, self.audience | self.token_info.get(token, default)
