"""Reads the HTTP header `Retry-After` (RFC 9110, section 10.2.3)."""

from __future__ import annotations

import time
from email.utils import mktime_tz, parsedate_tz


def retry_after_ms(header: str) -> int:
    """Returns the delay in the header, which has seconds or a date; 0 if it has neither, or a date in the past."""
    try:
        date = parsedate_tz(header)
        seconds = float(header) if date is None else mktime_tz(date) - time.time()
        return max(0, round(seconds * 1000))
    except ValueError, OverflowError:
        return 0
