"""Takes the pictures of the README and the manual from the demo: `python -m tests.web.dashboard.pictures [FOLDER]`."""

from __future__ import annotations

import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.conftest import ROOT
from tests.web.dashboard.chromium import chromium
from tests.web.dashboard.conftest import wait_until_loaded
from tests.web.dashboard.demo import running_demo

FOLDER = ROOT / "docs/pictures"
# The start page reports the first outage of the bank after about two minutes.
_WAIT_MS = 600_000


@dataclass(frozen=True)
class Picture:
    """A page, and a text that appears when it is complete. With `opens_row`, its first row is opened."""

    address: str
    text: str
    theme: str = "light"
    height: int = 780
    opens_row: bool = False


PICTURES = {
    "now": Picture("now", "the bank does not answer", height=860),
    "runs": Picture("runs?workflow=order", "Columns"),
    "workflow": Picture("workflow?name=invoice", "Slowest step", height=950),
    "run": Picture("run?id=order-1003", "charge-card"),
    "repair": Picture("repair?workflow=order&status=ERROR", "Try it with one", theme="dark"),
    "inbox": Picture("inbox", "Take it", opens_row=True),
}


def main(folder: Path) -> None:
    """Takes all pictures."""
    folder.mkdir(parents=True, exist_ok=True)
    lh = [sys.executable, "-m", "littlehorse._cli.main"]
    with tempfile.TemporaryDirectory() as directory, running_demo(lh, Path(directory)) as demo, chromium() as browser:
        for name, picture in PICTURES.items():
            take(browser, demo.url, picture, folder / f"{name}.png")


def take(browser: Any, url: str, picture: Picture, file: Path) -> None:
    """Takes one picture, with the width of a laptop screen."""
    user = [{"name": "who", "value": "legal-clerk"}, {"name": "groups", "value": "legal"}]
    window = browser.new_context(
        viewport={"width": 1200, "height": picture.height},
        color_scheme=picture.theme,
        storage_state={"cookies": [], "origins": [{"origin": url.rstrip("/"), "localStorage": user}]},
        timezone_id="UTC",
    )
    page = window.new_page()
    page.goto(f"{url}#/{picture.address}")
    if picture.opens_row:
        page.locator("[data-row]").first.click()
    page.get_by_text(picture.text).first.wait_for(timeout=_WAIT_MS)
    wait_until_loaded(page)
    page.screenshot(path=file)
    print(file)
    window.close()


if __name__ == "__main__":
    main(Path(sys.argv[1]) if len(sys.argv) > 1 else FOLDER)
