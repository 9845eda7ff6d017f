"""Provides a server with a checkout and an installed package."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.durable.calls.company import Company, company_in


@pytest.fixture
def company(tmp_path: Path) -> Iterator[Company]:
    with company_in(tmp_path) as started:
        yield started
