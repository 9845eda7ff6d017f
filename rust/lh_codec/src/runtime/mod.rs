//! Stands in for the crate `prost` in derived code, which dictates the names here. All other names are those of prost.

pub mod encoding;

pub use prost::*;

use self::{
    bytes::{Buf, BufMut},
    encoding::{DecodeContext, WireType},
};
use crate::{Codec, Writer};

/// Defines the buffers of derived code.
pub mod bytes {
    pub use prost::bytes::Buf;

    use crate::Writer;

    /// The output of derived code, which is always a [`Writer`].
    pub trait BufMut {
        /// Returns the writer.
        fn writer(&mut self) -> &mut Writer;
    }

    impl BufMut for Writer {
        #[inline(always)]
        fn writer(&mut self) -> &mut Writer {
            self
        }
    }
}

/// The methods that `#[derive(Message)]` generates. Only [`crate::implement_message`] calls them.
#[expect(missing_docs, reason = "they are the methods of prost::Message")]
pub trait Message {
    fn encode_raw(&self, buffer: &mut impl BufMut);
    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError>;
    fn encoded_len(&self) -> usize;
    fn clear(&mut self);
}

/// Implements `prost::Message::encode_to_vec`. The result has no spare capacity.
pub fn encode_to_vec(message: &impl Codec) -> Vec<u8> {
    let mut writer = Writer::new(Vec::with_capacity(message.encoded_len()));
    message.write(&mut writer);
    writer.finish()
}

/// Implements `prost::Message::merge_field`.
///
/// # Errors
/// Those of [`Codec::read_field`].
#[inline(always)]
pub fn merge_field(
    message: &mut impl Codec,
    tag: u32,
    wire_type: WireType,
    buffer: &mut impl Buf,
    context: DecodeContext,
) -> Result<(), DecodeError> {
    let mut input = buffer.chunk();
    let available = input.len();
    message.read_field(tag, wire_type, &mut input, context)?;
    let consumed = available - input.len();
    buffer.advance(consumed);
    Ok(())
}
