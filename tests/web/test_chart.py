"""The Helm chart publishes the dashboard with an Ingress, and its settings run real processes."""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path
from typing import Any

import pytest

from tests.deploy.test_chart import Helm, helm, objects, workload
from tests.server.security.certificates import Authority
from tests.support.driver import DEADLINE_SECONDS, LH, ServerProcess, eventually
from tests.support.openid_provider import RealProvider
from tests.web.dashboard.conftest import Browser
from tests.web.published import account

__all__ = ["helm"]

VALUES = "web.url=https://Shop.example:8443/flows/,web.clientId=dashboard"


def test_the_ingress_leads_to_the_dashboard(helm: Helm) -> None:
    """All objects match the schema of Kubernetes. The pod of the dashboard does not get the key of the servers."""
    import kubernetes_validate  # slow to load

    values = f"{VALUES},web.issuer=https://login.example,web.clientSecret=login,web.ingressClass=edge"
    found = objects(helm("template", "orders", "--set", f"{values},web.audiences={{api}},web.ingressTlsSecret=tls"))
    for each in found.values():
        kubernetes_validate.validate(each, kubernetes_validate.latest_version(), strict=True)
    [rule] = found["Ingress", "orders-web"]["spec"]["rules"]
    [path] = rule["http"]["paths"]
    assert (rule["host"], path["path"]) == ("shop.example", "/flows")
    pod = found["Deployment", "orders-web"]["spec"]["template"]
    assert found["Service", path["backend"]["service"]["name"]]["spec"]["selector"] == pod["metadata"]["labels"]
    assert pod["spec"]["volumes"][0]["secret"]["items"] == [{"key": "ca.crt", "path": "ca.crt"}]
    assert {"name": "tokens", "port": 2024, "appProtocol": "tls"} in found["Service", "orders"]["spec"]["ports"]
    assert {"port": "tokens"} in found["NetworkPolicy", "orders-servers"]["spec"]["ingress"][1]["ports"]
    with pytest.raises(AssertionError, match=r"web\.url needs web\.issuer"):
        helm("template", "orders", "--set", VALUES)


def test_the_pods_work_together(helm: Helm, tmp_path: Path) -> None:
    """A single server and the dashboard get the rendered settings, with free ports and local files."""
    authority = Authority(tmp_path / "tls")
    certificate, key = authority.issue("tls", "server")
    files = {"/tls/tls.crt": str(certificate), "/tls/tls.key": str(key), "/tls/ca.crt": str(authority.certificate)}
    trust = {"REQUESTS_CA_BUNDLE": str(authority.certificate), "HOME": str(tmp_path)}
    with RealProvider(tmp_path, {"ann": account("ann")}, (certificate, key, authority.certificate)) as provider:
        manifest = helm("template", "orders", "--set", f"{VALUES},web.issuer={provider.issuer}")
        server = ServerProcess(tmp_path / "data", "--shards", "1", "--health", "off")
        server.environment = trust | {
            name: files.get(value, value.replace("$(NAME)", "orders-0"))
            for name, value in workload(manifest)[1].items()
            if name.startswith("LHS_") and not name.startswith(("LHS_PEER", "LHS_SERVERS"))
        }
        server.environment["LHS_LISTENERS"] = re.sub(r"\d+", "0", server.environment["LHS_LISTENERS"])
        try:
            server.start()
            port = eventually(
                lambda: re.search(r":(\d+) \(TLS, callers are identified by token", server.log()), "its port"
            )
            [container] = objects(manifest)["Deployment", "orders-web"]["spec"]["template"]["spec"]["containers"]
            environment = {row["name"]: files.get(row["value"], row["value"]) for row in container["env"]}
            environment |= trust | {"LHC_API_HOST": "127.0.0.1", "LHC_API_PORT": port[1]}
            _log_in_at(container, environment, provider)
        finally:
            server.kill()


def _log_in_at(container: Any, environment: dict[str, str], provider: RealProvider) -> None:
    """Runs the command of the dashboard's container, logs in as through the Ingress, and sends SIGTERM."""
    command = [LH, *container["command"][1:], *container["args"], "--listen=127.0.0.1:0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=os.environ | environment) as process:
        try:
            assert process.stdout is not None
            found = re.search(r"is at (\S+) and, for browsers, at (\S+)", process.stdout.readline())
            assert found is not None
            browser, url, host = Browser(found[1]), found[2], "shop.example:8443"
            provider.allow(url)
            assert browser.request("GET", "/", host="localhost").status == 200
            own = {"origin": f"https://{host}", "content_type": "application/json", "x_littlehorse_dashboard": "1"}
            begun = browser.request("POST", "/flows/api/login", f'{{"place": "{url}"}}'.encode(), host=host, **own)
            callback = provider.sign_in(begun.json["address"], "ann").removeprefix(f"https://{host}")
            ended = browser.request("GET", callback, host=host, cookie=begun.headers["set-cookie"].partition(";")[0])
            session = ended.headers["set-cookie"].partition(";")[0]
            assert browser.request("GET", "/flows/api/login", host=host, cookie=session).json["name"] == "ann"
            process.terminate()
            assert process.wait(DEADLINE_SECONDS) == 0
        finally:
            process.kill()
