"""Dates and times as people write them, and as `lh` prints them."""

from __future__ import annotations

import argparse
from collections.abc import Callable

import pytest
from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._values.readers.timestamps import earliest, latest, parse_time, time_text

SetZone = Callable[[str], None]

# In Berlin it is one hour later than in UTC in winter, two in summer.
IN_BERLIN = {
    "2026-12-20": "2026-12-19T23:00:00Z",
    "20260304": "2026-03-03T23:00:00Z",
    "2026/12/20": "2026-12-19T23:00:00Z",
    "20.12.2026": "2026-12-19T23:00:00Z",
    "12/20/2026": "2026-12-19T23:00:00Z",
    "5/5/2026": "2026-05-04T22:00:00Z",
    "20 Dec 2026": "2026-12-19T23:00:00Z",
    "December 20th, 2026": "2026-12-19T23:00:00Z",
    "2026-W51-7": "2026-12-19T23:00:00Z",
    "2026-12-20Z": "2026-12-20T00:00:00Z",
    "2026-12-20 14:30": "2026-12-20T13:30:00Z",
    "2026-12-20T14:30:05.123": "2026-12-20T13:30:05.123Z",
    "2026-12-20T14": "2026-12-20T13:00:00Z",
    "20.12.2026, 14:30:05": "2026-12-20T13:30:05Z",
    "12/20/2026 2:30 PM": "2026-12-20T13:30:00Z",
    "12/20/2026 12:30 am": "2026-12-19T23:30:00Z",
    "20261220143005": "2026-12-20T13:30:05Z",
    "2026-12-20T14:30:00Z": "2026-12-20T14:30:00Z",
    "20261220T143000Z": "2026-12-20T14:30:00Z",
    "2026-12-20T14:30:00+05:30": "2026-12-20T09:00:00Z",
    "2026-12-20 14:30 -0800": "2026-12-20T22:30:00Z",
    "2026-12-20 14:30 Asia/Shanghai": "2026-12-20T06:30:00Z",
    "2026-12-20T14:30+08:00[Asia/Shanghai]": "2026-12-20T06:30:00Z",
    "2026-12-20 14:30 CET": "2026-12-20T13:30:00Z",
    "Sun Dec 20 14:30:05 UTC 2026": "2026-12-20T14:30:05Z",
    "Sun, 20 Dec 2026 14:30:05 +0100": "2026-12-20T13:30:05Z",
    "Sun Dec 20 2026 14:30:05 GMT+0100 (Central European Standard Time)": "2026-12-20T13:30:05Z",
    "1797777000": "2026-12-20T14:30:00Z",
    "1797777000.25": "2026-12-20T14:30:00.250Z",
    "1797777000123": "2026-12-20T14:30:00.123Z",
    "1797777000123456789": "2026-12-20T14:30:00.123456789Z",
    "0": "1970-01-01T00:00:00Z",
    "9999-12-31": "9999-12-30T23:00:00Z",
    "\ufeff2026-12-20\u00a014:30\r\n": "2026-12-20T13:30:00Z",
    "\u200e2026\u201312\u201320": "2026-12-19T23:00:00Z",
    "２０２６-１２-２０　１４：３０": "2026-12-20T13:30:00Z",
}


@pytest.mark.parametrize(("text", "moment"), IN_BERLIN.items())
def test_dates_are_read_as_people_write_them(text: str, moment: str, clocks: SetZone) -> None:
    """08/K-7: local time unless a zone is given; Unix times in seconds or milliseconds differ by their length."""
    clocks("Europe/Berlin")
    assert parse_time(text).ToJsonString() == moment


REFUSED = {
    "01/02/2026": "write 2026-02-01 or 2026-01-02",
    "01.02.2026": "write 2026-02-01 or 2026-01-02",
    "202612201430": "either 2026-12-20T14:30 or a number of milliseconds since 1970, 1976-06-0",
    "2026": "several possible meanings",
    "1500": "several possible meanings",
    "46376": "several possible meanings",
    "20-Dec-26": "not a date or time",
    "26-12-20": "not a date or time",
    "2026-02-30": "not a date or time",
    "20261332": "not a date or time",
    "2026-12-20 14.30": "not a date or time",
    "2026-12-20+01:00": "not a date or time",
    "2026-12-20T14:30-15:30": "not a date or time",
    "2026-12-20T14:30[Asia/Shanghai]": "not a date or time",
    "1.79778E+09": "not a date or time",
    "14:30": "has no date",
    "2026-12-20 14:30 IST": "which has several meanings: write the offset from UTC",
    "2026-12-20 14:30 Europe/Rixdorf": "unknown time zone",
    "2026-03-29 02:30": "did you mean 2026-03-29T03:30:00+02:00",
    "2026-10-25 02:30": "write 2026-10-25T02:30:00+02:00 or 2026-10-25T02:30:00+01:00",
    "0001-01-01": "years 1 to 9999",
    "": "write e.g. 2026-12-20",
    "9" * 5000: "write e.g. 2026-12-20",
}


