//! Evaluates operations on values at run time (section 9.3), in expressions and in mutations.

use crate::pb::{TypeDefinition, VariableMutationType, VariableType, VariableValue, variable_value::Value};

use super::{StructDefs, VarSubError, bounds, collection, convert, of, types};

/// Returns the result of `left operation right`.
///
/// `declared` is the type of the mutated variable or sub-value; `None` in an expression. It matters where a mutation
/// differs: an `INT` variable keeps an integer result, a `DOUBLE` variable is widened first (MUT-5, MUT-12).
///
/// # Errors
/// Every combination that section 9.3 does not list.
pub fn compute(
    operation: VariableMutationType,
    left: &VariableValue,
    right: &VariableValue,
    declared: Option<&TypeDefinition>,
    defs: &dyn StructDefs,
) -> Result<VariableValue, VarSubError> {
    match operation {
        VariableMutationType::Assign => match types::of_value(left) {
            Some(left) => convert::convert_for_assign(right.clone(), declared.unwrap_or(&left), defs),
            None => Ok(right.clone()),
        },
        VariableMutationType::And => logical(left, right, false),
        VariableMutationType::Or => logical(left, right, true),
        VariableMutationType::Add => add(left, right, declared),
        VariableMutationType::Subtract | VariableMutationType::Multiply | VariableMutationType::Divide => {
            arithmetic(operation, left, right, declared)
        }
        VariableMutationType::Pow => power(left, right),
        VariableMutationType::Extend => collection::extend(left, right, declared, defs),
        VariableMutationType::RemoveIfPresent => collection::remove_if_present(left, right, declared, defs),
        VariableMutationType::RemoveIndex => collection::remove_index(left, right),
        VariableMutationType::RemoveKey => collection::remove_key(left, right, declared, defs),
    }
}

/// Creates the error for an operation that does not support its operands.
pub(super) fn unsupported(operation: VariableMutationType, left: &VariableValue, right: &VariableValue) -> VarSubError {
    VarSubError::new(format!(
        "Cannot apply {} to {} and {}",
        operation.as_str_name(),
        types::value_name(left),
        types::value_name(right)
    ))
}

/// Evaluates AND and OR. The right operand is ignored if the left operand equals `deciding`: false for AND, true for OR
/// (MUT-16).
fn logical(left: &VariableValue, right: &VariableValue, deciding: bool) -> Result<VariableValue, VarSubError> {
    let result = if boolean(left)? == deciding { deciding } else { boolean(right)? };
    Ok(of(Value::Bool(result)))
}

fn boolean(value: &VariableValue) -> Result<bool, VarSubError> {
    match &value.value {
        Some(Value::Bool(value)) => Ok(*value),
        Some(Value::Str(text)) => convert::bool_of(text),
        _ => Err(VarSubError::new(format!("Cannot use {} as BOOL", types::value_name(value)))),
    }
}

/// Evaluates ADD by the type of the left operand: appends to a text or a `JSON_ARR`, or adds numbers (MUT-15).
fn add(
    left: &VariableValue,
    right: &VariableValue,
    declared: Option<&TypeDefinition>,
) -> Result<VariableValue, VarSubError> {
    match &left.value {
        Some(Value::Str(text)) => concatenate(text, right),
        Some(Value::JsonArr(_)) => collection::append(left, right),
        _ => arithmetic(VariableMutationType::Add, left, right, declared),
    }
}

/// Appends the text form of a value to a text (MUT-15).
pub(super) fn concatenate(text: &str, right: &VariableValue) -> Result<VariableValue, VarSubError> {
    let added = convert::to_text(right)?;
    bounds::check_bytes(text.len() + added.len())?;
    Ok(of(Value::Str(format!("{text}{added}"))))
}

#[derive(Clone, Copy)]
enum NumericOperand {
    Int(i64),
    Double(f64),
}

impl NumericOperand {
    fn double(self) -> f64 {
        match self {
            Self::Int(number) => number as f64,
            Self::Double(number) => number,
        }
    }
}

fn number(value: &VariableValue) -> Option<NumericOperand> {
    match &value.value {
        Some(Value::Int(number)) => Some(NumericOperand::Int(*number)),
        Some(Value::Double(number)) => Some(NumericOperand::Double(*number)),
        _ => None,
    }
}

