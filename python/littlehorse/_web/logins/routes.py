"""Handles the requests that begin, describe and end a session, and finds the viewer of every other request.

There are three ways to log in:

* The user pastes the code that `lh dashboard` shows, if the dashboard has one (`log_in`).
* Otherwise, the user may paste a token (`log_in`).
* `log_in` returns the address of the provider, and keeps the pending login in a cookie. The provider redirects the
  browser to `finish_login`, which creates the session. Its errors reach the page in a short-lived problem cookie.
"""

from __future__ import annotations

import hmac
import json
import re
from collections.abc import Callable
from typing import Any
from urllib.parse import quote, unquote

import grpc
from google.protobuf.empty_pb2 import Empty
from starlette.requests import Request
from starlette.responses import Response

from littlehorse._connection.admin.people_pb2 import RecordSignInRequest
from littlehorse._connection.openid.tokens import SignedToken, email_of
from littlehorse._connection.rpc_table import RPC
from littlehorse._process.loggers import logger_of
from littlehorse._web.dashboard.pages import Viewer
from littlehorse._web.dashboard.response import RequestError, as_json
from littlehorse._web.dashboard.server_channel import ServerChannel
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.logins.code_flow import LOGIN_SECONDS, CodeFlow, PendingLogin
from littlehorse._web.logins.cookies import cookie, cookie_of
from littlehorse._web.logins.sessions import Sessions
from littlehorse._web.logins.user_token import UserToken
from littlehorse._web.server_access import TOKEN
from littlehorse._web.settings.process import ProviderSettings, WebSettings

logger = logger_of(__name__)

# The name with which a page was loaded, percent-encoded. It is in quotes, because proxies drop empty headers.
LOGIN_HEADER = "X-Littlehorse-Login"
# With the rest of a pending login, it must fit into a cookie of 4 KB.
PAGE_LENGTH_MAX = 2000
PAGE_URL_LENGTH_MAX = 500
# The login page shows the reason of a failure for this long.
PROBLEM_SECONDS = 60
PROBLEM_LENGTH_MAX = 400
# A valid URL of the page: an origin and a path, without characters that could end a header.
_PAGE_URL = re.compile(r"https?://[\w.:\[\]-]+/[\w./~%-]*", re.ASCII)


