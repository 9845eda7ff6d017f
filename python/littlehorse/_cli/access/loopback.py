"""Serves the redirect of a browser login on the loopback interface (RFC 8252)."""

from __future__ import annotations

import hmac
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from queue import Empty, Queue
from threading import Thread
from types import TracebackType
from typing import Any, NamedTuple
from urllib.parse import parse_qs, urlsplit

from littlehorse._cli.access.stored_login import CALLBACK_PORT
from littlehorse._cli.errors import CliError
from littlehorse._runs.display.terminal import one_line

HOST = "127.0.0.1"
# Browsers open connections in advance, and never use some of them.
READ_SECONDS = 10
_PAGE = '<!doctype html><html lang="en"><meta charset="utf-8"><title>lh login</title><p>{text} You can close this page.'


class _Response(NamedTuple):
    """What the browser gets."""

    status: int
    headers: dict[str, str]
    text: str


class CallbackServer:
    """Redirects the browser to the provider, and waits for its return with a code."""

    def __init__(self, port: int) -> None:
        """Listens on `port`; 0 = any free port. Raises CliError if it is in use."""
        loopback = self

        class Handler(BaseHTTPRequestHandler):
            timeout = READ_SECONDS

            def do_GET(self) -> None:
                self.wfile.write(self._send_head())

            def do_HEAD(self) -> None:
                self._send_head()

            def _send_head(self) -> bytes:
                status, headers, text = loopback._respond(self.command, self.path, self.headers.get("Host", ""))
                body = _PAGE.format(text=text).encode()
                self.send_response(status)
                for name, value in {**headers, "Content-Type": "text/html", "Content-Length": str(len(body))}.items():
                    self.send_header(name, value)
                self.send_header("Cache-Control", "no-store")
                self.end_headers()
                return body

            def log_message(self, format: str, *_args: Any) -> None:
                """Logs nothing, because the addresses contain codes."""

        try:
            self._server = ThreadingHTTPServer((HOST, port), Handler)
        except OSError as error:
            raise CliError(
                f"lh cannot use port {port} of this machine ({error.strerror}): set {CALLBACK_PORT} to another port "
                "that the provider knows."
            ) from error
        self._thread = Thread(target=self._server.serve_forever, daemon=True)
        self._outcomes: Queue[dict[str, str]] = Queue()
        self._host = f"{HOST}:{self._server.server_port}"
        self.url = f"http://{self._host}/"
        self.redirect_uri = f"{self.url}callback"
        # The address at the provider, and the state that the redirect back must contain.
        self._provider, self._state = "", ""

    def __enter__(self) -> CallbackServer:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if self._thread.ident is not None:
            self._server.shutdown()
            self._thread.join()
        self._server.server_close()

    def send_to(self, provider: str, state: str) -> None:
        """Starts the server. A browser that opens `url` is redirected to the address `provider`."""
        self._provider, self._state = provider, state
        self._thread.start()

    def code(self, seconds: float) -> str:
        """Returns the code from the provider. Raises CliError if it refused the login, or after a timeout."""
        try:
            outcome = self._outcomes.get(timeout=seconds)
        except Empty:
            raise CliError(f"No login was completed within {seconds:.0f} seconds: try again.") from None
        if "code" not in outcome:
            reason = outcome.get("error_description") or outcome.get("error") or "no reason given"
            raise CliError(f"The provider refused the login: {one_line(reason)}.")
        return outcome["code"]

    def _respond(self, method: str, path: str, host: str) -> _Response:
        """Returns status, headers and text for a request."""
        address = urlsplit(path)
        if host != self._host:  # protects against DNS rebinding
            return _Response(421, {}, f"This is {self._host}.")
        if address.path == "/":
            return _Response(302, {"Location": self._provider}, "Continue at the provider.")
        if address.path != "/callback":
            return _Response(404, {}, "There is no such page.")
        found = {name: values[0] for name, values in parse_qs(address.query).items()}
        if not hmac.compare_digest(found.get("state", "").encode(), self._state.encode()):
            return _Response(400, {}, "This is not the answer to the login that lh started.")
        if method == "GET":
            self._outcomes.put(found)
        return _Response(200, {}, "lh has received the answer. Continue in your terminal.")
