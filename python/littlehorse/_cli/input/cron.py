"""Normalizes cron expressions as people type and paste them. The server validates the values (07/SC-4)."""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence

from littlehorse._cli.errors import CliError
from littlehorse._text.typed_text import plain, quoted

EXAMPLE = "'0 9 * * MON-FRI'"

_FIELDS = "minute, hour, day of month, month and day of week"
_MACROS = {
    "@HOURLY": "0 * * * *",
    "@DAILY": "0 0 * * *",
    "@MIDNIGHT": "0 0 * * *",
    "@WEEKLY": "0 0 * * 0",
    "@MONTHLY": "0 0 1 * *",
    "@YEARLY": "0 0 1 1 *",
    "@ANNUALLY": "0 0 1 1 *",
}
_FULL_NAMES = re.compile(
    r"\b(SUN|MON|TUES|WEDNES|THURS|FRI|SATUR)DAY\b"
    r"|\b(JANUARY|FEBRUARY|MARCH|APRIL|JUNE|JULY|AUGUST|SEPTEMBER|OCTOBER|NOVEMBER|DECEMBER)\b"
)
_AROUND_OPERATORS = re.compile(r" ?([,/-]) ?")
_ZONE_PREFIX = re.compile(r"(?:CRON_)?TZ=(\S{1,100})", re.IGNORECASE)
_FIELD = re.compile(r"[0-9A-Z*?#,/-]+")


def read_cron(words: Sequence[str]) -> str:
    """Returns the five fields, separated by one space, with names in capitals. Raises CliError that shows an example.

    `words` are the arguments, of which there are several if the expression was typed without quotes.
    """
    typed = plain(" ".join(words)).strip("'\"“”‘’")
    if zone := _ZONE_PREFIX.match(typed):
        advice = f"remove {quoted(zone[0])}, and add --time-zone {shlex.quote(zone[1])}"
        raise CliError(f"A cron expression has no time zone: {advice}", exit_code=2)
    text = _AROUND_OPERATORS.sub(r"\1", _FULL_NAMES.sub(lambda found: found[0][:3], typed.upper()))
    text = _MACROS.get(text, text)
    fields = text.split()
    if len(fields) == 5:
        return " ".join(fields)
    if len(words) > 1 and not all(_FIELD.fullmatch(field) for field in fields):
        reason = "the shell replaced * with file names: put the expression in quotes"
    elif len(fields) == 6:
        reason = f"it has 6 fields, not {_FIELDS}: remove the seconds or the year"
    else:
        reason = f"it has {len(fields)} field{'' if len(fields) == 1 else 's'}, not {_FIELDS}"
    raise CliError(f"{quoted(typed)} is not a cron expression: {reason}, e.g. {EXAMPLE}.", exit_code=2)
