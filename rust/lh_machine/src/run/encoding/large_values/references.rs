//! Writes the stored encoding of a record that refers to large values, and restores the record from it.
//!
//! A reference directly names the *slices* of its value, which are byte ranges of other records, so one further read of
//! the store gets all that a record needs.

use std::{borrow::Cow, ops::Range};

use prost::Message;

use super::layout::whole_record;
use crate::{
    internal::{ValueReference, ValueReferences, ValueSlice},
    key,
};

/// First byte of a record whose large values are whole records. The number of references follows (u32), then position
/// and number of each value (u32 each), then the record without the values.
const FORMAT_REFERRING: u8 = 5;
const REFERENCE_BYTES: usize = 8;

/// First byte of a record of which a value borrows data. A [`ValueReferences`] follows, after its length (varint), then
/// the record without the values.
const FORMAT_SLICED: u8 = 6;

/// A large value of a record that is being written.
pub(super) struct Reference {
    /// Its location in the record.
    pub(super) location: Range<usize>,
    /// Number of its own record.
    pub(super) number: u32,
    /// Its parts in order; empty if its own record is the whole value.
    pub(super) slices: Vec<ValueSlice>,
}

/// Returns the stored encoding of a record, which has these references in place of its large values.
pub(super) fn replace_values(record: &[u8], references: &[Reference]) -> Vec<u8> {
    let mut positions = Vec::with_capacity(references.len());
    let mut rest = Vec::new();
    let mut end = 0;
    for Reference { location, .. } in references {
        rest.extend_from_slice(&record[end..location.start]);
        positions.push(rest.len() as u32);
        end = location.end;
    }
    let is_sliced = references.iter().any(|reference| !reference.slices.is_empty());
    let placed = positions.into_iter().zip(references);
    let header = if is_sliced { sliced_header(placed) } else { referring_header(placed) };
    [&header, &rest, &record[end..]].concat()
}

fn referring_header<'a>(references: impl ExactSizeIterator<Item = (u32, &'a Reference)>) -> Vec<u8> {
    let mut header = vec![FORMAT_REFERRING];
    header.extend_from_slice(&(references.len() as u32).to_be_bytes());
    for (position, reference) in references {
        header.extend_from_slice(&position.to_be_bytes());
        header.extend_from_slice(&reference.number.to_be_bytes());
    }
    header
}

fn sliced_header<'a>(references: impl Iterator<Item = (u32, &'a Reference)>) -> Vec<u8> {
    let values = references.map(|(position, reference)| {
        let whole = [whole_record(reference.number, reference.location.len())];
        let slices = if reference.slices.is_empty() { whole.as_slice() } else { &reference.slices };
        let slices = slices.iter().flat_map(|slice| [slice.number, slice.offset, slice.length]).collect();
        ValueReference { position, slices }
    });
    [vec![FORMAT_SLICED], ValueReferences { values: values.collect() }.encode_length_delimited_to_vec()].concat()
}

/// Returns whether a stored record refers to large values, so that it cannot be decoded without them.
pub fn is_referring(stored: &[u8]) -> bool {
    matches!(stored.first(), Some(&(FORMAT_REFERRING | FORMAT_SLICED)))
}

/// Data that a stored record lacks.
struct Insertion {
    /// Its position in the record without the values.
    position: usize,
    /// Number of the record that has it.
    number: u32,
    /// Its location in the data of that record; `None` = all of it.
    range: Option<Range<usize>>,
}

/// Returns the insertions at the beginning of a stored record, and the rest of it; `None` if it has no valid
/// references.
fn insertions(stored: &[u8]) -> Option<(Vec<Insertion>, &[u8])> {
    match stored.split_first()? {
        (&FORMAT_REFERRING, rest) => whole_insertions(rest),
        (&FORMAT_SLICED, rest) => sliced_insertions(rest),
        _ => None,
    }
}

fn whole_insertions(stored: &[u8]) -> Option<(Vec<Insertion>, &[u8])> {
    let (count, rest) = stored.split_first_chunk()?;
    let length = (u32::from_be_bytes(*count) as usize).checked_mul(REFERENCE_BYTES)?;
    let (list, record) = rest.split_at_checked(length)?;
    let read_u32 = |bytes: &[u8]| bytes.iter().fold(0, |sum: u32, byte| sum << 8 | u32::from(*byte));
    let insertions = list.as_chunks::<REFERENCE_BYTES>().0.iter().map(|reference| {
        let (position, number) = reference.split_at(size_of::<u32>());
        Insertion { position: read_u32(position) as usize, number: read_u32(number), range: None }
    });
    Some((insertions.collect(), record))
}

