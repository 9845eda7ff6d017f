//! Retains changes for seven days, up to a maximum size for each tenant and shard. The oldest are deleted first.
//!
//! The changes of a log entry are stored in one record, or in several if they are large. Records are numbered without
//! gaps, so that a client can continue after the last number that it has received, and a *group* of consecutive records
//! can be deleted without reading the store.

use std::collections::BTreeMap;

use prost::Message;

use crate::{
    Stamp,
    internal::{
        Changes, ChangesKept,
        changes::{Change, FeedPosition},
        changes_kept::Group,
        erase_changes::Replacement,
    },
    key,
    run::encoding::record,
    state::{CorruptRecord, Writes, decode},
};

/// Maximum size of the retained changes of a tenant in one shard, in bytes.
const RETAINED_BYTES_MAX: u64 = 256 << 20;
/// Maximum age of retained changes, in ms.
const RETENTION_MS: i64 = 7 * 24 * 3_600_000;
/// Size of a group, in bytes. Changes are deleted by group: a few thousand records, which takes some milliseconds.
const GROUP_BYTES: u64 = 1 << 20;
/// Maximum time span of a group, in ms.
const GROUP_MS: i64 = 3_600_000;
/// Size from which a record gets no further changes, in bytes, because a reader has to keep it in memory.
const RECORD_BYTES: usize = 256 << 10;

/// The change feeds of all tenants.
#[derive(Debug, Default)]
pub struct ChangeFeeds {
    tenants: BTreeMap<String, TenantFeed>,
    /// Time of the latest stamp, and the number of the data copy that wrote it (0 = the original).
    stamp_ms: i64,
    copy: u32,
}

#[derive(Debug, Default)]
struct TenantFeed {
    retention: ChangesKept,
    /// Changes by the log entry that is being applied.
    pending: Vec<Change>,
    /// Set if the log entry has moved runs here from another shard: the position up to which that shard's changes
    /// precede the next changes of this feed.
    follows: Option<FeedPosition>,
    /// Whether `retention` has changed since the last flush set.
    is_changed: bool,
}

impl ChangeFeeds {
    /// Loads the stored state of a tenant's feed.
    ///
    /// # Errors
    /// [`CorruptRecord`] if it cannot be read.
    pub(crate) fn load(&mut self, key: &[u8], value: &[u8]) -> Result<(), CorruptRecord> {
        let tenant = key::take_text(&key[1..]).ok_or_else(|| CorruptRecord("changes of no tenant".to_owned()))?.0;
        self.tenants.entry(tenant).or_default().retention = decode(value)?;
        Ok(())
    }

    pub(super) fn record(&mut self, tenant: &str, changes: impl IntoIterator<Item = Change>) {
        let mut changes = changes.into_iter().peekable();
        if changes.peek().is_some() {
            self.tenants.entry(tenant.to_owned()).or_default().pending.extend(changes);
        }
    }

    /// Records that all changes of a tenant up to this position of another shard precede the following ones.
    pub(crate) fn follow(&mut self, tenant: &str, position: FeedPosition) {
        self.tenants.entry(tenant.to_owned()).or_default().follows = Some(position);
    }

    /// Sets the stamp of the following changes.
    pub(crate) fn set_stamp(&mut self, stamp: &Stamp) {
        (self.stamp_ms, self.copy) = (stamp.now_ms, stamp.copy_number);
    }

    /// Writes the records of a log entry that was applied. Returns their size in bytes.
    pub(crate) fn write_records(&mut self, writes: &mut Writes) -> usize {
        let (stamp_ms, copy) = (self.stamp_ms, self.copy);
        let has_changes = |tenant: &TenantFeed| !tenant.pending.is_empty() || tenant.follows.is_some();
        let changed = self.tenants.iter_mut().filter(|(_, tenant)| has_changes(tenant));
        changed.map(|(name, tenant)| tenant.write_records(name, stamp_ms, copy, writes)).sum()
    }

