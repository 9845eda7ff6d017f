//! Stores the large VariableValues of a run in separate records, so that repeated data is stored once.
//!
//! That covers equal values, and what a value has in common with earlier values, such as a list that grows (decision
//! 034). When a record is written, its large values are removed from the serialized record, which refers to
//! them instead ([`LargeValues::extract`]). When it is read, they are inserted again ([`read_whole`]). No other code
//! depends on where a value is stored.
//!
//! A value is a sequence of *slices* of such records. Each new value gets one record, with the data that it does not
//! borrow from earlier values:
//!
//! ```text
//! value              its record         its slices
//! [a, b, c]          0: "[a, b, c]"     all of 0
//! [a, b, c, d]       1: ", d]"          0: "[a, b, c"   1: ", d]"
//! [a, b, c, d, e]    2: ", e]"          0: "[a, b, c"   1: ", d"   2: ", e]"
//! ```
//!
//! Only *permanent* values lend their data. They are in a record that is written once, such as that of a closed
//! NodeRun, so they last as long as the run. Any other value can therefore be deleted with its own record, and no
//! record keeps data of a value that no longer exists.
//!
//! `chunks` finds data that is stored already · `layout` decides what a value borrows · `references` writes and reads
//! the records that refer to values.

mod chunks;
mod layout;
mod references;

use std::collections::BTreeMap;

use prost::Message;
use ring::digest;

use self::{chunks::ChunkIndex, layout::FoundChunk, references::Reference};
use super::value_fields::MessageKind;
use crate::{
    MachineVersion,
    internal::{self, ValueSlice},
    key,
    state::Writes,
    version::{BORROWED_DATA, LARGE_VALUES},
};
pub use references::{insert_values, is_referring, read_whole, value_keys, whole_entry};

/// Minimum size of a value that gets a record of its own, in bytes. Below it, a second record costs more than the
/// repetition.
pub const LARGE_VALUE_BYTES: usize = 32 << 10;

/// Minimum size of such a value in a record that is written once, if values can borrow data. It is lower because a list
/// that grows by small items has hundreds of versions below [`LARGE_VALUE_BYTES`]. Only long runs and runs with large
/// values have records that are written once, so other runs do not pay for this.
pub const PERMANENT_VALUE_BYTES: usize = 4 << 10;

/// SHA-256 of a serialized VariableValue. It never leaves the server, because equal masked values have equal digests.
type Digest = [u8; digest::SHA256_OUTPUT_LEN];

/// The data that the records of a run can have in common. It depends on what all servers of the cluster can read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SharingLevel {
    /// Every record contains its values.
    #[default]
    None,
    /// Equal large values are stored once.
    EqualValues,
    /// A large value also borrows the data that it has in common with earlier ones.
    CommonData,
}

impl SharingLevel {
    /// Returns what servers with this machine version can read.
    pub fn of_version(version: MachineVersion) -> Self {
        if version.is_at_least(BORROWED_DATA) {
            Self::CommonData
        } else if version.is_at_least(LARGE_VALUES) {
            Self::EqualValues
        } else {
            Self::None
        }
    }
}

/// The large values that a run has records for.
#[derive(Clone, Debug, Default)]
pub struct LargeValues {
    /// Number of values so far, which is the number of the next one.
    count: u32,
    /// The values that the record of the run referred to when it was last written, by digest. Any other value counts as
    /// new if it appears again.
    recent: BTreeMap<Digest, LargeValue>,
    /// The data that new values can borrow.
    chunks: ChunkIndex,
    /// Size of the records that were written since the last call of [`LargeValues::take_written_bytes`].
    written_bytes: usize,
}

#[derive(Clone, Debug)]
struct LargeValue {
    /// Number of its own record, which does not exist if the value borrows all of its data.
    number: u32,
    /// Its parts in order; empty if its own record is the whole value.
    slices: Vec<ValueSlice>,
    /// Whether a record that is written once refers to the value, so that only the deletion of the run removes it.
    is_permanent: bool,
    /// Whether the value stays in `recent` after the current flush set. `find_or_store` sets the flag, and
    /// `extract_from_run` clears it, after dropping the values without it.
    is_used: bool,
}

