"""Defines the result of the check of a deployment."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

from littlehorse._runs.versions import Version

OF_LOST_FIELD = (
    "The task may set that field. Deploy the field first, move the open runs with --migrate, and let the task set it "
    "afterwards; or use --force if the default is right for these runs"
)


class Problem(NamedTuple):
    """What is wrong at one boundary of a run, such as `task charge`, and how to avoid it."""

    subject: str
    text: str
    advice: str


@dataclass(frozen=True)
class BreakingChange:
    """A problem that a deployment would cause for one version.

    `use` says what still needs that version, such as its open runs. If `version` is empty, the problem concerns the new
    code itself.
    """

    workflow: str
    version: str
    open_runs: int
    use: str
    problem: Problem
    failed_runs: int = 0
    application: str = ""

    @property
    def without_advice(self) -> str:
        """The description of the problem, without the advice on how to avoid it."""
        subject, text, _ = self.problem
        if not self.version:
            return f"Workflow {self.workflow}: {subject}: {text}." if self.workflow else f"The {subject}: {text}."
        owner = f" in the application {self.application}" if self.application else ""
        return f"Version {self.version} of {self.workflow}{owner}, used by {self.use}: {subject}: {text}."

    def __str__(self) -> str:
        return f"{self.without_advice} {self.problem.advice}."


@dataclass
class Findings:
    """The breaking changes, which prevent a deployment, and `notes` on what may need attention or was not checked."""

    breaking_changes: list[BreakingChange] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    conflicts: list[str] = field(default_factory=list)
    """The errors that prevent even a forced deployment, such as a name that belongs to another application."""
    replaced_tasks: list[str] = field(default_factory=list)
    """The names of the tasks that may change their signature, because nothing needs the old signature (02/E-2440)."""
    changes: list[str] = field(default_factory=list)
    """A sentence for each definition that the deployment would adopt, change, end or delete."""
    unchecked: str = ""
    """Why the open runs could not be checked, if the deployment may replace something that they use."""

    def note_on(self, version: Version, predicate: str) -> None:
        """Adds a note that begins with a version."""
        self.notes.append(f"Version {version.number} of {version.workflow}, used by {version.use}, {predicate}")

    def refusal(self, override: str) -> str:
        """Returns the lines of an error. `override` says how to deploy in spite of the breaking changes."""
        lines = ["This deployment would break open runs or schedules, so nothing was registered."]
        given_advice: set[str] = set()
        for breaking_change in self.breaking_changes:
            lines.append(
                breaking_change.without_advice
                if breaking_change.problem.advice in given_advice
                else str(breaking_change)
            )
            given_advice.add(breaking_change.problem.advice)
        if any(breaking_change.failed_runs for breaking_change in self.breaking_changes):
            lines.append("Cancel the failed runs that you will not rescue: `lh runs cancel`.")
        if not any(breaking_change.version for breaking_change in self.breaking_changes):
            return "\n".join([*lines, f"You can also {override}."])
        lines.append(
            f"You can also wait until these versions are unused (`lh workflows versions`), or {override}. Tasks that "
            "do not fit the new workers then wait for a worker with the old code."
        )
        return "\n".join(lines)
