"""Runs the Compose files of `deploy/` in real containers, with Podman as the engine behind `docker compose`.

The engine has its own storage and its own network namespace, so the "host's network" of those files is not that of this
machine. It needs the rights of root.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.packaging.environment import checked
from tests.packaging.image import Image
from tests.support.driver import eventually

PROGRAMS = ("podman", "runc", "conmon", "docker-compose")

# The root is read-only without a temporary folder, as in Kubernetes. Few test machines allow more open files.
STRICTER = """
    read_only: true
    ulimits:
      nofile: 16384
"""
ENGINE_SETTINGS = """
[containers]
default_ulimits = []
log_driver = "k8s-file"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "runc"
tmp_dir = "{folder}/tmp"
conmon_path = ["{conmon}"]
[engine.runtimes]
runc = ["{runc}"]
"""
LOCAL_IMAGES_ONLY = {
    "default": [{"type": "insecureAcceptAnything"}],
    "transports": {"docker": {"": [{"type": "reject"}]}},
}
STORAGE_SETTINGS = '[storage]\ndriver = "overlay"\ngraphroot = "{folder}/storage"\nrunroot = "{folder}/run"\n'


@dataclass(frozen=True)
class Project:
    """A folder with a copy of `deploy/`, and an engine that has the image."""

    folder: Path
    variables: dict[str, str]

    def run(self, script: str) -> str:
        """Runs commands of the manual; returns their output."""
        return checked(["sh", "-ec", script], self.folder, self.variables)


@contextmanager
def project(repository: Path, image: Image, folder: Path) -> Iterator[Project]:
    """Starts the engine, and imports the image as `littlehorse-engine`."""
    programs = {name: str(Path(shutil.which(name) or name).resolve()) for name in PROGRAMS}
    shutil.copytree(repository / "deploy", folder / "deploy")
    compose = folder / "deploy/compose.yaml"
    compose.write_text(compose.read_text().replace("\n    ulimits:\n      nofile: 65536\n", STRICTER))
    (folder / "containers.conf").write_text(ENGINE_SETTINGS.format(folder=folder, **programs))
    (folder / "storage.conf").write_text(STORAGE_SETTINGS.format(folder=folder))
    (folder / ".config/containers").mkdir(parents=True)
    (folder / ".config/containers/policy.json").write_text(json.dumps(LOCAL_IMAGES_ONLY))
    socket = folder / "engine.sock"
    _write_docker(folder / "bin/docker", programs, socket)
    variables = os.environ | {
        "CONTAINERS_CONF": str(folder / "containers.conf"),
        "CONTAINERS_STORAGE_CONF": str(folder / "storage.conf"),
        "DOCKER_HOST": f"unix://{socket}",
        "HOME": str(folder),
        "PODMAN_IGNORE_CGROUPSV1_WARNING": "1",
        "PATH": f"{folder / 'bin'}:{os.environ['PATH']}",
    }
    # All processes and mounts of the engine end with its namespaces.
    isolate = ["unshare", "--mount", "--net", "--pid", "--mount-proc", "--kill-child"]
    serve = f'ip link set lo up && "{programs["podman"]}" system service --time=0 unix://{socket} & wait'
    with subprocess.Popen([*isolate, "sh", "-c", serve], env=variables) as engine:
        try:
            eventually(socket.exists, "the engine listens")
            started = Project(folder, variables)
            started.run(f"tar -C {image.root} -c . | docker import {_changes(image)} - littlehorse-engine")
            yield started
        finally:
            engine.kill()


def _write_docker(path: Path, programs: dict[str, str], socket: Path) -> None:
    """Writes a program that passes the commands of `docker` to Compose or Podman."""
    path.parent.mkdir()
    compose = f'[ "$1" != compose ] || {{ shift; exec {programs["docker-compose"]} "$@"; }}'
    path.write_text(f'#!/bin/sh\n{compose}\nexec {programs["podman"]} --url unix://{socket} "$@"\n')
    path.chmod(0o755)


def _changes(image: Image) -> str:
    """Returns the options that give an imported file system the settings of an image."""
    changes = [f"ENV {name}={value}" for name, value in image.variables.items()]
    changes += [f"USER {image.user}", f"ENTRYPOINT {json.dumps(image.entry_point)}", "VOLUME /data/lh"]
    return " ".join(f"--change '{change}'" for change in changes)
