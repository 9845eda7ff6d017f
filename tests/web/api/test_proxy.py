"""A proxy that forwards only the paths of webhooks protects a server without authentication."""

import json
import os
import random
import shutil
import socket
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path

import httpx
import pytest

from tests.docs.pages import blocks
from tests.server.security.certificates import Authority
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.support.ports import free_port
from tests.web.api.conftest import ok
from tests.web.api.test_webhooks import api as api
from tests.web.api.test_webhooks import file as file
from tests.web.api.test_webhooks import standard
from tests.web.api.workflows import ORDER

UNPRIVILEGED_USER = 65534
# What a distribution provides around the files of conf.d, in a folder of the test.
MAIN_FILE = """
daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
http {
    access_log off;
    client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
    include webhooks.conf;
}
"""
# The dashboard would accept these from one of its pages.
HEADERS = {"Content-Type": "application/json", "Origin": "http://127.0.0.1", "X-Littlehorse-Dashboard": "1"}
START = json.dumps({"wfSpecName": "parcel", "id": "through-the-proxy"})
SLASHES = ["/"] * 12 + ["//", "/./", "%2F", "%2f", "%252F", "\\", "%5C", ";/", "#/", "%23/", "%3F/", "%00/", "%0A/"]
PARENTS = [".."] * 6 + ["%2e%2e", ".%2E", "%252e%252e", "..;", "..%20", "...", "%c0%ae%c0%ae"]


def generated_paths(count: int) -> Iterator[str]:
    """Yields paths that lead from webhooks to other routes, or the other way."""
    numbers = random.Random(int(os.environ.get("LH_TEST_SEED", "1")))
    for _ in range(count):
        folder, name = numbers.choice([("api/rpc", "RunWf"), ("v1/workflows/parcel", "runs"), ("api", "logout")])
        first, second = numbers.sample([folder.split("/"), ["v1", "webhooks"]], 2)
        parents = [numbers.choice(PARENTS)] * numbers.choice([len(first)] * 4 + [0, 1])
        parts = [*first, *parents, *second, numbers.choice([name, name, "shop"])]
        slashes = ["/", "/", "/", numbers.choice(SLASHES)]
        path = "".join(numbers.choice(slashes) + part for part in parts)
        yield numbers.choice([""] * 9 + ["https://hooks.example.com"]) + path


def send(connection: HTTPConnection, method: str, path: str, body: str, headers: dict[str, str]) -> tuple[int, str]:
    """Sends a path unchanged; returns the status and the body of the response."""
    connection.request(method, path, body.encode(), {"Host": "127.0.0.1"} | headers)
    response = connection.getresponse()
    return response.status, response.read().decode()


def is_listening(port: int) -> bool:
    """Returns whether a local port accepts connections."""
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def nginx(config: str, web: str, folder: Path) -> Iterator[HTTPConnection]:
    """Runs nginx with the text of the manual, in which only the addresses and the files are replaced."""
    program = shutil.which("nginx") or shutil.which("/usr/sbin/nginx")
    if program is None:
        pytest.skip("nginx is not installed")
    authority, port = Authority(folder), free_port()
    authority.issue("hooks.example.com", "hooks.example.com")
    for old, new in {"listen 443": f"listen 127.0.0.1:{port}", "127.0.0.1:8080": web, "/etc/ssl/": ""}.items():
        assert old in config
        config = config.replace(old, new)
    (folder / "webhooks.conf").write_text(config)
    (folder / "nginx.conf").write_text(MAIN_FILE)
    user = UNPRIVILEGED_USER if os.getuid() == 0 else None
    if user is not None:
        for path in (folder, *folder.iterdir()):
            os.chown(path, user, user)
    # The paths are relative, because only their owner may enter the folders above.
    command = [program, "-p", "./", "-c", "nginx.conf", "-e", "stderr"]
    with subprocess.Popen(command, cwd=folder, user=user, group=user) as process:
        try:
            eventually(lambda: process.poll() is not None or is_listening(port), "nginx listens")
            assert process.poll() is None
            context = ssl.create_default_context(cafile=authority.certificate)
            with closing(HTTPSConnection("127.0.0.1", port, context=context, timeout=DEADLINE_SECONDS)) as connection:
                yield connection
        finally:
            process.terminate()


@pytest.mark.parametrize("forwards", ["the matched path", "the received path"])
def test_only_webhooks_pass_the_nginx_of_the_manual(
    api: httpx.Client, repository: Path, tmp_path: Path, forwards: str
) -> None:
    """Without a path in `proxy_pass`, a common variant, the web process is the only protection."""
    manual = blocks((repository / "docs/connect/http-api.md").read_text("utf-8"))
    (config,) = (each.text for each in manual if each.language == "nginx")
    if forwards == "the received path":
        assert "8080/v1/webhooks/;" in config
        config = config.replace("8080/v1/webhooks/;", "8080;")
    with nginx(config, api.base_url.netloc.decode(), tmp_path / "nginx") as connection:
        signed = standard(forwards, {"customer": "behind a proxy", "order": ORDER})
        status, body = send(connection, "POST", "/v1/webhooks/shop", signed["content"], signed["headers"])
        assert (status, json.loads(body)["outcome"]) == (200, "started")
        assert send(connection, "GET", "/v1/openapi.json", "", {})[0] == 404
        statuses = set()
        for path in ("/api/rpc/../../v1/webhooks/RunWf", *generated_paths(300)):
            status, body = send(connection, "POST", path, START, HEADERS)
            causes = ("nginx", "normal form", "no webhook", "no such path", "webhook-signature is missing")
            assert any(cause in body for cause in causes), (path, status, body)
            statuses.add(status)
    assert {400, 404} <= statuses <= {301, 400, 401, 404}  # nginx redirects /v1/webhooks
    ok(api.get("/runs/through-the-proxy"), 404)


def test_a_route_has_one_spelling(api: httpx.Client) -> None:
    """Other proxies resolve, merge, cut or decode paths in other ways than nginx."""
    not_normal = [
        "*",
        "v1/user-tasks",
        "http://127.0.0.1/v1/user-tasks",
        "//v1/user-tasks",
        "/v1/runs/.",
        "/v1/runs/..",
    ]
    not_normal += [f"/v1/runs/a{text}b" for text in ("/../", "/%2E/", "%2F..%2F", "%2F", "\\", "%5c", ";", "%3B", "#")]
    not_normal += [f"/v1/user-tasks{text}" for text in ("%0A", "%00", "%7F", "%3F", "%23", "%252F", "%", "%zz")]
    not_normal += ["/v1%2Fuser-tasks", "/v1/user-tasks/a%2Fb%2Fclaim", "/v1/user-tasks/..%2Fb"]
    with closing(HTTPConnection(api.base_url.netloc.decode(), timeout=DEADLINE_SECONDS)) as connection:
        for path in not_normal:
            status, body = send(connection, "GET", path, "", {})
            assert (status, "normal form" in body) == (400, True), path
        for path in ("/%761/user-tasks", "/v1/user%2Dtasks", "/v1/user-tasks/", "/%61pi/login"):
            assert send(connection, "GET", path, "", {})[0] == 404, path
    assert ok(api.get("/workflows/%70arcel/runs")) == ok(api.get("/workflows/parcel/runs"))
