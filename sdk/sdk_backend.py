"""PEP 517 backend: builds the package without the server, a wheel for every system that needs no compiler.

The wheel has the name of the whole package, and its version with the label `+sdk`. So an installer replaces one by the
other, and two packages never share the folder `littlehorse`. The build runs on Windows too, and leaves the checkout
unchanged.

With `--config-settings for-index=true`, it has the version and the metadata of the whole package. Installers prefer a
wheel with a more specific tag, so they take this one only where no wheel with the server fits.
"""

import base64
import hashlib
import re
import runpy
import tomllib
from collections.abc import Mapping
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from zipfile import ZIP_DEFLATED, ZipFile, ZipInfo

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent
PACKAGE = ROOT / "python" / "littlehorse"
# What a checkout may contain besides the source.
BUILT = ("*.pyc", "*.so", "*_pb2*.py*", "synchronous/*", ".*")

Table = dict[str, Any]
Files = dict[str, bytes]
Settings = Mapping[str, Any] | None


class UnsupportedOperation(Exception):
    """A hook that this backend lacks. PEP 517 defines the name."""


def build_sdist(sdist_directory: str, config_settings: Settings = None) -> str:
    """Raises UnsupportedOperation: the source is outside this folder."""
    raise UnsupportedOperation("build a wheel here; the sdist of the whole repository contains this folder")


def build_wheel(wheel_directory: str, config_settings: Settings = None, metadata_directory: str | None = None) -> str:
    """Builds the wheel; returns its file name."""
    project, sdk = _read(ROOT)["project"], _read(HERE)["tool"]["sdk"]
    if (config_settings or {}).get("for-index") != "true":
        project = _without_server(project, sdk)
    version = project["version"]
    stem = f"{project['name'].replace('-', '_')}-{version}"
    files = _modules(sdk["omitted-folders"])
    tag = "py3-none-any"
    information = {
        "METADATA": _metadata(project).encode(),
        "WHEEL": f"Wheel-Version: 1.0\nGenerator: sdk_backend\nRoot-Is-Purelib: true\nTag: {tag}\n".encode(),
        "entry_points.txt": _entry_points(project).encode(),
    } | {f"licenses/{name}": (ROOT / name).read_bytes() for name in project["license-files"]}
    files |= {f"{stem}.dist-info/{name}": content for name, content in information.items()}
    wheel = Path(wheel_directory, f"{stem}-{tag}.whl")
    _write(wheel, files, f"{stem}.dist-info/RECORD")
    return wheel.name


def _read(folder: Path) -> Table:
    return tomllib.loads((folder / "pyproject.toml").read_text("utf-8"))


def _modules(omitted_folders: list[str]) -> Files:
    """Returns the files to install by their paths: source, generated code, and the stand-in for the server."""
    source = _files(PACKAGE, "littlehorse/", BUILT)
    with TemporaryDirectory() as folder:
        runpy.run_path(str(ROOT / "proto" / "generate.py"))["main"](Path(folder))
        runpy.run_path(str(ROOT / "tools" / "backend" / "synchronous_client.py"))["main"](Path(folder))
        source |= _files(Path(folder), "littlehorse/")
    omitted = tuple(f"littlehorse/{folder}/" for folder in omitted_folders)
    files = {name: content for name, content in source.items() if not name.startswith(omitted)}
    files["littlehorse/_server/__init__.py"] = (HERE / "missing_server.py").read_bytes()
    files["littlehorse/commit.txt"] = runpy.run_path(str(PACKAGE / "_process" / "own_version.py"))[
        "own_commit"
    ]().encode()
    return files | _files(ROOT / "tools" / "wheel.data" / "purelib", "", BUILT)


def _files(folder: Path, prefix: str, ignored: tuple[str, ...] = ()) -> Files:
    paths = (path for path in sorted(folder.rglob("*")) if not any(map(path.match, ignored)) and path.is_file())
    return {prefix + path.relative_to(folder).as_posix(): path.read_bytes() for path in paths}


def _without_server(project: Table, sdk: Table) -> Table:
    """Returns the project with the label `+sdk`, and without what only the server needs."""
    omitted, extras = sdk["omitted-dependencies"], project["optional-dependencies"]
    return project | {
        "version": f"{project['version']}+sdk",
        "description": sdk["description"],
        "classifiers": [each for each in project["classifiers"] if not each.endswith(":: Rust")],
        "dependencies": [each for each in project["dependencies"] if re.split(r"[^\w.-]", each)[0] not in omitted],
        "optional-dependencies": {name: each for name, each in extras.items() if name not in sdk["omitted-extras"]},
    }


def _metadata(project: Table) -> str:
    """Returns the core metadata, with the README as its description."""
    extras = project["optional-dependencies"]
    fields = {
        "Metadata-Version": ["2.4"],
        "Name": [project["name"]],
        "Version": [project["version"]],
        "Summary": [project["description"]],
        "Author": [author["name"] for author in project["authors"]],
        "Keywords": [",".join(project["keywords"])],
        "Classifier": project["classifiers"],
        "License-Expression": [project["license"]],
        "License-File": project["license-files"],
        "Project-URL": [f"{label}, {url}" for label, url in project["urls"].items()],
        "Requires-Python": [project["requires-python"]],
        "Requires-Dist": [
            *project["dependencies"],
            *(_for_extra(requirement, name) for name, requirements in extras.items() for requirement in requirements),
        ],
        "Provides-Extra": list(extras),
        "Description-Content-Type": ["text/markdown"],
    }
    header = "".join(f"{name}: {value}\n" for name, values in fields.items() for value in values)
    return f"{header}\n{(ROOT / project['readme']).read_text('utf-8')}"


def _for_extra(requirement: str, extra: str) -> str:
    package, _, marker = requirement.partition(";")
    condition = f"({marker.strip()}) and " if marker else ""
    return f"{package}; {condition}extra == '{extra}'"


def _entry_points(project: Table) -> str:
    groups = {"console_scripts": project["scripts"], **project["entry-points"]}
    return "\n".join(
        f"[{group}]\n" + "".join(f"{name} = {target}\n" for name, target in entries.items())
        for group, entries in groups.items()
    )


def _write(wheel: Path, files: Files, record_name: str) -> None:
    """Writes the files and their record. They have no times, so that equal source gives an equal wheel."""
    record = ""
    for name, content in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
        record += f"{name},sha256={digest},{len(content)}\n"
    with ZipFile(wheel, "w") as archive:
        for name, content in (files | {record_name: f"{record}{record_name},,\n".encode()}).items():
            entry = ZipInfo(name)
            entry.external_attr = 0o100644 << 16  # a regular file, readable by all users
            archive.writestr(entry, content, ZIP_DEFLATED)
