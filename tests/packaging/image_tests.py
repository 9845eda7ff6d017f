"""Tests the container image: `make image-test`. This takes minutes, so pytest does not collect the file by itself."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from tests.packaging import compose
from tests.packaging.environment import CAFE, read_line
from tests.packaging.image import PROGRAMS, Container, Image, build
from tests.support.driver import eventually
from tests.support.s3 import aws_environment

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

RECEIVER = """
import http.server, ssl, sys

class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        print(self.rfile.read(int(self.headers["Content-Length"])).decode(), flush=True)
        self.send_response(204)
        self.end_headers()

server = http.server.HTTPServer(("127.0.0.1", 0), Handler)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(*sys.argv[1:])
server.socket = context.wrap_socket(server.socket, server_side=True)
print(f"https://127.0.0.1:{server.server_port}/", flush=True)
server.serve_forever()
"""
SHOP = """
from littlehorse.durable import task, workflow

@task
async def brew(drink: str) -> str:
    return f"a cup of {drink}"

@workflow
async def order(drink: str) -> str:
    return await brew(drink)
"""
COUNT_ROOTS = "import ssl; print(ssl.create_default_context().cert_store_stats()['x509_ca'])"


@pytest.fixture(scope="module")
def built(
    repository: Path, request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Image]:
    """The image, in which nothing has run. It has the wheel that LH_IMAGE_WHEEL names, or one of the last commit."""
    assert os.geteuid() == 0, "chroot and namespaces need root"
    assert [name for name in (*PROGRAMS, *compose.PROGRAMS, "openssl") if shutil.which(name) is None] == [], (
        "programs are missing"
    )
    wheel = Path(os.environ.get("LH_IMAGE_WHEEL") or request.getfixturevalue("wheel")).resolve()
    folder = tmp_path_factory.mktemp("image")
    try:
        yield build(repository / "deploy" / "Containerfile", wheel, folder)
    finally:
        shutil.rmtree(folder)


@pytest.fixture(scope="module")
def image(built: Image) -> Image:
    """A copy with `/cafe.py` for the tests without an engine, which leave their runs and their code key in it."""
    root = built.root.with_name("copy")
    subprocess.run(["cp", "--archive", built.root, root], check=True)
    (root / "cafe.py").write_text(CAFE, "utf-8")
    return replace(built, root=root)


@contextmanager
def running(command: list[str]) -> Iterator[subprocess.Popen[str]]:
    """Runs a process in the background, and kills it with its children."""
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, process_group=0) as process:
        try:
            yield process
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def order(container: Container, run_id: str) -> None:
    """Runs the workflow of `cafe.py` with a worker in the container."""
    container.run("lh", "deploy", "/cafe.py")
    with running(container.command("lh", "work", "/cafe.py")):
        container.run("lh", "run", "order", "--id", run_id, "--var", "drink=tea", "--wait")


def test_a_workflow_survives_a_restart(image: Image) -> None:
    """The server is not root, writes backups, and ends in order after SIGTERM although it is process 1."""
    with image.started() as container:
        order(container, "first")
        assert "Uid:\t10001\t" in container.run("cat", "/proc/1/status")
        assert "sound" in container.run("lh", "backups", "create", "/backups/first")
        os.kill(container.pid, signal.SIGTERM)
        assert container.outer.wait() == 0
    with image.started() as container:
        assert "cup = a cup of tea" in container.run("lh", "runs", "describe", "first")


def test_it_has_time_zones_and_root_certificates(image: Image) -> None:
    """Python takes both from the system."""
    assert image.run("python -c 'import zoneinfo; print(zoneinfo.ZoneInfo(\"Asia/Tokyo\"))'") == "Asia/Tokyo\n"
    assert int(image.run(f'python -c "{COUNT_ROOTS}"')) > 100


def test_it_can_open_a_bucket(image: Image) -> None:
    """That needs the extra `s3`. No request is sent."""
    settings = " ".join(f"{name}={value}" for name, value in aws_environment(1).items())
    program = "from littlehorse._server.backup.bucket import Bucket; print(Bucket('s3://acme/lh').address)"
    assert image.run(f'{settings} python -c "{program}"') == "s3://acme/lh\n"


def test_a_webhook_over_tls_needs_the_root_certificates(image: Image, tmp_path: Path) -> None:
    """The receiver's certificate is added to them, because no public authority signs one for 127.0.0.1."""
    certificate, key = image.root / "usr/local/share/ca-certificates/receiver.crt", tmp_path / "key"
    request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=receiver -addext subjectAltName=IP:127.0.0.1"
    subprocess.run([*request.split(), "-out", certificate, "-keyout", key], check=True, capture_output=True)
    image.run("update-ca-certificates")
    roots = image.root / "etc/ssl/certs"
    with (
        image.started() as container,
        running([*container.enter(), sys.executable, "-c", RECEIVER, str(certificate), str(key)]) as receiver,
    ):
        hidden = roots.rename(roots.with_name("hidden"))
        try:
            container.run("lh", "put", "tenant", "default", "--changes")
            container.run("lh", "webhooks", "put", "receiver", read_line(receiver, "https.*")[0])
            order(container, "over-tls")
            listing = ("lh", "webhooks", "list", "--output", "json")
            eventually(lambda: "CERTIFICATE_VERIFY_FAILED" in container.run(*listing), "the refusal")
        finally:
            hidden.rename(roots)
        read_line(receiver, '"over-tls"')


