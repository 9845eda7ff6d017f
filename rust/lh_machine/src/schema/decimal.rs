//! Reads, compares and writes decimal numbers of any length without rounding them.

use std::{cmp::Ordering, fmt};

/// Maximum size of an exponent. It is that of Python's default context.
const EXPONENT_MAX: u64 = 999_999;

/// The number `digits` times ten to the power of `exponent`.
#[derive(Clone, Debug)]
pub struct ExactNumber {
    is_negative: bool,
    /// Without leading zeros, and therefore empty for zero.
    digits: String,
    exponent: i64,
}

impl ExactNumber {
    /// Parses a finite number as Python's `Decimal` does.
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.trim().replace('_', "");
        let unsigned = text.strip_prefix(['+', '-']).unwrap_or(&text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = [whole, fraction].concat();
        let exponent = exponent.parse::<i64>().ok().filter(|it| it.unsigned_abs() <= EXPONENT_MAX)?;
        (!digits.is_empty() && digits.bytes().all(|it| it.is_ascii_digit())).then(|| Self {
            is_negative: text.starts_with('-'),
            digits: digits.trim_start_matches('0').to_owned(),
            exponent: exponent - fraction.len() as i64,
        })
    }

    /// Returns the digits without trailing zeros, and the exponent that they then have.
    fn significant(&self) -> (&str, i64) {
        let digits = self.digits.trim_end_matches('0');
        (digits, if digits.is_empty() { 0 } else { self.exponent + (self.digits.len() - digits.len()) as i64 })
    }

    /// Returns a text that is the same for all equal numbers.
    pub fn identity(&self) -> String {
        let (digits, exponent) = self.significant();
        format!("{}{digits}e{exponent}", if self.is_negative && !digits.is_empty() { "-" } else { "" })
    }

    /// Returns the numbers of digits before and after the point, without zeros that have no effect.
    pub fn places(&self) -> (u64, u64) {
        let (digits, exponent) = self.significant();
        ((digits.len() as i64 + exponent).max(0).unsigned_abs(), exponent.min(0).unsigned_abs())
    }

    /// Returns the number times ten to the power of `scale`, if that is whole and not too large.
    fn scaled(&self, scale: i64) -> Option<i128> {
        let (digits, exponent) = self.significant();
        if digits.is_empty() {
            return Some(0);
        }
        let size =
            digits.parse::<i128>().ok()?.checked_mul(10_i128.checked_pow((exponent + scale).try_into().ok()?)?)?;
        Some(if self.is_negative { -size } else { size })
    }

    /// Returns the number if it is whole and has at most 64 bits.
    pub fn to_integer(&self) -> Option<i64> {
        self.scaled(0)?.try_into().ok()
    }

    /// Returns the nearest double, which may be infinite.
    pub fn to_double(&self) -> f64 {
        self.to_string().parse().unwrap_or(f64::NAN)
    }

    /// Returns whether this is a multiple of a number. The result is false if either number needs more than the 38
    /// digits of an `i128`.
    pub fn is_multiple_of(&self, step: &Self) -> bool {
        let scale = step.places().1 as i64;
        self.scaled(scale).zip(step.scaled(scale)).is_some_and(|(it, step)| it.checked_rem(step).unwrap_or(0) == 0)
    }

    /// Compares the values, so that 1.10 equals 1.1.
    pub fn compare(&self, other: &Self) -> Ordering {
        let sign = |it: &Self| if it.digits.is_empty() { 0 } else { 1 - 2 * i8::from(it.is_negative) };
        let ((left, left_exponent), (right, right_exponent)) = (self.significant(), other.significant());
        let sizes = (left.len() as i64 + left_exponent, left).cmp(&(right.len() as i64 + right_exponent, right));
        sign(self).cmp(&sign(other)).then(if self.is_negative { sizes.reverse() } else { sizes })
    }
}

/// Writes the number as Python's `str` does.
impl fmt::Display for ExactNumber {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.is_negative { "-" } else { "" };
        let digits = if self.digits.is_empty() { "0" } else { &self.digits };
        let point = digits.len() as i64 + self.exponent;
        let is_plain = self.exponent <= 0 && point > -6;
        if is_plain && point <= 0 {
            return write!(formatter, "{sign}0.{}{digits}", "0".repeat(point.unsigned_abs() as usize));
        }
        let (whole, fraction) = digits.split_at(if is_plain { point as usize } else { 1 });
        write!(formatter, "{sign}{whole}{}{fraction}", if fraction.is_empty() { "" } else { "." })?;
        if is_plain { Ok(()) } else { write!(formatter, "E{:+}", point - 1) }
    }
}
