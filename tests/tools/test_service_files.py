"""The files that run a server as a service match the server's settings, ports and metrics."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import tomllib
from pathlib import Path
from typing import Any

import pytest

from littlehorse._cli.commands.work.probes import FUNCTION_METRICS, PROCESS_METRICS
from littlehorse._server import app
from littlehorse._server.monitoring import health_port
from littlehorse._server.monitoring.metrics import METRICS
from littlehorse._server.settings.config import SETTINGS, resolve_settings
from littlehorse._server.settings.identity_settings import LISTENER_FILE

yaml = pytest.importorskip("yaml", reason="manifests are YAML")

PORTS = {2023, 1822, 8080}
"""Of clients, probes and metrics, and the dashboard (08/I-2)."""

MANIFESTS = ("kubernetes.yaml", "kubernetes-three.yaml")

SAMPLES = {
    "gauge": ("",),
    "counter": ("_total",),
    "summary": ("_count", "_sum"),
    "histogram": ("_bucket", "_count", "_sum"),
}
"""What Prometheus adds to the name of a metric, by type."""


@pytest.fixture
def folder(repository: Path) -> Path:
    """The folder of the service files."""
    return repository / "deploy"


def serves(variables: dict[str, str]) -> set[int]:
    """Returns the ports of a server with these variables; fails if one is unknown or has no effect."""
    settled = resolve_settings([], "lh server start", variables)
    assert settled.warnings == []
    config = settled.config
    addresses = (
        config.listen,
        config.health or health_port.default_address(config.listen),
        config.dashboard or "127.0.0.1:8080",
    )
    return {int(address.rpartition(":")[2]) for address in addresses}


def grace_seconds(text: str) -> float:
    """Parses a duration such as `60s`."""
    return float(text.removesuffix("s"))


def drain_seconds() -> float:
    """Returns the time that a stopping server allows for calls in progress."""
    return resolve_settings([], "lh server start", {}).config.drain_seconds


def unit(folder: Path, file: str = "littlehorse.service") -> dict[str, list[str]]:
    """Returns the settings of the systemd unit."""
    found: dict[str, list[str]] = {}
    for line in (folder / file).read_text().splitlines():
        if "=" in line and not line.startswith("#"):
            name, _, value = line.partition("=")
            found.setdefault(name, []).append(value)
    return found


def stateful_set(manifest: str) -> dict[str, Any]:
    """Returns the only StatefulSet in the text of a manifest."""
    workloads: list[dict[str, Any]] = [it for it in yaml.safe_load_all(manifest) if it["kind"] == "StatefulSet"]
    (workload,) = workloads
    return workload


def test_the_unit_restarts_after_a_crash_only(folder: Path) -> None:
    """It does not restart if the exit code says that a restart is useless, and a stop has enough time."""
    service = unit(folder)
    assert service["Restart"] == ["on-failure"]
    assert str(app.EXIT_CONFIG) in service["RestartPreventExitStatus"][0].split()
    assert grace_seconds(service["TimeoutStopSec"][0]) > drain_seconds()
    assert service["User"] == ["littlehorse"]
    assert "u littlehorse " in (folder / "littlehorse.sysusers").read_text()
    assert service["StartLimitIntervalSec"] == ["0"], "it keeps trying"
    serves(dict([service["Environment"][0].split("=", 1)]))


def test_workers_stop_before_their_server(folder: Path) -> None:
    """systemd and Compose stop services in the reverse order of their start."""
    assert "littlehorse.service" in unit(folder, "littlehorse-workers.service")["After"][0].split()
    assert unit(folder, "littlehorse-workers.service")["OOMPolicy"] == ["continue"]
    project = yaml.safe_load((folder / "compose-workers.yaml").read_text())
    [server] = yaml.safe_load((folder / project["include"][0]).read_text())["services"]
    assert server in project["services"]["workers"]["depends_on"]
    assert "name" not in project, "another project would give the server a new, empty volume"


def test_services_keep_their_files_private(folder: Path) -> None:
    """systemd and Kubernetes set the permissions of the directories at each start, whatever the server has set."""
    service = unit(folder)
    assert (service["StateDirectoryMode"], service["LogsDirectoryMode"]) == (["0700"], ["0700"])
    assert service["UMask"] == ["0077"]
    assert "-m 0700 /data/lh /backups" in (folder / "Containerfile").read_text()
    for name in MANIFESTS:
        pod = stateful_set((folder / name).read_text())["spec"]["template"]["spec"]
        assert pod["securityContext"]["fsGroupChangePolicy"] == "OnRootMismatch", name


@pytest.mark.parametrize("file", ["littlehorse.service", "littlehorse-workers.service"])
def test_systemd_understands_the_unit(file: str, folder: Path, tmp_path: Path) -> None:
    """Every directive and value; the program is replaced."""
    if shutil.which("systemd-analyze") is None:
        pytest.skip("systemd-analyze is not here")
    text = re.sub(r"/opt/\S+/lh", "/bin/true", (folder / file).read_text())
    copy = tmp_path / file
    copy.write_text(text)
    result = subprocess.run(["systemd-analyze", "verify", str(copy)], capture_output=True, text=True)
    assert (result.returncode, result.stderr) == (0, "")


def test_the_example_of_settings_is_one(folder: Path) -> None:
    """Including settings that are commented out."""
    lines = (folder / "server.properties").read_text().splitlines()
    settings = dict(line.removeprefix("# ").split("=", 1) for line in lines if re.match(r"(?:# )?LHS_\w+=", line))
    assert serves(settings) == PORTS
    assert len(settings) >= 3


def test_the_container_has_the_ports_of_the_server(folder: Path) -> None:
    """08/I-2, with a separate user that owns the data."""
    text = (folder / "Containerfile").read_text()
    variables = re.findall(r"\b(LHS_\w+)=(\S+)", text)
    assert serves(dict(variables)) == PORTS
    assert {int(port) for port in re.findall(r"^EXPOSE (.*)$", text, re.MULTILINE)[0].split()} == PORTS
    assert f"VOLUME {dict(variables)['LHS_STATE_DIR']}" in text
    assert re.search(r"^USER [1-9]\d*$", text, re.MULTILINE)


def test_the_container_has_the_extra_for_buckets(folder: Path) -> None:
    """Nothing can be installed in a running container. pip only warns about an extra that does not exist."""
    extras = tomllib.loads((folder.parent / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    [names] = re.findall(r"pip install .*/source(?:\[(.*)\])?", (folder / "Containerfile").read_text())
    assert any(package.startswith("botocore") for name in names.split(",") if name for package in extras[name])


def test_compose(folder: Path) -> None:
    """The image is built from the Containerfile, the data is persistent, and a stop has enough time."""
    service: dict[str, Any] = yaml.safe_load((folder / "compose.yaml").read_text())["services"]["littlehorse"]
    assert (folder / service["build"]["context"] / service["build"]["dockerfile"]).is_file()
    assert serves(service["environment"]) == PORTS
    assert "VOLUME " + service["volumes"][0].partition(":")[2] in (folder / "Containerfile").read_text()
    assert (
        grace_seconds(service["stop_grace_period"]) > int(service["environment"]["LHS_DRAIN_SECONDS"]) > drain_seconds()
    )


def test_kubernetes(folder: Path) -> None:
    """Probes use existing endpoints at open ports, and only one process owns the data directory."""
    service, workload = yaml.safe_load_all((folder / "kubernetes.yaml").read_text())
    pod = workload["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    ports = {port["name"]: port["containerPort"] for port in container["ports"]}
    variables = {variable["name"]: variable["value"] for variable in container["env"]}
    assert set(ports.values()) <= serves(variables)
    assert {port["name"]: port["port"] for port in service["spec"]["ports"]} == ports
    for probe, path in (("livenessProbe", "/liveness"), ("readinessProbe", "/readiness")):
        assert container[probe]["httpGet"] == {"path": path, "port": "health"}
    assert container["volumeMounts"][0]["mountPath"] == variables["LHS_DATA_DIR"]
    assert workload["spec"]["replicas"] == 1
    assert workload["spec"]["selector"]["matchLabels"] == service["spec"]["selector"]
    assert pod["terminationGracePeriodSeconds"] > drain_seconds()
    assert f"USER {pod['securityContext']['runAsUser']}" in (folder / "Containerfile").read_text()


def test_every_metric_of_the_grafana_dashboard_exists(folder: Path) -> None:
    """With the suffix of its type."""
    board = json.loads((folder / "grafana.json").read_text())
    queries = [target["expr"] for panel in board["panels"] for target in panel["targets"]]
    queries += [variable["query"] for variable in board["templating"]["list"]]
    used = set(re.findall(r"\b(?:lh|grpc|disk|process)_\w+", " ".join(queries))) - {"lh_cluster_id"}
    assert len(used) > 10
    process = {"process_cpu_seconds_total", "process_resident_memory_bytes", "process_open_fds", "process_max_fds"}
    assert used <= process | {name + end for name, (kind, _) in METRICS.items() for end in SAMPLES[kind]}


def test_variables_in_all_files_are_settings(folder: Path) -> None:
    """Including comments."""
    known = {name for setting in SETTINGS for name in (setting.variable, *setting.existing)}
    for path in filter(Path.is_file, folder.rglob("*")):
        names = set(re.findall(r"\bLHS_[A-Z_]+\b", path.read_text()))
        assert {name for name in names if not LISTENER_FILE.fullmatch(name)} <= known, path.name


def test_every_metric_of_the_alerts_exists(folder: Path) -> None:
    """Each alert has an expression over existing metrics, a severity and a summary."""
    (group,) = yaml.safe_load((folder / "prometheus-rules.yaml").read_text())["groups"]
    known = {name + end for name, (kind, _) in METRICS.items() for end in SAMPLES[kind]} | {"lh_cluster_id"}
    known |= {*FUNCTION_METRICS, *PROCESS_METRICS}
    for rule in group["rules"]:
        assert set(re.findall(r"\b(?:lh|grpc|disk)_\w+", rule["expr"])) <= known, rule["alert"]
        assert rule["labels"]["severity"] in ("info", "warning", "critical")
        assert rule["annotations"]["summary"]
    assert {"lh_shard_leader", "lh_problems", "lh_other_responds"} <= set(re.findall(r"lh_\w+", str(group)))


def test_the_grafana_dashboard_shows_the_state_of_a_cluster(folder: Path) -> None:
    """Leader, term, lag and clock."""
    text = (folder / "grafana.json").read_text()
    for metric in ("lh_shard_leader", "lh_shard_term", "lh_shard_unapplied_entries", "lh_clock_ahead_seconds"):
        assert metric in text


def test_three_containers_know_each_other(folder: Path) -> None:
    """They start again after a reboot of the machine, and one of them builds the image. A container that has lost its
    volume joins the others."""
    services: dict[str, Any] = yaml.safe_load((folder / "compose-three.yaml").read_text())["services"]
    listening = [service["environment"]["LHS_LISTEN"] for service in services.values()]
    assert len(set(listening)) == 3
    for service in services.values():
        assert service["environment"]["LHS_SERVERS"].split(",") == listening
        assert service["restart"] == "unless-stopped"
        assert grace_seconds(service["stop_grace_period"]) > drain_seconds()
    assert sum("build" in service for service in services.values()) == 1


def test_the_context_of_the_image_has_no_built_files(repository: Path) -> None:
    """They take gigabytes; everything that the build reads is there."""
    ignored = (repository / ".dockerignore").read_text().splitlines()
    assert {"target", ".venv*", "dist"} <= set(ignored)
    assert not {"rust", "python", "proto", "tools", "pyproject.toml", "Cargo.toml", ".cargo"} & set(ignored)


@pytest.mark.parametrize("name", MANIFESTS)
def test_manifests_match_the_schema_of_kubernetes(folder: Path, name: str) -> None:
    """Every object, without unknown fields."""
    import kubernetes_validate  # slow to load

    for document in yaml.safe_load_all((folder / name).read_text()):
        kubernetes_validate.validate(document, kubernetes_validate.latest_version(), strict=True)


def test_the_certificate_names_every_pod(folder: Path) -> None:
    """gRPC accepts no wildcard in front of a single label, so the instructions list all names."""
    manifest = (folder / "kubernetes-three.yaml").read_text()
    names = [f"littlehorse-{pod}.littlehorse-servers" for pod in range(stateful_set(manifest)["spec"]["replicas"])]
    assert re.findall(r"\S+\.littlehorse-servers", manifest.partition("apiVersion")[0]) == names


def test_pods_have_stable_names_and_certificates(folder: Path) -> None:
    """Pods get new addresses at each start. The port between servers authenticates both sides, and the liveness probe
    does not end a pod that waits or copies data."""
    workload = stateful_set((folder / "kubernetes-three.yaml").read_text())
    (container,) = workload["spec"]["template"]["spec"]["containers"]
    variables = {row["name"]: row.get("value", "") for row in container["env"]}
    names = [f"littlehorse-{pod}.littlehorse-servers:2023" for pod in range(workload["spec"]["replicas"])]
    assert resolve_settings([], "lh", {"LHS_SERVERS": variables["LHS_SERVERS"]}).config.servers == ",".join(names)
    assert variables["LHS_PEER_ADVERTISE"] == "$(NAME).littlehorse-servers:2030"
    assert variables["LHC_API_HOST"] == "$(NAME).littlehorse-servers", "`lh` in a pod calls a name of the certificate"
    assert {"LHS_PEER_CERT", "LHS_PEER_KEY", "LHS_PEER_CA"} <= variables.keys()
    assert "LHS_PEER_PLAIN_TEXT" not in variables
    assert container["startupProbe"]["httpGet"] == {"path": "/liveness", "port": "health"}
