"""Shows the text of an agent's models to followers, once nothing can reject it any more (11/E-6615).

The text of an agent without guardrails is shown as it arrives. Any other is *held* until the agent has accepted it,
unless the program asks for unchecked text.

A text that was shown can only be *withdrawn*. Followers discard their text when a task starts its report again, so the
agent restarts its report, and repeats what remains valid.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Literal

from littlehorse.utils import sendable
from littlehorse.worker.progress import TaskProgressStream

Streams = bool | Literal["unchecked"]
"""The option `streams` of an agent."""

_PIECE_CHARACTERS_MAX = 8 * 1024
"""Length of the pieces of a long text. Even with four bytes for each character, a piece fits into a message."""


@dataclass(eq=False)
class Passage:
    """The text of one response."""

    written: str = ""
    """What the model has written, if its response has ended. An earlier attempt may have shown it."""

    is_draft: bool = False
    """Whether it is withdrawn if the run fails."""

    is_complete: bool = False
    """Whether the next passage may follow. Until then, the text of parallel responses waits."""

    is_held: bool = False
    """Whether followers get nothing of it before `release`."""

    pieces: list[str] = field(default_factory=list)
    """What this task shows of it."""

    shown_count: int = 0
    """Number of pieces that were sent."""

    @property
    def text(self) -> str:
        """The text that followers may have."""
        return self.written or "".join(self.pieces)


def holds_text(streams: Streams) -> bool:
    """Returns whether a text waits for the guardrails of its agent. Raises ValueError."""
    if streams not in (True, False, "unchecked"):
        raise ValueError(f"streams is {streams!r}: give True, False or 'unchecked'")
    return streams != "unchecked"


class FollowedText:
    """The passages of one task. `progress` returns its stream, or None without a server."""

    def __init__(self, progress: Callable[[], TaskProgressStream | None]) -> None:
        self._progress = progress
        self._passages: list[Passage] = []
        self._current = 0
        """Index of the passage that followers are reading."""

    def send(self, text: str) -> None:
        """Shows a text to the followers of the run, and to those of the workflows that await it."""
        if (progress := self._progress()) is not None:
            for start in range(0, len(text), _PIECE_CHARACTERS_MAX):
                progress.send(sendable(text[start : start + _PIECE_CHARACTERS_MAX]), None, is_for_ancestors=True)

    def begin(self, passage: Passage) -> Passage:
        """Puts a passage after all others, and returns it. A held one gets its place when it is released."""
        if not passage.is_held:
            self._passages.append(passage)
        return passage

    def release(self, passage: Passage, *, is_complete: bool = True) -> None:
        """Shows a held passage that the agent has accepted."""
        if passage.is_held:
            passage.is_held, passage.is_complete = False, is_complete
            self.begin(passage)
            self._advance()

    def add(self, passage: Passage, text: str) -> None:
        """Shows the next piece of a passage, once those before it are complete."""
        passage.pieces.append(text)
        self._advance()

    def complete(self, *passages: Passage) -> None:
        """Lets followers go on to the text after these passages."""
        for passage in passages:
            passage.is_complete = True
        self._advance()

    def settle(self, passage: Passage, accepted: str) -> None:
        """Replaces a passage, unless the agent has changed nothing but its white space."""
        if accepted.split() == passage.text.split():
            return
        if passage.is_held:
            passage.written, passage.pieces = accepted, [accepted]
            return
        if passage not in self._passages:  # an earlier task has shown it
            self.begin(passage)
        self._advance()
        shown = self._visible_text()
        passage.written = accepted
        passage.pieces = [accepted]
        passage.shown_count = 0
        for each in self._passages[: self._current + 1]:
            each.shown_count = len(each.pieces)
        wanted = self._visible_text()
        if shown and wanted.startswith(shown):
            self.send(wanted.removeprefix(shown))
        else:
            self._restart(wanted)

    def withdraw_drafts(self) -> None:
        """Withdraws the text that a failed run has not accepted."""
        for passage in [each for each in self._passages if each.is_draft]:
            self.settle(passage, "")

    def withdraw_earlier_attempts(self) -> None:
        """Withdraws what a crashed attempt has shown, if this one has nothing to show."""
        self._restart("")

    def repeat(self, passage: Passage) -> None:
        """Shows a passage of a crashed attempt again, unless this one has shown any text."""
        if not self._visible_text():
            self.add(passage, passage.written)

    def begin_task(self) -> None:
        """Forgets the passages, because each task has its own report."""
        self._passages.clear()
        self._current = 0

    def _advance(self) -> None:
        while self._passages:
            passage = self._passages[self._current]
            self.send("".join(passage.pieces[passage.shown_count :]))
            passage.shown_count = len(passage.pieces)
            if not passage.is_complete or passage is self._passages[-1]:
                return
            self._current += 1

    def _visible_text(self) -> str:
        return "".join(piece for passage in self._passages[: self._current + 1] for piece in passage.pieces)

    def _restart(self, text: str) -> None:
        if (progress := self._progress()) is None:
            return
        progress.restart()
        if text:
            self.send(text)
        else:  # followers notice a restart only by its first message
            progress.send("", None, is_for_ancestors=True)
