//! Tracks which entries of the WAIT_FOR_THREADS nodes of a run are out of date (03/E-453).
//!
//! Such a NodeRun has an *entry* for each awaited thread. It can wait for thousands of threads, of which few change at
//! a time, so each pass over the run updates only the outdated entries.
//!
//! None of this is stored: the first check of a node updates all of its entries.

use std::collections::{BTreeMap, BTreeSet};

use crate::pb::{
    WaitForThreadsStrategy,
    wait_for_threads_run::{WaitForThread, WaitingThreadStatus},
};

/// The WAIT_FOR_THREADS nodes at which threads of a run wait, by the number of the waiting thread.
#[derive(Clone, Debug, Default)]
pub struct ThreadWaits {
    by_thread: BTreeMap<i32, ThreadWait>,
}

/// One such node. Entries are identified by their index in the NodeRun's list.
#[derive(Clone, Debug, Default)]
struct ThreadWait {
    /// Each awaited thread and each failure handler, with the index of its entry.
    indexes: BTreeSet<(i32, usize)>,
    /// Entries whose thread or handler may have changed since they were last updated.
    outdated: BTreeSet<usize>,
    /// Number of entries.
    total: usize,
    /// Number of entries whose thread has completed or whose failure was handled.
    successful: usize,
    /// Number of entries whose thread failed for good.
    unsuccessful: usize,
}

impl ThreadWait {
    fn count(&mut self, entry: &WaitForThread) -> Option<&mut usize> {
        match entry.waiting_status() {
            WaitingThreadStatus::ThreadCompletedOrFailureHandled => Some(&mut self.successful),
            WaitingThreadStatus::ThreadUnsuccessful => Some(&mut self.unsuccessful),
            _ => None,
        }
    }

    fn add(&mut self, index: usize, entry: &WaitForThread) {
        self.indexes.insert((entry.thread_run_number, index));
        self.indexes.extend(entry.failure_handler_thread_run_id.map(|handler| (handler, index)));
        self.count(entry).into_iter().for_each(|count| *count += 1);
    }
}

impl ThreadWaits {
    /// Starts to track the node at which a thread waits, unless it is tracked already. All entries are out of date.
    pub fn track(&mut self, waiting: i32, entries: &[WaitForThread]) {
        self.by_thread.entry(waiting).or_insert_with(|| {
            let mut wait =
                ThreadWait { outdated: (0..entries.len()).collect(), total: entries.len(), ..Default::default() };
            entries.iter().enumerate().for_each(|(index, entry)| wait.add(index, entry));
            wait
        });
    }

    /// Stops tracking the node of a thread that has left it or has ended.
    pub fn remove(&mut self, waiting: i32) {
        self.by_thread.remove(&waiting);
    }

    /// Records that a thread may have changed.
    pub fn mark_changed(&mut self, thread: i32) {
        for wait in self.by_thread.values_mut() {
            let entries = wait.indexes.range((thread, 0)..=(thread, usize::MAX));
            wait.outdated.extend(entries.map(|(_, index)| *index));
        }
    }

    /// Returns the first entry from this index on that is out of date. It counts as updated from now on.
    pub fn take_outdated(&mut self, waiting: i32, from: usize) -> Option<usize> {
        let outdated = &mut self.by_thread.get_mut(&waiting)?.outdated;
        let index = *outdated.range(from..).next()?;
        outdated.remove(&index);
        Some(index)
    }

    /// Records the new state of an entry.
    pub fn update(&mut self, waiting: i32, index: usize, before: &WaitForThread, after: &WaitForThread) {
        let Some(wait) = self.by_thread.get_mut(&waiting) else { return };
        wait.count(before).into_iter().for_each(|count| *count -= 1);
        wait.add(index, after);
    }

    /// Returns whether the counts alone show that the node has to wait, so that its entries need not be read.
    pub fn must_wait(&self, waiting: i32, strategy: WaitForThreadsStrategy) -> bool {
        let Some(wait) = self.by_thread.get(&waiting) else { return false };
        wait.total > 0
            && match strategy {
                WaitForThreadsStrategy::WaitForAll => wait.unsuccessful == 0 && wait.successful < wait.total,
                WaitForThreadsStrategy::WaitForFirst => wait.unsuccessful == 0 && wait.successful == 0,
                WaitForThreadsStrategy::WaitForAny => wait.successful == 0 && wait.unsuccessful < wait.total,
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENTRIES: usize = 1_000;

    fn entry(number: usize, status: WaitingThreadStatus) -> WaitForThread {
        let mut entry = WaitForThread { thread_run_number: number as i32 + 1, ..Default::default() };
        entry.set_waiting_status(status);
        entry
    }

    /// Updates all entries that are out of date. Returns their number.
    fn update_all(waits: &mut ThreadWaits) -> usize {
        let (mut updated, mut from) = (0, 0);
        while let Some(index) = waits.take_outdated(0, from) {
            (updated, from) = (updated + 1, index + 1);
        }
        updated
    }

    #[test]
    fn each_thread_that_ends_updates_one_entry() {
        use WaitingThreadStatus::{ThreadCompletedOrFailureHandled as Successful, ThreadInProgress as Open};
        let entries: Vec<WaitForThread> = (0..ENTRIES).map(|number| entry(number, Open)).collect();
        let mut waits = ThreadWaits::default();
        waits.track(0, &entries);
        let mut updated = update_all(&mut waits);
        for (index, before) in entries.iter().enumerate() {
            assert!(waits.must_wait(0, WaitForThreadsStrategy::WaitForAll));
            waits.mark_changed(before.thread_run_number);
            waits.track(0, &entries);
            updated += update_all(&mut waits);
            waits.update(0, index, before, &entry(index, Successful));
        }
        assert!(!waits.must_wait(0, WaitForThreadsStrategy::WaitForAll));
        assert_eq!(updated, 2 * ENTRIES);
    }
}
