//! Reads the names of blobs, and finds them in values and serialized messages (03/E-9401).
//!
//! A name is `lhblob:SHA256:SIZE:KEY`. It stands in JSON where the base64 of the content would be. Only the key gives
//! access, and it comes last, so that a shortened quotation of a value does not reveal it. The size has eleven digits,
//! which gives the name a length that even a lenient decoder of base64 refuses. `_values/files/name.py` writes it.

use std::{borrow::Cow, collections::BTreeSet, sync::LazyLock};

use memchr::memmem::Finder;
use prost::Message;
use ring::digest::{SHA256, digest};

use super::BlobId;
use crate::pb::{VariableValue, variable_value::Value};

const PREFIX: &str = "lhblob:";
const SHA256_DIGITS: usize = 64;
const SIZE_DIGITS: usize = 11;
const KEY_DIGITS: usize = 32;
const NAME_BYTES: usize = PREFIX.len() + SHA256_DIGITS + 1 + SIZE_DIGITS + 1 + KEY_DIGITS;

static PREFIX_FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(PREFIX));

/// The name of a blob.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct BlobName<'a> {
    /// The whole name.
    pub text: &'a str,
    /// Digest of the content, in hexadecimal digits.
    pub sha256: &'a str,
    /// Length of the content, in bytes.
    pub size: u64,
    key: &'a str,
}

impl<'a> BlobName<'a> {
    /// Reads a text that is exactly one name.
    pub fn parse(text: &'a str) -> Option<Self> {
        let (sha256, rest) = text.strip_prefix(PREFIX)?.split_at_checked(SHA256_DIGITS)?;
        let (size, rest) = rest.strip_prefix(':')?.split_at_checked(SIZE_DIGITS)?;
        let key = rest.strip_prefix(':')?;
        let is_valid = is_sha256(sha256) && size.bytes().all(|it| it.is_ascii_digit()) && is_hex(key, KEY_DIGITS);
        is_valid.then_some(Self { text, sha256, size: size.parse().ok()?, key })
    }

    /// Returns the id of the blob.
    pub fn id(&self) -> BlobId {
        digest_of_key(self.key)
    }
}

/// Returns the id of the blob with this key; `None` if the text is no key.
pub fn id_of_key(key: &str) -> Option<BlobId> {
    is_hex(key, KEY_DIGITS).then(|| digest_of_key(key))
}

/// Returns whether a text is a SHA-256 as a name has it.
pub fn is_sha256(text: &str) -> bool {
    is_hex(text, SHA256_DIGITS)
}

fn digest_of_key(key: &str) -> BlobId {
    *digest(&SHA256, key.as_bytes()).as_ref().first_chunk().expect("a SHA-256 has 32 bytes")
}

fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
}

/// Yields the names in a text or a serialized message.
pub fn names_in(bytes: &[u8]) -> impl Iterator<Item = BlobName<'_>> {
    let texts = PREFIX_FINDER.find_iter(bytes).filter_map(|at| str::from_utf8(bytes.get(at..at + NAME_BYTES)?).ok());
    texts.filter_map(BlobName::parse)
}

/// Returns the blobs that a message names anywhere.
pub(crate) fn ids_in_message(message: &impl Message) -> BTreeSet<BlobId> {
    ids_in(&message.encode_to_vec())
}

/// Returns the blobs that a value names. Unlike [`ids_in_message`], it does not copy the usual values.
pub fn ids_in_value(value: &VariableValue) -> BTreeSet<BlobId> {
    let content = match &value.value {
        Some(Value::JsonObj(text) | Value::JsonArr(text) | Value::Str(text)) => text.as_bytes(),
        Some(Value::Bytes(bytes)) => bytes,
        Some(Value::Array(_) | Value::Map(_) | Value::Struct(_)) => return ids_in_message(value),
        _ => &[],
    };
    let mut ids = BTreeSet::new();
    for part in [content, &value.type_notes].into_iter().filter(|part| part.len() >= NAME_BYTES) {
        ids.extend(names_in(part).map(|name| name.id()));
    }
    ids
}

/// Returns the blobs that some bytes name.
pub(crate) fn ids_in(bytes: &[u8]) -> BTreeSet<BlobId> {
    names_in(bytes).map(|name| name.id()).collect()
}

/// Returns a text or a serialized value with zeros for the keys of its names, so that two uploads of a file are equal.
pub(crate) fn without_keys(bytes: &[u8]) -> Cow<'_, [u8]> {
    let mut result = Cow::Borrowed(bytes);
    if bytes.len() >= NAME_BYTES {
        for name in names_in(bytes) {
            let start = name.key.as_ptr().addr() - bytes.as_ptr().addr();
            result.to_mut()[start..start + KEY_DIGITS].fill(b'0');
        }
    }
    result
}
