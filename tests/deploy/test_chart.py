"""Helm renders the chart, for a new release and for the upgrade of an installed one."""

from __future__ import annotations

import json
import re
import runpy
import shutil
import subprocess
import threading
import tomllib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest
import yaml
from cryptography import x509

from littlehorse._server.settings.config import resolve_settings
from littlehorse.worker.settings import DELIVERY_SECONDS

Helm = Callable[..., str]


@pytest.fixture
def helm(repository: Path, tmp_path: Path) -> Helm:
    """Runs a command of Helm on the chart, without the settings of the user, and returns its output."""
    program = shutil.which("helm")
    if program is None:
        pytest.skip("helm is not here: the package of conda-forge is kubernetes-helm")

    def run(*words: str) -> str:
        command = [program, *words, repository / "deploy/helm"]
        done = subprocess.run(command, capture_output=True, text=True, env={"HOME": str(tmp_path)})
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    return run


def objects(manifest: str) -> dict[tuple[str, str], Any]:
    """Returns the objects of a manifest by kind and name."""
    return {(it["kind"], it["metadata"]["name"]): it for it in yaml.safe_load_all(manifest)}


def workload(manifest: str) -> tuple[Any, dict[str, str]]:
    """Returns the StatefulSet and the variables of its container."""
    [found] = (it for (kind, _), it in objects(manifest).items() if kind == "StatefulSet")
    [container] = found["spec"]["template"]["spec"]["containers"]
    return found, {row["name"]: row.get("value", "") for row in container["env"]}


def test_the_manifest_is_rendered_from_the_chart(repository: Path, helm: Helm) -> None:
    """`python tools/render_chart.py` writes it. The schema has all values."""
    assert "[WARNING]" not in helm("lint", "--strict")
    rendered = runpy.run_path(str(repository / "tools/render_chart.py"))["render"]()
    assert objects((repository / "deploy/kubernetes-three.yaml").read_text()) == objects(rendered)
    values = yaml.safe_load((repository / "deploy/helm/values.yaml").read_text())
    schema = json.loads((repository / "deploy/helm/values.schema.json").read_text())
    assert schema["properties"].keys() - {"global"} == values.keys()


def test_releases_are_separate_and_reachable_from_other_namespaces(helm: Helm) -> None:
    """Workers connect to the advertised names. A server recognises itself in LHS_SERVERS by its own."""
    manifest = helm("template", "orders", "--namespace", "shop")
    assert {name for _, name in objects(manifest)} == {"orders", "orders-servers"}
    _, variables = workload(manifest)
    assert variables["LHS_ADVERTISE"] == "$(NAME).orders-servers.shop.svc:2023"
    assert variables["LHS_SERVERS"].startswith("orders-0.orders-servers.shop.svc:2023,")
    assert variables["LHS_CLUSTER_ID"] == "orders.shop"


def test_the_key_for_encryption_comes_from_a_secret(helm: Helm) -> None:
    """10/E-9311. The whole secret is mounted, because Kubernetes would not update a single file of it."""
    servers, variables = workload(helm("template", "orders", "--set", "encryptionSecret=data-keys"))
    pod = servers["spec"]["template"]["spec"]
    of_keys = {name: text for name, text in variables.items() if "ENCRYPTION" in name}
    file = resolve_settings([], "lh", of_keys).config.encryption_key_file
    assert file is not None
    assert {"name": "encryption", "secret": {"secretName": "data-keys"}} in pod["volumes"]
    assert {"name": "encryption", "mountPath": str(file.parent), "readOnly": True} in pod["containers"][0][
        "volumeMounts"
    ]


def test_values_arrive_where_they_belong(helm: Helm) -> None:
    """The result matches the schema of Kubernetes."""
    import kubernetes_validate  # slow to load

    values = "name=orders,replicas=5,dataSize=1Ti,clusterId=eu,storageClass=fast,imagePullSecrets[0].name=login"
    found, variables = workload(helm("template", "any-release", "--set", values))
    kubernetes_validate.validate(found, kubernetes_validate.latest_version(), strict=True)
    assert (found["metadata"]["name"], found["spec"]["replicas"], variables["LHS_CLUSTER_ID"]) == ("orders", 5, "eu")
    assert found["spec"]["template"]["spec"]["imagePullSecrets"] == [{"name": "login"}]
    data, backups = (claim["spec"] for claim in found["spec"]["volumeClaimTemplates"])
    assert data["storageClassName"] == backups["storageClassName"] == "fast"
    assert data["resources"]["requests"]["storage"] == "1Ti"


