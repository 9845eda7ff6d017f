"""Runs the pods of a Kubernetes manifest as local processes, each in a network namespace of its own.

A bridge in one more namespace connects them. Nothing outside can reach them, and they reach nothing outside. As in
Kubernetes, a pod gets a new address at each start, and keeps its name. Needs root and iproute2.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import uuid
from pathlib import Path
from typing import Any

import yaml

from tests.server.security.certificates import Authority
from tests.support.driver import DEADLINE_SECONDS, LH, ROOT, eventually

SERVICE = ROOT / "deploy"
SERVERS_DOMAIN = "littlehorse-servers"
PROBE = "import sys, urllib.request; urllib.request.urlopen(sys.argv[1], timeout=5)"


def missing() -> str | None:
    """Returns why network namespaces do not work here; None if they do."""
    if os.geteuid() != 0:
        return "only root can create network namespaces"
    if shutil.which("ip") is None:
        return "needs iproute2"
    probe = f"lh-{uuid.uuid4().hex[:6]}"
    if _ip("netns", "add", probe, check=False).returncode != 0:
        return "needs the right to create network namespaces"
    _ip("netns", "delete", probe)
    return None


def _ip(*words: str, check: bool = True) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["ip", *words], check=check, capture_output=True, text=True)


class Pods:
    """All pods of the StatefulSet in a manifest. Use it as a context manager."""

    def __init__(self, folder: Path, manifest: Path = SERVICE / "kubernetes-three.yaml") -> None:
        self._folder = folder
        self._prefix = f"lh{uuid.uuid4().hex[:5]}"
        documents = list(yaml.safe_load_all(manifest.read_text()))
        (workload,) = [document for document in documents if document["kind"] == "StatefulSet"]
        (self._container,) = workload["spec"]["template"]["spec"]["containers"]
        self.names = [f"{workload['metadata']['name']}-{pod}" for pod in range(workload["spec"]["replicas"])]
        self._starts = 0
        self._addresses: dict[str, str] = {}
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        hosts = ",".join(["littlehorse", *(f"{name}.{SERVERS_DOMAIN}" for name in self.names)])
        authority = Authority(folder / "tls")
        certificate, key = authority.issue("tls", "server", host=hosts)
        certificate.rename(folder / "tls/tls.crt")
        key.rename(folder / "tls/tls.key")
        authority.certificate.rename(folder / "tls/ca.crt")

    def __enter__(self) -> Pods:
        _ip("netns", "add", self._prefix)
        _ip("-n", self._prefix, "link", "add", "bridge", "type", "bridge")
        _ip("-n", self._prefix, "link", "set", "bridge", "up")
        return self

    def __exit__(self, *_: object) -> None:
        for name in list(self._processes):
            self.kill(name)
        _ip("netns", "delete", self._prefix)

    def _namespace(self, name: str) -> str:
        return f"{self._prefix}-{name.rpartition('-')[2]}"

    def start(self, *names: str) -> None:
        """Starts pods with new addresses; returns before they are ready."""
        for name in names:
            self._starts += 1
            self._addresses[name] = f"10.77.{self._starts // 250}.{self._starts % 250 + 1}"
            namespace, port = self._namespace(name), f"p{self._starts}"
            Path("/etc/netns", namespace).mkdir(parents=True)
            Path("/etc/netns", namespace, "hosts").touch()
            _ip("netns", "add", namespace)
            _ip("-n", self._prefix, "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", namespace)
            _ip("-n", self._prefix, "link", "set", port, "master", "bridge", "up")
            _ip("-n", namespace, "address", "add", f"{self._addresses[name]}/16", "dev", "eth0")
            _ip("-n", namespace, "link", "set", "eth0", "up")
            _ip("-n", namespace, "link", "set", "lo", "up")
        self._update_names()
        for name in names:
            with self.log(name).open("ab") as log:
                command = self._container.get("command") or [LH, "server", "start"]
                self._processes[name] = subprocess.Popen(
                    ["ip", "netns", "exec", self._namespace(name), *command, *self._container.get("args", [])],
                    env=self._environment(name), stdout=log, stderr=log,
                )  # fmt: skip

    def _update_names(self) -> None:
        """Writes the hosts file of each pod, in place, because it is mounted at /etc/hosts there."""
        lines = [f"{address} {name}.{SERVERS_DOMAIN}" for name, address in self._addresses.items()]
        for name in self._addresses:
            Path("/etc/netns", self._namespace(name), "hosts").write_text(
                "\n".join(["127.0.0.1 localhost", *lines, ""])
            )

    def _environment(self, name: str) -> dict[str, str]:
        """Returns the variables of the image, then those of the container."""
        image = re.findall(r"\b(LHS_\w+)=(\S+)", (SERVICE / "Containerfile").read_text())
        variables = dict(image) | {"PATH": f"{Path(LH).parent}:{os.environ['PATH']}", "LHS_MEMORY_LIMIT": "256MiB"}
        rows: list[dict[str, Any]] = self._container["env"]
        for row in rows:
            value = row.get("value", name)
            text = value.replace("$(NAME)", name).replace("/tls/", f"{self._folder}/tls/")
            variables[row["name"]] = text.replace("/data/lh", str(self.data_dir(name)))
        return variables

    def data_dir(self, name: str) -> Path:
        """Returns the volume of a pod."""
        return self._folder / name

    def log(self, name: str) -> Path:
        """Returns the file with everything that a pod prints."""
        return self._folder / f"{name}.log"

    def kill(self, name: str) -> None:
        """Kills a pod; its address and its network disappear."""
        process = self._processes.pop(name)
        process.kill()
        process.wait()
        del self._addresses[name]
        namespace = self._namespace(name)
        _ip("netns", "delete", namespace)
        shutil.rmtree(Path("/etc/netns", namespace))
        self._update_names()

    def run(self, name: str, *command: str) -> subprocess.CompletedProcess[str]:
        """Runs a command in a pod, as `kubectl exec` does."""
        words = ["ip", "netns", "exec", self._namespace(name), *command]
        environment = self._environment(name)
        return subprocess.run(words, env=environment, capture_output=True, text=True, timeout=2 * DEADLINE_SECONDS)

    def is_ready(self, name: str) -> bool:
        """Sends the readiness probe of the manifest."""
        probe = self._container["readinessProbe"]["httpGet"]
        (port,) = [port["containerPort"] for port in self._container["ports"] if port["name"] == probe["port"]]
        url = f"http://{self._addresses[name]}:{port}{probe['path']}"
        return self.run(name, str(ROOT / ".venv/bin/python"), "-c", PROBE, url).returncode == 0

    def wait_ready(self, seconds: float) -> None:
        """Waits until all pods are ready."""
        for name in self._processes:
            eventually(lambda name=name: self.is_ready(name), f"{name} is ready: {self.log(name)}", seconds)  # type: ignore[misc]
