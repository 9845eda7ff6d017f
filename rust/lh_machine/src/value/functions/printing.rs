//! Prints single values as Python's `str` does.

use serde_json::Number;

use super::{Computed, unexpected};
use crate::{
    pb::{VariableValue, variable_value::Value},
    value::{bounds, of},
};

/// Returns the concatenated texts of the values.
pub(super) fn join(parts: &[&VariableValue]) -> Computed {
    let mut text = String::new();
    for part in parts {
        match &part.value {
            None => text.push_str("None"),
            Some(Value::Bool(holds)) => text.push_str(if *holds { "True" } else { "False" }),
            Some(Value::Int(number)) => text.push_str(&number.to_string()),
            Some(Value::Double(number)) => text.push_str(&float_text(*number)),
            Some(Value::Str(part)) => text.push_str(part),
            _ => return Err(unexpected("a text or a number", part)),
        }
        bounds::check_bytes(text.len())?;
    }
    Ok(of(Value::Str(text)))
}

fn float_text(number: f64) -> String {
    let sign = if number.is_sign_negative() { "-" } else { "" };
    // The digits come from JSON's writer. Of two shortest texts that are equally close, it takes the even one, like
    // Python and unlike `format!`.
    let Some(shortest) = Number::from_f64(number.abs()).map(|it| it.to_string()) else {
        return if number.is_nan() { "nan".to_owned() } else { format!("{sign}inf") };
    };
    let (mantissa, exponent) = shortest.split_once('e').unwrap_or((&shortest, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = format!("{whole}{fraction}");
    let significant = all.trim_start_matches('0');
    // The number is 0.<digits> times ten to the power of `point`.
    let point = exponent.parse().unwrap_or(0) + significant.len() as i32 - fraction.len() as i32;
    let digits = significant.trim_end_matches('0');
    let width = point.unsigned_abs() as usize;
    match point {
        _ if digits.is_empty() => format!("{sign}0.0"),
        -3..=0 => format!("{sign}0.{}{digits}", "0".repeat(width)),
        1..=16 if digits.len() <= width => format!("{sign}{digits:0<width$}.0"),
        1..=16 => format!("{sign}{}.{}", &digits[..width], &digits[width..]),
        _ if digits.len() == 1 => format!("{sign}{digits}e{:+03}", point - 1),
        _ => format!("{sign}{}.{}e{:+03}", &digits[..1], &digits[1..], point - 1),
    }
}
