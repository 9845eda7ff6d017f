"""Runs Debian's Chromium without network access, driven by Playwright. Tests are skipped if either is missing."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

# The headless shell is the same engine without the browser's own window, and needs a third of the processor time.
PATH = next(filter(None, map(shutil.which, ("chromium-headless-shell", "chromium", "chromium-browser"))), "")
# No host name is resolved, so that only the server under test is reachable.
ARGUMENTS = ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]


@contextmanager
def chromium() -> Iterator[Any]:
    """A running browser; skips the test if there is none."""
    driver = pytest.importorskip("playwright.sync_api", reason="needs the package playwright", exc_type=ImportError)
    if not PATH:
        pytest.skip("needs Chromium: apt-get install chromium-headless-shell")
    # Chromium's own sandbox does not start for root, as in most containers.
    arguments = [*ARGUMENTS, "--no-sandbox"] if os.geteuid() == 0 else ARGUMENTS
    with driver.sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=PATH, args=arguments)
        yield browser
        browser.close()
