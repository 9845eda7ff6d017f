"""Recognises the method of a task that frozen code has read from a class or an object of its worker (03/E-6408)."""

from __future__ import annotations

from typing import Any


def is_task(member: Any, name: str) -> bool:
    return type(member).__module__ == "littlehorse.durable.definitions" and member.name == name
