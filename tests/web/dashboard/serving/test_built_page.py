"""The committed page is small, complete, and was built without addresses of a registry."""

from __future__ import annotations

import gzip
import json
import re
import subprocess
from pathlib import Path

import pytest

from littlehorse._web.dashboard.files import FOLDER
from tests.web.dashboard.conftest import Browser

COMPRESSED_BYTES_MAX = 120 << 10


def test_the_page_is_small() -> None:
    """The compressed size of all files that a browser loads."""
    assert sum(len(gzip.compress(path.read_bytes())) for path in FOLDER.iterdir()) <= COMPRESSED_BYTES_MAX


def test_the_page_finds_its_files(browser: Browser) -> None:
    """All files exist and have relative addresses, so that the page works under any path of a proxy."""
    page = browser.request("GET", "/").body.decode()
    names = re.findall(r'(?:src|href)="([^"]+)"', page)
    assert {Path(name).suffix for name in names} == {".js", ".css", ".svg"}
    for name in names:
        assert name.startswith("./")
        response = browser.request("GET", name.removeprefix("."), accept_encoding="gzip")
        assert response.status == 200
        assert gzip.decompress(response.body) == (FOLDER / name).read_bytes()
        assert "immutable" in response.headers["cache-control"]


def test_the_page_uses_no_other_servers() -> None:
    """The files contain no addresses except XML namespaces."""
    for path in FOLDER.glob("*.[hjcs]*"):
        addresses = set(re.findall(r"""(?:https?:)?//[\w.-]+\.\w+[^"'`\s]*""", path.read_text()))
        assert {address for address in addresses if "www.w3.org" not in address} == set()


def test_packages_are_locked_without_addresses(repository: Path) -> None:
    """The lock file has versions and hashes, but no address of a private registry."""
    lock = json.loads((repository / "python/littlehorse/_web/dashboard/web/package-lock.json").read_text())
    packages = {name: entry for name, entry in lock["packages"].items() if name}
    assert all(entry["version"] and entry["integrity"] and "resolved" not in entry for entry in packages.values())


@pytest.fixture
def source(repository: Path) -> Path:
    """The folder of the page's source, with its packages."""
    folder = repository / "python/littlehorse/_web/dashboard/web"
    if not (folder / "node_modules").exists():
        pytest.skip("needs the packages of the page, which `make test` installs where there is npm")
    return folder


def test_the_source_has_no_type_errors(source: Path) -> None:
    """Vite removes types without checking them."""
    done = subprocess.run(["npm", "run", "--silent", "check"], cwd=source, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_committed_page_is_what_the_source_builds(source: Path, tmp_path: Path) -> None:
    """Byte by byte. A change of the source must include the built files."""
    vite = source / "node_modules/vite/bin/vite.js"
    command = ["node", str(vite), "build", "--outDir", str(tmp_path), "--emptyOutDir", "--logLevel", "error"]
    subprocess.run(command, cwd=source, check=True, timeout=110)
    built = {path.name: path.read_bytes() for path in tmp_path.iterdir()}
    assert built == {path.name: path.read_bytes() for path in FOLDER.iterdir()}
