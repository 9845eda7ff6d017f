"""Detects uses of a truth value that do not affect the result."""

from __future__ import annotations

import dis
from types import FrameType

_IGNORED_INSTRUCTIONS = ("CACHE", "EXTENDED_ARG", "NOT_TAKEN", "TO_BOOL")
"""Instructions that only some versions of Python insert between the relevant ones."""

_CONSTANT_INSTRUCTIONS = ("LOAD_COMMON_CONSTANT", "LOAD_CONST", "RETURN_CONST")
"""Instructions that may yield None, depending on the version of Python."""


def decides_nothing(frame: FrameType) -> bool:
    """Returns whether `frame` evaluates the truth value in `x and None`, an idiom that makes a lambda return None.

    The result may be False incorrectly with other interpreters than CPython.
    """
    code = [each for each in dis.get_instructions(frame.f_code) if each.opname not in _IGNORED_INSTRUCTIONS]
    position = next((index for index, each in enumerate(code) if each.offset >= frame.f_lasti), len(code))
    jump, *after = [each.opname for each in code[position : position + 3]] or [""]
    if jump != "POP_JUMP_IF_FALSE" or code[position - 1].opname != "COPY" or after[:1] != ["POP_TOP"]:
        return False
    target = position + 2
    return target < len(code) and code[target].opname in _CONSTANT_INSTRUCTIONS and code[target].argrepr == "None"
