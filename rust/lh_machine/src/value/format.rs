//! Renders format strings in the syntax of Java's `MessageFormat` (ASG-4, ASG-5).

use std::borrow::Cow;

use prost::Message;

use crate::{
    MachineVersion,
    pb::{VariableValue, variable_assignment::FormatString, variable_value::Value},
    version::{EXACT_FORMAT, LITERAL_APOSTROPHES},
};

use super::{
    Scope, VarSubError, bounds, convert,
    decimal::{Number, Pattern},
    json, of, resolve, text, types,
};

/// Renders a format string to a `STR`. All arguments are resolved, in order, including those that the format does not
/// use.
///
/// # Errors
/// A format that is NULL, not a `STR` or malformed; an argument that fails or does not match its sub-format.
pub fn render(format: &FormatString, scope: &dyn Scope) -> Result<VariableValue, VarSubError> {
    let pattern = match &format.format {
        Some(assignment) => resolve::resolve_borrowed(assignment, None, scope)?,
        None => return Err(VarSubError::new("the format string has no format")),
    };
    let Some(Value::Str(pattern)) = &pattern.value else {
        return Err(VarSubError::new(format!("the format must be a STR, not {}", types::value_name(&pattern))));
    };
    let mut arguments = Vec::with_capacity(format.args.len());
    let mut computed_bytes = 0;
    for argument in &format.args {
        let argument = resolve::resolve_borrowed(argument, None, scope)?;
        if let Cow::Owned(computed) = &argument {
            // Variables are only borrowed, but computed arguments stay in memory until the format is rendered, so their
            // total size is limited.
            computed_bytes += computed.encoded_len();
            bounds::check_bytes(computed_bytes)?;
        }
        arguments.push(argument);
    }
    fill_placeholders(pattern, &arguments, scope.machine_version()).map(|text| of(Value::Str(text)))
}

/// Fills the placeholders of a pattern. `''` is an apostrophe, and `'{` starts literal text that ends at the next
/// apostrophe; any other apostrophe is literal, as in `Don't`.
///
/// # Errors
/// A malformed pattern, an argument that does not match, or a text that is too long.
fn fill_placeholders(
    pattern: &str,
    arguments: &[Cow<'_, VariableValue>],
    version: MachineVersion,
) -> Result<String, VarSubError> {
    let mut filled = String::new();
    let mut quoted = false;
    let mut characters = pattern.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '\'' if characters.peek() == Some(&'\'') => {
                characters.next();
                filled.push('\'');
            }
            '\'' if quoted => quoted = false,
            '\'' if characters.peek() == Some(&'{') || version.is_before(LITERAL_APOSTROPHES) => quoted = true,
            '{' if !quoted => {
                let placeholder = placeholder(&mut characters).ok_or_else(|| {
                    VarSubError::new(format!("unmatched braces in the format '{}'", text::excerpt(pattern)))
                })?;
                filled.push_str(&placeholder.text(arguments, version)?);
                bounds::check_bytes(filled.len())?;
            }
            _ => filled.push(character),
        }
    }
    bounds::check_bytes(filled.len())?;
    Ok(filled)
}

/// A placeholder: `{index}`, `{index,kind}` or `{index,kind,style}`.
#[derive(Default)]
struct Placeholder {
    index: String,
    kind: Option<String>,
    style: Option<String>,
}

/// Parses up to the closing brace. Braces nest; quoted braces and commas are literal. `None` = the brace is not closed.
fn placeholder(characters: &mut impl Iterator<Item = char>) -> Option<Placeholder> {
    let mut placeholder = Placeholder::default();
    let (mut quoted, mut open_braces) = (false, 0_usize);
    loop {
        let character = characters.next()?;
        match character {
            '\'' => quoted = !quoted,
            _ if quoted => {}
            ',' if placeholder.kind.is_none() => {
                placeholder.kind = Some(String::new());
                continue;
            }
            ',' if placeholder.style.is_none() => {
                placeholder.style = Some(String::new());
                continue;
            }
            '{' => open_braces += 1,
            '}' if open_braces == 0 => return Some(placeholder),
            '}' => open_braces -= 1,
            _ => {}
        }
        let part = placeholder.style.as_mut().or(placeholder.kind.as_mut()).unwrap_or(&mut placeholder.index);
        part.push(character);
    }
}