    /// Replaces the records that are still retained. Their numbers stay, because readers continue after a number.
    pub(crate) fn replace(&self, tenant: &str, records: &[Replacement], writes: &mut Writes) {
        let Some(ChangesKept { next, groups, .. }) = self.tenants.get(tenant).map(|feed| &feed.retention) else {
            return;
        };
        let retained = groups.first().map_or(*next, |group| group.first)..*next;
        for record in records.iter().filter(|record| retained.contains(&record.number)) {
            let value = [&[key::FORMAT], record.changes.as_slice()].concat();
            writes.insert(key::change(tenant, record.number), Some(value));
        }
    }

    /// Deletes changes that are too old.
    pub(crate) fn expire(&mut self, stamp_ms: i64, writes: &mut Writes) {
        for (name, tenant) in &mut self.tenants {
            while tenant.oldest_ends_ms().is_some_and(|end_ms| end_ms < stamp_ms.saturating_sub(RETENTION_MS)) {
                tenant.drop_oldest(name, writes);
            }
        }
    }

    /// Encodes the range of retained changes of each tenant, if it has changed since the last flush set.
    pub(crate) fn encode(&mut self, writes: &mut Writes) {
        for (name, tenant) in &mut self.tenants {
            if std::mem::take(&mut tenant.is_changed) {
                writes.insert(key::change_retention(name), Some(record::with_format(&tenant.retention)));
            }
        }
    }
}

impl TenantFeed {
    fn write_records(&mut self, name: &str, stamp_ms: i64, copy: u32, writes: &mut Writes) -> usize {
        if self.retention.copy != copy {
            (self.retention.copy, self.retention.copy_start) = (copy, self.retention.next);
        }
        let mut bytes = 0;
        if let Some(follows) = self.follows.take() {
            bytes += self.write(name, stamp_ms, &Changes { follows: Some(follows), ..Changes::default() }, writes);
        }
        let mut record = Changes::default();
        let mut record_bytes = 0;
        for change in std::mem::take(&mut self.pending) {
            record_bytes += change.encoded_len();
            record.changes.push(change);
            if record_bytes >= RECORD_BYTES {
                bytes += self.write(name, stamp_ms, &std::mem::take(&mut record), writes);
                record_bytes = 0;
            }
        }
        if !record.changes.is_empty() {
            bytes += self.write(name, stamp_ms, &record, writes);
        }
        bytes
    }

    fn write(&mut self, name: &str, stamp_ms: i64, record: &Changes, writes: &mut Writes) -> usize {
        let value = record::with_format(record);
        let bytes = value.len();
        let retention = &mut self.retention;
        let is_full = |group: &Group| group.bytes >= GROUP_BYTES || stamp_ms.saturating_sub(group.began_ms) >= GROUP_MS;
        if retention.groups.last().is_none_or(is_full) {
            retention.groups.push(Group { first: retention.next, began_ms: stamp_ms, bytes: 0 });
        }
        if let Some(group) = retention.groups.last_mut() {
            group.bytes += bytes as u64;
        }
        writes.insert(key::change(name, retention.next), Some(value));
        retention.next += 1;
        self.is_changed = true;
        while self.retention.groups.len() > 1
            && self.retention.groups.iter().map(|group| group.bytes).sum::<u64>() > RETAINED_BYTES_MAX
        {
            self.drop_oldest(name, writes);
        }
        bytes
    }

    /// Returns the latest time at which a record can have been added to the oldest group.
    fn oldest_ends_ms(&self) -> Option<i64> {
        let oldest = self.retention.groups.first()?;
        Some(oldest.began_ms.saturating_add(GROUP_MS))
    }

