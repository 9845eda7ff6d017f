//! Finds the data of a new value that the run has stored already, without reading the store.
//!
//! A value is cut into *chunks* at locations that depend only on the bytes before them (content-defined chunking). An
//! insertion therefore changes the chunks around it, and all others keep their digests. The index maps the digests of
//! recently used chunks to their locations in the store. It is part of the run's record, so it survives an eviction.

use std::{cmp::Reverse, collections::BTreeMap};

use fastcdc::v2020::FastCDC;
use prost::Message;
use ring::digest;

use crate::{
    internal::{self, ValueSlice},
    pb::{self, variable_value::Value},
    value,
};

/// Sizes of a chunk, in bytes. Each change of a value stores about one chunk again, and each chunk takes about 40 bytes
/// in the index.
const CHUNK_BYTES_MIN: usize = 256;
const CHUNK_BYTES_AVERAGE: usize = 1 << 10;
const CHUNK_BYTES_MAX: usize = 4 << 10;

/// Size of the first chunk, in bytes. A serialized value begins with its length, so this chunk differs in every
/// version.
const HEAD_BYTES: usize = 16;

/// A location of a chunk is forgotten when the run has stored this many bytes of chunks since its last use, plus
/// [`LIFETIME_PER_VALUE_BYTE`] times the size of the value that has used it. If the data appears again after that, it
/// is stored again, which costs little compared with all that the run has stored meanwhile.
const LIFETIME_BYTES: u64 = 256 << 10;
const LIFETIME_PER_VALUE_BYTE: u64 = 2;

/// Maximum number of locations of one chunk. A chunk that was stored again has several locations, and a growing value
/// needs the location that lies next to its other chunks. For example, a list often grows both as JSON and as a typed
/// array, and the two have some chunks in common.
const LOCATIONS_MAX: usize = 4;

/// Estimated size of an entry of the index in memory, in bytes.
const ENTRY_BYTES: usize = 160;

/// The first 160 bits of the SHA-256 of a chunk.
type ChunkDigest = [u8; 20];

/// A part of a value.
#[derive(Clone, Copy, Debug)]
pub(super) struct Chunk {
    id: ChunkId,
    /// Its size in bytes.
    pub(super) length: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ChunkId {
    digest: ChunkDigest,
    /// Number of equal chunks before this chunk in its value. Equal chunks keep separate locations, so that repetitive
    /// data remains one slice instead of many references to the same chunk.
    occurrence: u32,
}

/// Cuts a value into chunks.
pub(super) fn split(value: &[u8]) -> Vec<Chunk> {
    let (head, body) = value.split_at(HEAD_BYTES.min(value.len()));
    let cuts = FastCDC::new(body, CHUNK_BYTES_MIN, CHUNK_BYTES_AVERAGE, CHUNK_BYTES_MAX);
    let parts = std::iter::once(head).chain(cuts.map(|cut| &body[cut.offset..cut.offset + cut.length]));
    let mut counts: BTreeMap<ChunkDigest, u32> = BTreeMap::new();
    let to_chunk = |part: &[u8]| {
        let mut digest = ChunkDigest::default();
        digest.copy_from_slice(&digest::digest(&digest::SHA256, part).as_ref()[..size_of::<ChunkDigest>()]);
        let count = counts.entry(digest).or_default();
        let id = ChunkId { digest, occurrence: *count };
        *count += 1;
        Chunk { id, length: part.len() as u32 }
    };
    parts.map(to_chunk).collect()
}

/// The locations of the chunks that the permanent values of a run have used recently.
#[derive(Clone, Debug, Default)]
pub(super) struct ChunkIndex {
    entries: BTreeMap<ChunkId, Vec<ChunkLocation>>,
    /// Size of the chunks that were added since the index was loaded, in bytes. It is the clock by which locations
    /// expire.
    added_bytes: u64,
}

#[derive(Clone, Copy, Debug)]
struct ChunkLocation {
    slice: ValueSlice,
    /// The value of `added_bytes` at which it expires.
    expiry: u64,
}

impl ChunkIndex {
    /// Reads the result of [`ChunkIndex::to_value`]. What cannot be read is left out, which costs only space.
    pub(super) fn from_value(stored: &pb::VariableValue) -> Self {
        let Some(Value::Bytes(bytes)) = &stored.value else { return Self::default() };
        let chunks = internal::ValueChunks::decode(bytes.as_slice()).unwrap_or_default().chunks;
        let mut index = Self::default();
        for chunk in chunks {
            let (Ok(digest), Some(slice)) = (chunk.digest.try_into(), chunk.slice) else { continue };
            let id = ChunkId { digest, occurrence: chunk.occurrence };
            index.entries.entry(id).or_default().push(ChunkLocation { slice, expiry: chunk.lifetime_bytes });
        }
        index
    }

