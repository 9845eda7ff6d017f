//! Writes Python values as compact JSON of ASCII characters, byte for byte as `json.dumps` does.

use pyo3::{
    exceptions::PyRecursionError,
    prelude::*,
    types::{PyBool, PyDict, PyFloat, PyInt, PyList, PyString},
};

use super::{Object, rules::HeapRules};

/// Nesting of JSON data, which bounds the stack. That of rows is less than ten.
const DEPTH_MAX: usize = 100;

/// Length up to which a text is read in place. That leaves a copy in a text with other characters than ASCII.
const BORROWED_CHARS_MAX: usize = 256;

/// Appends any JSON data.
pub fn write(data: &Object<'_>, text: &mut Vec<u8>, rules: &HeapRules) -> PyResult<()> {
    write_nested(data, text, rules, 0)
}

fn write_nested(data: &Object<'_>, text: &mut Vec<u8>, rules: &HeapRules, depth: usize) -> PyResult<()> {
    if depth > DEPTH_MAX {
        return Err(PyRecursionError::new_err("the data is nested too deeply"));
    }
    if let Ok(string) = data.cast_exact::<PyString>() {
        return write_string(string, text, rules);
    }
    if let Some(number) = small_integer(data) {
        write_integer(number, text);
    } else if data.is_none() {
        text.extend_from_slice(b"null");
    } else if let Ok(truth) = data.cast_exact::<PyBool>() {
        text.extend_from_slice(if truth.is_true() { b"true" } else { b"false" });
    } else if let Ok(items) = data.cast_exact::<PyList>() {
        text.push(b'[');
        for (position, item) in items.iter().enumerate() {
            text.extend((position > 0).then_some(b','));
            write_nested(&item, text, rules, depth + 1)?;
        }
        text.push(b']');
    } else if data.cast_exact::<PyFloat>().is_ok_and(|number| number.value().is_finite()) {
        text.extend_from_slice(data.repr()?.to_str()?.as_bytes());
    } else if let Ok(items) = data.cast_exact::<PyDict>()
        && items.iter().all(|(key, _)| key.is_exact_instance_of::<PyString>())
    {
        text.push(b'{');
        for (position, (key, item)) in items.iter().enumerate() {
            text.extend((position > 0).then_some(b','));
            write_nested(&key, text, rules, depth + 1)?;
            text.push(b':');
            write_nested(&item, text, rules, depth + 1)?;
        }
        text.push(b'}');
    } else {
        return write_with_python(data, text, rules);
    }
    Ok(())
}

fn write_with_python(data: &Object<'_>, text: &mut Vec<u8>, rules: &HeapRules) -> PyResult<()> {
    let encoded = rules.encode_json.bind(data.py()).call1((data,))?;
    text.extend_from_slice(encoded.cast::<PyString>()?.to_str()?.as_bytes());
    Ok(())
}

/// Returns an `int` whose `bit_length()` is less than 64.
pub fn small_integer(data: &Object<'_>) -> Option<i64> {
    data.cast_exact::<PyInt>().ok()?.extract().ok().filter(|number| *number != i64::MIN)
}

pub fn write_integer(number: i64, text: &mut Vec<u8>) {
    text.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

pub fn write_string(string: &Bound<'_, PyString>, text: &mut Vec<u8>, rules: &HeapRules) -> PyResult<()> {
    if string.len()? <= BORROWED_CHARS_MAX {
        if let Ok(borrowed) = string.to_str() {
            write_escaped(borrowed, text);
            return Ok(());
        }
    } else if let Ok(copy) = string.encode_utf8() {
        write_escaped(std::str::from_utf8(copy.as_bytes()).expect("Python has encoded it as UTF-8"), text);
        return Ok(());
    }
    write_with_python(string, text, rules) // UTF-8 cannot express its surrogates
}

fn write_escaped(string: &str, text: &mut Vec<u8>) {
    let needs_escape = |byte: u8| !matches!(byte, b' '..=b'~') || byte == b'"' || byte == b'\\';
    text.push(b'"');
    let mut rest = string;
    while let Some(position) = rest.bytes().position(needs_escape) {
        text.extend_from_slice(&rest.as_bytes()[..position]);
        let mut characters = rest[position..].chars();
        if let Some(character) = characters.next() {
            write_escape(character, text);
        }
        rest = characters.as_str();
    }
    text.extend_from_slice(rest.as_bytes());
    text.push(b'"');
}

fn write_escape(character: char, text: &mut Vec<u8>) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let short = match character {
        '"' => b'"',
        '\\' => b'\\',
        '\n' => b'n',
        '\r' => b'r',
        '\t' => b't',
        '\u{8}' => b'b',
        '\u{c}' => b'f',
        _ => {
            for unit in character.encode_utf16(&mut [0; 2]) {
                text.extend_from_slice(b"\\u");
                text.extend([12, 8, 4, 0].map(|shift| DIGITS[usize::from(*unit >> shift & 15)]));
            }
            return;
        }
    };
    text.extend([b'\\', short]);
}
