"""Writes deploy/kubernetes-three.yaml from the Helm chart: `python tools/render_chart.py`. Needs `helm`."""

from __future__ import annotations

import subprocess
from pathlib import Path

DEPLOY = Path(__file__).resolve().parents[1] / "deploy"
CHART = DEPLOY / "helm"
MANIFEST = DEPLOY / "kubernetes-three.yaml"
HEADER = """\
# Three servers, of which one may fail: kubectl apply -f deploy/kubernetes-three.yaml
# First: kubectl create secret generic littlehorse-tls --from-file=tls.crt --from-file=tls.key --from-file=ca.crt
# tls.crt must be valid for littlehorse, littlehorse-0.littlehorse-servers, littlehorse-1.littlehorse-servers and
# littlehorse-2.littlehorse-servers, for servers and for clients: docs/operating/kubernetes.md has an example. The
# servers also use it as clients when they join, so the principal of its common name must stay an admin.
# Clients need a certificate of that authority (LHC_API_PROTOCOL=TLS, LHC_CA_CERT, LHC_CLIENT_CERT, LHC_CLIENT_KEY).
# All of them have all permissions until you restrict them: see SECURITY.md.
# Python workflows: give deployments and workers one LHC_CODE_KEY, but never the server ("Stored code" in SECURITY.md).
# Generated from deploy/helm by tools/render_chart.py.
"""
# The manifest works in any namespace, so its names contain none.
VALUES = "podNames=short,clusterId=cluster1"


def render() -> str:
    """Returns the manifest."""
    command = ["helm", "template", "littlehorse", str(CHART), "--set", VALUES]
    lines = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.splitlines()
    return HEADER + "".join(f"{line}\n" for line in lines[1:] if line and not line.startswith("# Source:"))


if __name__ == "__main__":
    MANIFEST.write_text(render())
