"""Runs the unmodified published Java client with three servers: plaintext, client certificates, and access tokens.

It is one version behind the contract, which has only gained RPCs since: it knows 106 of the 108 RPCs
(`ListQuotaUsageMetrics` and `SearchWorkflowMigrationPlan` are missing) and builds no maps in a workflow.
"""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from littlehorse import create_task_def, create_workflow_spec
from littlehorse.client import Client, Limit
from littlehorse.config import LHConfig
from littlehorse.workflow import Workflow, WorkflowThread
from tests.server.security.certificates import Authority
from tests.server.security.provider import Provider
from tests.support.driver import ServerProcess

SHOP = Path(__file__).with_name("Shop.java")
LIMITED_WORKER = SHOP.with_name("LimitedWorker.java")
CLIENT_NEEDS = 17
SOLD = "COMPLETED, found 1, 3 attempts, lamp for 1250 cents to Ann"
# The program runs for seconds only, so optimising it costs more than it saves.
QUICK = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")


def java_release() -> int:
    """Returns the release of the Java compiler; 0 if there is none."""
    if shutil.which("javac") is None:
        return 0
    version = subprocess.run(["javac", "-version"], capture_output=True, text=True).stdout
    release = re.match(r"javac (\d+)", version)
    return int(release[1]) if release else 0


@pytest.fixture(scope="module")
def packages(repository: Path) -> Path:
    """The client with its dependencies, as installed by `make test`."""
    folder = repository / ".venv" / "java"
    if java_release() < CLIENT_NEEDS:
        pytest.skip(f"needs a Java development kit, {CLIENT_NEEDS} or newer")
    if not list(folder.glob("littlehorse-client-*.jar")):
        pytest.skip("the published Java client is not here: `make test` brings it where there is Maven and a network")
    return folder


class Servers:
    """Starts servers and creates the client settings for each of them."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._running = ExitStack()
        self.arguments: list[str] = []

    def add(self, principal: str, *flags: str, **settings: object) -> None:
        """Starts a server on which a client with these settings has this principal."""
        server = ServerProcess(self._folder / principal, *flags)
        self._running.callback(server.kill)
        host, _, port = server.start().rpartition(":")
        client_settings = {"API_HOST": host, "API_PORT": port, **settings}
        file = self._folder / f"{principal}.properties"
        file.write_text("".join(f"LHC_{name}={value}\n" for name, value in client_settings.items()))
        self.arguments += [str(file), principal]

    def close(self) -> None:
        """Stops all servers."""
        self._running.close()


@pytest.fixture
def servers(tmp_path: Path) -> Iterator[Servers]:
    """An empty group of servers, stopped at the end."""
    servers = Servers(tmp_path)
    yield servers
    servers.close()


def test_an_order_with_each_kind_of_server(packages: Path, servers: Servers, tmp_path: Path) -> None:
    """08/L-4, L-6, C-2, C-3: definitions, runs, polls, reports, events, searches and principals, all from Java."""
    authority = Authority(tmp_path / "certificates")
    certificate, key = authority.issue("server", "server")
    tls = ("--tls-cert", str(certificate), "--tls-key", str(key))
    ann, ann_key = authority.issue("ann", "ann")
    encrypted = {"API_PROTOCOL": "TLS", "CA_CERT": authority.certificate}
    with Provider() as provider:
        servers.add("anonymous")
        by_certificate = encrypted | {"CLIENT_CERT": ann, "CLIENT_KEY": ann_key}
        servers.add("ann", *tls, "--client-ca", str(authority.certificate), "--admin", "ann", **by_certificate)
        by_token = {"OAUTH_CLIENT_ID": "shop", "OAUTH_CLIENT_SECRET": "secret"}
        by_token["OAUTH_ACCESS_TOKEN_URL"] = f"{provider.url}/token"
        servers.add("shop", *tls, *provider.flags, "--admin", "shop", **encrypted, **by_token)
        command = ["java", *QUICK, "-cp", f"{packages}/*", str(SHOP), *servers.arguments]
        done = subprocess.run(command, capture_output=True, text=True, timeout=100)
    assert done.stdout.splitlines() == [f"{name}: {SOLD}" for name in ("anonymous", "ann", "shop")], done.stderr
    assert set(provider.introspected) == {"shop"}


async def charge(customer: str) -> str:
    """Has the inputs of the Java method."""
    return customer


def order(thread: WorkflowThread) -> None:
    """Charges a customer."""
    thread.execute("charge", thread.declare_str("customer"))


@pytest.mark.slow
def test_a_worker_obeys_a_limit(packages: Path, servers: Servers) -> None:
    """04/L-5: the worker executes as many tasks at a time as the server allows, and never more."""
    servers.add("anonymous")
    [settings, _] = servers.arguments
    with Path(settings).open("a") as file:
        file.write("LHW_NUM_WORKER_THREADS=8\n")
    config = LHConfig()
    config.load(settings)
    create_task_def(charge, "charge", config)
    create_workflow_spec(Workflow("order", order), config)
    with Client(config) as client:
        client.put_limit(Limit("bank", task="charge", running=3))
        for _ in range(20):
            client.start("order", inputs={"customer": "ann"})
    command = ["java", *QUICK, "-cp", f"{packages}/*", str(LIMITED_WORKER), settings, "3", "20"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=100)
    assert done.stdout == "all done, 3 at a time\n", done.stderr
