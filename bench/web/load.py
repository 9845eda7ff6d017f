"""Requests the URLs of its arguments in turn until it is killed. It prints `ready` once each has answered."""

import contextlib
import http.client
import itertools
import sys
import threading
import urllib.request

CLIENTS = 16
TIMEOUT_S = 60.0
_NUMBERS = itertools.count()
_OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def _get(url: str) -> None:
    with _OPENER.open(url.format(next(_NUMBERS)), timeout=TIMEOUT_S) as reply:
        reply.read()


def _repeat(urls: list[str]) -> None:
    for url in itertools.cycle(urls):
        with contextlib.suppress(OSError, http.client.HTTPException):  # the web process is busy, or was killed
            _get(url)


def main(urls: list[str]) -> None:
    """Checks the URLs, then starts the clients."""
    for url in urls:
        _get(url)
    for number in range(CLIENTS):
        threading.Thread(target=_repeat, args=(urls[number % len(urls) :] + urls[: number % len(urls)],)).start()
    print("ready", flush=True)


if __name__ == "__main__":
    main(sys.argv[1:])
