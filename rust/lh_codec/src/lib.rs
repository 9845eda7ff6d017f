//! Encodes and decodes the generated messages, with the same bytes and errors as prost (decision 115).
//!
//! The code that prost derives has two costs. It measures each nested message before it writes that message, so a value
//! at a depth of five is measured five times. It is also generic over the buffer, so every crate compiles its own copy
//! for each type of buffer.
//!
//! The derived code calls whichever module its `prost_path` names. [`runtime`] is such a module, and writes lengths
//! after their contents (`writer.rs`). [`implement_message`] then implements `prost::Message` with functions that are
//! not generic, so callers use these messages like any others.
#![forbid(unsafe_code)]

pub mod runtime;
mod writer;

use prost::{
    DecodeError,
    encoding::{DecodeContext, WireType},
};
pub use writer::Writer;

/// The functions of a message that are compiled only in the crate that defines it.
pub trait Codec: prost::Message {
    /// Writes the fields.
    fn write(&self, writer: &mut Writer);

    /// Decodes the value of a field from the start of `input`, and advances `input` past it.
    ///
    /// # Errors
    /// The value is malformed or nested too deeply.
    fn read_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        input: &mut &[u8],
        context: DecodeContext,
    ) -> Result<(), DecodeError>;

    /// Appends the encoded message. Unlike `prost::Message::encode`, it needs no temporary copy.
    fn append_to(&self, buffer: &mut Vec<u8>) {
        let mut writer = Writer::new(std::mem::take(buffer));
        self.write(&mut writer);
        *buffer = writer.finish();
    }
}

impl<M: Codec> Codec for Box<M> {
    fn write(&self, writer: &mut Writer) {
        (**self).write(writer);
    }

    fn read_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        input: &mut &[u8],
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        (**self).read_field(tag, wire_type, input, context)
    }
}

impl Codec for prost_types::Timestamp {
    fn write(&self, writer: &mut Writer) {
        if self.seconds != 0 {
            runtime::encoding::int64::encode(1, &self.seconds, writer);
        }
        if self.nanos != 0 {
            runtime::encoding::int32::encode(2, &self.nanos, writer);
        }
    }

    fn read_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        input: &mut &[u8],
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        prost::Message::merge_field(self, tag, wire_type, input, context)
    }
}

/// Implements [`Codec`] and `prost::Message` for a message that is derived with `prost_path = "::lh_codec::runtime"`.
///
/// Decoding needs a contiguous buffer, such as a slice or `Bytes`. A field that spans two chunks is an error.
#[macro_export]
macro_rules! implement_message {
    ($message:ty) => {
        impl $crate::Codec for $message {
            fn write(&self, writer: &mut $crate::Writer) {
                $crate::runtime::Message::encode_raw(self, writer);
            }

            fn read_field(
                &mut self,
                tag: u32,
                wire_type: ::prost::encoding::WireType,
                input: &mut &[u8],
                context: ::prost::encoding::DecodeContext,
            ) -> Result<(), ::prost::DecodeError> {
                $crate::runtime::Message::merge_field(self, tag, wire_type, input, context)
            }
        }

        impl ::prost::Message for $message {
            fn encode_raw(&self, buffer: &mut impl ::prost::bytes::BufMut) {
                buffer.put_slice(&$crate::runtime::encode_to_vec(self));
            }

            #[inline]
            fn encode_to_vec(&self) -> Vec<u8> {
                $crate::runtime::encode_to_vec(self)
            }

            #[inline]
            fn merge_field(
                &mut self,
                tag: u32,
                wire_type: ::prost::encoding::WireType,
                buffer: &mut impl ::prost::bytes::Buf,
                context: ::prost::encoding::DecodeContext,
            ) -> Result<(), ::prost::DecodeError> {
                $crate::runtime::merge_field(self, tag, wire_type, buffer, context)
            }

            fn encoded_len(&self) -> usize {
                $crate::runtime::Message::encoded_len(self)
            }

            #[inline]
            fn clear(&mut self) {
                $crate::runtime::Message::clear(self);
            }
        }
    };
}
