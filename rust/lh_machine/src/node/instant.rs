//! Parses ISO-8601 instants with `Z` or a numeric offset, with or without a fraction of a second (03/E-460).

/// Returns milliseconds since the epoch; `None` if the text is not an instant (a date alone is not).
pub fn parse_ms(text: &str) -> Option<i64> {
    parse(text).as_ref().map(crate::run::milliseconds)
}

/// Parses an instant like [`parse_ms`], but keeps the digits of the fraction down to nanoseconds.
pub fn parse(text: &str) -> Option<prost_types::Timestamp> {
    let text = text.trim();
    if !text.is_ascii() || text.len() < 20 {
        return None;
    }
    let (date, rest) = (text.get(..10)?, text.get(10..)?);
    let mut parts = date.split('-');
    let (year, month, day) = (digits(parts.next()?, 4)?, digits(parts.next()?, 2)?, digits(parts.next()?, 2)?);
    let clock = rest.strip_prefix(['T', 't'])?;
    let zone_at = clock.find(['Z', 'z', '+', '-'])?;
    let (clock, zone) = clock.split_at(zone_at);
    let (hours, fraction) = clock.split_once('.').unwrap_or((clock, ""));
    let mut parts = hours.split(':');
    let (hour, minute) = (digits(parts.next()?, 2)?, digits(parts.next()?, 2)?);
    let second = parts.next().map_or(Some(0), |text| digits(text, 2))?;
    let offset_seconds = offset(zone)?;
    let valid = (1..=12).contains(&month)
        && (1..=days_in_month(year, month)).contains(&day)
        && hour < 24
        && minute < 60
        && second < 60
        && parts.next().is_none();
    if !valid || (clock.contains('.') && fraction.is_empty()) || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let nanos = format!("{fraction:0<9}").get(..9)?.parse().ok()?;
    let seconds = days_since_epoch(year, month, day) * 86_400 + hour * 3600 + minute * 60 + second - offset_seconds;
    Some(prost_types::Timestamp { seconds, nanos })
}

fn digits(text: &str, length: usize) -> Option<i64> {
    (text.len() == length && text.bytes().all(|byte| byte.is_ascii_digit())).then(|| text.parse().ok())?
}

fn offset(zone: &str) -> Option<i64> {
    let sign = match zone.as_bytes().first()? {
        b'Z' | b'z' => return (zone.len() == 1).then_some(0),
        b'+' => 1,
        _ => -1,
    };
    let (hours, minutes) = zone.get(1..)?.split_once(':')?;
    let (hours, minutes) = (digits(hours, 2)?, digits(minutes, 2)?);
    (hours <= 18 && minutes < 60).then_some(sign * (hours * 3600 + minutes * 60))
}

fn days_in_month(year: i64, month: i64) -> i64 {
    match month {
        4 | 6 | 9 | 11 => 30,
        2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
        2 => 28,
        _ => 31,
    }
}

/// Counts the days since 1970-01-01 in the proleptic Gregorian calendar (years start in March, so that leap days are
/// last).
fn days_since_epoch(year: i64, month: i64, day: i64) -> i64 {
    let (year, month) = if month <= 2 { (year - 1, month + 9) } else { (year, month - 3) };
    let era = year.div_euclid(400);
    let year_of_era = year.rem_euclid(400);
    let day_of_year = (153 * month + 2) / 5 + day - 1;
    era * 146_097 + year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year - 719_468
}

#[cfg(test)]
mod tests {
    use super::parse_ms;

    /// 03/E-460: `Z` or a numeric offset, with or without a fraction; a date alone is invalid.
    #[test]
    fn instants() {
        for (text, expected) in [
            ("1970-01-01T00:00:00Z", Some(0)),
            ("2026-12-31T00:00:00.000Z", Some(1_798_675_200_000)),
            ("2026-12-31T00:00:00+01:00", Some(1_798_671_600_000)),
            ("2024-02-29T23:59:59.25-00:30", Some(1_709_252_999_250)),
            ("1969-12-31T23:59:59.999Z", Some(-1)),
            ("2026-12-31", None),
            ("2026-12-31T00:00:00", None),
            ("2023-02-29T00:00:00Z", None),
            ("2026-13-01T00:00:00Z", None),
            ("2026-12-31T24:00:00Z", None),
            ("2026-12-31T00:00:00.Z", None),
            ("2026-12-31T00:00:00 Z", None),
        ] {
            assert_eq!(parse_ms(text), expected, "{text}");
        }
    }
}