    fn drop_oldest(&mut self, name: &str, writes: &mut Writes) {
        let oldest = self.retention.groups.remove(0);
        let end = self.retention.groups.first().map_or(self.retention.next, |group| group.first);
        writes.extend((oldest.first..end).map(|number| (key::change(name, number), None)));
        self.is_changed = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(feeds: &mut ChangeFeeds, tenant: &str, bytes: usize, stamp_ms: i64, writes: &mut Writes) {
        feeds.record(tenant, [Change { key: "a".repeat(bytes), record: None }]);
        feeds.set_stamp(&Stamp { now_ms: stamp_ms, ..Stamp::default() });
        feeds.write_records(writes);
    }

    fn stored_records(writes: &Writes) -> usize {
        writes.values().flatten().count()
    }

    /// The disk space of changes is limited for each tenant separately.
    #[test]
    fn oldest_changes_are_deleted_first() {
        let (mut feeds, mut writes) = (ChangeFeeds::default(), Writes::new());
        record(&mut feeds, "other", 10, 0, &mut writes);
        for number in 0..10 {
            record(&mut feeds, "acme", 10, number, &mut writes);
            let group = feeds.tenants.get_mut("acme").and_then(|tenant| tenant.retention.groups.last_mut());
            group.into_iter().for_each(|group| group.bytes = 100 << 20);
        }
        let first = |feeds: &ChangeFeeds| {
            feeds.tenants["acme"].retention.groups.iter().map(|group| group.first).collect::<Vec<_>>()
        };
        assert_eq!(first(&feeds), [7, 8, 9]);
        assert_eq!(stored_records(&writes), 3 + 1);
        assert_eq!(writes[&key::change("acme", 6)], None);
        assert!(writes[&key::change("acme", 7)].is_some());
    }

    /// Changes also expire in a tenant without new ones. Numbers are never reused.
    #[test]
    fn old_changes_expire() {
        let (mut feeds, mut writes) = (ChangeFeeds::default(), Writes::new());
        record(&mut feeds, "acme", 10, 0, &mut writes);
        record(&mut feeds, "acme", 10, GROUP_MS, &mut writes);
        feeds.expire(RETENTION_MS, &mut writes);
        assert_eq!(stored_records(&writes), 2);
        feeds.expire(RETENTION_MS + GROUP_MS + 1, &mut writes);
        assert_eq!(stored_records(&writes), 1);
        feeds.expire(RETENTION_MS + 2 * GROUP_MS + 1, &mut writes);
        assert_eq!(stored_records(&writes), 0);
        // After a restart, the server continues with the stored record.
        feeds.encode(&mut writes);
        let mut again = ChangeFeeds::default();
        let stored = writes[&key::change_retention("acme")].clone();
        assert_eq!(again.load(&key::change_retention("acme"), &stored.unwrap_or_default()), Ok(()));
        record(&mut again, "acme", 10, 0, &mut writes);
        assert!(writes[&key::change("acme", 2)].is_some());
    }

    /// 07/T-10: a record that has expired since it was read does not return.
    #[test]
    fn only_retained_records_are_replaced() {
        let (mut feeds, mut writes) = (ChangeFeeds::default(), Writes::new());
        for number in 0..2 {
            record(&mut feeds, "acme", 10, number * GROUP_MS, &mut writes);
        }
        feeds.expire(RETENTION_MS + GROUP_MS + 1, &mut writes);
        let replacement = |number| Replacement { number, ..Replacement::default() };
        feeds.replace("acme", &[replacement(0), replacement(1), replacement(2)], &mut writes);
        let empty = Some(record::with_format(&Changes::default()));
        let stored = |number| writes.get(&key::change("acme", number)).cloned().flatten();
        assert_eq!([stored(0), stored(1), stored(2)], [None, empty, None]);
    }

    /// The changes of a single log entry may be large.
    #[test]
    fn large_entries_get_several_records() {
        let (mut feeds, mut writes) = (ChangeFeeds::default(), Writes::new());
        feeds.record("acme", (0..10).map(|_| Change { key: "a".repeat(100 << 10), record: None }));
        feeds.write_records(&mut writes);
        assert_eq!(stored_records(&writes), 4);
    }
}
