//! Queues scheduled attempts per tenant and TaskDef, by arrival (04/TW-20) unless limits define another order.
//!
//! An entry is stored under its sequence number, but most entries are claimed before the next flush. So a new entry
//! usually stays *unencoded*, without a write, until a flush set begins. The entry of a deleted run or a withdrawn
//! attempt becomes *void*, and stays in its queue until a claim reaches it. The parameter `task_def` is the name of a
//! queue, which can also be a side queue or the step queue of a workflow.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use super::{Writes, queue_entries::QueueEntries};
use crate::{
    extensions::COMPUTING_TASK,
    incompatible_tasks,
    internal::{QueueEntry, QueueOrder},
    key,
    limits::WorkOrder,
    run::encoding::record,
    step_queues,
};

/// First sequence number. The lower numbers are for entries that return to the front.
const FIRST_SEQUENCE: u64 = 1 << 40;

/// Maximum number of new entries whose encoding is deferred to the next flush set. Most entries are claimed before that
/// and need none. Further entries are encoded at once, because a flush must not delay commands.
const ENCODED_LATE_MAX: usize = 256;

/// All queues of a shard.
#[derive(Debug, Default)]
pub struct TaskQueues {
    by_tenant: BTreeMap<String, BTreeMap<String, TaskQueue>>,
    sequence: u64,
    /// Number of entries that are not encoded yet.
    unencoded: usize,
}

/// The queue of one TaskDef.
#[derive(Debug, Default)]
struct TaskQueue {
    /// By sequence number, which is the order of arrival.
    entries: QueueEntries,
    /// Entries that are neither in the store nor among the writes of a flush set.
    unencoded: BTreeSet<u64>,
    /// Entries of deleted runs and withdrawn attempts.
    void: BTreeSet<u64>,
    /// The order by priority and round (see `limits/work_order.rs`). It is created for the first entry that needs it.
    work_order: Option<Box<WorkOrder>>,
}

impl TaskQueue {
    fn insert(&mut self, sequence: u64, entry: QueueEntry, is_encoded: bool) {
        if self.work_order.is_none() && entry.order.is_some() {
            self.work_order = Some(Box::new(self.order_of_arrival()));
        }
        if let Some(work_order) = &mut self.work_order {
            work_order.insert(entry.order.as_deref(), sequence);
        }
        if entry.is_void {
            self.void.insert(sequence);
        }
        if !is_encoded {
            self.unencoded.insert(sequence);
        }
        self.entries.insert(sequence, entry);
    }

    /// Returns the removed entry, and whether it was encoded.
    fn remove(&mut self, sequence: u64) -> Option<(QueueEntry, bool)> {
        let entry = self.entries.remove(sequence)?;
        if let Some(work_order) = &mut self.work_order {
            work_order.remove(entry.order.as_deref(), sequence);
        }
        self.void.remove(&sequence);
        Some((entry, !self.unencoded.remove(&sequence)))
    }

    fn order_of_arrival(&self) -> WorkOrder {
        WorkOrder::of(self.entries.sequences().map(|sequence| (sequence, None)))
    }
}

/// The length of one queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueLength<'a> {
    /// Tenant of the queue.
    pub tenant: &'a str,
    /// Name of the queue, which is usually that of its TaskDef.
    pub name: &'a str,
    /// Number of its entries.
    pub length: usize,
}

impl TaskQueues {
    /// Appends an entry. Returns its sequence number, which is never reused.
    pub fn push(&mut self, tenant: &str, task_def: &str, entry: QueueEntry, writes: &mut Writes) -> u64 {
        let sequence = self.next_sequence();
        let is_encoded = self.unencoded >= ENCODED_LATE_MAX;
        if is_encoded {
            writes.insert(key::queue(tenant, task_def, sequence), Some(record::with_format(&entry)));
        } else {
            self.unencoded += 1;
        }
        self.put(tenant, task_def, sequence, entry, is_encoded);
        sequence
    }

    /// Assigns a sequence number, which is never reused.
    pub fn next_sequence(&mut self) -> u64 {
        self.sequence = self.sequence.max(FIRST_SEQUENCE) + 1;
        self.sequence
    }

    /// Returns an entry to the front of its queue.
    pub fn push_front(&mut self, tenant: &str, task_def: &str, entry: QueueEntry, writes: &mut Writes) -> u64 {
        let Some((head, _)) = self.next(tenant, task_def, true) else {
            return self.push(tenant, task_def, entry, writes);
        };
        writes.insert(key::queue(tenant, task_def, head - 1), Some(record::with_format(&entry)));
        self.load(tenant, task_def, head - 1, entry);
        head - 1
    }

