"""Builds and runs the image of a Containerfile without a container engine: with debootstrap, chroot and namespaces.

Two things differ from `docker build`. Every stage begins with a minimal Debian of its release and a copy of
this Python, and the sources are replaced by a wheel, so nothing is compiled. It needs the rights of root.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from tests.packaging.environment import checked, read_line

PROGRAMS = ("chroot", "debootstrap", "ip", "nsenter", "unshare")
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
# The mounts exist in the new namespace only, so deleting the image never reaches the files of this machine.
_ISOLATE = ["unshare", "--mount", "--pid", "--kill-child"]
_MOUNT = 'mount -t proc proc "$0/proc" && mount --rbind /dev "$0/dev" && exec "$@"'


@dataclass
class Image:
    """The file system of a stage, and the settings that its instructions have made."""

    root: Path
    variables: dict[str, str] = field(default_factory=lambda: {"PATH": PATH})
    user: str = "0"
    entry_point: list[str] = field(default_factory=list)

    def chroot(self, user: str | None = None) -> list[str]:
        """Returns the beginning of a command line that runs a program in the image, by default as its user."""
        settings = [f"{name}={value}" for name, value in self.variables.items()]
        return ["chroot", f"--userspec={user or self.user}", str(self.root), "env", "-i", *settings]

    def run(self, script: str) -> str:
        """Runs a script as root, with the network of this machine; returns its output."""
        return _host(*_ISOLATE, "sh", "-c", _MOUNT, str(self.root), *self.chroot("0"), "sh", "-c", script)

    @contextmanager
    def started(self) -> Iterator[Container]:
        """Runs the entry point as process 1, in a network that has only the loopback interface."""
        command = [*_ISOLATE, "--net", "sh", "-c", f"ip link set lo up && {_MOUNT}", str(self.root)]
        with subprocess.Popen(
            [*command, *self.chroot(), *self.entry_point, "--trusted-network"], stdout=subprocess.PIPE, text=True
        ) as outer:
            children = Path(f"/proc/{outer.pid}/task/{outer.pid}/children")
            try:
                read_line(outer, "^ready ")
                yield Container(self, outer, int(children.read_text()))
            finally:
                # A process that has changed its user does not end with its parent.
                for pid in children.read_text().split() if outer.poll() is None else ():
                    os.kill(int(pid), signal.SIGKILL)


@dataclass(frozen=True)
class Container:
    """A running image. `outer` ends with the exit code of its first process, whose id on this machine is `pid`."""

    image: Image
    outer: subprocess.Popen[str]
    pid: int

    def enter(self, *namespaces: str) -> list[str]:
        """Returns the beginning of a command line that runs a program of this machine in the container's network."""
        return ["nsenter", f"--target={self.pid}", "--net", *namespaces]

    def command(self, *arguments: str) -> list[str]:
        """Returns a command line like `docker exec`."""
        return [*self.enter("--mount", "--pid"), *self.image.chroot(), *arguments]

    def run(self, *arguments: str) -> str:
        """Runs a program in the container; returns its output."""
        return _host(*self.command(*arguments))


def build(containerfile: Path, wheel: Path, folder: Path) -> Image:
    """Executes the instructions in `folder`; returns the last stage. Raises ValueError for an unknown instruction."""
    stages: dict[str, Image] = {}
    for line in re.findall(r"^[A-Z].*", containerfile.read_text("utf-8").replace("\\\n", ""), re.MULTILINE):
        instruction, _, text = line.partition(" ")
        match instruction, text.split():
            case "FROM", [base, *alias]:
                name = alias[-1] if alias else "last"
                image = stages[name] = Image(_copy_debian(base, folder, name))
            case "RUN", _ if sources := re.search(r"/source(\[[\w,-]+\])?", text):
                _download(f"{wheel}{sources[1] or ''}", image)
                image.run(
                    "export PIP_NO_INDEX=1 PIP_FIND_LINKS=/wheels; " + text.replace("/source", "littlehorse-engine")
                )
            case "RUN", _:
                image.run(text)
            case "COPY", [compiler, _, _] if compiler.startswith("--from=rust:"):
                pass
            case "COPY", [stage, source, destination] if stage.startswith("--from="):
                origin = stages[stage.removeprefix("--from=")].root
                _host("cp", "--archive", f"{origin}{source}", f"{image.root}{destination}")
            case "ENV", words:
                for name, _, value in (word.partition("=") for word in words):
                    image.variables[name] = value.replace("$PATH", image.variables["PATH"])
            case "USER", [user]:
                image.user = user
            case "ENTRYPOINT", _:
                image.entry_point = json.loads(text)
            case ("COPY", [".", "/source"]) | ("VOLUME" | "EXPOSE", _):
                pass
            case _:
                raise ValueError(f"unknown instruction: {line}")
    return image


def _copy_debian(base: str, folder: Path, name: str) -> Path:
    """Returns a new minimal Debian of the release that the name of a base image has."""
    (release,) = set(re.split("[:-]", base)[1:]) - {"3.14", "slim"}
    debian = folder / release
    if not debian.exists():
        _host("unshare", "--mount", "debootstrap", "--variant=minbase", release, str(debian))
        assert sys.base_prefix != "/usr", "this needs a Python in a folder of its own, such as conda-forge's"
        _host("cp", "--archive", f"{sys.base_prefix}/.", str(debian / "usr/local"))
        shutil.copy("/etc/hosts", debian / "etc")
        (debian / "etc/dpkg/dpkg.cfg.d/quick").write_text("force-unsafe-io\n", "utf-8")
    _host("cp", "--archive", str(debian), str(folder / name))
    return folder / name


def _download(wheel: str, image: Image) -> None:
    """Puts the wheel, which may name extras, and its dependencies into /wheels, by the pip of this machine."""
    version = image.run("python3 --version").split()[1]
    options = ["--python-version", version, "--only-binary", ":all:", "--dest", str(image.root / "wheels")]
    _host(sys.executable, "-m", "pip", "download", *options, wheel)


def _host(*command: str) -> str:
    return checked(list(command), Path("/"), dict(os.environ))
