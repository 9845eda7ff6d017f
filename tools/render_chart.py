"""Writes deploy/kubernetes-three.yaml, the Helm chart with its default values: `python tools/render_chart.py`.

The chart uses `{{ .Values.NAME }}` only, so that this needs no Helm.
"""

from __future__ import annotations

import re
from pathlib import Path

import yaml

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
# Generated from deploy/helm by tools/render_chart.py.
"""
PLACEHOLDER = re.compile(r"\{\{ \.Values\.(\w+) \}\}")


def render() -> str:
    """Returns the manifest."""
    values = yaml.safe_load((CHART / "values.yaml").read_text())
    template = (CHART / "templates" / "servers.yaml").read_text()
    return HEADER + PLACEHOLDER.sub(lambda match: str(values[match[1]]), template)


if __name__ == "__main__":
    MANIFEST.write_text(render())
