//! Decides which data a new value borrows from earlier ones, and which goes into its own record.
//!
//! Borrowing everything possible would make reads slow: a list would be spread over one record per item, and a short
//! excerpt would need all of a long document. Two limits prevent that, and data beyond them is stored again.

use std::collections::BTreeMap;

use crate::internal::ValueSlice;

/// A value has at most this many slices, plus one for each [`BYTES_PER_SLICE`] of its size. That bounds the lookups of
/// a read, and the size of a reference.
const SLICES_MIN: usize = 8;
const BYTES_PER_SLICE: usize = 8 << 10;

/// Number of neighbouring slices that become one if a value has too many.
const MERGED_SLICES: usize = 8;

/// A value borrows from a record only if the record is at most this many times as large as the borrowed data. So a read
/// fetches at most this many times the size of the value.
const READ_AMPLIFICATION_MAX: u64 = 3;

/// Returns the slice that is all of a record with `bytes` of data.
pub(super) fn whole_record(number: u32, bytes: usize) -> ValueSlice {
    ValueSlice { number, offset: 0, length: bytes as u32, record_bytes: bytes as u32 }
}

/// A chunk of a new value.
pub(super) struct FoundChunk {
    /// Its size in bytes.
    pub(super) length: u32,
    /// The locations at which its data is stored already.
    pub(super) locations: Vec<ValueSlice>,
}

/// Returns the slices that make up a new value, or no slices if it borrows nothing. `own` is the number of the value's
/// own record.
///
/// It first covers the value with the longest slices that other records offer. Then it enforces the two limits, by
/// moving slices to the value's own record.
pub(super) fn choose_slices(mut chunks: Vec<FoundChunk>, own: u32) -> Vec<ValueSlice> {
    let usable = RecordUse::of(chunks.iter().flat_map(|chunk| &chunk.locations));
    for chunk in &mut chunks {
        chunk.locations.retain(|location| usable.is_worth_reading(location));
    }
    let mut slices = join_own_slices(longest_slices(&chunks, &usable, own).into_iter(), own);
    limit_slices(&mut slices, own);
    let mut slices = without_little_used_records(slices, own);
    if slices.iter().all(|slice| slice.number == own) {
        return Vec::new();
    }
    locate_own_slices(&mut slices, own);
    slices
}

/// Returns the parts of a value that make up its own record.
pub(super) fn own_parts<'a>(value: &'a [u8], slices: &[ValueSlice], own: u32) -> Vec<&'a [u8]> {
    if slices.is_empty() {
        return vec![value];
    }
    let mut parts = Vec::new();
    let mut rest = value;
    for slice in slices {
        let (part, after) = rest.split_at(slice.length as usize);
        if slice.number == own {
            parts.push(part);
        }
        rest = after;
    }
    parts
}

/// The size of the data that a value takes from each record, by their numbers.
struct RecordUse(BTreeMap<u32, u64>);

impl RecordUse {
    fn of<'a>(slices: impl Iterator<Item = &'a ValueSlice>) -> Self {
        let mut used_bytes = BTreeMap::new();
        for slice in slices {
            *used_bytes.entry(slice.number).or_default() += u64::from(slice.length);
        }
        Self(used_bytes)
    }

    /// Returns whether the value takes enough of the record that has this slice.
    fn is_worth_reading(&self, slice: &ValueSlice) -> bool {
        self.0[&slice.number] * READ_AMPLIFICATION_MAX >= u64::from(slice.record_bytes)
    }

    /// Returns how much the value takes of the record that has this slice, in percent.
    fn percent(&self, slice: &ValueSlice) -> u64 {
        100 * self.0[&slice.number] / u64::from(slice.record_bytes.max(1))
    }
}

/// Covers the chunks with few slices: each begins at the location from which the most chunks follow one another.
fn longest_slices(mut chunks: &[FoundChunk], usable: &RecordUse, own: u32) -> Vec<ValueSlice> {
    let mut slices = Vec::new();
    while let Some((first, later)) = chunks.split_first() {
        let candidates = first.locations.iter().map(|location| extend(*location, later));
        let longest = candidates.max_by_key(|(slice, _)| (slice.length, usable.percent(slice)));
        let (slice, rest) = longest.unwrap_or((own_slice(own, first.length), later));
        slices.push(slice);
        chunks = rest;
    }
    slices
}

/// Extends a slice by the chunks that follow it in its record. Returns it with the remaining chunks.
fn extend(mut slice: ValueSlice, mut chunks: &[FoundChunk]) -> (ValueSlice, &[FoundChunk]) {
    while let Some((next, later)) = chunks.split_first()
        && next.locations.iter().any(|location| is_continued_by(&slice, location))
    {
        slice.length += next.length;
        chunks = later;
    }
    (slice, chunks)
}

fn is_continued_by(slice: &ValueSlice, next: &ValueSlice) -> bool {
    slice.number == next.number && slice.offset.checked_add(slice.length) == Some(next.offset)
}

/// Returns a slice of the value's own record. `locate_own_slices` sets its offset at the end.
fn own_slice(own: u32, length: u32) -> ValueSlice {
    ValueSlice { number: own, length, ..Default::default() }
}

/// Joins neighbouring slices of the value's own record.
fn join_own_slices(slices: impl Iterator<Item = ValueSlice>, own: u32) -> Vec<ValueSlice> {
    let mut joined: Vec<ValueSlice> = Vec::new();
    for slice in slices {
        match joined.last_mut() {
            Some(last) if last.number == own && slice.number == own => last.length += slice.length,
            _ => joined.push(slice),
        }
    }
    joined
}

/// Moves groups of neighbouring slices to the value's own record until few enough remain. Each time, it takes the group
/// that borrows the least.
fn limit_slices(slices: &mut Vec<ValueSlice>, own: u32) {
    let value_bytes: usize = slices.iter().map(|slice| slice.length as usize).sum();
    let borrowed_bytes = |group: &[ValueSlice]| -> u32 {
        group.iter().filter(|slice| slice.number != own).map(|slice| slice.length).sum()
    };
    while slices.len() > SLICES_MIN + value_bytes / BYTES_PER_SLICE {
        let groups = slices.windows(MERGED_SLICES).enumerate();
        let Some((start, group)) = groups.min_by_key(|(_, group)| borrowed_bytes(group)) else { return };
        let merged = own_slice(own, group.iter().map(|slice| slice.length).sum());
        slices.splice(start..start + MERGED_SLICES, [merged]);
    }
}

/// Moves the slices of records of which the value needs too little to its own record.
fn without_little_used_records(slices: Vec<ValueSlice>, own: u32) -> Vec<ValueSlice> {
    let used = RecordUse::of(slices.iter());
    let slices =
        slices.iter().map(|slice| if used.is_worth_reading(slice) { *slice } else { own_slice(own, slice.length) });
    join_own_slices(slices, own)
}

/// Puts the slices of the value's own record one after the other.
fn locate_own_slices(slices: &mut [ValueSlice], own: u32) {
    let record_bytes = slices.iter().filter(|slice| slice.number == own).map(|slice| slice.length).sum();
    let mut offset = 0;
    for slice in slices.iter_mut().filter(|slice| slice.number == own) {
        slice.offset = offset;
        slice.record_bytes = record_bytes;
        offset += slice.length;
    }
}
