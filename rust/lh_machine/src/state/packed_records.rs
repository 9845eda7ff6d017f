//! Keeps numbered records in their encoded form, for the tables in which millions of entries may wait.
//!
//! A decoded message in a tree takes three to five times the size of its encoding: it has room for all absent fields,
//! an allocation for each text, and a location in a node that is half empty. Here, neighbouring records share a page.

use std::{collections::BTreeMap, marker::PhantomData, ops::Range};

use lh_proto::Codec;

/// Size in bytes from which a page takes no further records at its end. A lookup walks through one page.
const PAGE_BYTES: usize = 1024;

/// Size in bytes of what precedes each record: its sequence number (u64) and its length (u32).
const HEADER_BYTES: usize = 12;

/// An ordered map from sequence numbers to messages. New numbers are expected at its ends, so pages are never split.
#[derive(Clone, Debug, Default)]
pub struct PackedRecords<M> {
    /// The non-empty pages, each under a lower bound of its sequence numbers.
    pages: BTreeMap<u64, RecordPage<M>>,
    length: usize,
}

/// A few records in one allocation, in the order of their sequence numbers.
#[derive(Clone, Debug, Default)]
pub struct RecordPage<M> {
    bytes: Vec<u8>,
    length: usize,
    message: PhantomData<M>,
}

impl<M: Codec + Default> RecordPage<M> {
    /// Returns the records with their sequence numbers.
    pub fn iter(&self) -> impl Iterator<Item = (u64, M)> {
        self.locations().map(|(sequence, location)| (sequence, self.decode(location)))
    }

    /// Returns the sequence number of each record, and the location of its header and its data.
    fn locations(&self) -> impl Iterator<Item = (u64, Range<usize>)> {
        let mut end = 0;
        std::iter::from_fn(move || {
            let start = end;
            let (sequence, rest) = self.bytes[start..].split_first_chunk()?;
            let data_bytes = u32::from_le_bytes(*rest.first_chunk()?) as usize;
            end = start + HEADER_BYTES + data_bytes;
            Some((u64::from_le_bytes(*sequence), start..end))
        })
    }

    /// Returns the location of a record. For a missing record, it is the empty range at which the record belongs.
    fn location_of(&self, sequence: u64) -> Range<usize> {
        match self.locations().find(|(found, _)| *found >= sequence) {
            Some((found, location)) if found == sequence => location,
            Some((_, following)) => following.start..following.start,
            None => self.bytes.len()..self.bytes.len(),
        }
    }

    fn decode(&self, location: Range<usize>) -> M {
        M::decode(&self.bytes[location][HEADER_BYTES..]).expect("a page has only records that it has encoded")
    }

    /// Writes a record to a location that [`Self::location_of`] has returned.
    fn write(&mut self, location: Range<usize>, sequence: u64, record: &M) {
        self.length += usize::from(location.is_empty());
        self.bytes.drain(location.clone());
        let data_bytes = record.encoded_len();
        self.bytes.reserve(HEADER_BYTES + data_bytes);
        self.bytes.extend_from_slice(&sequence.to_le_bytes());
        self.bytes.extend_from_slice(&(data_bytes as u32).to_le_bytes());
        record.append_to(&mut self.bytes);
        self.bytes[location.start..].rotate_right(HEADER_BYTES + data_bytes);
    }

    /// Frees the spare capacity. It copies, because allocators ignore a request to shrink by less than half.
    fn compact(&mut self) {
        self.bytes = self.bytes.clone();
    }
}

impl<M: Codec + Default> PackedRecords<M> {
    /// Returns the number of records.
    pub fn len(&self) -> usize {
        self.length
    }

    /// Returns whether there are no records.
    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// Returns a copy of a record.
    pub fn get(&self, sequence: u64) -> Option<M> {
        let (_, page) = self.pages.range(..=sequence).next_back()?;
        let location = page.location_of(sequence);
        (!location.is_empty()).then(|| page.decode(location))
    }

