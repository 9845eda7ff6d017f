//! Recognises JSON that is already canonical (VAL-2), without building a tree and writing it again.
//!
//! The *canonical* text of a JSON value is the compact text that the server writes for it. Our clients send canonical
//! texts, and a value is checked again whenever it becomes the input of a task. The scanner may reject a canonical
//! text, such as one with a `\u` escape. The parser then decides, and also describes errors.

use super::json::{self, JSON_DEPTH_MAX};

/// Maximum number of the members of an object. Each key is compared with all earlier keys.
const MEMBERS_MAX: usize = 64;

/// Number of digits up to which every integer fits into an int64.
const DIGITS_MAX: usize = 18;

/// Returns true only if parsing and writing the text would give the same text.
pub(super) fn is_canonical(text: &str) -> bool {
    let mut scanner = CanonicalScanner { rest: text.as_bytes(), keys: Vec::with_capacity(16) };
    scanner.skip_value(0).is_some() && scanner.rest.is_empty()
}

/// A position in a text. Each method returns `None` if the text does not continue in the canonical form.
struct CanonicalScanner<'a> {
    rest: &'a [u8],
    /// The keys of the open objects. A string has only one canonical spelling, so equal keys have equal bytes.
    keys: Vec<&'a [u8]>,
}

impl<'a> CanonicalScanner<'a> {
    fn skip_value(&mut self, depth: usize) -> Option<()> {
        match self.rest.first()? {
            b'"' => self.take_string().map(drop),
            b'{' if depth < JSON_DEPTH_MAX => self.skip_object(depth + 1),
            b'[' if depth < JSON_DEPTH_MAX => self.skip_array(depth + 1),
            b't' => self.skip(b"true"),
            b'f' => self.skip(b"false"),
            b'n' => self.skip(b"null"),
            _ => self.skip_number(),
        }
    }

    fn skip<const LENGTH: usize>(&mut self, expected: &[u8; LENGTH]) -> Option<()> {
        self.rest = self.rest.strip_prefix(expected)?;
        Some(())
    }

    fn skip_array(&mut self, depth: usize) -> Option<()> {
        self.skip(b"[")?;
        let mut has_item = !self.rest.starts_with(b"]");
        while has_item {
            self.skip_value(depth)?;
            has_item = self.skip(b",").is_some();
        }
        self.skip(b"]")
    }

    fn skip_object(&mut self, depth: usize) -> Option<()> {
        self.skip(b"{")?;
        let outer_keys = self.keys.len();
        let mut has_member = !self.rest.starts_with(b"}");
        while has_member {
            let key = self.take_string()?;
            let earlier = &self.keys[outer_keys..];
            if earlier.len() == MEMBERS_MAX || earlier.contains(&key) {
                return None;
            }
            self.keys.push(key);
            self.skip(b":")?;
            self.skip_value(depth)?;
            has_member = self.skip(b",").is_some();
        }
        self.keys.truncate(outer_keys);
        self.skip(b"}")
    }

    /// Returns the bytes between the quotes.
    fn take_string(&mut self) -> Option<&'a [u8]> {
        let content = self.rest.strip_prefix(b"\"")?;
        let mut length = 0;
        loop {
            length += content[length..].iter().position(|byte| matches!(byte, b'"' | b'\\' | ..b' '))?;
            match content[length..] {
                [b'"', ..] => break,
                [b'\\', b'"' | b'\\' | b'b' | b'f' | b'n' | b'r' | b't', ..] => length += 2,
                _ => return None,
            }
        }
        self.rest = &content[length + 1..];
        Some(&content[..length])
    }

    fn skip_number(&mut self) -> Option<()> {
        let length =
            self.rest.iter().take_while(|byte| matches!(byte, b'0'..=b'9' | b'+' | b'-' | b'.' | b'e')).count();
        let (number, rest) = self.rest.split_at(length);
        self.rest = rest;
        let is_short_integer = (1..=DIGITS_MAX).contains(&length) && number.iter().all(u8::is_ascii_digit);
        if is_short_integer {
            return (length == 1 || number[0] != b'0').then_some(());
        }
        let number = str::from_utf8(number).ok()?;
        let written = json::parse_any(number).ok()?.to_string();
        (written == number).then_some(())
    }
}

#[cfg(test)]
mod tests {
    use xxhash_rust::xxh3::xxh3_64_with_seed;

    use super::*;

    /// Canonical, other and malformed values, separated by `|`.
    const SCALARS: &str = "0|7|-7|-0|00|01|1.0|1.50|0.1|1e3|1E3|1e+30|1e30|1e999|-|.5|+1|999999999999999999|\
        9223372036854775807|9223372036854775808|true|false|null|nul|| 1|\"\"|\"é\u{7f}\"|\"\n\"|\"\\n\\t\\b\"|\"\\/\"|\
        \"\\u00e9\"|\"\\u0001\"|\"\\\\\"|\"\\\"\"|\"\\\"|\"],{\"|1,|]|}";

    fn random_text(below: &mut impl FnMut(usize) -> usize, depth: usize) -> String {
        let kind = below(if depth == 0 { 1 } else { 3 });
        if kind == 0 {
            return SCALARS.split('|').nth(below(SCALARS.split('|').count())).unwrap().to_owned();
        }
        let keys: &[&str] = if kind == 1 { &[""] } else { &["\"a\":", "\"b\":", "\"\":", "\"\\u0061\":", "\"c\""] };
        let items = (0..below(4)).map(|_| keys[below(keys.len())].to_owned() + &random_text(below, depth - 1));
        let items = items.collect::<Vec<_>>().join(",");
        if kind == 1 { format!("[{items}]") } else { format!("{{{items}}}") }
    }

    /// 01/VAL-2
    #[test]
    fn the_scanner_agrees_with_the_parser() {
        let mut accepted = 0;
        for seed in 0..30_000_u64 {
            let mut state = seed;
            let mut below = |end: usize| {
                state = xxh3_64_with_seed(&state.to_le_bytes(), seed);
                state as usize % end
            };
            let text = random_text(&mut below, 3);
            let written = json::parse_any(&text).map(|json| json.to_string());
            let expected = written.as_ref() == Ok(&text) && !text.contains("\\u");
            assert_eq!(is_canonical(&text), expected, "{text}");
            accepted += usize::from(expected);
        }
        assert!((5_000..25_000).contains(&accepted), "{accepted}");
    }

    /// 01/VAL-4
    #[test]
    fn nesting_ends_at_the_limit_of_the_parser() {
        for (opening, closing) in [("[", "]"), ("{\"a\":", "}")] {
            let nested = |depth: usize| format!("{}1{}", opening.repeat(depth), closing.repeat(depth));
            assert!(is_canonical(&nested(JSON_DEPTH_MAX)));
            assert!(!is_canonical(&nested(JSON_DEPTH_MAX + 1)));
        }
    }
}
