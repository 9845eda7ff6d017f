//! Orders waiting work: by priority, then in rounds over the values of a key, then by arrival.
//!
//! A round has at most one entry of each key, so that a key with many entries does not delay the first one of another
//! key. The order follows from the entries alone, so that nothing else has to be stored.
//!
//! The key is the `fair_by` value of a limit, such as a customer. Entries that arrive as A1 A2 A3 B1 are served as A1
//! B1 A2 A3.

use std::{cmp::Reverse, collections::BTreeSet};

use crate::internal::QueueOrder;

/// Shards compare their queues by the age of the next entry. One level of priority counts as this much extra age, in
/// ms, which is longer than any real wait.
const LEVEL_MS: f64 = (1_u64 << 42) as f64;

/// Priority beyond which levels come ever closer, so that all of them fit into 64 bits.
const LINEAR_MAX: f64 = (1 << 20) as f64;

/// A priority, exactly ordered for integers and doubles: its whole part, and the bits of its rest in their numeric
/// order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Priority(i64, i64);

impl Priority {
    /// Returns the priority of an entry.
    pub fn of(order: &QueueOrder) -> Self {
        let magnitude = order.priority_rest.abs().to_bits() as i64;
        Self(order.priority, if order.priority_rest < 0.0 { -magnitude } else { magnitude })
    }

    /// Returns the time by which an entry precedes one with priority 0 when shards compare their queues, in ms.
    pub fn advantage_ms(order: &QueueOrder) -> i64 {
        let priority = order.priority as f64 + order.priority_rest;
        let linear = (priority.abs().min(LINEAR_MAX) * LEVEL_MS) as i64;
        let beyond = priority.abs().max(LINEAR_MAX).to_bits() - LINEAR_MAX.to_bits();
        (linear + beyond as i64) * priority.signum() as i64
    }
}

/// Position of an entry, compared in the order of the fields. The lowest one is the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    priority: Reverse<Priority>,
    round: u64,
    sequence: u64,
}

/// Position of an entry among those with its priority and its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct KeyedRank {
    priority: Priority,
    fair_key: u64,
    round: u64,
    sequence: u64,
}

impl KeyedRank {
    fn of(order: &QueueOrder, sequence: u64) -> Self {
        Self { priority: Priority::of(order), fair_key: order.fair_key, round: order.round, sequence }
    }
}

/// Order of the entries of one queue, which have ascending sequence numbers.
#[derive(Clone, Debug, Default)]
pub struct WorkOrder {
    ranks: BTreeSet<Rank>,
    /// The entries that have a key.
    keyed: BTreeSet<KeyedRank>,
}

/// Returns the position of an entry. One without an order has priority 0 and a round of its own.
fn rank(order: Option<&QueueOrder>, sequence: u64) -> Rank {
    let unordered = Rank { priority: Reverse(Priority::default()), round: sequence, sequence };
    order.map_or(unordered, |order| Rank { priority: Reverse(Priority::of(order)), round: order.round, sequence })
}

impl WorkOrder {
    /// Creates the order of these entries.
    pub fn of<'a>(entries: impl Iterator<Item = (u64, Option<&'a QueueOrder>)>) -> Self {
        let mut work_order = Self::default();
        entries.for_each(|(sequence, order)| work_order.insert(order, sequence));
        work_order
    }

    /// Returns the round of a new entry with this sequence: the current one, or the one after the last round of its
    /// key. Rounds are counted in sequence numbers, so that entries without a key need none.
    pub fn next_round(&self, order: &QueueOrder, sequence: u64) -> u64 {
        if order.fair_key == 0 {
            return sequence;
        }
        let current = self.first_round(order).unwrap_or(sequence);
        let first = KeyedRank { round: 0, ..KeyedRank::of(order, 0) };
        let last = KeyedRank { round: u64::MAX, sequence: u64::MAX, ..first };
        let latest = self.keyed.range(first..=last).next_back();
        latest.map_or(current, |latest| current.max(latest.round + 1))
    }

    /// Returns the current round of the entries with the priority of this one.
    pub fn first_round(&self, order: &QueueOrder) -> Option<u64> {
        let priority = Reverse(Priority::of(order));
        let next = self.ranks.range(Rank { priority, round: 0, sequence: 0 }..).next();
        next.filter(|rank| rank.priority == priority).map(|rank| rank.round)
    }

    /// Adds an entry.
    pub fn insert(&mut self, order: Option<&QueueOrder>, sequence: u64) {
        self.ranks.insert(rank(order, sequence));
        if let Some(order) = order.filter(|order| order.fair_key != 0) {
            self.keyed.insert(KeyedRank::of(order, sequence));
        }
    }

    /// Removes an entry.
    pub fn remove(&mut self, order: Option<&QueueOrder>, sequence: u64) {
        self.ranks.remove(&rank(order, sequence));
        if let Some(order) = order.filter(|order| order.fair_key != 0) {
            self.keyed.remove(&KeyedRank::of(order, sequence));
        }
    }

    /// Returns the sequences of all entries, the next one first.
    pub fn sequences(&self) -> impl Iterator<Item = u64> {
        self.ranks.iter().map(|rank| rank.sequence)
    }

    /// Returns the number of entries in front of this one.
    pub fn count_before(&self, order: Option<&QueueOrder>, sequence: u64) -> usize {
        self.ranks.range(..rank(order, sequence)).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(work_order: &mut WorkOrder, sequence: u64, priority: i64, fair_key: u64) -> QueueOrder {
        let mut order = QueueOrder { priority, fair_key, ..Default::default() };
        order.round = work_order.next_round(&order, sequence);
        work_order.insert(Some(&order), sequence);
        order
    }

    fn drain(mut work_order: WorkOrder, orders: &[(u64, Option<QueueOrder>)]) -> Vec<u64> {
        let mut drained = Vec::new();
        loop {
            let next = work_order.sequences().next();
            let Some(sequence) = next else { break };
            let order = orders.iter().find(|(other, _)| *other == sequence).and_then(|(_, order)| order.as_ref());
            assert_eq!(work_order.count_before(order, sequence), 0);
            work_order.remove(order, sequence);
            drained.push(sequence);
        }
        assert!(work_order.keyed.is_empty());
        drained
    }

    /// The first entry of a key follows the current round, however many entries another key has. A higher priority
    /// precedes all of them.
    #[test]
    fn keys_take_turns_within_a_priority() {
        let mut work_order = WorkOrder::default();
        let mut orders: Vec<_> = (1..=4).map(|at| (at, Some(push(&mut work_order, at, 0, 7)))).collect();
        orders.extend([(5, Some(push(&mut work_order, 5, 0, 8))), (6, Some(push(&mut work_order, 6, 0, 8)))]);
        orders.push((7, Some(push(&mut work_order, 7, 1, 7))));
        assert_eq!(drain(work_order, &orders), [7, 1, 5, 2, 6, 3, 4]);
    }

    /// Entries from the time before a limit have no order. They count as one key.
    #[test]
    fn entries_without_an_order_take_turns_with_keys() {
        let mut orders: Vec<(u64, Option<QueueOrder>)> = (1..=3).map(|sequence| (sequence, None)).collect();
        let mut work_order = WorkOrder::of(orders.iter().map(|(sequence, order)| (*sequence, order.as_ref())));
        orders.extend((4..=5).map(|at| (at, Some(push(&mut work_order, at, 0, 8)))));
        assert_eq!(drain(work_order, &orders), [1, 4, 2, 5, 3]);
    }
}
