"""Replaces `littlehorse.durable.shielded`, whose own body serves direct calls."""

from __future__ import annotations

from littlehorse.durable.machine.shields import Shield


class shielded:
    def __enter__(self) -> None:
        self._shield = Shield()

    def __exit__(self, *error: object) -> None:
        self._shield.close()