class LoginRoutes:
    """The logins of one dashboard. All methods block, and raise RequestError or the errors of the server."""

    def __init__(self, settings: WebSettings, channel: ServerChannel, port: int) -> None:
        self._settings = settings
        self._server = settings.server
        self._channel = channel
        # A cookie applies to all ports of a host.
        self._cookie_name = f"littlehorse-{port}"
        self._sessions = Sessions()
        self._provider = None if self._server.code else settings.provider or ProviderSettings.of_client_settings()
        self._flow = None if self._provider is None else CodeFlow(self._provider)
        is_open = not settings.is_published and not self._server.code
        self._anonymous = Viewer(ServerClient(self._server, channel=channel)) if is_open else None

    def viewer(self, request: Request) -> Viewer:
        """Returns the viewer of the browser's session, or the anonymous one where that is allowed.

        All tabs share the session. A page that was loaded with another login is refused, because it would show the
        input of one user to the next, and send it in that user's name.
        """
        found = self._sessions.viewer(self._cookie(request)) or self._anonymous
        expected = request.headers.get(LOGIN_HEADER)
        if found is not None and expected is not None and unquote(expected.strip('"')) != found.name:
            found = self._identify_again(self._cookie(request))
            if found is not None:
                raise RequestError(401, "other login", f"{found.name} has logged in from another tab of this browser.")
        if found is None:
            what = "Enter the code that `lh dashboard` shows." if self._server.code else "Log in first."
            raise RequestError(401, "UNAUTHENTICATED", what)
        return found

    def describe(self, request: Request) -> Response:
        """Describes the login of this browser, and the available ways to log in."""
        viewer = self._identify_again(self._cookie(request))
        return _json(
            name="" if viewer is None else viewer.name,
            provider=self._provider and self._provider.issuer,
            hasCode=bool(self._server.code),
            problem=unquote(self._cookie(request, "-problem")) if viewer is None else "",
        )

    def log_in(self, request: Request, body: bytes) -> Response:
        """Logs in with a `token` that the user has pasted. Without one, returns the URL of the provider's login."""
        given = _object(body)
        page_url = require_same_origin(given.get("place"), request.headers["origin"])
        if "token" in given:
            session = self._create_session(request, self._viewer_of_pasted(given["token"]))
            return _with_cookies(_json(), cookie(self._cookie_name, session, page_url))
        if self._flow is None:
            raise RequestError(404, "no provider", "Log in with a token: no provider is set.")
        login = PendingLogin(page_url, _fragment(given.get("page")))
        # Each tab has a cookie of its own. Browsers send no `SameSite=Strict` cookie when the provider redirects them.
        name, value = f"{self._cookie_name}-login-{login.state}", self._flow.to_cookie(login)
        pending = cookie(name, value, login.callback, is_strict=False, seconds=LOGIN_SECONDS)
        return _with_cookies(_json(address=self._flow.authorization_url(login)), pending)

    def finish_login(self, request: Request, fields: dict[str, list[str]]) -> Response:
        """Finishes a login when the provider redirects the browser back, and redirects it to the page it came from."""
        parameters = {name: values[0] for name, values in fields.items()}
        state = parameters.get("state", "")
        login = self._flow.from_cookie(self._cookie(request, f"-login-{state}"), state) if self._flow else None
        if self._flow is None or login is None:
            problem = "The login took too long, or began in another browser. Try again."
            return _redirect("./", self._problem_cookie(problem, self._settings.url or "/"))
        try:
            tokens = self._flow.finish(login, parameters)
            session = self._create_session(request, self._viewer_of_tokens(tokens, self._flow), tokens["id_token"])
            cookies = [cookie(self._cookie_name, session, login.page_url)]
            cookies += [self._problem_cookie("", login.page_url)] if self._cookie(request, "-problem") else []
        except (RequestError, grpc.RpcError) as error:
            problem = str(error) if isinstance(error, RequestError) else f"The login failed: {error.details()}"
            logger.warning("A browser is not logged in: %r", problem)
            cookies = [self._problem_cookie(problem, login.page_url)]
        finished = cookie(f"{self._cookie_name}-login-{state}", "", login.callback, seconds=0)
        return _redirect(login.page_url + login.page, *cookies, finished)

    def log_out(self, request: Request, body: bytes) -> Response:
        """Ends the session of this browser. `address` in the response ends the session at the provider, too."""
        page_url = require_same_origin(_object(body).get("place"), request.headers["origin"])
        id_token = self._sessions.end(self._cookie(request))
        cookies, address = [cookie(self._cookie_name, "", page_url, seconds=0)], None
        try:
            address = self._flow and self._flow.logout_url(page_url, id_token)
        except RequestError as error:
            problem = f"You are logged out here, but not at the provider. {error}"
            cookies.append(self._problem_cookie(problem, page_url))
        return _with_cookies(_json(address=address) if address else _json(), *cookies)

    def _cookie(self, request: Request, suffix: str = "") -> str:
        return cookie_of("; ".join(request.headers.getlist("cookie")), self._cookie_name + suffix)

    def _problem_cookie(self, problem: str, page_url: str) -> str:
        text = quote(problem[:PROBLEM_LENGTH_MAX], errors="replace")
        return cookie(f"{self._cookie_name}-problem", text, page_url, seconds=PROBLEM_SECONDS if problem else 0)

    def _create_session(self, request: Request, viewer: Viewer, id_token: str = "") -> str:
        _record_sign_in(viewer.client, id_token)
        self._sessions.end(self._cookie(request))
        return self._sessions.create(viewer, id_token)

    def _viewer_of_pasted(self, text: Any) -> Viewer:
        token = text.strip() if isinstance(text, str) else ""
        if not TOKEN.fullmatch(token):
            raise RequestError(400, "no token", "This is not a token: a token is one long word without spaces.")
        if not self._server.code:
            return self._viewer_of(lambda: token)
        if not hmac.compare_digest(self._server.code, token.upper()):
            raise RequestError(403, "wrong code", "This is not the code that `lh dashboard` shows.")
        return self._viewer_of(None)

    def _viewer_of_tokens(self, tokens: dict[str, Any], flow: CodeFlow) -> Viewer:
        """Uses the access token if the server accepts it. Many providers issue that for their own services only."""
        token = UserToken(tokens, flow.renew)
        try:
            return self._viewer_of(token.token)
        except (RequestError, grpc.RpcError) as error:
            if not _is_unauthenticated(error):
                raise
        token.use_id_token()
        return self._viewer_of(token.token)

    def _viewer_of(self, token: Callable[[], str] | None) -> Viewer:
        return self._identify(ServerClient(self._server, token, channel=self._channel))

    def _identify(self, client: ServerClient) -> Viewer:
        """Creates the viewer of a user, with the name and the tenant that the server reports."""
        from littlehorse._web.dashboard.views.access import home_tenant

        principal = client.call(RPC.Whoami, Empty())
        at_home = client.in_tenant(self._server.tenant or home_tenant(principal))
        return Viewer(at_home, _user_id(at_home) or principal.id.id)

    def _identify_again(self, session: str) -> Viewer | None:
        """Returns the viewer of a session, whose user may have got rights in another tenant."""
        viewer = self._sessions.viewer(session)
        if viewer is None:
            return None
        try:
            present = self._identify(viewer.client)
        except (RequestError, grpc.RpcError) as error:
            # An outage ends no session. The views of the page report it.
            return None if _is_unauthenticated(error) else viewer
        if (present.name, present.client.tenant) != (viewer.name, viewer.client.tenant):
            self._sessions.replace(session, present)
        return present


