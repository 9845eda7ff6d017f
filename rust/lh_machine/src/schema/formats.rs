//! Reads the texts that stand for dates, times, durations, UUIDs and bytes, and spells them as Python writes them.

use std::sync::LazyLock;

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use jiff::{
    Timestamp,
    civil::{DateTime, Time},
    fmt::temporal::Pieces,
};
use regex_lite::Regex;

use super::{data::Data, decimal::ExactNumber};

/// The size from which Pydantic takes a number for milliseconds since 1970, and not for seconds.
const MILLISECONDS_MIN: f64 = 2e10;

/// Maximum number of days of Python's `timedelta`.
const DAYS_MAX: u64 = 999_999_999;

/// Number of nanoseconds in a second.
const NANOSECONDS: i128 = 1_000_000_000;

static DURATION: LazyLock<Option<Regex>> = LazyLock::new(|| {
    Regex::new(r"^([-+]?)P(?:(\d+)W)?(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+)(?:[.,](\d{1,6})\d*)?S)?)?$").ok()
});

/// The durations that only Pydantic reads: with years, months or fractions, and as in `1 day, 02:30:00`.
static LAX_DURATION: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let (number, clock) = (r"\d+([.,]\d+)?", r"\d+:[0-5]\d(:[0-5]\d([.,]\d+)?)?");
    let iso = format!("P({number}[YMWD])*({number}[YMWD]|T({number}[HMS])+)");
    Regex::new(&format!(r"^[-+]?({iso}|{clock}|\d+ ?(?i:d|days?),? ?({clock})?)$")).ok()
});

/// Maximum length of a text in a format other than bytes.
const TEXT_BYTES_MAX: usize = 128;

/// A value of the keyword `format`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TextFormat {
    Bytes,
    Date,
    DateTime,
    Duration,
    Integer,
    TimeOfDay,
    Uuid,
}

impl TextFormat {
    pub fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "byte" => Self::Bytes,
            "date" => Self::Date,
            "date-time" => Self::DateTime,
            "day-duration" => Self::Duration,
            "integer-text" => Self::Integer,
            "time-of-day" => Self::TimeOfDay,
            "uuid" => Self::Uuid,
            _ => return None,
        })
    }

    /// Returns what a value must be.
    pub fn description(self) -> &'static str {
        match self {
            Self::Bytes => r#"base64, such as "aGVsbG8=""#,
            Self::Date => r#"a date such as "2026-12-20""#,
            Self::DateTime => r#"a time such as "2026-12-20T14:30:00Z""#,
            Self::Duration => r#"a duration such as "PT90S" or "P1DT12H""#,
            Self::Integer => "a whole number",
            Self::TimeOfDay => r#"a time of day such as "14:30:00""#,
            Self::Uuid => "a UUID",
        }
    }

    /// Returns the stored text of a value; `None` if it has another format. With `is_lax`, the further notations that
    /// Pydantic reads are accepted too.
    pub fn read(self, data: &Data<'_>, is_lax: bool) -> Option<String> {
        if self == Self::Bytes {
            return data.text().filter(|text| BASE64.decode(text).is_ok()).map(str::to_owned);
        }
        if data.raw.len() > TEXT_BYTES_MAX {
            return None;
        }
        let number = data.number().or(data.text()).filter(|_| is_lax).and_then(ExactNumber::parse);
        let utc = if is_lax { "Z" } else { "+00:00" };
        match (self, number.map(|it| it.to_double())) {
            (Self::Date, Some(number)) => date_text(&instant_text(number)?, true),
            (Self::DateTime, Some(number)) => date_time_text(&instant_text(number)?, utc),
            (Self::Duration, Some(seconds)) if data.number().is_some() => {
                duration_text(&format!("{}PT{:.6}S", if seconds < 0.0 { "-" } else { "" }, seconds.abs()))
            }
            (Self::TimeOfDay, Some(seconds)) if data.number().is_some() && (0.0..86_400.0).contains(&seconds) => {
                Some(date_time_text(&instant_text(seconds)?, utc)?.split_once('T')?.1.to_owned())
            }
            (Self::Date, None) => date_text(data.text()?, is_lax),
            (Self::DateTime, None) => date_time_text(data.text()?, utc),
            (Self::Duration, None) if is_lax => {
                data.text().filter(|text| LAX_DURATION.as_ref().is_some_and(|it| it.is_match(text))).map(str::to_owned)
            }
            (Self::Duration, None) => duration_text(data.text()?),
            (Self::TimeOfDay, None) => {
                let text = date_time_text(&format!("2000-01-01T{}", data.text()?), utc)?;
                Some(text.split_once('T')?.1.to_owned())
            }
            (Self::Integer, _) => data.text()?.parse::<i64>().ok().map(|it| it.to_string()),
            (Self::Uuid, _) => uuid_text(data.text()?),
            _ => None,
        }
    }

    /// Returns the nanoseconds by which a stored text of a time or a duration is ordered, and whether it has a zone.
    pub fn position(self, text: &str) -> Option<(i128, bool)> {
        match self {
            Self::Date | Self::DateTime => {
                let pieces = Pieces::parse(text).ok()?;
                let local = pieces.date().to_datetime(pieces.time().unwrap_or(Time::midnight()));
                let offset = pieces.to_numeric_offset().map(|it| i128::from(it.seconds()) * NANOSECONDS);
                Some((local.duration_since(DateTime::MIN).as_nanos() - offset.unwrap_or(0), offset.is_some()))
            }
            Self::TimeOfDay => Self::DateTime.position(&format!("2000-01-01T{text}")),
            Self::Duration => {
                let DurationParts { is_negative, seconds, fraction } = duration_parts(text)?;
                let size = i128::from(seconds) * NANOSECONDS + format!("{fraction:0<9}").parse::<i128>().ok()?;
                Some((if is_negative { -size } else { size }, false))
            }
            Self::Bytes | Self::Integer | Self::Uuid => None,
        }
    }
}

