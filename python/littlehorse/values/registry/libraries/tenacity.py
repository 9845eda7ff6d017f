"""Registers the outcome of an attempt of tenacity, which has a lock."""

from __future__ import annotations

from tenacity import Future

from littlehorse.values.registry.forms import add_state_form


def _outcome_data(outcome: Future) -> list[object]:
    return [outcome.attempt_number, outcome.exception() if outcome.failed else outcome.result(), outcome.failed]


add_state_form("tenacity.Future", Future, _outcome_data, lambda data: Future.construct(*data))
