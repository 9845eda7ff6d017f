//! Replaces the functions of `prost::encoding` that write fields, and those that read texts and bytes.
#![expect(missing_docs, reason = "prost documents the items with these names")]

pub use prost::encoding::*;

use super::bytes::BufMut;

/// Defines the module of a numeric type. Without a conversion to a varint, prost writes the single values too.
macro_rules! numbers {
    ($name:ident, $type:ty $(, $to_varint:expr)?) => {
        pub mod $name {
            pub use prost::encoding::$name::*;

            #[inline]
            pub fn encode(tag: u32, value: &$type, output: &mut impl super::BufMut) {
                numbers!(@write $name, tag, value, output.writer() $(, $to_varint)?);
            }

            #[inline]
            pub fn encode_packed(tag: u32, values: &[$type], output: &mut impl super::BufMut) {
                if !values.is_empty() {
                    prost::encoding::$name::encode_packed(tag, values, &mut output.writer().bytes);
                }
            }
        }
    };
    (@write $name:ident, $tag:expr, $value:expr, $writer:expr) => {
        prost::encoding::$name::encode($tag, $value, &mut $writer.bytes)
    };
    (@write $name:ident, $tag:expr, $value:expr, $writer:expr, $to_varint:expr) => {
        $writer.put_number($tag, $to_varint(*$value))
    };
}

numbers!(bool, bool, u64::from);
numbers!(int32, i32, super::extend_sign);
numbers!(int64, i64, i64::cast_unsigned);
numbers!(uint32, u32, u64::from);
numbers!(uint64, u64, std::convert::identity);
numbers!(sint32, i32);
numbers!(sint64, i64);
numbers!(fixed32, u32);
numbers!(fixed64, u64);
numbers!(float, f32);
numbers!(double, f64);

#[inline]
fn extend_sign(value: i32) -> u64 {
    i64::from(value).cast_unsigned()
}

/// Returns the content of a length-delimited field at the start of `input`, and its size including its length. For a
/// malformed field it returns `None`, and prost then produces the error.
#[inline]
fn peek_content(wire_type: WireType, input: &[u8]) -> Option<(&[u8], usize)> {
    let mut rest = input;
    let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
    let content = rest.get(..length).filter(|_| wire_type == WireType::LengthDelimited)?;
    Some((content, input.len() - rest.len() + length))
}

/// Defines the module of texts or of bytes. `$to_value` copies a slice, or returns `None` if the slice is invalid.
macro_rules! slices {
    ($name:ident, $type:ty, $to_value:expr) => {
        pub mod $name {
            pub use prost::encoding::$name::*;

            #[inline]
            pub fn encode(tag: u32, value: &$type, output: &mut impl super::BufMut) {
                output.writer().put_bytes(tag, value.as_ref());
            }

            #[inline]
            pub fn encode_repeated(tag: u32, values: &[$type], output: &mut impl super::BufMut) {
                for value in values {
                    encode(tag, value, output);
                }
            }

            #[inline(never)]
            pub fn merge(
                wire_type: super::WireType,
                value: &mut $type,
                input: &mut impl prost::bytes::Buf,
                context: super::DecodeContext,
            ) -> Result<(), prost::DecodeError> {
                if let Some((content, size)) = super::peek_content(wire_type, input.chunk())
                    && let Some(copy) = $to_value(content)
                {
                    *value = copy;
                    input.advance(size);
                    return Ok(());
                }
                prost::encoding::$name::merge(wire_type, value, input, context)
            }
        }
    };
}

slices!(string, String, super::to_text);
slices!(bytes, Vec<u8>, super::to_bytes);

#[inline]
fn to_text(content: &[u8]) -> Option<String> {
    String::from_utf8(content.to_vec()).ok()
}

#[inline]
fn to_bytes(content: &[u8]) -> Option<Vec<u8>> {
    Some(content.to_vec())
}

pub mod message {
    pub use prost::encoding::message::*;

    #[inline]
    pub fn encode(tag: u32, message: &impl crate::Codec, output: &mut impl super::BufMut) {
        output.writer().put_message(tag, message);
    }
}

pub mod btree_map {
    use std::collections::BTreeMap;

    pub use prost::encoding::btree_map::*;

    use crate::Writer;

    /// Writes each entry as a message, which omits a key or a value that is the default.
    #[inline]
    pub fn encode<K: Default + PartialEq, V: Default + PartialEq>(
        write_key: impl Fn(u32, &K, &mut Writer),
        _key_length: impl Fn(u32, &K) -> usize,
        write_value: impl Fn(u32, &V, &mut Writer),
        _value_length: impl Fn(u32, &V) -> usize,
        tag: u32,
        entries: &BTreeMap<K, V>,
        output: &mut impl super::BufMut,
    ) {
        if entries.is_empty() {
            return;
        }
        for (key, value) in entries {
            output.writer().put_key(tag, super::WireType::LengthDelimited);
            output.writer().put_with_length(|writer| {
                if *key != K::default() {
                    write_key(1, key, writer);
                }
                if *value != V::default() {
                    write_value(2, value, writer);
                }
            });
        }
    }

    /// Skips an empty map, for which prost would still create and drop a default value.
    #[inline]
    pub fn encoded_len<K: Default + Ord + std::hash::Hash, V: Default + PartialEq>(
        key_length: impl Fn(u32, &K) -> usize,
        value_length: impl Fn(u32, &V) -> usize,
        tag: u32,
        entries: &BTreeMap<K, V>,
    ) -> usize {
        if entries.is_empty() {
            return 0;
        }
        prost::encoding::btree_map::encoded_len(key_length, value_length, tag, entries)
    }
}
