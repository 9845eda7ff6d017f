//! Queues scheduled attempts per tenant and TaskDef, in the order of arrival (04/TW-20) unless limits define another one.

use std::{collections::BTreeMap, ops::Bound};

use super::Writes;
use crate::{
    extensions::COMPUTING_TASK,
    internal::{QueueEntry, QueueOrder},
    key,
    limits::WorkOrder,
    misfits,
    run::encoding::record,
    step_queues,
};

/// First sequence number. The lower ones are for entries that return to the front.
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
    /// Number of void entries of each queue, by tenant and TaskDef.
    void: BTreeMap<(String, String), usize>,
}

/// The queue of one TaskDef.
#[derive(Debug, Default)]
struct TaskQueue {
    /// By sequence number, which is the order of arrival.
    entries: BTreeMap<u64, QueuedAttempt>,
    /// Set once an entry has an order of its own.
    work_order: Option<Box<WorkOrder>>,
}

impl TaskQueue {
    fn insert(&mut self, sequence: u64, queued: QueuedAttempt) {
        if self.work_order.is_none() && queued.entry.order.is_some() {
            self.work_order = Some(Box::new(self.compute_order()));
        }
        if let Some(work_order) = &mut self.work_order {
            work_order.insert(queued.entry.order.as_deref(), sequence);
        }
        self.entries.insert(sequence, queued);
    }

    fn remove(&mut self, sequence: u64) -> Option<QueuedAttempt> {
        let removed = self.entries.remove(&sequence)?;
        if let Some(work_order) = &mut self.work_order {
            work_order.remove(removed.entry.order.as_deref(), sequence);
        }
        Some(removed)
    }

    fn compute_order(&self) -> WorkOrder {
        WorkOrder::of(self.entries.iter().map(|(sequence, queued)| (*sequence, queued.entry.order.as_deref())))
    }
}