def require_same_origin(page_url: Any, origin: str) -> str:
    """Returns the URL of the page, which must have the origin that the browser reports. Raises RequestError."""
    is_url = isinstance(page_url, str) and len(page_url) <= PAGE_URL_LENGTH_MAX and _PAGE_URL.fullmatch(page_url)
    if not is_url or not page_url.startswith(f"{origin}/"):
        raise RequestError(400, "no place", "place must be the address of this page.")
    return str(page_url)


def _record_sign_in(client: ServerClient, id_token: str) -> None:
    """Tells the server how to reach the user. Many providers put the address only into the ID token."""
    token = SignedToken.parse(id_token)
    try:
        client.call_admin(RPC.RecordSignIn, RecordSignInRequest(email=email_of(token.claims) if token else ""))
    except (RequestError, grpc.RpcError) as error:  # an older server or a full disk must not prevent a login
        logger.warning(
            "The address of a login is not recorded: %r",
            error.details() if isinstance(error, grpc.RpcError) else str(error),
        )


def _user_id(client: ServerClient) -> str:
    """Returns the user's own name, also if the principal is `anonymous`."""
    return str(client.call_admin(RPC.GetCallerProfile, Empty()).user_id)


def _is_unauthenticated(error: RequestError | grpc.RpcError) -> bool:
    return error.status == 401 if isinstance(error, RequestError) else error.code() is grpc.StatusCode.UNAUTHENTICATED


def _fragment(page: Any) -> str:
    """Returns the end of the address to which a login returns. Without a usable one, that is the start page."""
    text = quote(page, safe="!#$%&'()*+,/:;=?@[]", errors="replace") if isinstance(page, str) else ""
    return text if text.startswith("#") and len(text) <= PAGE_LENGTH_MAX else ""


def _object(body: bytes) -> dict[str, Any]:
    try:
        found = json.loads(body)
    except (ValueError, RecursionError) as error:
        raise RequestError(400, "bad request", "This is not JSON.") from error
    if not isinstance(found, dict):
        raise RequestError(400, "bad request", "This is not a JSON object.")
    return found


def _json(**content: Any) -> Response:
    return Response(as_json(content), media_type="application/json")


def _redirect(address: str, *cookies: str) -> Response:
    return _with_cookies(Response(status_code=303, headers={"Location": address}), *cookies)


def _with_cookies(response: Response, *cookies: str) -> Response:
    for text in cookies:
        response.headers.append("Set-Cookie", text)
    return response
