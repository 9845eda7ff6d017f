//! Reads single values: booleans, numbers, texts and choices.

use serde_json::Value as Json;

use super::{Defaults, Mismatch, Reader, Strictness, check_length};
use crate::schema::{
    data::{Content, Data, quoted},
    decimal::ExactNumber,
    formats::TextFormat,
    rule::{FormatBounds, NumberBounds, RuleKind, TextPattern},
};

/// Maximum number of choices that a refusal lists.
const LISTED_MAX: usize = 30;

/// The distance from a multiple that Pydantic tolerates in a double.
const MULTIPLE_TOLERANCE: f64 = 1e-9;

impl Reader<'_> {
    pub(super) fn read_scalar(
        &mut self,
        kind: &RuleKind,
        data: &Data<'_>,
        strictness: Strictness,
    ) -> Result<(), Mismatch> {
        if !matches!(data.content, Content::Items(_) | Content::Members(_)) {
            self.spend(data.raw.len() / 16)?;
        }
        let is_lax = strictness == Strictness::Lax;
        let must_be = |what: &str| Mismatch::new(format!("must be {what}"));
        let stored = match (kind, &data.content) {
            (RuleKind::Null, Content::Null) | (RuleKind::Bool, Content::Bool(_)) => return self.copy(data),
            (RuleKind::Bool, _) => {
                lax_bool(data).filter(|_| is_lax).ok_or_else(|| must_be("true or false"))?.to_string()
            }
            (RuleKind::Integer(bounds), _) => {
                let number = number_in(data, is_lax).ok_or_else(|| must_be("a whole number"))?;
                let what = if number.places().1 == 0 { "a whole number of at most 64 bits" } else { "a whole number" };
                let integer = number.to_integer().ok_or_else(|| must_be(what))?;
                check_bounds(&number, bounds, false)?;
                integer.to_string()
            }
            (RuleKind::Double(bounds), Content::Text(text))
                if self.accepts_special_floats && special_float(text, bounds).is_some() =>
            {
                // Pydantic reads the text itself, and a reading without defaults is followed by another.
                if is_lax || self.defaults == Defaults::Omitted {
                    return self.copy(data);
                }
                self.reading.unset_fields = special_float(text, bounds).map(|(_, note)| note.into());
                self.reading.has_special_float = true;
                "null".to_owned()
            }
            (RuleKind::Double(bounds), _) => {
                let double = number_in(data, is_lax).map(|it| it.to_double()).and_then(serde_json::Number::from_f64);
                let text = double.ok_or_else(|| must_be("a number"))?.to_string();
                ExactNumber::parse(&text).map_or(Ok(()), |it| check_bounds(&it, bounds, true))?;
                // Outside a Pydantic model, a whole number is not converted to a float, as in Python.
                if is_lax { text } else { data.raw.to_owned() }
            }
            (RuleKind::Decimal(bounds), _) => return self.read_decimal(bounds, data, strictness),
            (RuleKind::Text { length, pattern, is_stripped }, Content::Text(text)) => {
                let text: &str = if *is_stripped { text.trim() } else { text };
                check_length(text.chars().count(), *length, "character")?;
                pattern.iter().try_for_each(|pattern| self.check_pattern(pattern, text))?;
                return self.copy(data);
            }
            (RuleKind::Text { .. }, _) => return Err(must_be("text")),
            (RuleKind::Formatted(format, bounds), _) => {
                let text = format.read(data, is_lax).ok_or_else(|| must_be(format.description()).unreadable())?;
                check_format(&text, *format, bounds)?;
                quoted(&text)
            }
            (RuleKind::Choice(choices), _) => {
                self.spend(choices.len() / 64)?;
                let unknown = || Mismatch { is_unknown_choice: true, ..must_be(&listed(choices)).unreadable() };
                chosen(choices, data, is_lax).ok_or_else(unknown)?.to_string()
            }
            _ => return Err(must_be("null")),
        };
        self.replace(data, &stored);
        Ok(())
    }

    fn replace(&mut self, data: &Data<'_>, stored: &str) {
        self.reading.is_changed |= stored != data.raw;
        self.write(stored);
    }

    fn read_decimal(&mut self, bounds: &NumberBounds, data: &Data<'_>, strictness: Strictness) -> Result<(), Mismatch> {
        let Some(number) = data.number().or(data.text()).and_then(ExactNumber::parse) else {
            // Infinity and NaN are accepted, because Python programs use them for "no limit" and "unknown".
            let is_special = matches!(data.text(), Some("Infinity" | "-Infinity" | "NaN"));
            let must_be_finite = bounds.is_finite && self.schema.bounds_special_floats(self.version);
            if is_special && strictness != Strictness::Lax && bounds.limits.is_empty() && !must_be_finite {
                return self.copy(data);
            }
            return Err(Mismatch::new(r#"must be a decimal number such as "9.90""#).unreadable());
        };
        check_bounds(&number, bounds, false)?;
        let as_double = || ExactNumber::parse(&format!("{:e}", number.to_double()));
        self.reading.has_long_number |=
            data.number().is_some() && as_double().is_none_or(|it| it.compare(&number).is_ne());
        self.replace(data, &format!("\"{number}\""));
        Ok(())
    }

    fn check_pattern(&mut self, pattern: &TextPattern, text: &str) -> Result<(), Mismatch> {
        let steps = pattern.size.saturating_mul(text.len() as u64 + 1);
        let too_long = || Mismatch::new(format!("must be shorter to be compared with {}", pattern.regex));
        self.pattern_steps = self.pattern_steps.checked_sub(steps).ok_or_else(too_long)?;
        if pattern.regex.is_match(text) {
            Ok(())
        } else {
            Err(Mismatch::out_of_bounds(format!("must match {}", pattern.regex)))
        }
    }
}

/// Returns the float that JSON lacks and that a text stands for, with its type note, if the bounds allow it.
fn special_float(text: &str, bounds: &NumberBounds) -> Option<(f64, &'static str)> {
    let (float, note) = match text {
        "NaN" => (f64::NAN, "nan"),
        "Infinity" => (f64::INFINITY, "inf"),
        "-Infinity" => (f64::NEG_INFINITY, "-inf"),
        _ => return None,
    };
    bounds.allow_special(float).then_some((float, note))
}

fn number_in(data: &Data<'_>, is_lax: bool) -> Option<ExactNumber> {
    match &data.content {
        Content::Number => ExactNumber::parse(data.raw),
        Content::Text(text) if is_lax => ExactNumber::parse(text),
        Content::Bool(value) if is_lax => ExactNumber::parse(if *value { "1" } else { "0" }),
        _ => None,
    }
}

/// Returns the truth value that Pydantic reads in a number or a text.
pub(in crate::schema) fn lax_bool(data: &Data<'_>) -> Option<bool> {
    let number = number_in(data, false).and_then(|it| it.to_integer()).map(|it| it.to_string());
    match number.or_else(|| data.text().map(str::to_ascii_lowercase))?.as_str() {
        "0" | "f" | "false" | "n" | "no" | "off" => Some(false),
        "1" | "on" | "t" | "true" | "y" | "yes" => Some(true),
        _ => None,
    }
}

fn chosen<'a>(choices: &'a [Json], data: &Data<'_>, is_lax: bool) -> Option<&'a Json> {
    let equal = choices.iter().find(|choice| match (choice, &data.content) {
        (Json::Null, Content::Null) => true,
        (Json::Bool(choice), Content::Bool(given)) => choice == given,
        (Json::String(choice), Content::Text(given)) => choice == given,
        _ => false,
    });
    equal.or_else(|| {
        let number = number_in(data, is_lax)?.to_integer()?;
        choices.iter().find(|choice| choice.as_i64() == Some(number))
    })
}

fn listed(choices: &[Json]) -> String {
    let texts: Vec<String> = choices.iter().take(LISTED_MAX).map(Json::to_string).collect();
    match choices.len() {
        1 => texts.concat(),
        count if count <= LISTED_MAX => format!("one of {}", texts.join(", ")),
        count => format!("one of {} and {} more", texts.join(", "), count - LISTED_MAX),
    }
}

fn check_bounds(number: &ExactNumber, bounds: &NumberBounds, is_double: bool) -> Result<(), Mismatch> {
    let is_multiple = |step: &ExactNumber| {
        let (value, size) = (number.to_double(), step.to_double());
        if is_double {
            (value - (value / size).round() * size).abs() <= MULTIPLE_TOLERANCE
        } else {
            number.is_multiple_of(step)
        }
    };
    let (whole, places) = number.places();
    let whole_max = bounds.digits_max.zip(bounds.places_max).map(|(digits, places)| digits.saturating_sub(places));
    let allowed = if let Some(limit) = bounds.limits.iter().find(|it| !(it.allows)(number.compare(&it.bound))) {
        format!("must be {} {}", limit.words, limit.bound)
    } else if let Some(step) = bounds.step.as_ref().filter(|step| !is_multiple(step)) {
        format!("must be a multiple of {step}")
    } else if let Some(max) = bounds.digits_max.filter(|max| whole + places > *max) {
        format!("must have at most {max} digits")
    } else if let Some(max) = bounds.places_max.filter(|max| places > *max) {
        format!("must have at most {max} digits after the point")
    } else if let Some(max) = whole_max.filter(|max| whole > *max) {
        format!("must have at most {max} digits before the point")
    } else {
        return Ok(());
    };
    Err(Mismatch::out_of_bounds(allowed))
}

/// Checks the stored text of a value. A bound that cannot be compared with it is left to the worker.
fn check_format(text: &str, format: TextFormat, bounds: &FormatBounds) -> Result<(), Mismatch> {
    let has_zone = || format.position(text).is_some_and(|(_, has_zone)| has_zone);
    // In the standard text of a UUID, the digit at index 14 is the version.
    let version = || text.chars().nth(14)?.to_digit(16).map(u64::from);
    let broken = bounds.limits.iter().find(|limit| {
        let positions = format.position(text).zip(format.position(&limit.bound));
        positions.is_some_and(|(own, bound)| own.1 == bound.1 && !(limit.allows)(own.0.cmp(&bound.0)))
    });
    let allowed = if let Some(needs_zone) = bounds.has_zone.filter(|it| *it != has_zone()) {
        format!("must have {} time zone", if needs_zone { "a" } else { "no" })
    } else if let Some(needed) = bounds.uuid_version.filter(|it| Some(*it) != version()) {
        format!("must be a UUID of version {needed}")
    } else if let Some(limit) = broken {
        format!("must be {} {}", limit.words, limit.bound)
    } else {
        return Ok(());
    };
    Err(Mismatch::out_of_bounds(allowed))
}
