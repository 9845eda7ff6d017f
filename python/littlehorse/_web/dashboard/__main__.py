"""`python -m littlehorse.dashboard`: serves the dashboard of a remote server in a process of its own."""

from __future__ import annotations

import argparse
import logging
import signal
import sys
import threading
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from littlehorse._web.arguments import add_web_arguments, web_settings_of
from littlehorse._web.in_process import serve_with
from littlehorse._web.settings.address import ServerTarget


def main(arguments: Sequence[str]) -> int:
    """Serves until SIGTERM or SIGINT; returns the exit code."""
    parser = argparse.ArgumentParser(
        prog="python -m littlehorse.dashboard",
        description="Serve the dashboard. It prints `dashboard http://…` when it is ready.",
    )
    parser.add_argument(
        "--server", metavar="HOST:PORT", default="127.0.0.1:2023", help="address of the server (default: %(default)s)"
    )
    parser.add_argument(
        "--ca-cert",
        metavar="FILE",
        type=Path,
        help="connect over TLS; PEM file of the authority that signed the server's certificate",
    )
    add_web_arguments(parser)
    parser.add_argument(
        "--name",
        metavar="HOST",
        action="append",
        default=[],
        help="name of a proxy on this machine that checks users by itself",
    )
    options = parser.parse_args(arguments)
    logging.basicConfig(stream=sys.stderr, level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    stop_requested = threading.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: stop_requested.set())
    try:
        settings = web_settings_of(options, ServerTarget(options.server, options.ca_cert))
        dashboard = serve_with(replace(settings, names=tuple(options.name)))
    except ValueError as error:
        parser.error(str(error))
    if dashboard is None:
        return 1
    print(f"dashboard {dashboard.url}", flush=True)
    while not stop_requested.wait(1):  # on Windows, signal handlers run only between two waits
        pass
    dashboard.close()
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
