"""A real API server of Kubernetes accepts the manifests and the chart, and Helm upgrades a cluster that was scaled."""

from __future__ import annotations

import contextlib
import json
import secrets
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from tests.support.driver import eventually
from tests.support.ports import free_port

pytestmark = pytest.mark.slow

DEPLOY = Path(__file__).parents[2] / "deploy"
PACKAGES = {
    "etcd": "etcd",
    "helm": "kubernetes-helm",
    "kube-apiserver": "kubernetes-server",
    "kubectl": "kubernetes-client",
}
WEB = "web.url=https://flows.example.com/,web.issuer=https://id.example.com,web.clientId=flows"


@dataclass(frozen=True)
class Kubernetes:
    """Calls one API server, without the settings of the user."""

    home: Path
    namespace: str = "default"

    def attempt(self, program: str, *words: object, text: str | None = None) -> subprocess.CompletedProcess[str]:
        command = [str(shutil.which(program)), *map(str, words), "--namespace", self.namespace]
        environment = {"HOME": str(self.home), "KUBECONFIG": str(self.home / "config")}
        return subprocess.run(command, input=text, capture_output=True, text=True, env=environment, timeout=120)

    def run(self, program: str, *words: object, text: str | None = None) -> str:
        done = self.attempt(program, *words, text=text)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def replicas(self) -> int:
        return int(self.run("kubectl", "get", "statefulset", "orders", "--output=jsonpath={.spec.replicas}"))


@contextlib.contextmanager
def running(home: Path, *command: str) -> Iterator[None]:
    with (home / f"{command[0]}.log").open("w") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            yield
        finally:
            process.kill()


def write_credentials(home: Path, port: int) -> None:
    token = secrets.token_hex()
    (home / "tokens.csv").write_text(f"{token},tester,tester,system:masters\n")
    key = ec.generate_private_key(ec.SECP256R1())
    (home / "accounts.key").write_bytes(
        key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
    )
    cluster = {"server": f"https://127.0.0.1:{port}", "certificate-authority": str(home / "tls" / "apiserver.crt")}
    config = {
        "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "test", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }
    (home / "config").write_text(yaml.safe_dump(config))


@pytest.fixture(scope="module")
def api_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kubernetes]:
    """etcd and kube-apiserver on the loopback interface. There are no nodes and no controllers."""
    for program, package in PACKAGES.items():
        if shutil.which(program) is None:
            pytest.skip(f"{program} is not here: the package of conda-forge is {package}")
    home = tmp_path_factory.mktemp("kubernetes")
    clients, peers, port = f"http://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}", free_port()
    write_credentials(home, port)
    etcd = [f"--data-dir={home / 'etcd'}", f"--listen-client-urls={clients}", f"--advertise-client-urls={clients}"]
    etcd += [f"--listen-peer-urls={peers}", f"--initial-advertise-peer-urls={peers}"]
    etcd += [f"--initial-cluster=default={peers}"]
    flags = {
        "etcd-servers": clients,
        "bind-address": "127.0.0.1",
        "advertise-address": "127.0.0.1",
        "endpoint-reconciler-type": "none",
        "secure-port": port,
        "cert-dir": home / "tls",
        "token-auth-file": home / "tokens.csv",
        "service-account-issuer": f"https://127.0.0.1:{port}",
        "service-account-key-file": home / "accounts.key",
        "service-account-signing-key-file": home / "accounts.key",
        "service-cluster-ip-range": "10.96.0.0/16",
        "disable-admission-plugins": "ServiceAccount",  # a controller would create the accounts
    }
    words = [f"--{name}={value}" for name, value in flags.items()]
    kubernetes = Kubernetes(home)
    with running(home, "etcd", *etcd), running(home, "kube-apiserver", *words):
        probe = ("kubectl", "get", "--raw=/readyz")
        eventually(lambda: kubernetes.attempt(*probe).returncode == 0, "the API server is ready", 180, pause=0.5)
        yield kubernetes


@pytest.fixture
def restricted(api_server: Kubernetes) -> Kubernetes:
    """A new namespace that enforces the strictest Pod Security Standard."""
    name = f"test-{secrets.token_hex(4)}"
    api_server.run("kubectl", "create", "namespace", name)
    api_server.run("kubectl", "label", "namespace", name, "pod-security.kubernetes.io/enforce=restricted")
    return Kubernetes(api_server.home, name)


def pods_of(kubernetes: Kubernetes) -> list[Any]:
    """Returns a pod for each workload in the namespace, as its controller would create it."""
    pods = []
    for workload in json.loads(kubernetes.run("kubectl", "get", "statefulsets,deployments", "--output=json"))["items"]:
        template = workload["spec"]["template"]
        for claim in workload["spec"].get("volumeClaimTemplates", []):
            name = claim["metadata"]["name"]
            template["spec"]["volumes"].append({"name": name, "persistentVolumeClaim": {"claimName": name}})
        template["metadata"]["name"] = workload["metadata"]["name"]
        pods.append({"apiVersion": "v1", "kind": "Pod", **template})
    return pods


