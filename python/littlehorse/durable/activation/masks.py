"""Decides which of the values that leave a run clients must not see."""

from __future__ import annotations

from typing import Any

from littlehorse.durable.activation.program import Program
from littlehorse.durable.options import RESULT


class Masks:
    """What is masked in one run. `notes` are stored with it."""

    def __init__(self, program: Program, notes: dict[str, Any]) -> None:
        self._notes, self._declared = notes, set(program.facts["masked"])

    def on_variable(self, name: str, value: Any) -> None:
        """Records that a masked input or variable has arrived."""
        self._notes["is_masked"] = True

    def on_outcome(self, node: str, value: Any) -> None:
        """Records that an operation has given a masked value or exception."""
        self._notes["is_masked"] = True

    def _any(self) -> bool:
        return bool(self._notes.get("is_masked") or self._declared - {RESULT})

    def hides_argument(self, node: str, name: str | int, value: Any) -> bool:
        """Returns whether an argument of an operation is masked."""
        return self._any()

    def hides_variable(self, name: str, value: Any) -> bool:
        """Returns whether a variable of the workflow function is masked."""
        return self._any()

    def hides_result(self, value: Any) -> bool:
        """Returns whether the result of the run is masked."""
        return self._any() or RESULT in self._declared

    def hides_error(self, error: BaseException) -> bool:
        """Returns whether the text of the exception that ends the run is masked."""
        return self._any()