@pytest.mark.parametrize(("text", "reason"), REFUSED.items())
def test_ambiguous_text_is_refused(text: str, reason: str, clocks: SetZone) -> None:
    """The error is one sentence with the correct notation."""
    clocks("Europe/Berlin")
    with pytest.raises(ValueError) as refused:
        parse_time(text)
    assert reason in str(refused.value)
    assert len(str(refused.value)) < 250


@pytest.mark.parametrize(
    ("text", "first", "last"),
    [
        ("2026-12-20", "2026-12-20T00:00:00+08:00", "2026-12-20T23:59:59.999999999+08:00"),
        ("2026-12-20T14:30:05", "2026-12-20T14:30:05+08:00", "2026-12-20T14:30:05.999999999+08:00"),
        ("1797777000", "2026-12-20T14:30:00Z", "2026-12-20T14:30:00.999999999Z"),
        ("2026-12-20 14:30:05.123", "2026-12-20T14:30:05.123+08:00", "2026-12-20T14:30:05.123999999+08:00"),
    ],
)
def test_bounds_are_inclusive(text: str, first: str, last: str, clocks: SetZone) -> None:
    """07/S-7: `--latest` with a day includes all its hours; with a time in seconds, that whole second."""
    clocks("Asia/Shanghai")
    expected = [Timestamp(), Timestamp()]
    expected[0].FromJsonString(first)
    expected[1].FromJsonString(last)
    assert [earliest(text), latest(text)] == expected


def test_ages_are_relative_to_now() -> None:
    """Units in any case, abbreviated or not, with or without a space. A capital M is rejected: it may mean months."""
    seconds = [earliest(text).seconds for text in ("1d", "24H", "1440 m", "24 hours ago", "1440min", "86400s")]
    assert max(seconds) - min(seconds) <= 60
    assert 86400 <= latest("0s").seconds - seconds[0] <= 86460
    for text in ("soon", "1M", "9" * 30 + "d"):
        with pytest.raises(argparse.ArgumentTypeError, match="nor an age"):
            earliest(text)


def test_a_day_begins_in_local_time(clocks: SetZone) -> None:
    """In Chile, clocks are set forward at midnight: that day begins at one o'clock and has 23 hours."""
    clocks("America/Santiago")
    first, last = earliest("2026-09-06"), latest("2026-09-06")
    assert time_text(first) == "2026-09-06 01:00:00.000 -03:00"
    assert last.seconds + 1 - first.seconds == 23 * 3600


@pytest.mark.parametrize(
    ("zone", "shown"),
    [
        ("Asia/Shanghai", "2026-12-20 22:30:00.123 +08:00"),
        ("America/St_Johns", "2026-12-20 11:00:00.123 -03:30"),
        ("UTC", "2026-12-20 14:30:00.123 UTC"),
    ],
)
def test_printed_times_have_their_zone_and_can_be_typed_again(zone: str, shown: str, clocks: SetZone) -> None:
    """Times are printed as local time with the UTC offset."""
    clocks(zone)
    moment = parse_time("1797777000123")
    assert time_text(moment) == shown
    assert parse_time(shown) == moment


@pytest.mark.parametrize("text", ["0001-01-01T00:00:00Z", "9999-12-31T23:59:59Z"])
@pytest.mark.parametrize("zone", ["America/New_York", "Asia/Shanghai"])
def test_the_earliest_and_latest_times_are_printed(text: str, zone: str, clocks: SetZone) -> None:
    """Programs use them for "never"; not every zone has a local time for them."""
    clocks(zone)
    assert parse_time(time_text(parse_time(text))) == parse_time(text)
