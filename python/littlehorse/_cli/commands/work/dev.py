"""`lh dev`: runs a server and the workers of a file from one terminal.

Both are child processes: the server stays while the workers restart, and stops only after they have ended.
"""

from __future__ import annotations

import argparse
import os
import re
import signal
import subprocess
import sys
import threading
from collections.abc import Iterable
from concurrent.futures import Future, InvalidStateError, wait
from contextlib import nullcontext
from importlib import import_module
from pathlib import Path

from littlehorse._cli.commands.work.reload import DEV_ADDRESSES, IS_DEMO
from littlehorse._cli.commands.work.supervisor import Supervisor
from littlehorse._cli.demo import running_surroundings, temporary_source
from littlehorse._cli.display.output import CommandResult
from littlehorse._cli.errors import CliError
from littlehorse._connection.client_settings import API_HOST, API_PORT

DEFAULT_ADDRESS = "127.0.0.1:2023"
_DEFAULT_DATA_DIR = "lh-data"
# Options of `lh server start` that `lh dev` passes on, with their values and help texts. Those for TLS, logins and
# clusters are missing, because the workers connect without credentials.
_SERVER_OPTIONS = {
    "--dashboard": ("HOST:PORT", "address of the dashboard and the HTTP API (default: 127.0.0.1:8080)"),
    "--dashboard-url": ("URL", "address of the dashboard in browsers, if it is behind a proxy"),
    "--inbound-webhooks": ("FILE", "TOML file that turns signed requests of other services into starts and events"),
    "--time-zone": ("ZONE", "time zone for the cron expressions of new schedules, e.g. Europe/Berlin"),
    "--trace-url": ("TEMPLATE", "address of the page that shows a trace, with {trace_id} in place of its id"),
    "--health": ("HOST:PORT", "address for probes and Prometheus, or off"),
    "--memory-limit": ("SIZE", "memory limit of the server, e.g. 512MB"),
}
_DASHBOARD = re.compile(r"The dashboard is at (\S+)")
_DASHBOARD_SECONDS = 5.0
"""The server names the address of its dashboard within this time after it is ready, unless it has none."""
_LAST_OUTPUT_SECONDS = 5.0
"""How long to read the output of a server that has ended: its own children may keep the pipe open."""
_PYTHON = (sys.executable, "-P", "-m")  # -P: a file in the working directory must not replace a module of `lh`
_ROUTINE = re.compile(r"\bINFO\b")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh dev`."""
    parser.description = (
        "Start a server with its dashboard, deploy a file and run its workers. When a Python file changes, deploy it "
        "again and restart the workers. Runs are kept in the data directory. Press Ctrl-C to stop everything."
    )
    program = parser.add_mutually_exclusive_group(required=True)
    program.add_argument(
        "source", nargs="?", metavar="FILE.py|MODULE", help="a file or module with workflows and tasks"
    )
    program.add_argument("--demo", action="store_true", help="run a small example company in a temporary folder")
    parser.add_argument(
        "--data-dir", metavar="DIR", default=_DEFAULT_DATA_DIR, help="directory for the runs (default: %(default)s)"
    )
    parser.add_argument(
        "--listen", metavar="HOST:PORT", default=DEFAULT_ADDRESS, help="address for clients (default: %(default)s)"
    )
    server = parser.add_argument_group("server options", "The server also reads its LHS_ environment variables.")
    for flag, (value, text) in _SERVER_OPTIONS.items():
        server.add_argument(flag, metavar=value, help=text)
    parser.set_defaults(output="table")


def dev(arguments: argparse.Namespace) -> CommandResult:
    """Runs until a signal, or until the server ends."""
    import_module("littlehorse._server")  # the package without the server says how to get it
    if arguments.demo:
        return _demo(arguments)
    if arguments.source.endswith(".py") and not Path(arguments.source).is_file():
        raise CliError(f"There is no file {arguments.source}.")
    exit_code = _serve(arguments, arguments.source, arguments.data_dir)
    return CommandResult({}, [], f"The server has stopped. Its runs are in {arguments.data_dir}.", exit_code)


def _demo(arguments: argparse.Namespace) -> CommandResult:
    if arguments.data_dir != _DEFAULT_DATA_DIR:
        raise CliError("The demo keeps its runs in a temporary folder, so it takes no --data-dir.")
    if not _has_dashboard(arguments):
        raise CliError("The demo needs the dashboard, which is turned off.")
    with temporary_source() as source:
        exit_code = _serve(arguments, str(source), str(source.with_name(_DEFAULT_DATA_DIR)))
    return CommandResult({}, [], "The demo has stopped, and its folder is deleted.", exit_code)


def _has_dashboard(arguments: argparse.Namespace) -> bool:
    return (arguments.dashboard or os.environ.get("LHS_DASHBOARD")) != "off"


def _serve(arguments: argparse.Namespace, source: str, data_dir: str) -> int:
    """Runs the server and the workers, and returns the exit code of the workers. Raises CliError."""
    flags = [f"--data-dir={data_dir}", f"--listen={arguments.listen}", "--log-format=text"]
    options = {flag: getattr(arguments, flag[2:].replace("-", "_")) for flag in _SERVER_OPTIONS}
    flags += [f"{flag}={value}" for flag, value in options.items() if value]
    # In a session of its own, the server does not get the terminal's Ctrl-C.
    server = subprocess.Popen(
        [*_PYTHON, "littlehorse._cli.tied_process", "server", "start", *flags],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        errors="replace",
        start_new_session=True,
    )
    try:
        output = server.stdout or ()
        address = _await_address(output)
        dashboard: Future[str] = Future()
        log = threading.Thread(target=_print_log, args=(output, dashboard), name="server-log", daemon=True)
        log.start()
        wait([dashboard], _DASHBOARD_SECONDS if _has_dashboard(arguments) else 0)
        url = "" if dashboard.cancel() else dashboard.result()
        if arguments.demo and not url:
            raise CliError("The demo needs the dashboard, which has not started.")
        environment = _client_environment(address, url) | ({IS_DEMO: "1"} if arguments.demo else {})
        with running_surroundings(Path(source), url, environment) if arguments.demo else nullcontext():
            exit_code = _work(source, environment, server)
        has_failed = server.poll() is not None
    finally:
        server.terminate()
        server.wait()
    log.join(_LAST_OUTPUT_SECONDS)
    if has_failed:
        raise CliError(f"The server has ended with exit code {server.returncode}.")
    return exit_code


def _await_address(output: Iterable[str]) -> str:
    """Returns the address of the server once it is ready. Raises CliError with its reason if it ends first."""
    unusual: list[str] = []
    for line in output:
        if line.startswith("ready "):
            print(*unusual, sep="", end="", file=sys.stderr)
            return line.split()[1]
        if not _ROUTINE.search(line):
            unusual.append(line)
    raise CliError("The server did not start.", details=[line.rstrip() for line in unusual])


def _print_log(output: Iterable[str], dashboard: Future[str]) -> None:
    """Prints warnings and errors. Gives `dashboard` its address, or prints that if it is too late."""
    for line in output:
        if found := _DASHBOARD.search(line):
            try:
                dashboard.set_result(found[1])
            except InvalidStateError:
                print(f"{found[0]}\n", end="", flush=True)  # in one write, because the workers print too
        elif not _ROUTINE.search(line):
            print(f"server: {line}", end="", file=sys.stderr, flush=True)


def _client_environment(address: str, dashboard_url: str) -> dict[str, str]:
    """Returns the environment of the server's clients, without the settings of any other server."""
    dashboard = f"The dashboard is at {dashboard_url}" if dashboard_url else ""
    host, _, port = address.rpartition(":")
    environment = {name: value for name, value in os.environ.items() if not name.startswith("LHC_")}
    export = "" if address == DEFAULT_ADDRESS else f"In another terminal: export {API_HOST}={host} {API_PORT}={port}"
    return environment | {API_HOST: host, API_PORT: port, DEV_ADDRESSES: " | ".join(filter(None, [dashboard, export]))}


def _work(source: str, environment: dict[str, str], server: subprocess.Popen[str]) -> int:
    """Runs the workers while the server runs, and returns their exit code."""
    command = ["work", "--deploy", "--reload", f"--config-file={os.devnull}", "--", source]
    workers = Supervisor([*_PYTHON, "littlehorse._cli.main", *command], environment, watched_source=source)
    threading.Thread(target=_end_after, args=(server, workers), name="server-end", daemon=True).start()
    # Between two restarts, the workers have no signal handlers, so an end by these signals is a normal stop too.
    return 0 if workers.run() in (0, -signal.SIGINT, -signal.SIGTERM) else 1


def _end_after(server: subprocess.Popen[str], workers: Supervisor) -> None:
    server.wait()
    workers.stop()