#[derive(Debug)]
struct QueuedAttempt {
    entry: QueueEntry,
    /// Whether the entry is in the store or among the writes of a flush set.
    is_encoded: bool,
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
        self.put(tenant, task_def, sequence, QueuedAttempt { entry, is_encoded });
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
            Some(Err(unordered)) => unordered.compute_order().next_round(order, sequence),
            None => sequence,
        };
    }

    /// Sets the round of an entry that is about to return to the front: it precedes the others of its priority.
    pub fn set_first_round(&self, tenant: &str, task_def: &str, order: &mut QueueOrder) {
        let work_order = self.queue(tenant, task_def).and_then(|queue| queue.work_order.as_ref());
        let first = work_order.and_then(|work_order| work_order.first_round(order));
        order.round = first.map_or(order.round, |first| first.min(order.round));
    }

    /// Encodes the new entries with a sequence above `latest` that are still queued.
    pub fn encode(&mut self, latest: u64, writes: &mut Writes) {
        if std::mem::take(&mut self.unencoded) == 0 {
            return;
        }
        for (tenant, queues) in &mut self.by_tenant {
            for (task_def, queue) in queues {
                for (sequence, queued) in queue.entries.range_mut(latest + 1..).filter(|(_, queued)| !queued.is_encoded)
                {
                    queued.is_encoded = true;
                    let value = record::with_format(&queued.entry);
                    writes.insert(key::queue(tenant, task_def, *sequence), Some(value));
                }
            }
        }
    }

    /// Loads a stored entry.
    pub fn load(&mut self, tenant: &str, task_def: &str, sequence: u64, entry: QueueEntry) {
        self.put(tenant, task_def, sequence, QueuedAttempt { entry, is_encoded: true });
    }

    fn put(&mut self, tenant: &str, task_def: &str, sequence: u64, queued: QueuedAttempt) {
        if queued.entry.is_void {
            *self.void.entry((tenant.to_owned(), task_def.to_owned())).or_default() += 1;
        }
        let queues = match self.by_tenant.get_mut(tenant) {
            Some(queues) => queues,
            None => self.by_tenant.entry(tenant.to_owned()).or_default(),
        };
        match queues.get_mut(task_def) {
            Some(queue) => queue.insert(sequence, queued),
            None => queues.entry(task_def.to_owned()).or_default().insert(sequence, queued),
        };
    }

    /// Returns the next entry, or the oldest one.
    pub fn next(&self, tenant: &str, task_def: &str, takes_oldest: bool) -> Option<(u64, &QueueEntry)> {
        let TaskQueue { entries, work_order } = self.queue(tenant, task_def)?;
        let next = match work_order {
            Some(work_order) if !takes_oldest => entries.get_key_value(&work_order.sequences().next()?),
            _ => entries.first_key_value(),
        };
        next.map(|(sequence, queued)| (*sequence, &queued.entry))
    }

    /// Returns the entry that has `before` older entries.
    pub fn nth_oldest(&self, tenant: &str, task_def: &str, before: usize) -> Option<&QueueEntry> {
        self.queue(tenant, task_def)?.entries.values().nth(before).map(|queued| &queued.entry)
    }

    /// Returns the entries of a queue that has an order, the next one first.
    pub fn in_order(&self, tenant: &str, task_def: &str) -> impl Iterator<Item = &QueueEntry> {
        let queue = self.queue(tenant, task_def);
        let ordered = queue.and_then(|queue| Some((&queue.entries, queue.work_order.as_ref()?)));
        ordered.into_iter().flat_map(|(entries, work_order)| {
            work_order.sequences().filter_map(|sequence| entries.get(&sequence).map(|queued| &queued.entry))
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
        let QueuedAttempt { entry, is_encoded } = removed?;
        self.unencoded -= usize::from(!is_encoded);
        if entry.is_void {
            let of_queue = (tenant.to_owned(), task_def.to_owned());
            match self.void.get_mut(&of_queue) {
                Some(void) if *void > 1 => *void -= 1,
                _ => drop(self.void.remove(&of_queue)),
            }
        }
        Some((entry, is_encoded))
    }

    /// Marks the entry of a deleted run or a withdrawn attempt as void. The entry remains until a claim reaches it, because a batch that is
    /// being committed may depend on its position.
    pub fn invalidate(&mut self, tenant: &str, task_def: &str, sequence: u64, writes: &mut Writes) {
        let queue = self.by_tenant.get_mut(tenant).and_then(|queues| queues.get_mut(task_def));
        let Some(queued) = queue.and_then(|queue| queue.entries.get_mut(&sequence)) else { return };
        if !std::mem::replace(&mut queued.entry.is_void, true) {
            *self.void.entry((tenant.to_owned(), task_def.to_owned())).or_default() += 1;
        }
        if queued.is_encoded {
            writes.insert(key::queue(tenant, task_def, sequence), Some(record::with_format(&queued.entry)));
        }
    }

    /// Returns the number of attempts that wait in a queue (07/C-3).
    pub fn waiting(&self, tenant: &str, task_def: &str) -> usize {
        let void = self.void.get(&(tenant.to_owned(), task_def.to_owned())).copied().unwrap_or(0);
        self.length(tenant, task_def).saturating_sub(void)
    }

    /// Returns the time at which the first attempt that waits in a queue was scheduled.
    pub fn oldest_scheduled_ms(&self, tenant: &str, task_def: &str) -> Option<i64> {
        let mut entries = self.queue(tenant, task_def)?.entries.values().map(|queued| &queued.entry);
        entries.find(|entry| !entry.is_void).map(|entry| entry.scheduled_ms)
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
        queues.filter(move |queue| misfits::parts_of(queue).is_some_and(|(name, _)| name == task_def))
    }

    /// Returns all non-empty queues: tenant, TaskDef, length.
    pub fn lengths(&self) -> Vec<(&str, &str, usize)> {
        let queues = self.by_tenant.iter().flat_map(|(tenant, queues)| queues.iter().map(move |queue| (tenant, queue)));
        queues.map(|(tenant, (task_def, queue))| (tenant.as_str(), task_def.as_str(), queue.entries.len())).collect()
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
        queues.encode(0, &mut writes);
        assert_eq!(writes.len(), ENCODED_LATE_MAX + 1);
        assert_eq!(queues.remove("acme", "charge", numbers[1]).map(|(_, is_encoded)| is_encoded), Some(true));
        let latest = queues.sequence();
        writes.clear();
        let last = push(&mut queues, &mut writes);
        assert_eq!(writes.len(), 0);
        queues.encode(latest, &mut writes);
        assert_eq!(writes.into_keys().collect::<Vec<_>>(), [key::queue("acme", "charge", last)]);
    }
}
