"""Runs `python -m loadtest`: starts servers, unless some are given, and runs a worker and Locust against them."""

import argparse
import contextlib
import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from bench.clusters.local import Layout, local_cluster
from bench.clusters.workers import address_settings, running_workers
from bench.driver import ROOT
from bench.server import BenchError, listed_addresses
from loadtest.profiles import PROFILES

OUT = ROOT / "loadtest" / "out"


def main(argv: Sequence[str] | None = None) -> int:
    """Runs Locust until it is stopped (Ctrl-C, or --run-time). Returns its exit code."""
    parser = argparse.ArgumentParser(prog="python -m loadtest", description=__doc__)
    parser.add_argument("--profile", choices=list(PROFILES), default="steady", help="default: %(default)s")
    parser.add_argument("--peak", type=int, default=50, help="maximum number of users (default: %(default)s)")
    servers = parser.add_mutually_exclusive_group()
    servers.add_argument(
        "--servers", "--server", type=listed_addresses, metavar="HOST:PORT,...", help="running servers"
    )
    servers.add_argument("--cluster", type=int, default=1, metavar="N", help="start N servers (default: %(default)s)")
    parser.add_argument("--workers", type=int, default=1, help="worker processes (default: %(default)s)")
    parser.add_argument(
        "--lh", type=Path, default=ROOT / ".venv" / "bin" / "lh", help="servers and workers (default: %(default)s)"
    )
    parser.add_argument("--web", metavar="PORT", default="8089", help="port of the page (default: %(default)s)")
    parser.add_argument("--headless", action="store_true", help="no page; figures on the terminal")
    parser.add_argument("--run-time", metavar="TIME", help="e.g. 30s, 10m, 8h (default: until you stop it)")
    arguments = parser.parse_args(argv)
    OUT.mkdir(parents=True, exist_ok=True)
    try:
        with _servers(arguments) as addresses:
            settings = address_settings(addresses)
            with running_workers(arguments.lh.absolute(), "loadtest.program", settings, OUT, arguments.workers):
                return _locust(arguments, addresses)
    except BenchError as error:
        print(f"loadtest: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 0


@contextlib.contextmanager
def _servers(arguments: argparse.Namespace) -> Iterator[list[str]]:
    if arguments.servers:
        yield arguments.servers
        return
    with local_cluster(Layout(arguments.cluster), OUT / "server", arguments.lh) as cluster:
        yield cluster.addresses


def _locust(arguments: argparse.Namespace, addresses: Sequence[str]) -> int:
    command = [sys.executable, "-m", "locust", "--locustfile", str(ROOT / "loadtest" / "locustfile.py")]
    command += ["--host", ",".join(addresses), "--load", arguments.profile, "--peak", str(arguments.peak)]
    command += ["--run-time", arguments.run_time] if arguments.run_time else []
    command += ["--csv", str(OUT / "figures")]
    if arguments.headless:
        command += ["--headless", "--only-summary"]
    else:
        command += ["--web-host", "127.0.0.1", "--web-port", arguments.web, "--autostart"]
        print(f"the page: http://127.0.0.1:{arguments.web}", flush=True)
    # Uses the SDK of this revision without installing it in Locust's environment.
    paths = os.pathsep.join([str(ROOT), str(ROOT / "python")])
    return subprocess.run(command, env=os.environ | {"PYTHONPATH": paths}, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
