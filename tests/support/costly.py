"""Gives the mark `costly` to the tests in `costly.txt`. `make test` leaves them to continuous integration.

`tools/costly_tests.py` writes that list from measurements. A test that is new or renamed is not on it, so it always
runs. This plugin runs in every environment of the tests, so it imports only pytest and the standard library.
"""

from pathlib import Path

import pytest

COSTLY = Path(__file__).with_name("costly.txt")
JOURNEYS = Path(__file__).with_name("journeys.txt")


def listed_tests(file: Path) -> set[str]:
    """Returns the lines of a list, without its comments."""
    return {line for line in file.read_text("utf-8").splitlines() if line and not line.startswith("#")}


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Adds the marks before `-m` selects by them."""
    costly = listed_tests(COSTLY)
    for item in items:
        if " ".join(item.nodeid.split()) in costly:  # the records have each name on one line
            item.add_marker(pytest.mark.costly)
