//! Splits JSON text into a tree whose parts keep their text, so that a number keeps its digits.

use std::borrow::Cow;

use serde_json::value::RawValue;

use crate::value::json;

/// A part of a JSON text.
pub struct Data<'a> {
    /// Its text, without space around it.
    pub raw: &'a str,
    pub content: Content<'a>,
}

pub enum Content<'a> {
    Null,
    Bool(bool),
    Number,
    Text(Cow<'a, str>),
    Items(Vec<Data<'a>>),
    Members(Vec<(Cow<'a, str>, Data<'a>)>),
}

impl<'a> Data<'a> {
    /// Parses a text; `None` if it is malformed or nested too deep.
    pub fn parse(text: &'a str) -> Option<Self> {
        json::check_depth(text).ok()?;
        let mut rest = serde_json::from_str::<&RawValue>(text).ok()?.get();
        Self::take(&mut rest)
    }

    /// Takes a value from the start of well-formed JSON.
    fn take(rest: &mut &'a str) -> Option<Self> {
        let start = *rest;
        let content = match start.as_bytes().first()? {
            b'"' => Content::Text(take_text(rest)?),
            b'[' => Content::Items(take_parts(rest, Self::take)?),
            b'{' => Content::Members(take_parts(rest, |rest| {
                let name = take_text(rest)?;
                skip_separators(rest);
                Some((name, Self::take(rest)?))
            })?),
            first => {
                *rest = start.trim_start_matches(|it: char| it.is_ascii_alphanumeric() || "+-.".contains(it));
                match first {
                    b'n' => Content::Null,
                    b't' | b'f' => Content::Bool(*first == b't'),
                    _ => Content::Number,
                }
            }
        };
        Some(Self { raw: &start[..start.len() - rest.len()], content })
    }

    /// Returns the member of an object; the last member if several have this name (01/VAL-3).
    pub fn member(&self, name: &str) -> Option<&Self> {
        let Content::Members(members) = &self.content else { return None };
        members.iter().rev().find(|(key, _)| key == name).map(|(_, member)| member)
    }

    /// Returns the content of a string.
    pub fn text(&self) -> Option<&str> {
        if let Content::Text(text) = &self.content { Some(text) } else { None }
    }

    /// Returns the text of a number.
    pub fn number(&self) -> Option<&'a str> {
        matches!(self.content, Content::Number).then_some(self.raw)
    }
}

fn skip_separators(rest: &mut &str) {
    *rest = rest.trim_start_matches([' ', '\t', '\n', '\r', ',', ':']);
}

fn take_parts<'a, T>(rest: &mut &'a str, take: impl Fn(&mut &'a str) -> Option<T>) -> Option<Vec<T>> {
    let mut parts = Vec::new();
    *rest = &rest[1..];
    loop {
        skip_separators(rest);
        if let Some(after) = rest.strip_prefix([']', '}']) {
            *rest = after;
            return Some(parts);
        }
        parts.push(take(rest)?);
    }
}

fn take_text<'a>(rest: &mut &'a str) -> Option<Cow<'a, str>> {
    let (mut end, mut has_escapes) = (1, false);
    while *rest.as_bytes().get(end)? != b'"' {
        let is_escape = rest.as_bytes()[end] == b'\\';
        has_escapes |= is_escape;
        end += 1 + usize::from(is_escape);
    }
    let quoted;
    (quoted, *rest) = rest.split_at(end + 1);
    if has_escapes { serde_json::from_str(quoted).ok().map(Cow::Owned) } else { Some(Cow::Borrowed(&quoted[1..end])) }
}

/// Returns a text as a JSON string.
pub fn quoted(text: &str) -> String {
    serde_json::to_string(text).expect("JSON can represent every text")
}
