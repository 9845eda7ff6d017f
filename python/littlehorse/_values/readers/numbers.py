"""Parses numbers as people and spreadsheets write them: with grouped digits or a decimal comma.

Text that may mean two numbers is rejected, and the message shows both.
"""

from __future__ import annotations

import re
from decimal import Decimal, InvalidOperation

from littlehorse._text.typed_text import plain

INT_MAX = (1 << 63) - 1

_NUMBER = re.compile(r"(?P<sign>[+-]?) ?(?P<digits>\d[\d ,.'_]*|[.,]\d+)(?P<exponent>E[+-]?\d+)?", re.IGNORECASE)
# Groups of three digits with one kind of separator, then a fraction after another separator.
_GROUPS = re.compile(r"(\d{1,3})(?:([ ,.'_])\d{3})(?:\2\d{3})*(?:(?!\2)[.,](\d*))?")
_FRACTION = re.compile(r"(\d*)([.,])(\d*)")


def read_int(text: str) -> int:
    """Parses a whole number of 64 bits. Raises ValueError that explains the expected format."""
    number = _decimal(text, mark="", expected="write digits only, e.g. 1500")
    if number != number.to_integral_value():
        raise ValueError("it has a fraction")
    if not -INT_MAX - 1 <= number <= INT_MAX:
        raise ValueError(f"it is not between {-INT_MAX - 1} and {INT_MAX}")
    return int(number)


def read_decimal(text: str, mark: str = ".") -> Decimal:
    """Parses a number that may have a fraction. Raises ValueError that explains the expected format.

    `mark` is the decimal mark of the writer's language. The other one also counts, unless it may group digits.
    """
    name = "point" if mark == "." else "comma"
    return _decimal(text, mark, expected=f"write it with a decimal {name}, e.g. 1234{mark}5")


def read_double(text: str, mark: str = ".") -> float:
    """Parses a number as `read_decimal` does, and returns a float."""
    exact = read_decimal(text, mark)
    number = float(exact)
    if number == 0 and exact != 0:
        raise ValueError("it is too small")
    if number in (float("inf"), float("-inf")):
        raise ValueError("it is too large")
    return number


def _decimal(text: str, mark: str, expected: str) -> Decimal:
    """Parses a number with the decimal `mark`, which is empty for a whole number. `expected` is the error's advice."""
    found = _NUMBER.fullmatch(plain(text).replace("’", "'"))
    if found is None:
        raise ValueError(expected)
    if found["exponent"] and not mark:
        raise ValueError("a spreadsheet may have shortened it: write all digits")
    digits = found["digits"]
    if not digits.isdecimal():
        digits = _without_marks(digits, mark, expected)
    try:
        return Decimal(f"{found['sign']}{digits}{found['exponent'] or ''}")
    except InvalidOperation as error:  # the exponent is out of range
        raise ValueError("it is too large or too small") from error


def _without_marks(digits: str, mark: str, expected: str) -> str:
    """Removes separators except the decimal point. Raises ValueError if a separator may be either."""
    groups = _GROUPS.fullmatch(digits)
    fraction = _FRACTION.fullmatch(digits)
    if fraction is not None and fraction[2] == mark:
        return digits.replace(mark, ".")
    # In "1,500", the separator may group digits or begin a fraction. In "0,500", it can only begin a fraction.
    if groups is not None and fraction is not None and not digits.startswith("0"):
        whole = fraction[1] + fraction[3]
        other = fraction[1] if not (mark or fraction[3].strip("0")) else f"{fraction[1]}{mark or '.'}{fraction[3]}"
        raise ValueError(f"it can mean {other} or {whole}: write it without separators")
    if fraction is not None:
        return f"{fraction[1] or 0}.{fraction[3] or 0}"
    if groups is None:
        raise ValueError(expected)
    if groups[3] is None:
        return re.sub(r"\D", "", digits)
    whole = re.sub(r"\D", "", digits[: groups.start(3)])
    return f"{whole}.{groups[3] or 0}"
