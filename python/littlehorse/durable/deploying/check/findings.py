"""Defines the result of the check of a deployment."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

OF_LOST_FIELD = (
    "The task may set that field. Deploy the field first, move the open runs with --migrate, and let the task set it "
    "afterwards; or use --force if the default is right for these runs"
)


class Problem(NamedTuple):
    """What is wrong at one border of a run, such as `task charge`, and how to avoid it."""

    subject: str
    text: str
    advice: str


@dataclass(frozen=True)
class Harm:
    """A problem of one version. `use` says what needs that version."""

    workflow: str
    version: str
    open_runs: int
    use: str
    problem: Problem
    failed_runs: int = 0

    def __str__(self) -> str:
        subject, text, advice = self.problem
        return f"Version {self.version} of {self.workflow}, used by {self.use}: {subject}: {text}. {advice}."


@dataclass
class Findings:
    """The harms, for which a deployment is refused, and `notes` on what may need attention or was not checked."""

    harms: list[Harm] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    conflicts: list[str] = field(default_factory=list)
    """The changes to signatures of tasks that are still needed. Not even a forced deployment makes them."""
    replaced_tasks: list[str] = field(default_factory=list)
    """The names of the tasks whose signature changes, and whose old one nothing needs (02/E-2440)."""

    @property
    def warnings(self) -> list[Harm | str]:
        """What a deployment logs."""
        return [*self.harms, *self.notes]

    def refusal(self, override: str) -> str:
        """Returns the lines of an error. `override` says how to deploy in spite of the harms."""
        firsts = {each.problem.advice: each for each in reversed(self.harms)}.values()
        lines = (str(it) if it in firsts else str(it).removesuffix(f" {it.problem.advice}.") for it in self.harms)
        has_failed_runs = any(each.failed_runs for each in self.harms)
        return "\n".join(
            [
                "This deployment would harm open runs or schedules, so nothing was registered.",
                *lines,
                *["Cancel the failed runs that you will not rescue: `lh runs cancel`."] * has_failed_runs,
                f"You can also wait until these versions are unused (`lh workflows versions`), or {override}. Tasks "
                "that do not fit the new workers then wait for a worker with the old code.",
            ]
        )
