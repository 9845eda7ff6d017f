//! Decides which servers a leader asks for the polls of one queue (04/E-4010).
//!
//! Asking all servers for every task would make the cost of a task grow with the cluster. A worker keeps its polls at
//! the same servers, so the leader first asks *suppliers*: servers that have sent polls before. It asks the others only
//! if tasks still wait a moment later. A request stands until it is served or withdrawn, so a poll that arrives later
//! needs no further message.

use std::collections::{BTreeMap, VecDeque};

use tokio::time::Instant;

use crate::shard::limits;

/// The servers that may be asked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum SearchScope {
    /// None, because no task lacks a poll.
    #[default]
    Idle,
    /// The suppliers, until this time.
    Suppliers(Instant),
    AllServers,
}

/// The requests for the polls of one queue.
#[derive(Debug, Default)]
pub struct PollSearch {
    /// Number of tasks that lack a poll.
    pub unserved_tasks: usize,
    scope: SearchScope,
    /// Number of polls that each server has been asked for and has not sent.
    outstanding: BTreeMap<u64, usize>,
    /// Servers that have served their latest request, the earliest first, because its worker has most likely finished
    /// its task.
    suppliers: VecDeque<u64>,
    /// Ticks since the scope has changed, or since all servers were asked again.
    ticks: u32,
}

impl PollSearch {
    /// Returns the requests that are due: servers, and the numbers of polls that replace earlier requests to them.
    pub fn take_requests(&mut self, now: Instant, all_servers: &[u64]) -> Vec<(u64, usize)> {
        let scope = match self.scope {
            _ if self.unserved_tasks == 0 => SearchScope::Idle,
            SearchScope::Idle => SearchScope::Suppliers(now + limits::SUPPLIER_PATIENCE),
            SearchScope::Suppliers(until) if now >= until => SearchScope::AllServers,
            unchanged => unchanged,
        };
        if std::mem::replace(&mut self.scope, scope) != scope {
            self.ticks = 0;
        }
        let requests: Vec<_> = match scope {
            SearchScope::Idle => {
                let asked = std::mem::take(&mut self.outstanding);
                return asked.into_keys().map(|server| (server, 0)).collect();
            }
            SearchScope::Suppliers(_) => {
                let missing = self.unserved_tasks.saturating_sub(self.outstanding.values().sum());
                let count = missing.min(self.suppliers.len());
                self.suppliers.drain(..count).map(|server| (server, missing.div_ceil(count))).collect()
            }
            SearchScope::AllServers => {
                let unasked = all_servers.iter().filter(|server| !self.outstanding.contains_key(server));
                unasked.map(|server| (*server, self.unserved_tasks)).collect()
            }
        };
        self.outstanding.extend(requests.iter().copied());
        requests
    }

    /// Records that a server has sent a poll, whether or not a task is left for it.
    pub fn on_poll_arrived(&mut self, server: u64) {
        self.unserved_tasks = self.unserved_tasks.saturating_sub(1);
        match self.outstanding.get_mut(&server) {
            Some(polls) if *polls > 1 => *polls -= 1,
            _ => drop(self.outstanding.remove(&server)),
        }
        if !self.suppliers.contains(&server) {
            self.suppliers.push_back(server);
        }
    }

    /// Counts a tick, and makes old requests due again: a server may have restarted, or lost a message.
    pub fn on_tick(&mut self) {
        self.ticks += 1;
        if self.scope == SearchScope::AllServers && self.ticks >= limits::BACKLOG_REPORT_TICKS {
            self.ticks = 0;
            self.outstanding.clear();
        }
    }

    /// Returns when further servers must be asked.
    pub fn deadline(&self) -> Option<Instant> {
        match self.scope {
            SearchScope::Suppliers(until) => Some(until),
            SearchScope::Idle | SearchScope::AllServers => None,
        }
    }

    /// Returns whether no request stands or will become due.
    pub fn is_idle(&self) -> bool {
        self.scope == SearchScope::Idle
    }

    /// Returns whether the queue has needed no polls for so long that its suppliers can be forgotten.
    pub fn has_expired(&self) -> bool {
        self.ticks >= limits::SUPPLIERS_TTL_TICKS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVERS: [u64; 4] = [2, 3, 4, 5];

    fn requests(search: &mut PollSearch, tasks: usize, now: Instant) -> Vec<(u64, usize)> {
        search.unserved_tasks = tasks;
        search.take_requests(now, &SERVERS)
    }

    /// 04/E-4010: after the first task, a single free worker is found with one request, and without a tick.
    #[test]
    fn a_supplier_is_asked_alone_and_at_once() {
        let mut search = PollSearch::default();
        assert_eq!(requests(&mut search, 1, Instant::now()), []);
        let now = search.deadline().expect("a task waits");
        assert_eq!(requests(&mut search, 1, now), SERVERS.map(|server| (server, 1)));
        search.on_poll_arrived(4);
        assert_eq!(requests(&mut search, 0, now), [(2, 0), (3, 0), (5, 0)]);
        for _ in 0..3 {
            assert_eq!(requests(&mut search, 1, now), [(4, 1)]);
            assert_eq!(requests(&mut search, 1, now), []);
            search.on_poll_arrived(4);
            assert_eq!(requests(&mut search, 0, now), []);
        }
    }

    #[test]
    fn a_silent_supplier_is_replaced() {
        let mut search = PollSearch::default();
        search.on_poll_arrived(4);
        assert_eq!(requests(&mut search, 1, Instant::now()), [(4, 1)]);
        let now = search.deadline().expect("a task waits");
        assert_eq!(requests(&mut search, 1, now), [(2, 1), (3, 1), (5, 1)]);
        search.on_poll_arrived(5);
        assert_eq!(requests(&mut search, 0, now), [(2, 0), (3, 0), (4, 0)]);
        assert_eq!(requests(&mut search, 1, now), [(5, 1)]);
    }

    /// While all workers are busy, further tasks cause no messages.
    #[test]
    fn requests_stand_until_they_are_served_or_old() {
        let mut search = PollSearch::default();
        requests(&mut search, 1, Instant::now());
        let now = search.deadline().expect("a task waits");
        requests(&mut search, 1, now);
        assert_eq!(requests(&mut search, 900, now), []);
        search.on_poll_arrived(3);
        assert_eq!(requests(&mut search, 899, now), [(3, 899)]);
        (0..limits::BACKLOG_REPORT_TICKS).for_each(|_| search.on_tick());
        assert_eq!(requests(&mut search, 899, now), SERVERS.map(|server| (server, 899)));
    }
}
