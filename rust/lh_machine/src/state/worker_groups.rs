//! Stores the groups of task workers by TaskDef.
//!
//! A group is encoded once per flush, because a thousand workers that reconnect at once change it a thousand times.

use std::collections::{BTreeMap, BTreeSet};

use super::flush::Writes;
use crate::{
    internal::{TaskWorkerGroupRecord, task_worker_group_record::WorkerRecord},
    key,
    run::encoding::record,
};

/// Age of the latest heartbeat at which a worker is removed from its group (04/TW-28).
pub const WORKER_EXPIRES_MS: i64 = 90_000;

/// The groups by their store key.
#[derive(Debug, Default)]
pub struct WorkerGroups {
    groups: BTreeMap<Vec<u8>, WorkerGroup>,
    /// Groups that have changed since they were last encoded.
    changed: BTreeSet<Vec<u8>>,
}

#[derive(Debug)]
struct WorkerGroup {
    record: TaskWorkerGroupRecord,
    /// Lower bound of all heartbeats. Until it expires, no worker can be expired.
    oldest_ms: i64,
}

impl WorkerGroup {
    fn new(record: TaskWorkerGroupRecord) -> Self {
        let mut group = Self { record, oldest_ms: 0 };
        group.find_oldest();
        group
    }

    fn find_oldest(&mut self) {
        self.oldest_ms =
            self.record.workers.values().map(|worker| worker.latest_heartbeat_ms).min().unwrap_or(i64::MAX);
    }

    fn drop_expired(&mut self, now_ms: i64) {
        if now_ms.saturating_sub(self.oldest_ms) >= WORKER_EXPIRES_MS {
            self.record.workers.retain(|_, worker| now_ms - worker.latest_heartbeat_ms < WORKER_EXPIRES_MS);
            self.find_oldest();
        }
    }
}

/// The size of a group of workers.
pub struct GroupSize {
    /// Tenant of the group.
    pub tenant: String,
    /// The queue that it polls.
    pub queue: String,
    /// Number of its unexpired workers.
    pub workers: usize,
}

impl WorkerGroups {
    /// Loads a stored group.
    pub fn load(&mut self, key: &[u8], record: TaskWorkerGroupRecord) {
        self.groups.insert(key.to_vec(), WorkerGroup::new(record));
    }

    /// Returns the group under this key.
    pub fn get(&self, key: &[u8]) -> Option<&TaskWorkerGroupRecord> {
        self.groups.get(key).map(|group| &group.record)
    }

    /// Returns the size of each group that has unexpired workers.
    pub fn sizes(&self, now_ms: i64) -> impl Iterator<Item = GroupSize> {
        self.groups.iter().filter_map(move |(key, group)| {
            let workers = group.record.workers.values();
            let size = workers.filter(|worker| now_ms - worker.latest_heartbeat_ms < WORKER_EXPIRES_MS).count();
            let (tenant, rest) = key::take_text(key.get(1..)?)?;
            let (queue, _) = key::take_text(rest)?;
            (size > 0).then_some(GroupSize { tenant, queue, workers: size })
        })
    }

    /// Adds or updates a worker, after removing expired ones.
    pub fn register(&mut self, key: Vec<u8>, id: &str, worker: WorkerRecord) {
        let now_ms = worker.latest_heartbeat_ms;
        let empty = || WorkerGroup::new(TaskWorkerGroupRecord { created_ms: now_ms, ..Default::default() });
        let group = self.groups.entry(key.clone()).or_insert_with(empty);
        group.drop_expired(now_ms);
        group.oldest_ms = group.oldest_ms.min(now_ms);
        group.record.workers.insert(id.to_owned(), worker);
        self.changed.insert(key);
    }

    /// Removes a group, if there is one.
    pub fn remove(&mut self, key: &[u8]) {
        if self.groups.remove(key).is_some() {
            self.changed.insert(key.to_vec());
        }
    }

    /// Removes the groups with keys in this range.
    pub fn remove_range(&mut self, keys: std::ops::Range<Vec<u8>>) {
        let removed: Vec<_> = self.groups.range(keys).map(|(key, _)| key.clone()).collect();
        removed.iter().for_each(|key| self.remove(key));
    }

    /// Returns whether there is a change to encode.
    pub(super) fn is_changed(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Encodes the groups that have changed since the last set.
    pub(super) fn encode(&mut self, writes: &mut Writes) {
        for key in std::mem::take(&mut self.changed) {
            let value = self.groups.get(&key).map(|group| record::with_format(&group.record));
            writes.insert(key, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn register(groups: &mut WorkerGroups, id: &str, latest_heartbeat_ms: i64) {
        groups.register(b"group".to_vec(), id, WorkerRecord { latest_heartbeat_ms, hosts: Vec::new() });
    }

    fn members(groups: &WorkerGroups) -> Vec<&str> {
        groups.get(b"group").into_iter().flat_map(|group| group.workers.keys().map(String::as_str)).collect()
    }

    /// 04/TW-28: also after the clock was set back, and the same after a restart in between.
    #[test]
    fn workers_expire_without_heartbeats() {
        let heartbeats = [("a", 5_000), ("b", 1_000), ("c", 90_000), ("a", 90_999), ("d", 91_000), ("d", 180_999)];
        let expected = [&["a"][..], &["a", "b"], &["a", "b", "c"], &["a", "b", "c"], &["a", "c", "d"], &["d"]];
        let (mut lasting, mut restarted) = (WorkerGroups::default(), WorkerGroups::default());
        for ((id, now_ms), expected) in heartbeats.into_iter().zip(expected) {
            register(&mut lasting, id, now_ms);
            register(&mut restarted, id, now_ms);
            assert_eq!((members(&lasting), members(&restarted)), (expected.to_vec(), expected.to_vec()));
            let stored = restarted.get(b"group").cloned().unwrap_or_default();
            restarted = WorkerGroups::default();
            restarted.load(b"group", stored);
        }
    }

    /// A flush set has one entry per changed group: its current record, or its deletion.
    #[test]
    fn a_group_is_encoded_once_for_all_its_changes() {
        let (mut groups, mut writes) = (WorkerGroups::default(), Writes::new());
        register(&mut groups, "a", 1);
        register(&mut groups, "b", 2);
        assert!(groups.is_changed());
        groups.encode(&mut writes);
        let expected = groups.get(b"group").map(record::with_format);
        assert_eq!(writes, Writes::from([(b"group".to_vec(), expected)]));
        assert!(!groups.is_changed());
        register(&mut groups, "a", 3);
        groups.remove(b"group");
        groups.remove(b"unknown");
        writes.clear();
        groups.encode(&mut writes);
        assert_eq!(writes, Writes::from([(b"group".to_vec(), None)]));
    }
}
