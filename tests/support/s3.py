"""Runs SeaweedFS as an S3 server, and a proxy before it that holds, fails and cuts requests."""

import http.client
import json
import os
import shutil
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from tests.support.ports import free_port

KEY_ID = "test-key-id"
SECRET = "test-secret-5d1c"
WAIT_SECONDS = 100


def aws_environment(port: int) -> dict[str, str]:
    """Returns settings with which a client uses this port of the machine, and nothing else."""
    return {
        "AWS_ENDPOINT_URL": f"http://127.0.0.1:{port}",
        "AWS_ENDPOINT_URL_S3": f"http://127.0.0.1:{port}",
        "AWS_ACCESS_KEY_ID": KEY_ID,
        "AWS_SECRET_ACCESS_KEY": SECRET,
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "AWS_MAX_ATTEMPTS": "2",
        "no_proxy": "127.0.0.1",
    }


@contextmanager
def seaweedfs(folder: Path) -> Iterator[int]:
    """Starts the server; yields its S3 port, which may not answer yet."""
    program = shutil.which("weed")
    if program is None:
        pytest.skip("needs weed, from the package seaweedfs of conda-forge")
    identity = {"name": "test", "credentials": [{"accessKey": KEY_ID, "secretKey": SECRET}], "actions": ["Admin"]}
    (folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
    parts = ("master", "volume", "filer", "s3")
    ports = {f"{part}.{kind}": free_port() for part in parts for kind in ("port", "port.grpc")}
    command = [
        *(program, "server", f"-dir={folder}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"),
        *("-s3", "-s3.ip.bind=127.0.0.1", f"-s3.config={folder / 's3.json'}", "-s3.port.iceberg=0"),
        *("-master.raftHashicorp", "-master.volumeSizeLimitMB=64", "-volume.max=100", "-volume.minFreeSpace=0"),
        *(f"-{name}={port}" for name, port in ports.items()),
    ]
    with (folder / "log").open("w") as log, subprocess.Popen(command, stdout=log, stderr=log, cwd=folder) as server:
        try:
            yield ports["s3.port"]
        finally:
            server.kill()


class FaultyProxy(ThreadingHTTPServer):
    """Forwards requests. `fault` gets the method and the path of each, may wait, and returns what happens:

    * None: nothing special
    * "refuse": the reply is 503 SlowDown
    * "drop": the request is executed, but the connection closes without a reply
    * "cut": the connection closes in the middle of the reply
    * "garble": the last byte of the request changes

    `rewrite` changes the body of each listing.
    """

    def __init__(self, upstream_port: int) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.upstream_port = upstream_port
        self.fault: Callable[[str, str], str | None] = lambda _method, _path: None
        self.rewrite: Callable[[bytes], bytes] = lambda page: page
        self.requests: list[tuple[str, str]] = []
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: FaultyProxy

    def _forward(self) -> None:
        self.close_connection = True
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append((self.command, self.path))
        fault = self.server.fault(self.command, self.path)
        if fault == "refuse":
            status, content = 503, b"<Error><Code>SlowDown</Code></Error>"
        else:
            body = body[:-1] + bytes([body[-1] ^ 1]) if fault == "garble" else body
            headers = {name: value for name, value in self.headers.items() if name != "Expect"}
            with closing(http.client.HTTPConnection("127.0.0.1", self.server.upstream_port)) as upstream:
                upstream.request(self.command, self.path, body, headers)
                response = upstream.getresponse()
                status, content = response.status, response.read()
            if b"<ListBucketResult" in content:
                content = self.server.rewrite(content)
        if fault != "drop":
            self.send_response(status)
            self.send_header("Content-Length", str(len(content)))
            self.send_header("Connection", "close")
            self.end_headers()
            self.wfile.write(content[: len(content) // 2] if fault == "cut" else content)

    do_GET = do_PUT = do_DELETE = _forward

    def log_message(self, *_arguments: object) -> None:
        """Keeps the output of tests short."""