    /// Sets the round of an entry that is about to be appended.
    pub fn set_next_round(&self, tenant: &str, task_def: &str, order: &mut QueueOrder) {
        let sequence = self.sequence.max(FIRST_SEQUENCE) + 1;
        let queue = self.queue(tenant, task_def);
        order.round = match queue.map(|queue| queue.work_order.as_deref().ok_or(queue)) {
            Some(Ok(work_order)) => work_order.next_round(order, sequence),
            Some(Err(unordered)) => unordered.order_of_arrival().next_round(order, sequence),
            None => sequence,
        };
    }

    /// Sets the round of an entry that is about to return to the front: it precedes the others of its priority.
    pub fn set_first_round(&self, tenant: &str, task_def: &str, order: &mut QueueOrder) {
        let work_order = self.queue(tenant, task_def).and_then(|queue| queue.work_order.as_ref());
        let first = work_order.and_then(|work_order| work_order.first_round(order));
        order.round = first.map_or(order.round, |first| first.min(order.round));
    }

    /// Encodes the new entries that are still queued.
    pub fn encode(&mut self, writes: &mut Writes) {
        if std::mem::take(&mut self.unencoded) == 0 {
            return;
        }
        for (tenant, queues) in &mut self.by_tenant {
            for (task_def, queue) in queues {
                for sequence in std::mem::take(&mut queue.unencoded) {
                    let value = queue.entries.get(sequence).as_ref().map(record::with_format);
                    writes.insert(key::queue(tenant, task_def, sequence), value);
                }
            }
        }
    }

    /// Loads a stored entry.
    pub fn load(&mut self, tenant: &str, task_def: &str, sequence: u64, entry: QueueEntry) {
        self.put(tenant, task_def, sequence, entry, true);
    }

    fn put(&mut self, tenant: &str, task_def: &str, sequence: u64, entry: QueueEntry, is_encoded: bool) {
        let queues = match self.by_tenant.get_mut(tenant) {
            Some(queues) => queues,
            None => self.by_tenant.entry(tenant.to_owned()).or_default(),
        };
        match queues.get_mut(task_def) {
            Some(queue) => queue.insert(sequence, entry, is_encoded),
            None => queues.entry(task_def.to_owned()).or_default().insert(sequence, entry, is_encoded),
        };
    }

    /// Returns the next entry in the queue's order, or the oldest entry if `takes_oldest` is set.
    pub fn next(&self, tenant: &str, task_def: &str, takes_oldest: bool) -> Option<(u64, QueueEntry)> {
        let queue = self.queue(tenant, task_def)?;
        match &queue.work_order {
            Some(work_order) if !takes_oldest => {
                let sequence = work_order.sequences().next()?;
                Some((sequence, queue.entries.get(sequence)?))
            }
            _ => queue.entries.nth(0),
        }
    }

    /// Returns the entry with this sequence number.
    pub fn get(&self, tenant: &str, task_def: &str, sequence: u64) -> Option<QueueEntry> {
        self.queue(tenant, task_def)?.entries.get(sequence)
    }

    /// Returns the entries of a queue with their sequence numbers, in the order of arrival.
    pub fn oldest_first(&self, tenant: &str, task_def: &str) -> impl Iterator<Item = (u64, QueueEntry)> {
        self.queue(tenant, task_def).into_iter().flat_map(|queue| {
            queue.entries.sequences().filter_map(|sequence| Some((sequence, queue.entries.get(sequence)?)))
        })
    }

    /// Returns the entry that has `before` older entries.
    pub fn nth_oldest(&self, tenant: &str, task_def: &str, before: usize) -> Option<QueueEntry> {
        self.queue(tenant, task_def)?.entries.nth(before).map(|(_, entry)| entry)
    }

    /// Returns the entries of a queue that has an order, in that order, without the first `skipped` entries.
    pub fn in_order(&self, tenant: &str, task_def: &str, skipped: usize) -> impl Iterator<Item = QueueEntry> {
        let queue = self.queue(tenant, task_def);
        let ordered = queue.and_then(|queue| Some((&queue.entries, queue.work_order.as_ref()?)));
        ordered.into_iter().flat_map(move |(entries, work_order)| {
            work_order.sequences().skip(skipped).filter_map(|sequence| entries.get(sequence))
        })
    }

    /// Returns whether a queue has an order other than that of arrival.
    pub fn has_order(&self, tenant: &str, task_def: &str) -> bool {
        self.queue(tenant, task_def).is_some_and(|queue| queue.work_order.is_some())
    }

    /// Removes an entry, and its queue if it is empty then. Returns the entry, and whether it was encoded.
    pub fn remove(&mut self, tenant: &str, task_def: &str, sequence: u64) -> Option<(QueueEntry, bool)> {
        let queues = self.by_tenant.get_mut(tenant)?;
        let queue = queues.get_mut(task_def)?;
        let removed = queue.remove(sequence);
        if queue.entries.is_empty() {
            queues.remove(task_def);
        }
        let (entry, is_encoded) = removed?;
        self.unencoded -= usize::from(!is_encoded);
        Some((entry, is_encoded))
    }

