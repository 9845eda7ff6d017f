"""Gives every run of this folder the rules for changes that a run of 0.5.0 or 0.4.0 keeps."""

import pytest


@pytest.fixture(autouse=True)
def earlier_rules(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("littlehorse.agents.journal.Journal.passes_changes", False)