def test_scheduling_and_further_settings_reach_the_pods(repository: Path, helm: Helm) -> None:
    """The dashboard runs on the same nodes as the servers. The chart names the release that it belongs to."""
    import kubernetes_validate  # slow to load

    near = {"topologyKey": "rack", "labelSelector": {}}
    nodes = {"nodeSelector": {"pool": "lh"}, "tolerations": [{"key": "lh"}], "priorityClassName": "high"}
    affinity = {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [near]}}
    web = {"url": "https://flows.example.com/", "issuer": "https://id.example.com", "clientId": "flows"}
    values = nodes | {"affinity": affinity, "extraEnv": [{"name": "LHS_LOG_FORMAT", "value": "json"}], "web": web}
    manifest = helm("template", "orders", "--set-json", json.dumps(values))
    servers, variables = workload(manifest)
    for found in (servers, objects(manifest)["Deployment", "orders-web"]):
        kubernetes_validate.validate(found, kubernetes_validate.latest_version(), strict=True)
        assert {field: found["spec"]["template"]["spec"][field] for field in nodes} == nodes
    spreading = workload(helm("template", "orders"))[0]["spec"]["template"]["spec"]["affinity"]
    assert servers["spec"]["template"]["spec"]["affinity"] == affinity | spreading != affinity
    assert variables["LHS_LOG_FORMAT"] == "json"
    release = tomllib.loads((repository / "pyproject.toml").read_text())["project"]["version"].partition("+")[0]
    assert yaml.safe_load((repository / "deploy/helm/Chart.yaml").read_text())["appVersion"] == release


def test_copies_shards_and_zones_reach_the_servers(helm: Helm) -> None:
    """A server takes its zone from the label that Kubernetes copies from its node."""
    import kubernetes_validate  # slow to load

    values = "replicas=6,copies=3,shards=12,zones=true"
    found, variables = workload(helm("template", "orders", "--kube-version=1.35.2-gke.1", "--set", values))
    kubernetes_validate.validate(found, kubernetes_validate.latest_version(), strict=True)
    settings = {name: variables[name] for name in ("LHS_COPIES", "LHS_SHARDS", "LHS_ZONE")}
    config = resolve_settings([], "lh", settings).config
    assert (config.copies, config.shards, config.zone) == (3, 12, ""), "a node may have no zone"
    pod = found["spec"]["template"]["spec"]
    [spread] = pod["topologySpreadConstraints"]
    [zone] = (row["valueFrom"] for row in pod["containers"][0]["env"] if row["name"] == "LHS_ZONE")
    assert zone["fieldRef"]["fieldPath"] == f"metadata.labels['{spread['topologyKey']}']"


@pytest.mark.parametrize(("value", "reason"), [("copies=5", "cannot store 5"), ("zones=true", "needs Kubernetes")])
def test_helm_refuses_safety_that_the_cluster_cannot_give(helm: Helm, value: str, reason: str) -> None:
    """The servers would start, and tolerate fewer failures than the values suggest."""
    with pytest.raises(AssertionError, match=reason):
        helm("template", "orders", "--kube-version=1.34.0", "--set", value)


def test_encrypted_ports_are_opaque_to_a_service_mesh(repository: Path, helm: Helm) -> None:
    """Without `appProtocol`, Istio takes the protocol from the name of a port."""
    web = "web.url=https://flows.example.com/,web.issuer=https://id.example.com,web.clientId=flows"
    found = objects(helm("template", "orders", "--set", web))
    found |= objects((repository / "deploy/kubernetes.yaml").read_text())
    ports = [port for (kind, _), it in found.items() if kind == "Service" for port in it["spec"]["ports"]]
    assert {port["name"] for port in ports if port.get("appProtocol") not in ("tls", "tcp")} == {"health", "http"}


