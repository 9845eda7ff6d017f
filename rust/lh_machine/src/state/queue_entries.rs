//! Keeps the entries of one task queue by their sequence numbers.
//!
//! Usually an entry is claimed within a batch or two, so packing and unpacking it would be wasted work. A backlog may
//! have millions of entries, and is packed to save memory.

use std::collections::VecDeque;

use super::packed_records::PackedRecords;
use crate::internal::QueueEntry;

/// Number of entries beyond which a queue is packed. It stays packed until it is empty and therefore removed.
const UNPACKED_MAX: usize = 256;

/// An ordered map from sequence numbers to entries. At most one of its two parts has entries.
#[derive(Debug, Default)]
pub(super) struct QueueEntries {
    unpacked: VecDeque<(u64, QueueEntry)>,
    packed: PackedRecords<QueueEntry>,
}

impl QueueEntries {
    pub(super) fn len(&self) -> usize {
        self.unpacked.len() + self.packed.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns a copy of an entry.
    pub(super) fn get(&self, sequence: u64) -> Option<QueueEntry> {
        match self.unpacked_index(sequence) {
            Ok(index) => Some(self.unpacked[index].1.clone()),
            Err(_) => self.packed.get(sequence),
        }
    }

    /// Returns a copy of the entry that has `before` entries with lower numbers.
    pub(super) fn nth(&self, before: usize) -> Option<(u64, QueueEntry)> {
        self.unpacked.get(before).cloned().or_else(|| self.packed.nth(before))
    }

    /// Returns the sequence numbers in ascending order.
    pub(super) fn sequences(&self) -> impl Iterator<Item = u64> {
        self.unpacked.iter().map(|(sequence, _)| *sequence).chain(self.packed.sequences())
    }

    /// Adds or replaces an entry.
    pub(super) fn insert(&mut self, sequence: u64, entry: QueueEntry) {
        if self.unpacked.len() == UNPACKED_MAX {
            for (sequence, entry) in std::mem::take(&mut self.unpacked) {
                self.packed.insert(sequence, &entry);
            }
        }
        if !self.packed.is_empty() {
            return self.packed.insert(sequence, &entry);
        }
        match self.unpacked_index(sequence) {
            Ok(index) => self.unpacked[index].1 = entry,
            Err(index) => self.unpacked.insert(index, (sequence, entry)),
        }
    }

    /// Removes an entry and returns it.
    pub(super) fn remove(&mut self, sequence: u64) -> Option<QueueEntry> {
        match self.unpacked_index(sequence) {
            Ok(index) => self.unpacked.remove(index).map(|(_, entry)| entry),
            Err(_) => self.packed.remove(sequence),
        }
    }

    fn unpacked_index(&self, sequence: u64) -> Result<usize, usize> {
        self.unpacked.binary_search_by_key(&sequence, |(sequence, _)| *sequence)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use xxhash_rust::xxh3::xxh3_64;

    use super::*;

    #[test]
    fn a_queue_agrees_with_a_tree_while_it_grows_and_shrinks() {
        let mut entries = QueueEntries::default();
        let mut tree = BTreeMap::new();
        let mut changes_of_encoding = 0;
        for step in 0..6_000_i32 {
            let random = xxh3_64(&step.to_le_bytes());
            let sequence = random % 600;
            let was_unpacked = entries.packed.is_empty();
            if step % 2_000 >= 1_400 {
                let oldest = tree.keys().next().copied().unwrap_or(0);
                assert_eq!(entries.remove(oldest), tree.remove(&oldest));
            } else if (random >> 16).is_multiple_of(4) {
                assert_eq!(entries.remove(sequence), tree.remove(&sequence));
            } else {
                let entry = QueueEntry { position: step, ..Default::default() };
                entries.insert(sequence, entry.clone());
                tree.insert(sequence, entry);
            }
            let probe = (random >> 32) % 600;
            assert_eq!(entries.get(probe), tree.get(&probe).cloned());
            let nth = tree.iter().nth(probe as usize).map(|(sequence, entry)| (*sequence, entry.clone()));
            assert_eq!(entries.nth(probe as usize), nth);
            assert!(entries.sequences().eq(tree.keys().copied()));
            assert_eq!(entries.len(), tree.len());
            changes_of_encoding += usize::from(was_unpacked != entries.packed.is_empty());
        }
        assert_eq!(changes_of_encoding, 6);
    }
}
