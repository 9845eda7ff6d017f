//! Reads stored records for a shard in a background job, the records of many commands with one read of the store.
//!
//! The store may lack recent changes. The state has them, and prefers its own records to fetched ones.
//!
//! Each request has a *ticket*, a number that the shard chooses and that comes back with the values.

use std::{
    io,
    ops::Range,
    sync::{Arc, mpsc},
};

use lh_machine::run::encoding::archived_parts::read_records;
use tokio::sync::mpsc::UnboundedSender;

use crate::ports::{BackgroundJob, JobSpawner, NextRun, ServerFailure, Store};
use crate::shard::{
    event::ShardEvent,
    limits,
    store_jobs::job_sender::{self, JobSender},
};

/// Stored values by key; `None` if the store has no such key.
pub type FetchReply = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// Which of the requested records a fetch returns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum FetchExtent {
    /// All of them.
    All,
    /// The first records, until their size reaches [`limits::PREFETCH_BYTES`].
    Bounded,
}

struct FetchRequest {
    ticket: u64,
    selection: FetchSelection,
}

/// The records that a request reads.
enum FetchSelection {
    Keys(Vec<Vec<u8>>, FetchExtent),
    /// The first records of a range, up to a number.
    Range(Range<Vec<u8>>, usize),
}

/// Sends fetch requests to the shard's fetch job. Dropping the `Fetcher` ends the job.
pub struct Fetcher {
    requests: JobSender<FetchRequest>,
}

impl Fetcher {
    /// Starts the fetch job of one shard. It replies with [`ShardEvent::Fetched`].
    pub fn start(
        jobs: &dyn JobSpawner,
        shard: u32,
        store: Arc<dyn Store>,
        events: UnboundedSender<ShardEvent>,
    ) -> io::Result<Self> {
        let name = format!("fetch-{shard}");
        let requests = JobSender::start(jobs, name, |inbox| FetchJob { store, events, inbox })?;
        Ok(Self { requests })
    }

    /// Requests the values of these keys. The event contains `ticket`.
    pub fn fetch(&self, ticket: u64, keys: Vec<Vec<u8>>, extent: FetchExtent) {
        // The job ends only with the shard, so a failed send needs no handling.
        self.requests.send(FetchRequest { ticket, selection: FetchSelection::Keys(keys, extent) });
    }

    /// Requests the first entries of a range, as [`Store::scan`] returns them. The event contains `ticket`.
    pub fn scan(&self, ticket: u64, range: Range<Vec<u8>>, limit: usize) {
        self.requests.send(FetchRequest { ticket, selection: FetchSelection::Range(range, limit) });
    }
}

struct FetchJob {
    store: Arc<dyn Store>,
    events: UnboundedSender<ShardEvent>,
    inbox: mpsc::Receiver<FetchRequest>,
}

impl BackgroundJob for FetchJob {
    fn run_once(&mut self) -> NextRun {
        let mut ended = false;
        while let Some(first) = job_sender::try_receive(&self.inbox, &mut ended) {
            if !self.read_batch(first) {
                return NextRun::Never;
            }
        }
        if ended { NextRun::Never } else { NextRun::OnWake }
    }
}

impl FetchJob {
    /// Handles this request and those queued behind it with one read of the store. Returns false if the shard has
    /// stopped.
    fn read_batch(&self, first: FetchRequest) -> bool {
        let mut tickets: Vec<(u64, usize)> = Vec::new();
        let mut keys: Vec<Vec<u8>> = Vec::new();
        let mut next = Some(first);
        while let Some(FetchRequest { ticket, selection }) = next.take() {
            // A shard has one bounded fetch or scan at a time, so there is none to combine it with.
            let values = match selection {
                FetchSelection::Keys(more, FetchExtent::All) => {
                    tickets.push((ticket, more.len()));
                    keys.extend(more);
                    next = if keys.len() < limits::FETCH_KEYS { self.inbox.try_recv().ok() } else { None };
                    continue;
                }
                FetchSelection::Keys(keys, FetchExtent::Bounded) => self.look_up_first(&keys),
                FetchSelection::Range(range, limit) => self.scan(&range, limit),
            };
            if !self.reply(values.map(|values| vec![(ticket, values)])) {
                return false;
            }
        }
        tickets.is_empty() || self.reply(self.look_up(keys).map(|values| split(tickets, values)))
    }

    /// Returns false if the shard has stopped.
    fn reply(&self, results: io::Result<Vec<(u64, FetchReply)>>) -> bool {
        let event = match results {
            Ok(results) => ShardEvent::Fetched(results),
            Err(error) => ShardEvent::Failed(ServerFailure::of_io_error("store: reading failed", &error)),
        };
        self.events.send(event).is_ok()
    }

    fn scan(&self, range: &Range<Vec<u8>>, limit: usize) -> io::Result<FetchReply> {
        let entries = self.store.scan(&range.start, &range.end, limit)?;
        Ok(entries.into_iter().map(|(key, value)| (key, Some(value))).collect())
    }

    fn look_up_first(&self, keys: &[Vec<u8>]) -> io::Result<FetchReply> {
        let (mut values, mut bytes) = (Vec::new(), 0);
        for slice in keys.chunks(limits::PREFETCH_SLICE_KEYS) {
            let found = self.look_up(slice.to_vec())?;
            bytes += found.iter().filter_map(|(_, value)| value.as_ref()).map(Vec::len).sum::<usize>();
            values.extend(found);
            if bytes >= limits::PREFETCH_BYTES {
                break;
            }
        }
        Ok(values)
    }

    fn look_up(&self, keys: Vec<Vec<u8>>) -> io::Result<FetchReply> {
        let stored = read_records(&keys, |keys| {
            let values = self.store.get_many(keys)?;
            if values.len() != keys.len() {
                return Err(io::Error::other("the store returned another number of values than requested"));
            }
            Ok(values)
        })?;
        Ok(keys.into_iter().zip(stored).collect())
    }
}

fn split(tickets: Vec<(u64, usize)>, values: FetchReply) -> Vec<(u64, FetchReply)> {
    let mut values = values.into_iter();
    tickets.into_iter().map(|(ticket, count)| (ticket, values.by_ref().take(count).collect())).collect()
}
