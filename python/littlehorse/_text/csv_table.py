"""Writes tables as CSV in which text stays text, although spreadsheets guess the type of each cell.

A spreadsheet would execute `=1+1`, drop the zeros of `007`, and turn `3 may` into a date. Such a text is therefore
written as a formula that returns it, such as `="007"`. If it is too long for that or has line breaks or tabs, it gets a
leading apostrophe instead.
"""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Iterable, Sequence
from datetime import date, datetime
from decimal import Decimal
from itertools import chain, islice

BYTE_ORDER_MARK = "\ufeff"
"""Some spreadsheets read UTF-8 only after this mark."""

_SIGNS = r"[=+\-@＝＋－＠]"
_FORMULA = re.compile(rf"\s*(?:{_SIGNS}|[\t\r])")
# Where the separator is a semicolon or a tab, as in much of Europe, quotes do not hold a cell together: a formula can
# begin behind these characters, and behind each line break.
_BEFORE_INNER_FORMULA = re.compile(rf'(?<=[;\t\r\n])(?=[ "]*{_SIGNS})')
_CONSTANT = re.compile(
    r"true|false|wahr|falsch|vrai|faux|verdadero|verdadeiro|falso|vero|waar|onwaar|#[\w/]+[!?]?", re.IGNORECASE
)
_DIGIT = re.compile(r"\d")
_WORD = re.compile(r"[^\W\d]+")
# A day and a month in any language, such as `3 maj`.
_DAY_AND_WORD = re.compile(r"\d{1,2}[\s.-]{0,2}[^\W\d]{3,11}\.?(?:[\s-]\d{2,4})?")
# The day of the week in any language, before a date.
_WEEKDAY = re.compile(r"[^\W\d]{2,10}[.,]{0,2}\s(?=\d{1,2}\D{1,15}\d)")
# Words that can be part of a number, a date, a time or an amount. Names of months and days may be shortened.
_MARKS = frozenset("a p am pm e t z de r kr zł kč chf eur usd gbp 年 月 日 時 时 分 秒".split())  # noqa: SIM905
_NAMES = """
    january february march april may june july august september october november december
    monday tuesday wednesday thursday friday saturday sunday
    januar jänner februar märz mrz mai juni juli oktober dezember
    janvier février mars avril juin juillet août septembre octobre novembre décembre
    enero febrero marzo abril mayo junio julio agosto septiembre octubre noviembre diciembre
    gennaio febbraio aprile maggio giugno luglio settembre ottobre dicembre
    janeiro fevereiro março maio junho julho setembro outubro novembro dezembro
    januari februari maart mrt mei augustus
"""
_WORDS_OF_VALUES = _MARKS | {name[:length] for name in _NAMES.split() for length in range(3, len(name) + 1)}
# No date or number has more words.
_WORDS_MAX = 6
# A text within a formula must be shorter in some spreadsheets.
_QUOTED_LENGTH_MAX = 255

# Spreadsheets round larger numbers.
_DIGITS_MAX = 15

Cell = str | int | float | Decimal | date | None


def csv_table(head: Sequence[str], rows: Iterable[Sequence[Cell]]) -> str:
    """Returns a table as CSV. Numbers and dates stay what they are; None is an empty cell."""
    return csv_rows(chain([head], rows))


def csv_rows(rows: Iterable[Sequence[Cell]]) -> str:
    """Returns further rows of such a table."""
    table = io.StringIO()
    csv.writer(table).writerows([_cell(cell) for cell in row] for row in rows)
    return table.getvalue()


def _cell(value: Cell) -> Cell:
    """Returns the content of a cell. Text that a spreadsheet would convert becomes a formula with this text."""
    if isinstance(value, datetime):
        return f"{value:%Y-%m-%d %H:%M:%S}"
    if isinstance(value, int) and len(str(abs(value))) > _DIGITS_MAX:
        value = str(value)
    if isinstance(value, Decimal):
        is_exact = value.is_finite() and len(value.as_tuple().digits) <= _DIGITS_MAX
        value = value if is_exact else str(value)
    if not isinstance(value, str):
        return value
    parts = _BEFORE_INNER_FORMULA.split(value)
    is_converted = bool(_FORMULA.match(value)) or _looks_like_a_value(value.strip())
    if not is_converted and len(parts) == 1:
        return value
    if len(value) > _QUOTED_LENGTH_MAX or any(letter in value for letter in "\r\n\t"):
        return ("'" if is_converted else "") + "'".join(parts)
    return "=" + "&".join('"' + part.replace('"', '""') + '"' for part in parts)


def _looks_like_a_value(text: str) -> bool:
    """Returns whether a spreadsheet may read the text as a number, date, time, amount, truth value or error."""
    if _CONSTANT.fullmatch(text) or _DAY_AND_WORD.fullmatch(text):
        return True
    start = weekday.end() if (weekday := _WEEKDAY.match(text)) else 0
    words = [found[0].lower() for found in islice(_WORD.finditer(text, start), _WORDS_MAX + 1)]
    return len(words) <= _WORDS_MAX and _WORDS_OF_VALUES.issuperset(words) and bool(_DIGIT.search(text))
