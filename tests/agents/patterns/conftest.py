"""Gives the tests a provider that plays several agents."""

import pytest

from tests.agents.patterns.pattern import Actors
from tests.agents.provider import Provider


@pytest.fixture
def actors(provider: Provider, monkeypatch: pytest.MonkeyPatch) -> Actors:
    """Answers all requests of the local provider."""
    playing = Actors()
    monkeypatch.setattr(provider, "reply", playing.reply)
    return playing