@pytest.mark.parametrize("source", ["kubernetes.yaml", "kubernetes-three.yaml", "kubernetes-workers.yaml", "helm"])
def test_a_restricted_namespace_admits_the_pods(restricted: Kubernetes, source: str) -> None:
    """The namespace does refuse the same pods without their seccomp profile."""
    if source == "helm":
        restricted.run("helm", "install", "orders", DEPLOY / source, "--set", WEB)
    else:
        restricted.run("kubectl", "apply", "--validate=strict", "--filename", DEPLOY / source)
    pods = pods_of(restricted)
    assert len(pods) == (2 if source == "helm" else 1)
    create = ("kubectl", "create", "--dry-run=server", "--filename=-")
    for pod in pods:
        restricted.run(*create, text=json.dumps(pod))
        del pod["spec"]["securityContext"]["seccompProfile"]
        assert "violates PodSecurity" in restricted.attempt(*create, text=json.dumps(pod)).stderr


@pytest.mark.parametrize("applies_on_server", ["true", "false"])
def test_an_upgrade_keeps_the_size_that_kubectl_has_set(restricted: Kubernetes, applies_on_server: str) -> None:
    """Helm 4 would fail with a conflict, and the way of Helm 3 would remove two servers that still vote."""
    chart = ("orders", DEPLOY / "helm", f"--server-side={applies_on_server}")
    restricted.run("helm", "install", *chart)
    for size, more in ((5, ()), (4, ("--reuse-values",))):
        restricted.run("kubectl", "scale", "statefulset", "orders", f"--replicas={size}")
        restricted.run("helm", "upgrade", *chart, "--set", f"image=engine:{size}", *more)
        assert restricted.replicas() == size
    assert pods_of(restricted)[0]["spec"]["containers"][0]["image"] == "engine:4"


def test_helm_adds_servers_and_removes_none(restricted: Kubernetes) -> None:
    """A server must leave the cluster before its pod goes."""
    chart = ("orders", DEPLOY / "helm")
    restricted.run("helm", "install", *chart)
    restricted.run("helm", "upgrade", *chart, "--set", "replicas=7")
    assert "lh cluster remove" in restricted.attempt("helm", "upgrade", *chart, "--set", "replicas=5").stderr
    restricted.run("helm", "upgrade", *chart, "--set", "image=engine:2")  # without the earlier values
    assert restricted.replicas() == 7
    restricted.run("kubectl", "scale", "statefulset", "orders", "--replicas=5")
    restricted.run("helm", "upgrade", *chart, "--set", "replicas=5")
    assert restricted.replicas() == 5


@pytest.mark.parametrize("applies_on_server", ["true", "false"])
def test_a_rollback_removes_no_server(restricted: Kubernetes, applies_on_server: str) -> None:
    """Helm refuses the revision with three servers, and remains usable for revisions with five."""
    flag = f"--server-side={applies_on_server}"
    chart = ("orders", DEPLOY / "helm", flag)
    restricted.run("helm", "install", *chart)
    restricted.run("helm", "upgrade", *chart, "--set", "replicas=5,image=engine:2")
    refusal = restricted.attempt("helm", "rollback", "orders", 1, flag).stderr
    assert "orders-has-more-than-3-servers" in refusal
    assert restricted.replicas() == 5
    restricted.run("helm", "rollback", "orders", flag)  # as the refusal says
    restricted.run("helm", "upgrade", *chart, "--set", "image=engine:3")
    restricted.run("helm", "rollback", "orders", 2, flag)
    assert restricted.replicas() == 5
    assert pods_of(restricted)[0]["spec"]["containers"][0]["image"] == "engine:2"


def test_an_upgrade_keeps_the_volumes(restricted: Kubernetes) -> None:
    """Kubernetes would refuse another template of claims with a list of all fields that may change."""
    chart = ("orders", DEPLOY / "helm")
    values = "dataSize=1024Gi,backupSize=1.5T,storageClass=fast"
    restricted.run("helm", "install", *chart, "--set", values)
    restricted.run("helm", "upgrade", *chart, "--set", values)
    restricted.run("helm", "upgrade", *chart, "--set", "image=engine:2")
    assert "kubectl edit pvc" in restricted.attempt("helm", "upgrade", *chart, "--set", "dataSize=2Ti").stderr
    assert "cannot become" in restricted.attempt("helm", "upgrade", *chart, "--set", "storageClass=slow").stderr
    sizes = "--output=jsonpath={.spec.volumeClaimTemplates[*].spec.resources.requests.storage}"
    assert restricted.run("kubectl", "get", "statefulset", "orders", sizes) == "1Ti 1500G"
