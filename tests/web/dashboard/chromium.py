"""Runs Debian's Chromium without network access, driven by Playwright. Tests are skipped if either is missing."""

from __future__ import annotations

import asyncio
import atexit
import os
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any

import pytest

from tests.support.driver import ROOT

PATH = subprocess.run([ROOT / "tools/chromium.sh"], stdout=subprocess.PIPE, text=True).stdout.strip()
# No host name is resolved, so that only the server under test is reachable.
_RESOLVER_RULES = "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"


def _launch(browser_type: Any, resolver_rules: str) -> Any:
    arguments = [f"--host-resolver-rules={resolver_rules}"]
    if os.geteuid() == 0:  # Chromium's own sandbox does not start for root, as in most containers
        arguments.append("--no-sandbox")
    return browser_type.launch(executable_path=PATH, args=arguments)


class _SharedBrowser:
    """Playwright's driver and its browser. Their start takes as long as a test, so they stay until the process ends."""

    def __init__(self, driver: Any) -> None:
        self._playwright = driver.sync_playwright().start()
        self.loop = asyncio.get_running_loop()
        try:
            self.browser = _launch(self._playwright.chromium, _RESOLVER_RULES)
        except BaseException:
            self._playwright.stop()
            raise
        atexit.register(self._stop)

    @property
    def is_usable(self) -> bool:
        """False after a crash of the browser, and after the timeout of a test has interrupted the loop."""
        return self.loop.is_running() and self.browser.is_connected()

    def _stop(self) -> None:
        if self.is_usable:
            asyncio._set_running_loop(self.loop)
            self.browser.close()
            self._playwright.stop()


_shared: _SharedBrowser | None = None


@contextmanager
def chromium() -> Iterator[Any]:
    """A running browser; skips the test if there is none. The windows that the block has opened are closed at its end.

    Playwright's event loop counts as running in this thread, so the block cannot run another.
    """
    global _shared
    driver = pytest.importorskip("playwright.sync_api", reason="needs the package playwright", exc_type=ImportError)
    if not PATH:
        pytest.skip("needs Chromium: apt-get install chromium-headless-shell")
    outer_loop = asyncio._get_running_loop()
    if _shared is None or not _shared.is_usable:
        _shared = _SharedBrowser(driver)
    shared = _shared
    asyncio._set_running_loop(shared.loop)
    outer_windows = list(shared.browser.contexts)
    try:
        yield shared.browser
    finally:
        for window in shared.browser.contexts:
            if window not in outer_windows and shared.is_usable:
                window.close()
        asyncio._set_running_loop(outer_loop)


@contextmanager
def chromium_with_host(host: str, port: int) -> Iterator[Any]:
    """A separate browser, in which a host name leads to a local port. Chromium reads such rules only at its start."""
    rules = f"MAP {host} 127.0.0.1:{port}, {_RESOLVER_RULES}"
    with chromium() as shared, closing(_launch(shared.browser_type, rules)) as browser:
        yield browser
