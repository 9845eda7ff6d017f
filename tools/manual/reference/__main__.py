"""Renews the generated reference in docs/: `python -m tools.manual.reference`, or `make fix`."""

from tools.manual.pages import ROOT
from tools.manual.reference import renew

for changed in renew(ROOT / "docs"):
    print(f"Renewed docs/{changed}")
