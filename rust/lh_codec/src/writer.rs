//! Writes nested messages without measuring them first.
//!
//! The length of a message precedes its fields, as a varint. The writer leaves one byte for it, which suffices up to a
//! length of 127. It remembers longer lengths, and inserts all of them at the end. So no byte moves more than once,
//! however deeply a large value is nested.

use prost::encoding::{WireType, encode_varint, encoded_len_varint};

use crate::Codec;

/// The bit of a varint's byte which says that another byte follows.
const CONTINUES: u8 = 0x80;

/// Space that a buffer keeps free when it grows for a value, in addition to a sixteenth of that value. Otherwise, the
/// first small field after a large value would double the buffer.
const SPARE_BYTES: usize = 1 << 10;

/// A buffer to which fields are appended.
#[derive(Debug)]
pub struct Writer {
    pub(crate) bytes: Vec<u8>,
    /// The lengths that need more than one byte, in the order of their positions.
    long_lengths: Vec<LongLength>,
    /// Number of bytes that those lengths will add.
    missing_bytes: usize,
}

#[derive(Debug)]
struct LongLength {
    /// Index of the byte that was left for the length.
    position: usize,
    length: u64,
}

impl Writer {
    /// Creates a writer that appends to these bytes.
    #[inline]
    pub fn new(bytes: Vec<u8>) -> Self {
        Self { bytes, long_lengths: Vec::new(), missing_bytes: 0 }
    }

    /// Writes a field that contains a message.
    #[inline]
    pub fn put_message(&mut self, tag: u32, message: &impl Codec) {
        self.put_key(tag, WireType::LengthDelimited);
        self.put_with_length(|writer| message.write(writer));
    }

    /// Writes a field that contains a text or bytes.
    #[inline]
    pub fn put_bytes(&mut self, tag: u32, value: &[u8]) {
        self.put_key(tag, WireType::LengthDelimited);
        self.put_slice_with_length(value);
    }

    /// Writes a field that contains a varint. A negative number must have been extended to 64 bits.
    #[inline]
    pub fn put_number(&mut self, tag: u32, value: u64) {
        self.put_key(tag, WireType::Varint);
        self.put_varint(value);
    }

    /// Inserts the long lengths, from the last to the first, and returns the bytes.
    pub fn finish(self) -> Vec<u8> {
        let Self { mut bytes, long_lengths, missing_bytes: mut shift } = self;
        let mut unmoved_end = bytes.len();
        bytes.reserve_exact(shift);
        bytes.resize(unmoved_end + shift, 0);
        for &LongLength { position, length } in long_lengths.iter().rev() {
            let content = position + 1;
            bytes.copy_within(content..unmoved_end, content + shift);
            shift -= encoded_len_varint(length) - 1;
            encode_varint(length, &mut &mut bytes[position + shift..]);
            unmoved_end = position;
        }
        bytes
    }

    #[inline]
    pub(crate) fn put_key(&mut self, tag: u32, wire_type: WireType) {
        self.put_varint(u64::from(tag << 3 | wire_type as u32));
    }

    /// Writes the fields that `write` produces, preceded by their length.
    #[inline(never)]
    pub(crate) fn put_with_length(&mut self, write: impl FnOnce(&mut Self)) {
        let position = self.bytes.len();
        let earlier_lengths = self.long_lengths.len();
        let missing_before = self.missing_bytes;
        self.bytes.push(0);
        write(self);
        let written = self.bytes.len() - position - 1;
        if written < usize::from(CONTINUES) {
            self.bytes[position] = written as u8;
        } else {
            let length = (written + self.missing_bytes - missing_before) as u64;
            self.add_long_length(earlier_lengths, LongLength { position, length });
        }
    }

    #[inline(never)]
    fn add_long_length(&mut self, index: usize, long: LongLength) {
        self.missing_bytes += encoded_len_varint(long.length) - 1;
        self.long_lengths.insert(index, long);
    }

    #[inline(never)]
    fn put_slice_with_length(&mut self, value: &[u8]) {
        self.put_varint(value.len() as u64);
        if self.bytes.capacity() - self.bytes.len() < value.len() {
            self.bytes.reserve(value.len() + value.len() / 16 + SPARE_BYTES);
        }
        self.bytes.extend_from_slice(value);
    }

    #[inline]
    fn put_varint(&mut self, value: u64) {
        if value < u64::from(CONTINUES) { self.bytes.push(value as u8) } else { self.put_long_varint(value) }
    }

    #[inline(never)]
    fn put_long_varint(&mut self, mut value: u64) {
        while value >= u64::from(CONTINUES) {
            self.bytes.push(value as u8 | CONTINUES);
            value >>= 7;
        }
        self.bytes.push(value as u8);
    }
}