/// Evaluates ADD, SUBTRACT, MULTIPLY and DIVIDE on numbers (MUT-5, MUT-12, MUT-13).
fn arithmetic(
    operation: VariableMutationType,
    left: &VariableValue,
    right: &VariableValue,
    declared: Option<&TypeDefinition>,
) -> Result<VariableValue, VarSubError> {
    let unsupported_operands = || unsupported(operation, left, right);
    let declared = declared.and_then(types::primitive_of);
    let left_number = match number(left).ok_or_else(unsupported_operands)? {
        NumericOperand::Int(number) if declared == Some(VariableType::Double) => NumericOperand::Double(number as f64),
        number => number,
    };
    // A text is parsed as a number of the left operand's type.
    let right_number = match (&right.value, left_number) {
        (Some(Value::Str(text)), NumericOperand::Int(_)) => NumericOperand::Int(convert::int_of(text)?),
        (Some(Value::Str(text)), NumericOperand::Double(_)) => NumericOperand::Double(convert::double_of(text)?),
        _ => number(right).ok_or_else(unsupported_operands)?,
    };
    if operation == VariableMutationType::Divide && right_number.double() == 0.0 {
        return Err(VarSubError::new("Cannot divide by zero"));
    }
    Ok(of(match (left_number, right_number) {
        (NumericOperand::Int(left), NumericOperand::Int(right)) => Value::Int(integers(operation, left, right)),
        (NumericOperand::Int(left), NumericOperand::Double(right)) if declared == Some(VariableType::Int) => {
            Value::Int(if operation == VariableMutationType::Add {
                left.wrapping_add(convert::truncate(right))
            } else {
                convert::truncate(doubles(operation, left as f64, right))
            })
        }
        (left, right) => Value::Double(doubles(operation, left.double(), right.double())),
    }))
}

/// Computes with integers in two's complement; division truncates toward zero. The divisor must not be zero.
fn integers(operation: VariableMutationType, left: i64, right: i64) -> i64 {
    match operation {
        VariableMutationType::Subtract => left.wrapping_sub(right),
        VariableMutationType::Multiply => left.wrapping_mul(right),
        VariableMutationType::Divide => left.wrapping_div(right),
        _ => left.wrapping_add(right),
    }
}

fn doubles(operation: VariableMutationType, left: f64, right: f64) -> f64 {
    match operation {
        VariableMutationType::Subtract => left - right,
        VariableMutationType::Multiply => left * right,
        VariableMutationType::Divide => left / right,
        _ => left + right,
    }
}

/// Evaluates POW: exactly for two integers, otherwise in double with `libm`, which has equal results on every CPU
/// (MUT-14).
fn power(left: &VariableValue, right: &VariableValue) -> Result<VariableValue, VarSubError> {
    let unsupported_operands = || unsupported(VariableMutationType::Pow, left, right);
    let (base, exponent) =
        (number(left).ok_or_else(unsupported_operands)?, number(right).ok_or_else(unsupported_operands)?);
    let not_finite = || VarSubError::new("the result of POW is not finite");
    let (base, exponent) = match (base, exponent) {
        (NumericOperand::Int(base), NumericOperand::Int(exponent)) => return integer_power(base, exponent),
        (base, exponent) => (base.double(), exponent.double()),
    };
    if exponent.is_nan() || (base.abs() == 1.0 && exponent.is_infinite()) {
        return Err(not_finite());
    }
    let result = libm::pow(base, exponent);
    if result.is_finite() { Ok(of(Value::Double(result))) } else { Err(not_finite()) }
}

fn integer_power(base: i64, exponent: i64) -> Result<VariableValue, VarSubError> {
    let out_of_range = || VarSubError::new(format!("{base} POW {exponent} is outside the range of INT"));
    let odd = exponent % 2 != 0;
    let result = match (base, exponent) {
        (_, 0) | (1, _) => 1,
        (-1, _) => {
            if odd {
                -1
            } else {
                1
            }
        }
        (0, 1..) => 0,
        (0, _) => return Err(VarSubError::new("the result of POW is not finite")),
        (_, ..0) => 0,
        _ => {
            let exponent = u32::try_from(exponent).map_err(|_| out_of_range())?;
            base.checked_pow(exponent).ok_or_else(out_of_range)?
        }
    };
    Ok(of(Value::Int(result)))
}

/// Evaluates `size_of`: the UTF-16 length of a text, the number of elements of a `JSON_ARR` or Array (MUT-17).
///
/// # Errors
/// "Cannot resolve size()" for every other type.
pub fn size_of(value: &VariableValue) -> Result<VariableValue, VarSubError> {
    let size = match &value.value {
        Some(Value::Str(text)) => Some(text.encode_utf16().count()),
        Some(Value::Array(array)) => Some(array.items.len()),
        Some(Value::JsonArr(_)) => {
            super::json::of_json_value(value)?.as_ref().and_then(serde_json::Value::as_array).map(Vec::len)
        }
        _ => None,
    };
    match size.map(i64::try_from) {
        Some(Ok(size)) => Ok(of(Value::Int(size))),
        _ => Err(VarSubError::new(format!("Cannot resolve size() of {}", types::value_name(value)))),
    }
}
