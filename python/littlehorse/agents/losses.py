"""Decides whether a run fails or warns if it misses a change of its dependencies or a field of its conversation."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from littlehorse.agents.failures import Unsupported
from littlehorse.agents.journal import IS_HARMLESS, PASSED, Journal, Record
from littlehorse.agents.steps import Steps

CREATE_EARLIER = "Create the client, or log in, in the function that builds the dependencies (`deps=`)"


@dataclass(frozen=True)
class Loss:
    """A value that a replay or a later turn does not get (11/E-6619)."""

    fact: str
    remedy: str
    is_harmless: bool = False
    """Whether every run may go on, as it may after a step that has changed only cookies."""

    @property
    def warning(self) -> str:
        """The text for a run that goes on."""
        return f"{self.fact}. The run continues without it. {self.remedy}"


def loss_of(change: str) -> Loss:
    """Returns the loss of a change that a record describes with these words."""
    remedy = (
        "Keep such state as data that a task could receive: a number instead of a closure or an iterator, a token "
        "instead of a client's cookies or headers, and an id instead of a row. Commit a transaction within its step. "
        "Create a client in the function that builds the dependencies (`deps=`), and a cache once for all runs"
    )
    return Loss(f"A step has changed {change}. Another worker would miss that change", remedy)


def hidden_change(change: Record) -> Loss:
    """Returns the loss of a secret change that the server has kept from this run."""
    fact = "The dependencies lack a change, because the server gives changes only to the run that made them"
    remedy = "Start a new run. If this is no rerun, upgrade the servers and rescue it"
    return Loss(fact, remedy, is_harmless=IS_HARMLESS in change)


def refuse_next_step(steps: Steps, record: Record) -> None:
    """Fails the run before its next step or form, if a new record has a lost change."""
    for change in record.values():
        if isinstance(change, dict) and PASSED in change and "lost" in change:
            loss = loss_of(change["lost"][0])
            steps.refusal = Unsupported(f"{loss.fact}. {loss.remedy}")


def dropped_as_before(what: str) -> Loss:
    """Returns the loss of a value that 0.4.0 did not keep either."""
    remedy = "To keep such values, deploy the agent under a new name, or start a new run if it already has one"
    return Loss(f"{what}, because the agent or the run has the rules of 0.4.0", remedy)


def report_losses(journal: Journal, losses: Sequence[Loss]) -> None:
    """Raises Unsupported for a harmful loss, unless the agent or the run has the rules of 0.4.0. Otherwise it warns."""
    for loss in losses:
        if journal.keeps_whole_state() and not loss.is_harmless:
            raise Unsupported(f"{loss.fact}. {loss.remedy}")
    journal.warn(*(loss.warning for loss in losses))