@pytest.fixture(scope="module")
def project(built: Image, repository: Path) -> Iterator[compose.Project]:
    """The server of `compose.yaml`. The path of the engine's socket must be short, so it is not below `tmp_path`."""
    with tempfile.TemporaryDirectory() as folder, compose.project(repository, built, Path(folder)) as started:
        started.run("docker compose -f deploy/compose.yaml up --detach --no-build")
        wait_for_server(started)
        yield started


def in_server(project: compose.Project, command: str) -> str:
    """Runs a command in the server's container; returns its output."""
    return project.run(f"docker compose -f deploy/compose.yaml exec -T littlehorse {command}")


def wait_for_server(project: compose.Project) -> None:
    """Waits until the server responds. A failure shows its log."""
    compose = "docker compose -f deploy/compose.yaml"
    tries = f"for try in $(seq 60); do {compose} exec -T littlehorse lh whoami && exit; sleep 1; done"
    project.run(f"{tries}; {compose} logs; false")


def block_of_manual(repository: Path, page: str, containing: str) -> str:
    """Returns the only block of code on a page that contains this text."""
    blocks = re.findall(r"```\w+\n(.*?)```", (repository / "docs/operating" / page).read_text(), re.DOTALL)
    [block] = (block for block in blocks if containing in block)
    return str(block)


def test_the_recipes_for_compose_work_as_printed(project: compose.Project, repository: Path) -> None:
    """A worker whose image is built from ours, a backup, and two restores of a volume that was once a home."""
    (project.folder / "shop").mkdir()
    (project.folder / "shop/shop.py").write_text(SHOP)
    (project.folder / "shop/Containerfile").write_text(block_of_manual(repository, "workers.md", "FROM "))
    project.run("docker build --network host --tag registry.example.com/shop shop")
    project.run('echo "LHC_CODE_KEY=$(openssl rand -hex 32)" >> deploy/.env')
    project.run("docker compose -f deploy/compose-workers.yaml up --detach --no-build")
    in_server(project, "sh -c 'mkdir /data/lh/.config && echo 0123 > /data/lh/.config/littlehorse.code-key'")
    assert "Read-only file system" in in_server(project, "sh -c 'touch /new; true'")
    assert "a cup of tea" in in_server(project, "lh run order --id first --var drink=tea --wait")
    assert "sound" in in_server(project, "lh backups create /backups/2026-05-01")
    for drink in ("cocoa", "coffee"):
        assert f"a cup of {drink}" in in_server(project, f"lh run order --id later --var drink={drink} --wait")
        project.run(block_of_manual(repository, "backup.md", "docker compose"))
        wait_for_server(project)
        assert "a cup of tea" in in_server(project, "lh runs describe first")
    assert "0123" in in_server(
        project, "python -c 'from littlehorse.durable.serving import trust; print(trust._user_keys())'"
    )


def test_a_restore_needs_only_its_volumes(project: compose.Project) -> None:
    """The pod of the manual's steps for Kubernetes has a read-only root, and no temporary folder."""
    assert "sound" in in_server(project, "lh backups create /backups/for-a-pod")
    options = "--rm --network host --read-only --read-only-tmpfs=false --volume deploy_backups:/backups:ro"
    script = "! touch /tmp/new && lh backups restore /backups/for-a-pod /data/lh && lh doctor /data/lh"
    project.run(f"docker run {options} --entrypoint sh littlehorse-engine -c '{script}'")