    /// Returns the index as a value, so that a large index gets a record of its own and is written only if it changes.
    pub(super) fn to_value(&self) -> pb::VariableValue {
        let locations =
            self.entries.iter().flat_map(|(id, locations)| locations.iter().map(move |location| (id, location)));
        let chunks = locations.map(|(id, location)| internal::ValueChunk {
            digest: id.digest.to_vec(),
            occurrence: id.occurrence,
            slice: Some(location.slice),
            lifetime_bytes: location.expiry.saturating_sub(self.added_bytes),
        });
        value::of(Value::Bytes(internal::ValueChunks { chunks: chunks.collect() }.encode_to_vec()))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the estimated size in memory, in bytes.
    pub(super) fn footprint(&self) -> usize {
        self.entries.len() * ENTRY_BYTES
    }

    /// Returns the locations at which the data of a chunk is stored.
    pub(super) fn find(&self, chunk: &Chunk) -> Vec<ValueSlice> {
        let slices = self.entries.get(&chunk.id).into_iter().flatten().map(|location| location.slice);
        slices.filter(|slice| slice.length == chunk.length).collect()
    }

    /// Records the chunks of a permanent value, which is stored in these slices.
    pub(super) fn add(&mut self, chunks: &[Chunk], slices: &[ValueSlice]) {
        let value_bytes: u64 = chunks.iter().map(|chunk| u64::from(chunk.length)).sum();
        let lifetime_bytes = LIFETIME_BYTES + LIFETIME_PER_VALUE_BYTE * value_bytes;
        let mut slices = slices.iter().copied();
        let mut rest = ValueSlice::default();
        for chunk in chunks {
            if rest.length == 0 {
                rest = slices.next().unwrap_or_default();
            }
            // Slices end where chunks do, unless a release that cuts values differently has chosen them.
            let Some(length_after) = rest.length.checked_sub(chunk.length) else { return };
            self.add_location(chunk.id, ValueSlice { length: chunk.length, ..rest }, lifetime_bytes);
            rest = ValueSlice { offset: rest.offset.saturating_add(chunk.length), length: length_after, ..rest };
        }
    }

    /// Adds a location of a chunk, or prolongs the life of a known one.
    fn add_location(&mut self, id: ChunkId, slice: ValueSlice, lifetime_bytes: u64) {
        let expiry = self.added_bytes + lifetime_bytes;
        let locations = self.entries.entry(id).or_insert_with(|| Vec::with_capacity(1));
        if let Some(known) = locations.iter_mut().find(|location| location.slice == slice) {
            known.expiry = known.expiry.max(expiry);
            return;
        }
        self.added_bytes += u64::from(slice.length);
        locations.sort_unstable_by_key(|location| Reverse(location.expiry));
        locations.truncate(LOCATIONS_MAX - 1);
        locations.push(ChunkLocation { slice, expiry });
    }

    /// Forgets the locations that were not used for long.
    pub(super) fn remove_expired(&mut self) {
        self.entries.retain(|_, locations| {
            locations.retain(|location| location.expiry > self.added_bytes);
            !locations.is_empty()
        });
    }
}