    /// Marks the entry of a deleted run or a withdrawn attempt as void. The entry remains until a claim reaches it,
    /// because a batch that is being committed may depend on its position.
    pub fn invalidate(&mut self, tenant: &str, task_def: &str, sequence: u64, writes: &mut Writes) {
        let queue = self.by_tenant.get_mut(tenant).and_then(|queues| queues.get_mut(task_def));
        let Some(queue) = queue else { return };
        let Some(mut entry) = queue.entries.get(sequence) else { return };
        entry.is_void = true;
        queue.entries.insert(sequence, entry.clone());
        queue.void.insert(sequence);
        if !queue.unencoded.contains(&sequence) {
            writes.insert(key::queue(tenant, task_def, sequence), Some(record::with_format(&entry)));
        }
    }

    /// Returns the number of attempts that wait in a queue (07/C-3).
    pub fn waiting(&self, tenant: &str, task_def: &str) -> usize {
        self.queue(tenant, task_def).map_or(0, |queue| queue.entries.len() - queue.void.len())
    }

    /// Returns the time at which the first attempt that waits in a queue was scheduled.
    pub fn oldest_scheduled_ms(&self, tenant: &str, task_def: &str) -> Option<i64> {
        let queue = self.queue(tenant, task_def)?;
        // Both sequences ascend, so the first place at which they differ is the first entry that is not void.
        let mut void = queue.void.iter();
        let first_waiting = queue.entries.sequences().find(|sequence| void.next() != Some(sequence))?;
        Some(queue.entries.get(first_waiting)?.scheduled_ms)
    }

    /// Returns the number of entries of a queue, including void ones.
    pub fn length(&self, tenant: &str, task_def: &str) -> usize {
        self.queue(tenant, task_def).map_or(0, |queue| queue.entries.len())
    }

    /// Returns the non-empty queues that serve a poll for this name: its own, and for `python-step` also those of all
    /// workflows.
    pub fn served_by<'a>(&'a self, tenant: &str, name: &'a str) -> impl Iterator<Item = &'a str> + use<'a> {
        let queues = self.by_tenant.get(tenant).into_iter();
        let following =
            queues.flat_map(move |queues| queues.range::<str, _>((Bound::Included(name), Bound::Unbounded)));
        let names = following.map(|(queue, _)| queue.as_str());
        let related =
            names.take_while(move |queue| *queue == name || name == COMPUTING_TASK && queue.starts_with(name));
        related.filter(move |queue| *queue == name || step_queues::task_def_of(queue) == name)
    }

    /// Returns the non-empty side queues of a TaskDef.
    pub fn side_queues<'a>(&'a self, tenant: &str, task_def: &'a str) -> impl Iterator<Item = &'a str> + use<'a> {
        let queues = self.by_tenant.get(tenant).into_iter().flat_map(BTreeMap::keys).map(String::as_str);
        queues.filter(move |queue| incompatible_tasks::parts_of(queue).is_some_and(|(name, _)| name == task_def))
    }

    /// Returns all non-empty queues.
    pub fn lengths(&self) -> Vec<QueueLength<'_>> {
        let queues = self.by_tenant.iter().flat_map(|(tenant, queues)| queues.iter().map(move |queue| (tenant, queue)));
        queues.map(|(tenant, (name, queue))| QueueLength { tenant, name, length: queue.entries.len() }).collect()
    }

    /// Returns the last sequence number that was assigned.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Continues after this sequence number.
    pub fn set_sequence(&mut self, sequence: u64) {
        self.sequence = sequence;
    }

    fn queue(&self, tenant: &str, task_def: &str) -> Option<&TaskQueue> {
        self.by_tenant.get(tenant)?.get(task_def)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An entry that is claimed before a flush costs no write. Waiting entries are written with the flush, or at once
    /// if there are many.
    #[test]
    fn an_entry_is_encoded_once() {
        let (mut queues, mut writes, entry) = (TaskQueues::default(), Writes::new(), QueueEntry::default());
        let push = |queues: &mut TaskQueues, writes: &mut Writes| queues.push("acme", "charge", entry.clone(), writes);
        let numbers: Vec<u64> = (0..ENCODED_LATE_MAX + 2).map(|_| push(&mut queues, &mut writes)).collect();
        assert_eq!(writes.len(), 2);
        assert_eq!(queues.remove("acme", "charge", numbers[0]).map(|(_, is_encoded)| is_encoded), Some(false));
        queues.encode(&mut writes);
        assert_eq!(writes.len(), ENCODED_LATE_MAX + 1);
        assert_eq!(queues.remove("acme", "charge", numbers[1]).map(|(_, is_encoded)| is_encoded), Some(true));
        writes.clear();
        let last = push(&mut queues, &mut writes);
        assert_eq!(writes.len(), 0);
        queues.encode(&mut writes);
        assert_eq!(writes.into_keys().collect::<Vec<_>>(), [key::queue("acme", "charge", last)]);
    }
}
