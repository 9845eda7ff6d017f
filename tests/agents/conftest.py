"""Gives the tests a local provider, and keeps the libraries from contacting any other host."""

from collections.abc import Iterator

import pytest

from tests.agents.provider import Provider


@pytest.fixture(autouse=True)
def provider(monkeypatch: pytest.MonkeyPatch) -> Iterator[Provider]:
    """The provider that all clients of OpenAI use, also in other processes."""
    with Provider() as running:
        monkeypatch.setenv("OPENAI_BASE_URL", running.url)
        monkeypatch.setenv("OPENAI_API_BASE", running.url)
        monkeypatch.setenv("OPENAI_API_KEY", "unused")
        monkeypatch.setenv("OPENAI_AGENTS_DISABLE_TRACING", "1")
        for name in ("LANGSMITH_TRACING", "LANGSMITH_TRACING_V2", "LANGCHAIN_TRACING_V2"):
            monkeypatch.setenv(name, "false")
        monkeypatch.setattr("littlehorse.agents.supervisor.REPLAY_SECONDS", 2)
        yield running