fn sliced_insertions(mut stored: &[u8]) -> Option<(Vec<Insertion>, &[u8])> {
    let references = ValueReferences::decode_length_delimited(&mut stored).ok()?;
    let mut insertions = Vec::new();
    for value in references.values {
        // Each slice is three numbers, so a remainder means that the record is damaged.
        let (slices, []) = value.slices.as_chunks() else { return None };
        for &[number, offset, length] in slices {
            let range = offset as usize..offset.checked_add(length)? as usize;
            insertions.push(Insertion { position: value.position as usize, number, range: Some(range) });
        }
    }
    Some((insertions, stored))
}

/// Returns the numbers of the records that have this data, ascending and each once.
fn record_numbers(insertions: &[Insertion]) -> Vec<u32> {
    let mut numbers: Vec<u32> = insertions.iter().map(|insertion| insertion.number).collect();
    numbers.sort_unstable();
    numbers.dedup();
    numbers
}

/// Returns the keys of the records with the large values of the stored record under this key; mostly none.
pub fn value_keys(key: &[u8], stored: &[u8]) -> Vec<Vec<u8>> {
    let Some((insertions, _)) = insertions(stored) else { return Vec::new() };
    let Some(run_key) = key::run_of(key) else { return Vec::new() };
    record_numbers(&insertions).into_iter().map(|number| key::large_value(&run_key, number)).collect()
}

/// Inserts large values into the stored record that refers to them. `values` are the records under its [`value_keys`].
/// If a value's record is missing or too short, the stored record is returned unchanged, so that decoding it fails.
pub fn insert_values(stored: Vec<u8>, values: &[Option<Vec<u8>>]) -> Vec<u8> {
    restore(&stored, values).unwrap_or(stored)
}

fn restore(stored: &[u8], values: &[Option<Vec<u8>>]) -> Option<Vec<u8>> {
    let (insertions, record) = insertions(stored)?;
    let numbers = record_numbers(&insertions);
    if numbers.len() != values.len() {
        return None;
    }
    let mut parts = Vec::with_capacity(2 * insertions.len() + 1);
    let mut end = 0;
    for Insertion { position, number, range } in insertions {
        let data = values[numbers.binary_search(&number).ok()?].as_ref()?.strip_prefix(&[key::FORMAT])?;
        parts.push(record.get(end..position)?);
        parts.push(data.get(range.unwrap_or(0..data.len()))?);
        end = position;
    }
    parts.push(record.get(end..)?);
    Some(parts.concat())
}

/// Reads records of a store with `get_many`, and inserts their large values.
///
/// # Errors
/// Those of `get_many`.
pub fn read_whole<E>(
    keys: &[Vec<u8>],
    get_many: impl Fn(&[Vec<u8>]) -> Result<Vec<Option<Vec<u8>>>, E>,
) -> Result<Vec<Option<Vec<u8>>>, E> {
    let mut found = get_many(keys)?;
    for (key, value) in keys.iter().zip(&mut found) {
        while let Some(stored) = value.take_if(|value| is_referring(value)) {
            // The record is read again with its values, because a flush may have replaced them in the meantime.
            let mut wanted = value_keys(key, &stored);
            wanted.push(key.clone());
            let mut values = get_many(&wanted)?;
            *value = values.pop().flatten();
            if value.as_ref() == Some(&stored) {
                *value = Some(insert_values(stored, &values));
                break;
            }
        }
    }
    Ok(found)
}

/// Returns the entry of a store with its large values, for programs that read a store in the order of keys.
///
/// # Errors
/// Those of `get_many`.
pub fn whole_entry<'a, E>(
    key: &[u8],
    stored: &'a [u8],
    get_many: impl Fn(&[Vec<u8>]) -> Result<Vec<Option<Vec<u8>>>, E>,
) -> Result<Cow<'a, [u8]>, E> {
    if !is_referring(stored) {
        return Ok(Cow::Borrowed(stored));
    }
    Ok(Cow::Owned(insert_values(stored.to_vec(), &get_many(&value_keys(key, stored))?)))
}