    /// Returns the record that has `before` records with lower numbers.
    pub fn nth(&self, mut before: usize) -> Option<(u64, M)> {
        for page in self.pages.values() {
            if before < page.length {
                let (sequence, location) = page.locations().nth(before)?;
                return Some((sequence, page.decode(location)));
            }
            before -= page.length;
        }
        None
    }

    /// Returns the sequence numbers in ascending order.
    pub fn sequences(&self) -> impl Iterator<Item = u64> {
        self.pages.values().flat_map(RecordPage::locations).map(|(sequence, _)| sequence)
    }

    /// Adds or replaces a record.
    pub fn insert(&mut self, sequence: u64, record: &M) {
        if let Some((_, page)) = self.pages.range_mut(..=sequence).next_back() {
            let location = page.location_of(sequence);
            if location.start < page.bytes.len() || page.bytes.len() < PAGE_BYTES {
                self.length += usize::from(location.is_empty());
                return page.write(location, sequence, record);
            }
            page.compact();
        }
        self.length += 1;
        self.pages.entry(sequence).or_default().write(0..0, sequence, record);
    }

    /// Removes a record and returns it.
    pub fn remove(&mut self, sequence: u64) -> Option<M> {
        let (&bound, page) = self.pages.range_mut(..=sequence).next_back()?;
        let location = page.location_of(sequence);
        if location.is_empty() {
            return None;
        }
        let record = page.decode(location.clone());
        page.bytes.drain(location);
        page.length -= 1;
        self.length -= 1;
        if page.length == 0 {
            self.pages.remove(&bound);
        } else if page.bytes.len() < page.bytes.capacity() / 4 {
            page.compact();
        }
        Some(record)
    }

    /// Returns all records as one page, which is the smallest form of a few records.
    pub fn to_page(&self) -> RecordPage<M> {
        let parts: Vec<&[u8]> = self.pages.values().map(|page| page.bytes.as_slice()).collect();
        RecordPage { bytes: parts.concat(), length: self.length, message: PhantomData }
    }
}

#[cfg(test)]
mod tests {
    use xxhash_rust::xxh3::xxh3_64_with_seed;

    use super::*;
    use crate::pb::TaskDefId;

    #[test]
    fn random_changes_agree_with_a_tree() {
        for seed in 0..20 {
            let mut packed = PackedRecords::<TaskDefId>::default();
            let mut tree = BTreeMap::new();
            for step in 0..600_u64 {
                let random = xxh3_64_with_seed(&step.to_le_bytes(), seed);
                let sequence = if random.is_multiple_of(2) { step } else { (random >> 8) % (step + 1) };
                if (random >> 24).is_multiple_of(3) {
                    assert_eq!(packed.remove(sequence), tree.remove(&sequence));
                } else {
                    let record = TaskDefId { name: step.to_string().repeat((random >> 32) as usize % 90) };
                    packed.insert(sequence, &record);
                    tree.insert(sequence, record);
                }
                let probe = (random >> 48) % (step + 1);
                assert_eq!(packed.get(probe), tree.get(&probe).cloned());
                let nth = tree.iter().nth(probe as usize).map(|(sequence, record)| (*sequence, record.clone()));
                assert_eq!(packed.nth(probe as usize), nth);
                assert_eq!(packed.len(), tree.len());
            }
            assert!(packed.sequences().eq(tree.keys().copied()));
            assert!(packed.to_page().iter().eq(tree));
        }
    }

    /// 08/E-4002
    #[test]
    fn a_record_takes_little_more_than_its_encoding() {
        let mut packed = PackedRecords::default();
        let record = TaskDefId { name: "x".repeat(46) };
        (0..10_000).for_each(|sequence| packed.insert(sequence, &record));
        let bytes: usize = packed.pages.values().map(|page| page.bytes.capacity() + 2 * size_of_val(page)).sum();
        assert!(bytes / 10_000 <= 65, "{bytes}");
    }
}