fn instant_text(number: f64) -> Option<String> {
    let microseconds = number * if number.abs() > MILLISECONDS_MIN { 1e3 } else { 1e6 };
    Timestamp::from_microsecond(microseconds.round() as i64).ok().map(|it| it.to_string())
}

fn date_text(text: &str, allows_midnight: bool) -> Option<String> {
    let pieces = Pieces::parse(text).ok().filter(|it| it.date().year() > 0)?;
    pieces.time().is_none_or(|time| allows_midnight && time == Time::midnight()).then(|| pieces.date().to_string())
}

/// Returns a time as `datetime.isoformat` writes it, with `utc` for the offset zero. A date alone is its midnight.
pub fn date_time_text(text: &str, utc: &str) -> Option<String> {
    let pieces = Pieces::parse(text).ok().filter(|it| it.date().year() > 0)?;
    let time = pieces.time().unwrap_or(Time::midnight());
    let microseconds = time.subsec_nanosecond() / 1000;
    let fraction = if microseconds == 0 { String::new() } else { format!(".{microseconds:06}") };
    let zone = match pieces.to_numeric_offset().map(jiff::tz::Offset::seconds) {
        None if pieces.time_zone_annotation().is_some() => return None,
        None => String::new(),
        Some(0) => utc.to_owned(),
        Some(offset) if offset.abs() >= 86_400 => return None,
        Some(offset) => {
            let (sign, size) = (if offset < 0 { '-' } else { '+' }, offset.abs());
            let seconds = if size % 60 == 0 { String::new() } else { format!(":{:02}", size % 60) };
            format!("{sign}{:02}:{:02}{seconds}", size / 3600, size / 60 % 60)
        }
    };
    Some(format!("{}T{:02}:{:02}:{:02}{fraction}{zone}", pieces.date(), time.hour(), time.minute(), time.second()))
}

/// An ISO 8601 duration.
struct DurationParts<'a> {
    is_negative: bool,
    seconds: u64,
    /// The digits after the point, without trailing zeros.
    fraction: &'a str,
}

fn duration_parts(text: &str) -> Option<DurationParts<'_>> {
    let parts = DURATION.as_ref()?.captures(text).filter(|_| !text.ends_with(['P', 'T']))?;
    let mut seconds = 0_u64;
    for (group, unit) in [(2, 604_800), (3, 86_400), (4, 3600), (5, 60), (6, 1)] {
        let count: u64 = parts.get(group).map_or("0", |it| it.as_str()).parse().ok()?;
        seconds = seconds.checked_add(count.checked_mul(unit)?)?;
    }
    let fraction = parts.get(7).map_or("", |it| it.as_str()).trim_end_matches('0');
    Some(DurationParts { is_negative: &parts[1] == "-", seconds, fraction })
}

fn duration_text(text: &str) -> Option<String> {
    let DurationParts { is_negative, seconds, fraction } = duration_parts(text)?;
    let sign = if is_negative && (seconds > 0 || !fraction.is_empty()) { "-" } else { "" };
    let (days, seconds, point) = (seconds / 86_400, seconds % 86_400, if fraction.is_empty() { "" } else { "." });
    (days <= DAYS_MAX).then(|| match (days, seconds, fraction) {
        (0, ..) => format!("{sign}PT{seconds}{point}{fraction}S"),
        (_, 0, "") => format!("{sign}P{days}D"),
        _ => format!("{sign}P{days}DT{seconds}{point}{fraction}S"),
    })
}

fn uuid_text(text: &str) -> Option<String> {
    let hex = text.trim_start_matches("urn:uuid:").trim_matches(['{', '}']).replace('-', "").to_ascii_lowercase();
    (hex.len() == 32 && hex.bytes().all(|it| it.is_ascii_hexdigit()))
        .then(|| [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-"))
}
