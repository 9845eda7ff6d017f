"""Defines the stand-in for an attribute of a task's exception that the workflow cannot rebuild.

A task's exception reaches the workflow as JSON. If `error.card` is an instance of a class that the version lacks, it
becomes a `Copy` with the same fields. If the task could not send the attribute at all, the `Copy` has no fields.
"""

from __future__ import annotations

from typing import Any, NoReturn

from littlehorse.durable.machine.scope import Fault


class Copy:
    """An object with only the attributes that have arrived.

    Any other use raises a Fault, so that the workflow never computes with a default in place of a missing value.
    `_lh_what` names the object in that error. For a member of an enum, `_lh_text` is the result of `str`.
    """

    _lh_what: str
    _lh_text: str | None = None
    _lh_advice = "let the task put what the workflow needs into a text, a number or a dataclass that the workflow names"

    def _refuse(self, *_: Any, name: str = "") -> NoReturn:
        raise Fault(f"{self._lh_what}{name} has not come with the exception: {self._lh_advice}")

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):  # libraries ask for these
            raise AttributeError(name)
        self._refuse(name=f".{name}")

    def __repr__(self) -> str:
        return f"<{self._lh_text or self._lh_what}>"

    def __str__(self) -> str:
        return self._refuse() if self._lh_text is None else self._lh_text

    def __eq__(self, other: object) -> bool:
        if other is self or other is None:
            return other is self
        if self._lh_text is None:
            self._refuse()
        return bool(self.value == (other.value if isinstance(other, Copy) else other))

    def __hash__(self) -> int:
        return id(self) if self._lh_text is None else hash(vars(self).get("value"))

    __bool__ = __call__ = __iter__ = __len__ = __getitem__ = __contains__ = __int__ = __float__ = __lt__ = _refuse
