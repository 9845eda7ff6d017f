//! Computes with numbers as Python does. A BOOL counts as 0 or 1, and an INT never wraps.

use super::{Computed, unexpected};
use crate::{
    pb::{VariableValue, variable_value::Value},
    value::{VarSubError, of},
};

/// 2^63, the first DOUBLE above all INTs.
pub(super) const INT_END: f64 = 9_223_372_036_854_775_808.0;

/// A number of Python.
#[derive(Clone, Copy)]
pub(super) enum Numeric {
    Int(i64),
    Float(f64),
}

use Numeric::{Float, Int};

impl Numeric {
    pub(super) fn of(value: &VariableValue) -> Result<Self, VarSubError> {
        match value.value {
            Some(Value::Bool(holds)) => Ok(Int(holds.into())),
            Some(Value::Int(number)) => Ok(Int(number)),
            Some(Value::Double(number)) => Ok(Float(number)),
            _ => Err(unexpected("a number", value)),
        }
    }

    fn to_float(self) -> f64 {
        match self {
            Int(number) => number as f64,
            Float(number) => number,
        }
    }
}

fn int(result: Option<i64>) -> Computed {
    result.map(|it| of(Value::Int(it))).ok_or_else(|| VarSubError::new("the integer has more than 64 bits"))
}

fn float(result: f64) -> VariableValue {
    of(Value::Double(result))
}

fn compute(
    (left, right): (&VariableValue, &VariableValue),
    of_ints: fn(i64, i64) -> Option<i64>,
    of_floats: fn(f64, f64) -> f64,
) -> Computed {
    match (Numeric::of(left)?, Numeric::of(right)?) {
        (Int(left), Int(right)) => int(of_ints(left, right)),
        (left, right) => Ok(float(of_floats(left.to_float(), right.to_float()))),
    }
}

pub(super) fn add(left: &VariableValue, right: &VariableValue) -> Computed {
    compute((left, right), i64::checked_add, |left, right| left + right)
}

pub(super) fn subtract(left: &VariableValue, right: &VariableValue) -> Computed {
    compute((left, right), i64::checked_sub, |left, right| left - right)
}

pub(super) fn multiply(left: &VariableValue, right: &VariableValue) -> Computed {
    compute((left, right), i64::checked_mul, |left, right| left * right)
}

pub(super) fn negate(value: &VariableValue) -> Computed {
    compute((value, value), |number, _| number.checked_neg(), |number, _| -number)
}

pub(super) fn absolute(value: &VariableValue) -> Computed {
    compute((value, value), |number, _| number.checked_abs(), |number, _| number.abs())
}

pub(super) fn to_int(value: &VariableValue) -> Computed {
    match Numeric::of(value)? {
        Int(number) => int(Some(number)),
        Float(number) => int((-INT_END..INT_END).contains(&number).then_some(number as i64)),
    }
}

pub(super) fn to_float(value: &VariableValue) -> Computed {
    Ok(float(Numeric::of(value)?.to_float()))
}

fn divisor(value: &VariableValue) -> Result<Numeric, VarSubError> {
    let divisor = Numeric::of(value)?;
    if divisor.to_float() == 0.0 { Err(VarSubError::new("division by zero")) } else { Ok(divisor) }
}

/// Returns `left / right`. The quotient of two INTs is rounded once, also if a DOUBLE cannot hold them.
pub(super) fn divide(left: &VariableValue, right: &VariableValue) -> Computed {
    Ok(float(match (Numeric::of(left)?, divisor(right)?) {
        (Int(left), Int(right)) if left != 0 => {
            let (dividend, divisor) = (u128::from(left.unsigned_abs()), u128::from(right.unsigned_abs()));
            let shift = dividend.leading_zeros();
            // The quotient has at least 64 bits, more than a DOUBLE keeps. Setting its last bit if there is a remainder
            // therefore makes the conversion round correctly.
            let quotient = ((dividend << shift) / divisor) | u128::from((dividend << shift) % divisor != 0);
            let size = quotient as f64 / (1_u128 << shift) as f64;
            if (left < 0) == (right < 0) { size } else { -size }
        }
        (left, right) => left.to_float() / right.to_float(),
    }))
}

/// Returns `left // right`, which may overflow, and `left % right`, which has the sign of `right`.
pub(super) fn divide_with_remainder(
    left: &VariableValue,
    right: &VariableValue,
) -> Result<(Computed, VariableValue), VarSubError> {
    match (Numeric::of(left)?, divisor(right)?) {
        (Int(left), Int(right)) => {
            let (quotient, remainder) = (left.checked_div(right), left.wrapping_rem(right));
            if remainder != 0 && (remainder < 0) != (right < 0) {
                return Ok((int(quotient.map(|it| it - 1)), of(Value::Int(remainder + right))));
            }
            Ok((int(quotient), of(Value::Int(remainder))))
        }
        (left, right) => {
            let (left, right) = (left.to_float(), right.to_float());
            let mut remainder = left % right;
            let mut quotient = (left - remainder) / right;
            if remainder == 0.0 {
                remainder = 0.0_f64.copysign(right);
            } else if (remainder < 0.0) != (right < 0.0) {
                remainder += right;
                quotient -= 1.0;
            }
            // The quotient is close to a whole number, but its division may have rounded it.
            let whole = if quotient - quotient.floor() > 0.5 { quotient.floor() + 1.0 } else { quotient.floor() };
            let whole = if quotient == 0.0 { 0.0_f64.copysign(left / right) } else { whole };
            Ok((Ok(float(whole)), float(remainder)))
        }
    }
}