def test_the_sample_certificate_names_every_pod(repository: Path, helm: Helm, tmp_path: Path) -> None:
    """The commands of the manual create it, for the defaults of the chart and for the manifest."""
    section = (repository / "docs/operating/kubernetes.md").read_text().partition("## Certificates")[2]
    commands = section.partition("```sh\n")[2].partition("kubectl")[0]
    subprocess.run(["sh", "-ec", commands], cwd=tmp_path, check=True)
    certificate = x509.load_pem_x509_certificate((tmp_path / "tls.crt").read_bytes())
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    expected = {"littlehorse", "littlehorse.default.svc"}
    for manifest in (helm("template", "littlehorse"), (repository / "deploy/kubernetes-three.yaml").read_text()):
        expected.update(re.findall(r"(\S+):2023", workload(manifest)[1]["LHS_SERVERS"]))
    with_wildcard = {re.sub(r"^littlehorse-\d(?=.*\.svc$)", "*", name) for name in expected}
    assert set(names.get_values_for_type(x509.DNSName)) == with_wildcard


def test_workers_have_time_to_deliver_their_results(repository: Path) -> None:
    """A task with the default timeout may end while no server answers."""
    workers = objects((repository / "deploy/kubernetes-workers.yaml").read_text())["Deployment", "shop-workers"]
    assert workers["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] > 60 + DELIVERY_SECONDS


def test_names_stay_text(helm: Helm) -> None:
    """Without quotes, YAML reads these as a boolean and as numbers."""
    manifest = helm("template", "no", "--set-string", "tlsSecret=2026,image=1e3")
    found, _ = workload(manifest)
    assert {name for _, name in objects(manifest)} == {"no", "no-servers"}
    assert not re.search(r": (no|2026|1e3)$", manifest, re.MULTILINE)
    assert found["spec"]["selector"]["matchLabels"] == {"app": "no"}


@pytest.mark.parametrize(
    "value",
    [
        "replicas=2",
        "copies=4",
        "shards=2000",
        "name=Orders",
        "datasize=1Ti",
        "dataSize=100GB",
        "backupSize=500m",
        "memoryLimit=2gi",
    ],
)
def test_helm_refuses_unusable_values(helm: Helm, value: str) -> None:
    """Two pods would wait for the third one for ever, and a misspelt size would leave volumes that cannot change."""
    with pytest.raises(AssertionError, match=f"(?s)schema.*{value.partition('=')[0]}"):
        helm("template", "any-release", "--set", value)


@contextmanager
def api_server(installed: Any) -> Iterator[str]:
    """Serves as much of the API of Kubernetes as Helm reads for a dry run, with this StatefulSet; yields the URL."""
    kinds = {"v1": ["Service"], "apps/v1": ["StatefulSet"], "policy/v1": ["PodDisruptionBudget"]}
    kinds["networking.k8s.io/v1"] = ["NetworkPolicy"]
    groups = [{"name": it[:-3], "versions": [{"groupVersion": it, "version": "v1"}]} for it in kinds if "/" in it]
    pages: dict[str, Any] = {
        "/version": {"major": "1", "minor": "33", "gitVersion": "v1.33.0"},
        "/api": {"versions": ["v1"]},
        "/apis": {"groups": groups},
        f"/apis/apps/v1/namespaces/default/statefulsets/{installed['metadata']['name']}": installed,
    }
    for version, [kind] in kinds.items():
        resource = {"name": f"{kind.lower()}s", "kind": kind, "namespaced": True, "verbs": ["get"]}
        pages[f"/apis/{version}" if "/" in version else "/api/v1"] = {"groupVersion": version, "resources": [resource]}

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            page = pages.get(self.path.partition("?")[0])
            self.send_response(404 if page is None else 200)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(page or {}).encode())

        def log_message(self, format: str, *arguments: Any) -> None:
            """Logs nothing."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=[0.02])
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
            thread.join()


@pytest.mark.parametrize(("owner", "name"), [("orders", "littlehorse"), ("other", "orders")])
def test_an_upgrade_keeps_the_installed_names(repository: Path, helm: Helm, owner: str, name: str) -> None:
    """Earlier charts called every release `littlehorse`. With another name, its servers would get empty volumes."""
    installed, before = workload((repository / "deploy/kubernetes-three.yaml").read_text())
    installed["metadata"]["annotations"] = {"meta.helm.sh/release-name": owner}
    with api_server(installed) as url:
        flags = ["--dry-run=server", "--is-upgrade", "--disable-openapi-validation", "--kube-apiserver", url]
        found, variables = workload(helm("template", "orders", *flags))
    assert found["metadata"]["name"] == name
    assert (variables == before) == (owner == "orders")
