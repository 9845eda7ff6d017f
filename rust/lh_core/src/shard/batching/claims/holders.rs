//! Gives a queued activation to the worker that has its run in memory (04/E-4900).
//!
//! Any other worker would have to restore the run from its rows first. No poll stays idle for this reason: a worker
//! that holds none of the oldest runs gets the oldest activation.

use std::collections::VecDeque;

use lh_machine::{QueuedActivation, internal::ClaimTask};

/// Maximum number of activations that a claim passes over.
const PASSED_MAX: usize = 64;

/// An activation is only overtaken by activations that were queued at most this much later, because its holder may have
/// gone.
const OVERTAKING_MS_MAX: i64 = 100;

/// Sets the `sequence` of each claim that takes an entry out of order. `queued` are the first entries of their queue,
/// oldest first.
///
/// A claim gets no `sequence` only if the preceding claims take exactly the entries before its own, because the records
/// that such a claim needs are found by its position in the batch.
pub fn prefer_held_runs<'a>(claims: &mut [ClaimTask], queued: impl Iterator<Item = QueuedActivation<'a>>) {
    let mut queued = queued.fuse();
    // The activations that were read from the queue and have no claim yet.
    let mut unclaimed = VecDeque::new();
    for claim in claims {
        let is_in_order = unclaimed.is_empty();
        let position = find_suitable(&claim.client_id, &mut unclaimed, &mut queued).unwrap_or(0);
        let Some(activation) = unclaimed.remove(position) else { return };
        if position > 0 || !is_in_order {
            claim.sequence = Some(activation.sequence);
        }
    }
}

/// Returns the position of the oldest activation whose run no other worker holds, unless it is too far back. Moves
/// activations from `queued` to `unclaimed` as far as it looks.
fn find_suitable<'a>(
    worker: &str,
    unclaimed: &mut VecDeque<QueuedActivation<'a>>,
    queued: &mut impl Iterator<Item = QueuedActivation<'a>>,
) -> Option<usize> {
    for position in 0..=PASSED_MAX {
        if position == unclaimed.len() {
            unclaimed.push_back(queued.next()?);
        }
        let activation = unclaimed[position];
        if activation.scheduled_ms - unclaimed[0].scheduled_ms > OVERTAKING_MS_MAX {
            return None;
        }
        if activation.holder.is_none_or(|holder| holder == worker) {
            return Some(position);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the positions that the claims name. Each letter is a worker, and `-` is a run without a holder.
    fn named(workers: &str, holders: &str, interval_ms: i64) -> Vec<Option<u64>> {
        let claim = |worker: char| ClaimTask { client_id: worker.to_string(), ..ClaimTask::default() };
        let mut claims: Vec<_> = workers.chars().map(claim).collect();
        let queued = (0..holders.len()).map(|at| QueuedActivation {
            sequence: at as u64,
            scheduled_ms: at as i64 * interval_ms,
            holder: Some(&holders[at..=at]).filter(|holder| *holder != "-"),
        });
        prefer_held_runs(&mut claims, queued);
        claims.iter().map(|claim| claim.sequence).collect()
    }

    /// 04/E-4900
    #[test]
    fn a_worker_gets_its_own_runs_and_new_runs() {
        assert_eq!(named("aaa", "a-a", 1), [None; 3]);
        assert_eq!(named("aab", "ba-a", 1), [Some(1), Some(2), Some(0)]);
    }

    /// 04/E-4900
    #[test]
    fn no_poll_stays_idle() {
        assert_eq!(named("aaaa", "bba", 1), [Some(2), Some(0), Some(1), None]);
    }

    /// 04/E-4900
    #[test]
    fn the_run_of_a_lost_worker_is_not_overtaken_for_long() {
        assert_eq!(named("aaa", "baaaa", OVERTAKING_MS_MAX / 2), [Some(1), Some(2), Some(0)]);
        assert_eq!(named("a", &format!("{}a", "b".repeat(PASSED_MAX + 1)), 0), [None]);
    }
}
