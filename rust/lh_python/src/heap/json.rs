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
    if write_scalar(data, usize::MAX, text, rules)? {
        return Ok(());
    }
    if let Ok(items) = data.cast_exact::<PyList>() {
        text.push(b'[');
        for (position, item) in items.iter().enumerate() {
            text.extend((position > 0).then_some(b','));
            write_nested(&item, text, rules, depth + 1)?;
        }
        text.push(b']');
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

/// Appends `None`, a bool, a float, a small integer, or a text of at most `chars_max` characters. Returns `false`, and
/// appends nothing, for any other value.
#[inline]
pub fn write_scalar(data: &Object<'_>, chars_max: usize, text: &mut Vec<u8>, rules: &HeapRules) -> PyResult<bool> {
    if let Ok(string) = data.cast_exact::<PyString>() {
        let chars = string.len()?;
        if chars > chars_max {
            return Ok(false);
        }
        write_string(string, chars, text, rules)?;
    } else if data.is_none() {
        text.extend_from_slice(b"null");
    } else if let Some(number) = small_integer(data) {
        write_integer(number, text);
    } else if let Ok(truth) = data.cast_exact::<PyBool>() {
        text.extend_from_slice(if truth.is_true() { b"true" } else { b"false" });
    } else if let Ok(number) = data.cast_exact::<PyFloat>() {
        write_float(number, text, rules)?;
    } else {
        return Ok(false);
    }
    Ok(true)
}

fn write_float(number: &Bound<'_, PyFloat>, text: &mut Vec<u8>, rules: &HeapRules) -> PyResult<()> {
    if !number.value().is_finite() {
        return write_with_python(number, text, rules);
    }
    text.extend_from_slice(number.repr()?.to_str()?.as_bytes());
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
    match u8::try_from(number) {
        Ok(digit @ 0..10) => text.push(b'0' + digit),
        Ok(small @ 10..100) => text.extend_from_slice(&[b'0' + small / 10, b'0' + small % 10]),
        _ => text.extend_from_slice(itoa::Buffer::new().format(number).as_bytes()),
    }
}

fn write_string(string: &Bound<'_, PyString>, chars: usize, text: &mut Vec<u8>, rules: &HeapRules) -> PyResult<()> {
    if chars <= BORROWED_CHARS_MAX {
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

/// Appends a text in quotes.
#[inline]
pub fn write_escaped(string: &str, text: &mut Vec<u8>) {
    text.push(b'"');
    // Without a branch for each byte, the test is quicker for the usual text, which has no such character.
    if string.bytes().fold(false, |found, byte| found | needs_escape(byte)) {
        write_with_escapes(string, text);
    } else {
        text.extend_from_slice(string.as_bytes());
    }
    text.push(b'"');
}

fn needs_escape(byte: u8) -> bool {
    static BY_BYTE: [bool; 256] = {
        let mut table = [true; 256];
        let mut printable = b' ';
        while printable <= b'~' {
            table[printable as usize] = printable == b'"' || printable == b'\\';
            printable += 1;
        }
        table
    };
    BY_BYTE[usize::from(byte)]
}

#[cold]
fn write_with_escapes(string: &str, text: &mut Vec<u8>) {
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
