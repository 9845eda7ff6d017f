"""HTTP responses are passed and retained, without the credentials of their requests (03/E-2214, E-3103)."""

import asyncio
import contextlib
import gzip
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from inspect import Signature
from pathlib import Path
from types import ModuleType
from typing import Any

import httpx
import httpx2
import pytest
import requests

from littlehorse._values.errors import MissingPart
from tests.durable.simulated.runs import simulate
from tests.durable.simulated.workers import Mode
from tests.durable.values.boundaries import arrivals, as_result
from tests.durable.values.modules import main_with, module_of, result_of

pytestmark = pytest.mark.parametrize("library", [httpx, httpx2, requests], ids=lambda library: library.__name__)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        path, _, query = self.path.partition("?")
        body = gzip.compress(b"\xff\x00" if path == "/binary" else '{"name": "Zoë"}'.encode())
        self.send_response({"/missing": 404, "/moved": 302}.get(path, 200))
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Encoding", "gzip")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Set-Cookie", "id=SECRET-cookie")
        self.send_header("Link", f'</items?page=2&{query}>; rel="next"')
        self.send_header("Location", f"/SECRET-path?{query}" if path == "/moved" else "/items/7")
        self.send_header("X-Echo", self.headers.get("X-Api-Key", ""))
        self.send_header("X-Next-Token", "cursor")
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    with HTTPServer(("127.0.0.1", 0), Handler) as server, pytest.MonkeyPatch.context() as patch:
        patch.setenv("no_proxy", "127.0.0.1")
        threading.Thread(target=server.serve_forever).start()
        yield f"127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.mark.parametrize("path", ["json", "binary", "missing"])
def test_a_response_arrives(library: ModuleType, path: str, address: str) -> None:
    sent = library.get(f"http://{address}/{path}")
    for annotation in (library.Response, library.Response | None, Any, Signature.empty):
        for arrived in arrivals(annotation, sent):
            assert type(arrived) is library.Response
            for name in ("status_code", "content", "text", "elapsed", "links"):
                assert getattr(arrived, name) == getattr(sent, name)
            assert (arrived.headers["LOCATION"], arrived.headers["x-next-token"]) == ("/items/7", "cursor")


def test_credentials_stay_behind(library: ModuleType, address: str) -> None:
    options = {} if library is requests else {"follow_redirects": True}
    url = f"http://ada:SECRET-password@{address}/moved?api_key=SECRET-query"
    sent = library.get(url, headers={"X-Api-Key": "SECRET-header"}, **options)
    for annotation in (list[library.Response], Any, Signature.empty):
        assert b"SECRET" not in as_result(annotation, [sent]).SerializeToString()
        for (arrived,) in arrivals(annotation, [sent]):
            assert [earlier.status_code for earlier in arrived.history] == [302]
            for read in (
                "request.headers.get('authorization')",
                "headers.get('set-cookie', '')",
                "headers['x-echo']",
                "cookies.get('id')",
                "url.endswith('path')" if library is requests else "url.path",
            ):
                with pytest.raises(MissingPart, match="may be a credential"):
                    eval(f"arrived.{read}")


def test_the_body_of_an_unread_stream_does_not_seem_empty(library: ModuleType, address: str) -> None:
    url = f"http://{address}/"
    with library.get(url, stream=True) if library is requests else library.stream("GET", url) as sent:
        for arrived in arrivals(library.Response, sent):
            with pytest.raises(RuntimeError):
                len(arrived.content)


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_a_run_holds_a_response_and_its_error(library: ModuleType, address: str, tmp_path: Path) -> None:
    source = f"""
import {library.__name__} as http
@task
def fetch(url: str) -> http.Response: return http.get(url)
@task
def name_in(response: http.Response) -> str: return response.json()["name"]
"""
    body = """
    response = await fetch(url)
    headers, origin = response.headers, response.url
    try:
        response.raise_for_status()
    except http.HTTPError as error:
        name = await name_in(response)
        return [name, error.response.status_code, error.request.method, headers["LOCATION"], f"{origin}"[:10]]
    """
    main = module_of(source + main_with(body, "url: str"), tmp_path).main
    expected = ["Zoë", 404, "GET", "/items/7", "http://127"]
    assert await result_of(main, f"http://{address}/missing") == expected
    assert await asyncio.to_thread(simulate, main, f"http://{address}/missing", mode=Mode.RELOADED) == expected


@pytest.mark.parametrize(
    ("name", "text", "arrives"),
    [
        ("Location", "/jobs/7?x=1", True),
        ("Operation-Location", "https://shop.test/@ada?api-version=2&pageToken=3", True),
        ("Idempotency-Key", "order-12345", True),
        ("WWW-Authenticate", 'Bearer error="expired"', True),
        ("X-Author", "ada", True),
        ("X-Cache-Key", "items", True),
        ("X-Next-Page-Token", "3", True),
        ("X-RateLimit-Remaining-Tokens", "900", True),
        ("Location", "https://ada:secret@shop.test/", False),
        ("Location", "/file?x=1&X-Amz-Signature=abc", False),
        ("Location", "/callback?code=abc", False),
        ("Location", "/callback#access_token=abc", False),
        ("Location", "/login?next=%2Ffile%3Ftoken%3Dabc", False),
        ("X-Api-Key", "abc", False),
        ("X-Page-Access-Token", "abc", False),
        ("X-NextAuth-Session", "abc", False),
        ("X-PagerDuty-Signature", "abc", False),
        ("X-RateLimit-Api-Key", "abc", False),
    ],
)
def test_only_ordinary_headers_arrive(library: ModuleType, name: str, text: str, arrives: bool, address: str) -> None:
    sent = library.get(f"http://{address}/", headers={"Idempotency-Key": "order-12345"})
    sent.headers[name] = text
    for arrived in arrivals(library.Response, sent):
        assert name in arrived.headers
        with contextlib.nullcontext() if arrives else pytest.raises(MissingPart):
            assert arrived.headers.get(name) == text