impl Placeholder {
    fn text(&self, arguments: &[Cow<'_, VariableValue>], version: MachineVersion) -> Result<String, VarSubError> {
        let index = self.index.parse::<i32>().ok().and_then(|index| usize::try_from(index).ok());
        let index = index.ok_or_else(|| {
            VarSubError::new(format!("'{}' is not the number of an argument", text::excerpt(&self.index)))
        })?;
        let is_exact =
            self.kind.as_deref() == Some("exact") && self.style.is_none() && version.is_at_least(EXACT_FORMAT);
        let pattern = if is_exact { None } else { self.pattern()? };
        let Some(argument) = arguments.get(index) else { return Ok(format!("{{{index}}}")) };
        match (&argument.value, pattern) {
            (None, _) => Ok("null".to_owned()),
            (Some(Value::Int(number)), _) if is_exact => Ok(number.to_string()),
            (Some(Value::Double(number)), _) if is_exact => Ok(format!("{number:?}")),
            (Some(Value::Int(number)), pattern) => {
                Ok(pattern.unwrap_or_else(Pattern::plain).format(Number::Int(*number)))
            }
            (Some(Value::Double(number)), pattern) => {
                Ok(pattern.unwrap_or_else(Pattern::plain).format(Number::Double(*number)))
            }
            (Some(_), Some(_)) => {
                Err(VarSubError::new(format!("Cannot format {} as a number", types::value_name(argument.as_ref()))))
            }
            (Some(Value::Struct(_) | Value::Array(_) | Value::Map(_)), None) => {
                json::from_value(argument).and_then(|json| json::write(&json))
            }
            (Some(_), None) => convert::to_text(argument),
        }
    }

    /// Returns the number pattern of the sub-format; `None` = there is no sub-format.
    fn pattern(&self) -> Result<Option<Pattern>, VarSubError> {
        let kind = self.kind.as_deref().map_or("", str::trim);
        let style = self.style.as_deref();
        match (kind.to_ascii_lowercase().as_str(), style.map(str::trim)) {
            ("", None) if self.kind.is_none() || kind.is_empty() => Ok(None),
            ("number", None | Some("")) => Ok(Some(Pattern::plain())),
            ("number", Some("integer")) => Ok(Some(Pattern::integer())),
            ("number", Some("percent")) => Ok(Some(Pattern::percent())),
            ("number", Some("currency")) => Ok(Some(Pattern::currency())),
            ("number", Some(_)) => Pattern::parse(style.unwrap_or("")).map(Some),
            // Dates, times and choices are not supported, because they depend on a locale or a time zone, and an
            // evaluation must give the same result on every server (01 section 0).
            _ => Err(VarSubError::new(format!("unknown format type '{}'", text::excerpt(kind)))),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::borrow::Cow;

    use super::fill_placeholders;
    use crate::{MachineVersion, pb::variable_value::Value, value::of};

    /// 01/ASG-5a.
    #[test]
    fn exact_placeholders_keep_all_digits() {
        let values = [Value::Int(1_234_567), Value::Double(0.00049), Value::Double(5.0), Value::Bool(true)];
        let values = values.map(|value| Cow::Owned(of(value)));
        let fill = |version| fill_placeholders("{0,exact} {1,exact} {2,exact} {3,exact} {0}", &values, version);
        assert_eq!(fill(MachineVersion::CURRENT).as_deref(), Ok("1234567 0.00049 5.0 true 1,234,567"));
        assert!(fill(MachineVersion::from_number(8)).is_err());
    }

    /// 01/ASG-4: replaying an old log renders texts by the rules of the version that wrote it.
    #[test]
    fn apostrophes_follow_the_version_of_the_log() {
        let name = [Cow::Owned(of(Value::Str("Ann".to_owned())))];
        for (version, expected) in
            [(MachineVersion::FIRST, "Dont forget {0}"), (MachineVersion::CURRENT, "Don't forget Ann")]
        {
            assert_eq!(fill_placeholders("Don't forget {0}", &name, version).as_deref(), Ok(expected));
        }
    }
}
