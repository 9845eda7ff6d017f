"""Lists the scalars that equal a searched value, because a variable keeps the type of the value it was given.

An INT that starts a run stays an INT in a variable of type DOUBLE or STR (01/ING-4).
"""

from __future__ import annotations

import math
from decimal import Decimal

from littlehorse.model import VariableValue

_INT_MAX = (1 << 63) - 1


def equal_scalars(value: VariableValue) -> list[VariableValue]:
    """Returns `value`, and the scalars of other types with the same number or text (07/V-7)."""
    match value.WhichOneof("value"):
        case "str":
            return [value, *_from_text(value.str)]
        case "bool":
            return [value, VariableValue(str=_bool_text(value.bool))]
        case "int":
            double = _to_double(value.int)
            doubles = [] if double is None else [VariableValue(double=double)]
            return [value, VariableValue(str=str(value.int)), *doubles]
        case "double":
            integer = _to_int(value.double)
            integers = [] if integer is None else [VariableValue(int=integer)]
            return [value, *(VariableValue(str=text) for text in sorted(_double_texts(value.double))), *integers]
    return [value]


def _from_text(text: str) -> list[VariableValue]:
    """Returns the scalars that are displayed as this text."""
    if text in ("true", "false"):
        return [VariableValue(bool=text == "true")]
    try:
        double = float(text)
    except ValueError:
        return []
    found = [VariableValue(double=double)] if text in _double_texts(double) else []
    digits = text.removeprefix("-")
    if digits.isascii() and digits.isdecimal() and len(digits) < 20 and str(int(text)) == text:
        integer = int(text)
        found += [VariableValue(int=integer)] if -_INT_MAX - 1 <= integer <= _INT_MAX else []
    return found


def _double_texts(number: float) -> set[str]:
    """Returns the texts of a DOUBLE: as Python and browsers write it, and as a cast to STR does (01/CST-4)."""
    text = repr(number)
    if not math.isfinite(number):
        return {text, {"inf": "Infinity", "-inf": "-Infinity", "nan": "NaN"}[text]}
    texts = {text, text.removesuffix(".0")}
    if number and not 1e-3 <= abs(number) < 1e7:
        exact = Decimal(text).normalize()
        first, *others = exact.as_tuple().digits
        digits = f"{first}.{''.join(map(str, others)) or 0}"
        texts.add(f"{'-' if number < 0 else ''}{digits}E{exact.adjusted()}")
    return texts


def _bool_text(flag: bool) -> str:
    return "true" if flag else "false"


def _to_double(number: int) -> float | None:
    """Returns the same number as a DOUBLE; None if a DOUBLE has too few digits for it."""
    double = float(number)
    return double if int(double) == number else None


def _to_int(number: float) -> int | None:
    """Returns the same number as an INT, if there is one. -0.0 has none, as it is another value than 0.0."""
    is_whole = math.isfinite(number) and number.is_integer() and (number != 0 or math.copysign(1, number) > 0)
    return int(number) if is_whole and -_INT_MAX - 1 <= number <= _INT_MAX else None
