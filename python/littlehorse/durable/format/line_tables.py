"""Gives compiled functions their real first lines back.

A frozen function is compiled with `FUNCTION_LINE` plus its number as its first line, so that its code object can be
identified. That line cannot stay, because Python 3.14 gives coverage.py and debuggers no events for lines before the
first line of a function. So this module records the number, and then rewrites the line table.

The format of `co_linetable` is the same from Python 3.11 on. CPython describes it in `InternalDocs/code_objects.md`.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import CodeType

from littlehorse.durable.format.functions import FUNCTION_LINE

_ENTRY_UNITS_MAX = 8
"""Code units, of two bytes each, that one entry covers."""
_LINE_WITHOUT_COLUMNS = 0x80 | 13 << 3
_NO_LOCATION = 0x80 | 15 << 3


def with_real_lines(code: CodeType, real_lines: Mapping[int, int], numbers: dict[int, int]) -> CodeType:
    """Returns a code object, and those inside it, with their lines mapped by `real_lines`.

    It adds the number of each function to `numbers`, by the id of the new code object.
    """
    constants = tuple(
        with_real_lines(constant, real_lines, numbers) if isinstance(constant, CodeType) else constant
        for constant in code.co_consts
    )
    first_line = real_lines.get(code.co_firstlineno, code.co_firstlineno)
    table = _line_table(code, first_line, real_lines)
    relocated = code.replace(co_consts=constants, co_firstlineno=first_line, co_linetable=table)
    is_generated = code.co_name in ("__annotate__", "<module>") or code.co_name.startswith("<generic")
    if code.co_firstlineno >= FUNCTION_LINE and not is_generated:
        numbers[id(relocated)] = code.co_firstlineno - FUNCTION_LINE
    return relocated


def _line_table(code: CodeType, first_line: int, real_lines: Mapping[int, int]) -> bytes:
    table = bytearray()
    previous_line = first_line
    for start, end, line in code.co_lines():
        units = (end - start) // 2
        while units:
            covered = min(units, _ENTRY_UNITS_MAX)
            units -= covered
            if line is None:
                table.append(_NO_LOCATION | covered - 1)
            else:
                real_line = real_lines.get(line, line)
                table.append(_LINE_WITHOUT_COLUMNS | covered - 1)
                table += _signed_varint(real_line - previous_line)
                previous_line = real_line
    return bytes(table)


def _signed_varint(number: int) -> bytearray:
    """Encodes six bits in each byte, the lowest first. The sign is the lowest bit."""
    rest = abs(number) << 1 | (number < 0)
    encoded = bytearray()
    while rest >= 64:
        encoded.append(64 | rest & 63)
        rest >>= 6
    encoded.append(rest)
    return encoded