/// The destination of the large values of one record.
struct Extraction<'a> {
    run_key: &'a [u8],
    sharing: SharingLevel,
    /// Whether the record is written once.
    is_permanent: bool,
    writes: &'a mut Writes,
}

impl LargeValues {
    /// Reads the list in the record of a run.
    pub fn of_record(record: internal::LargeValues) -> Self {
        let recent = record.recent.into_iter().filter_map(|value| {
            let internal::LargeValue { number, digest, is_permanent, slices } = value;
            Some((digest.try_into().ok()?, LargeValue { number, slices, is_permanent, is_used: false }))
        });
        let chunks = record.chunks.map(|stored| ChunkIndex::from_value(&stored)).unwrap_or_default();
        Self { count: record.count, recent: recent.collect(), chunks, written_bytes: 0 }
    }

    fn recent_to_record(&self) -> internal::LargeValues {
        let recent = self.recent.iter().map(|(digest, value)| internal::LargeValue {
            number: value.number,
            digest: digest.to_vec(),
            is_permanent: value.is_permanent,
            slices: value.slices.clone(),
        });
        internal::LargeValues { count: self.count, recent: recent.collect(), chunks: None }
    }

    /// Returns the size of the values that were written since the last call, in bytes.
    pub fn take_written_bytes(&mut self) -> usize {
        std::mem::take(&mut self.written_bytes)
    }

    /// Returns the estimated size in memory, in bytes.
    pub fn footprint(&self) -> usize {
        self.chunks.footprint()
    }

    /// Returns whether the run has never stored a large value.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns whether the run has a large value with this number.
    pub fn contains(&self, number: u32) -> bool {
        number < self.count
    }

    /// Returns the keys of all large values of the run with this key. Some may not exist.
    pub fn keys(&self, run_key: &[u8]) -> impl Iterator<Item = Vec<u8>> {
        (0..self.count).map(move |number| key::large_value(run_key, number))
    }

    /// Replaces the large values of a record that is written once with references, and returns the result. The records
    /// of new values are added to `writes`.
    pub fn extract(
        &mut self,
        run_key: &[u8],
        (kind, record): (MessageKind, Vec<u8>),
        sharing: SharingLevel,
        writes: &mut Writes,
    ) -> Vec<u8> {
        let value_bytes_min = match sharing {
            SharingLevel::None => return record,
            SharingLevel::EqualValues => LARGE_VALUE_BYTES,
            SharingLevel::CommonData => PERMANENT_VALUE_BYTES,
        };
        self.refer(kind, record, value_bytes_min, &mut Extraction { run_key, sharing, is_permanent: true, writes })
    }

    /// Replaces the large values in the record of the run with references, and returns the result. This must be the
    /// run's last record in a flush set, because values to which nothing refers any more are deleted here. If the run
    /// `has_ended`, no further values are expected, so the index of chunks is not stored.
    pub fn extract_from_run(
        &mut self,
        run_key: &[u8],
        (mut record, has_ended): (Vec<u8>, bool),
        sharing: SharingLevel,
        writes: &mut Writes,
    ) -> Vec<u8> {
        if sharing == SharingLevel::None {
            return record;
        }
        self.chunks.remove_expired();
        if !has_ended && !self.chunks.is_empty() {
            append(&mut record, internal::LargeValues { chunks: Some(self.chunks.to_value()), ..Default::default() });
        }
        let extraction = &mut Extraction { run_key, sharing, is_permanent: false, writes };
        let mut record = self.refer(MessageKind::RunRecord, record, LARGE_VALUE_BYTES, extraction);
        if self.is_empty() {
            return record;
        }
        self.recent.retain(|_, value| {
            if !value.is_used && !value.is_permanent {
                writes.insert(key::large_value(run_key, value.number), None);
            }
            std::mem::take(&mut value.is_used)
        });
        append(&mut record, self.recent_to_record());
        record
    }

