"""Builds the site: `python -m tools.manual ZENSICAL FOLDER` writes it to FOLDER/site."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path

from tools.manual import navigation, pages, site_check
from tools.manual.reference import generate

HERE = Path(__file__).parent
MARK = pages.ROOT / "python/littlehorse/_web/dashboard/web/src/icon.svg"


def write_project(folder: Path) -> Path:
    """Writes the pages and the configuration for Zensical; returns the path of the configuration."""
    content = pages.collect()
    content |= {"assets/mark.svg": MARK.read_bytes(), "assets/style.css": (HERE / "style.css").read_bytes()}
    for name in ("pages", "site"):
        if (folder / name).exists():
            shutil.rmtree(folder / name)
    for name, data in content.items():
        path = folder / "pages" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data.encode() if isinstance(data, str) else data)
    settings = (HERE / "site.yml").read_text("utf-8")
    configuration = folder / "mkdocs.yml"
    configuration.write_text(f"{settings}nav: {json.dumps(navigation.build(generate()))}\n", "utf-8")
    return configuration


def main(zensical: str, folder: Path) -> int:
    """Returns 0 if the site was built without a warning."""
    configuration = write_project(folder)
    built = subprocess.run([zensical, "build", "--strict", "--clean", "--config-file", configuration], check=False)
    if built.returncode != 0:
        return built.returncode
    site = folder / "site"
    if problems := site_check.problems(site):
        print(*problems, sep="\n", file=sys.stderr)
        return 1
    print(f"To read the manual: python3 -m http.server --bind 127.0.0.1 --directory {site}")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], Path(sys.argv[2])))
