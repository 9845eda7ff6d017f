//! Reads stored records for a shard in a background job, the records of many commands with one read of the store.
//!
//! The store may lack recent changes. The state has them, and prefers its own records to fetched ones.

use std::{
    io,
    sync::{Arc, mpsc},
};

use lh_machine::run::encoding::archived_parts::read_records;
use tokio::sync::mpsc::UnboundedSender;

use super::{
    event::ShardEvent,
    job_sender::{self, JobSender},
    limits,
};
use crate::ports::{BackgroundJob, JobSpawner, NextRun, ServerFailure, Store};

/// Stored values by key; `None` if the store has no such key.
pub type FetchReply = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// Which of the requested records a fetch returns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum FetchExtent {
    /// All of them.
    All,
    /// The first ones, until they have [`limits::PREFETCH_BYTES`].
    Bounded,
}

struct FetchRequest {
    ticket: u64,
    extent: FetchExtent,
    keys: Vec<Vec<u8>>,
}

/// Sends fetch requests to the shard's fetch job. Dropping the `Fetcher` ends the job.
pub struct Fetcher {
    requests: JobSender<FetchRequest>,
    store: Arc<dyn Store>,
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
        let requests = JobSender::start(jobs, name, |inbox| FetchJob { store: store.clone(), events, inbox })?;
        Ok(Self { requests, store })
    }

    /// Requests the values of these keys. The event contains `ticket`.
    pub fn fetch(&self, ticket: u64, keys: Vec<Vec<u8>>, extent: FetchExtent) {
        // The job ends only with the shard, so a failed send needs no handling.
        self.requests.send(FetchRequest { ticket, extent, keys });
    }

    /// Returns at most `limit` entries with start <= key < end, ascending. Reads the store on the caller's thread.
    pub fn scan(&self, start: &[u8], end: &[u8], limit: usize) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
        self.store.scan(start, end, limit)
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
        while let Some(FetchRequest { ticket, extent, keys: more }) = next {
            if extent == FetchExtent::Bounded {
                // A follower has one fetch at a time, so there is none to combine it with.
                if !self.reply(self.look_up_first(&more).map(|values| vec![(ticket, values)])) {
                    return false;
                }
                break;
            }
            tickets.push((ticket, more.len()));
            keys.extend(more);
            next = if keys.len() < limits::FETCH_KEYS { self.inbox.try_recv().ok() } else { None };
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
