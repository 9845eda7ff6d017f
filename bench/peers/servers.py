"""Installs and starts the servers of other systems."""

import contextlib
import os
import platform
import re
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from bench.driver import ROOT
from bench.server import STOP_TIMEOUT_S, BenchError

RESTATE_VERSION = "1.8.1"
"""Version of the npm package with the Restate server."""
RESTATE_PACKAGES = {
    "x86_64": "@restatedev/restate-server-linux-x64",
    "aarch64": "@restatedev/restate-server-linux-arm64",
}
FOLDER = Path(__file__).parent
READY_SECONDS = 60.0
RESTATE_SETTLING_SECONDS = 30.0
"""A new cluster still reconfigures its logs some 15 s after its start, which would disturb a trial."""


@dataclass(frozen=True)
class RestateServer:
    """The addresses of the first node of a running Restate, and the processes of all nodes."""

    ingress: str
    admin: str
    process_ids: tuple[int, ...]


@contextlib.contextmanager
def running_restate(out: Path, partitions: int, nodes: int = 1) -> Iterator[RestateServer]:
    """Starts Restate with empty directories, on free ports that it writes to its log.

    A cluster writes each record to a majority of its nodes, so that it survives as many failures as ours.
    """
    command = [str(_restate_binary(out)), "--no-logo", f"--config-file={FOLDER / 'restate.toml'}"]
    command.append(f"--default-num-partitions={partitions}")
    environment = {"RESTATE_DEFAULT_REPLICATION": str(nodes // 2 + 1)}
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(_empty(out / "restate-data"))
        started: list[tuple[subprocess.Popen[bytes], Path]] = []
        for number in range(1, nodes + 1):
            if started:
                first = _restate_address(*started[0], "message-fabric-server")
                environment["RESTATE_METADATA_CLIENT__ADDRESSES"] = f'["http://{first}"]'
                environment["RESTATE_AUTO_PROVISION"] = "false"
            log = out / f"restate-{number}.log"
            node = running([*command, f"--base-dir={folder}", f"--node-name=n{number}"], log, environment)
            started.append((stack.enter_context(node), log))
            stack.callback(started[-1][0].kill)  # without its majority, the last node would take a minute to stop
        ingresses = [_restate_address(process, log, "http-ingress-server") for process, log in started]
        admin = _restate_address(*started[0], "admin-api-server")
        if nodes > 1:
            time.sleep(RESTATE_SETTLING_SECONDS)
        yield RestateServer(ingresses[0], admin, tuple(process.pid for process, _ in started))


def _restate_address(process: subprocess.Popen[bytes], log: Path, name: str) -> str:
    return ":".join(await_line(process, log, rf'server_name={name} server.address="(\S+)" server.port=(\d+)').groups())


@contextlib.contextmanager
def running_redis(out: Path) -> Iterator[str]:
    """Starts Redis with an empty directory, and yields its address. It syncs each write before its response."""
    binary = shutil.which("redis-server") or str(_from_conda_forge("redis-server", "redis-server", out))
    log, port = out / "redis.log", _free_port()
    options = ["--bind", "127.0.0.1", "--port", str(port), "--appendonly", "yes", "--appendfsync", "always"]
    with _empty(out / "redis-data") as folder, running([binary, *options, "--dir", str(folder)], log) as process:
        await_line(process, log, "Ready to accept connections")
        yield f"127.0.0.1:{port}"


@contextlib.contextmanager
def running_postgres(out: Path) -> Iterator[tuple[str, int]]:
    """Starts PostgreSQL with an empty directory, and yields its address and process id. It syncs each commit."""
    installed = shutil.which("postgres") or max(Path("/usr/lib/postgresql").glob("*/bin/postgres"), default=None)
    binary = Path(installed or _from_conda_forge("postgresql", "postgres", out)).resolve()
    log, port = out / "postgres.log", _free_port()
    user = "nobody" if os.geteuid() == 0 else None  # it refuses to run as root
    with _empty(out.resolve() / "postgres-data") as folder:
        if user:
            shutil.chown(folder, user)
        run([str(binary.with_name("initdb")), f"--pgdata={folder}", "--username=bench", "--encoding=UTF8"], user=user)
        options = ["--listen_addresses=127.0.0.1", f"--port={port}", "--unix_socket_directories=", "--lc_messages=C"]
        with running([str(binary), "-D", str(folder), *options], log, user=user) as process:
            await_line(process, log, "ready to accept connections")
            yield f"127.0.0.1:{port}", process.pid


def peers_python(out: Path) -> Path:
    """Returns the interpreter of an environment with the packages of `requirements.txt`."""
    python = out / "peers-venv" / "bin" / "python"
    if not python.exists():
        run([sys.executable, "-m", "venv", str(python.parents[1])])
    run([str(python), "-m", "pip", "install", "--quiet", "--requirement", str(FOLDER / "requirements.txt")])
    return python


@contextlib.contextmanager
def running(
    command: list[str], log: Path, environment: Mapping[str, str] = {}, user: str | None = None
) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a program with its output in a file, and ends it."""
    variables = {**os.environ, **environment}
    with (
        log.open("wb") as output,
        subprocess.Popen(command, cwd=ROOT, env=variables, user=user, stdout=output, stderr=output) as process,
    ):
        try:
            yield process
        finally:
            process.terminate()
            try:
                process.wait(STOP_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                process.kill()


def await_line(process: subprocess.Popen[bytes], log: Path, pattern: str) -> re.Match[str]:
    """Waits until the log of a program matches a pattern."""
    deadline = time.monotonic() + READY_SECONDS
    while time.monotonic() < deadline and process.poll() is None:
        if found := re.search(pattern, log.read_text(encoding="utf-8", errors="replace"), re.MULTILINE):
            return found
        time.sleep(0.1)
    output = log.read_text(encoding="utf-8", errors="replace")
    raise BenchError(f"a program did not start; {log} ends with:\n{output[-2000:]}")


def run(command: list[str], environment: Mapping[str, str] = {}, user: str | None = None) -> str:
    """Runs a program to its end, and returns its output."""
    variables = {**os.environ, **environment}
    try:
        done = subprocess.run(command, cwd=ROOT, env=variables, user=user, capture_output=True, text=True, check=False)
    except FileNotFoundError:
        raise BenchError(f"{command[0]} is missing, which this case needs") from None
    if done.returncode != 0:
        raise BenchError(f"{' '.join(command[:3])} ended with {done.returncode}:\n{done.stderr[-2000:]}")
    return done.stdout


@contextlib.contextmanager
def _empty(folder: Path) -> Iterator[Path]:
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    yield folder
    shutil.rmtree(folder)


def _restate_binary(out: Path) -> Path:
    """Returns the path of the server from npm's registry, which is downloaded once. Its scripts are not run."""
    package = RESTATE_PACKAGES.get(platform.machine())
    if package is None or platform.system() != "Linux":
        raise BenchError(f"there is no Restate {RESTATE_VERSION} for {platform.system()} on {platform.machine()}")
    folder = out / f"restate-{RESTATE_VERSION}"
    binary = folder / "node_modules" / package / "bin" / "restate-server"
    if not binary.exists():
        run(["npm", "install", "--ignore-scripts", "--no-save", f"--prefix={folder}", f"{package}@{RESTATE_VERSION}"])
    return binary


def _from_conda_forge(package: str, program: str, out: Path) -> Path:
    """Returns the path of a program that the system lacks. Its package is downloaded once."""
    folder = out / package
    if not folder.exists():
        if shutil.which("micromamba") is None:
            raise BenchError(f"this case needs {program}, or micromamba to install it")
        channel = ["--override-channels", "--channel=conda-forge"]
        run(["micromamba", "create", "--quiet", "--yes", f"--prefix={folder}", *channel, package])
    return folder / "bin" / program


def _free_port() -> int:
    """Returns a port for a server that does not accept port 0."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        return int(free.getsockname()[1])