    /// Replaces the values of a record that have at least `value_bytes_min` bytes with references.
    fn refer(
        &mut self,
        kind: MessageKind,
        record: Vec<u8>,
        value_bytes_min: usize,
        extraction: &mut Extraction<'_>,
    ) -> Vec<u8> {
        if record.len() < value_bytes_min {
            return record;
        }
        let header = super::archived_parts::format_bytes(&record);
        let locations = kind.large_values(&record[header..], value_bytes_min);
        if locations.is_empty() {
            return record;
        }
        let mut references = Vec::with_capacity(locations.len());
        for location in locations {
            let location = header + location.start..header + location.end;
            let LargeValue { number, slices, .. } = self.find_or_store(&record[location.clone()], extraction);
            references.push(Reference { location, number: *number, slices: slices.clone() });
        }
        references::replace_values(&record, &references)
    }

    /// Returns where a value is stored, and stores it first if it is new. When a value becomes permanent, its chunks
    /// are added to the index, so that later values can borrow them.
    fn find_or_store(&mut self, value: &[u8], extraction: &mut Extraction<'_>) -> &LargeValue {
        let mut sha_256 = Digest::default();
        sha_256.copy_from_slice(digest::digest(&digest::SHA256, value).as_ref());
        let known = self.recent.remove(&sha_256);
        let shares_data = extraction.sharing == SharingLevel::CommonData;
        let may_borrow = shares_data && known.is_none() && !self.chunks.is_empty();
        let begins_to_lend =
            shares_data && extraction.is_permanent && !known.as_ref().is_some_and(|known| known.is_permanent);
        let chunks = if may_borrow || begins_to_lend { chunks::split(value) } else { Vec::new() };
        let mut stored = known.unwrap_or_else(|| self.store(value, &chunks, extraction));
        if begins_to_lend {
            let whole = [layout::whole_record(stored.number, value.len())];
            self.chunks.add(&chunks, if stored.slices.is_empty() { &whole } else { &stored.slices });
        }
        stored.is_permanent |= extraction.is_permanent;
        // A permanent value that appears again is found by its chunks, so it need not stay in `recent`. That keeps the
        // list in the run's record short.
        stored.is_used |= !(shares_data && extraction.is_permanent);
        self.recent.entry(sha_256).or_insert(stored)
    }

    /// Writes the record of a new value. Without `chunks`, the value borrows nothing.
    fn store(&mut self, value: &[u8], chunks: &[chunks::Chunk], extraction: &mut Extraction<'_>) -> LargeValue {
        let number = self.count;
        self.count += 1;
        let found = chunks.iter().map(|chunk| FoundChunk { length: chunk.length, locations: self.chunks.find(chunk) });
        let slices = layout::choose_slices(found.collect(), number);
        let own_parts = layout::own_parts(value, &slices, number);
        let own_bytes: usize = own_parts.iter().map(|part| part.len()).sum();
        if own_bytes > 0 {
            let mut record = Vec::with_capacity(1 + own_bytes);
            record.push(key::FORMAT);
            own_parts.into_iter().for_each(|part| record.extend_from_slice(part));
            extraction.writes.insert(key::large_value(extraction.run_key, number), Some(record));
            self.written_bytes += own_bytes;
        }
        LargeValue { number, slices, is_permanent: false, is_used: false }
    }
}

/// Adds fields of `LargeValues` to the serialized record of a run. Fields may follow one another in any order, and a
/// decoder merges those of a message that occurs twice.
fn append(record: &mut Vec<u8>, fields: internal::LargeValues) {
    let addition = internal::RunRecord { large_values: Some(fields), ..Default::default() };
    record.reserve_exact(addition.encoded_len());
    addition.encode_raw(record);
}
