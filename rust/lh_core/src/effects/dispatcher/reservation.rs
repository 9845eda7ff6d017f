//! Reserves waiting polls for the claims that name them.

use std::sync::Arc;

use foldhash::HashMap;
use lh_machine::internal::ClaimTask;
use tokio::time::Instant;

use super::{PollStream, ReservedPoll, WaitingPoll};

/// Reservation of polls of one queue.
pub struct PollReservation<'a> {
    pub streams: &'a mut HashMap<u64, PollStream>,
    pub reserved: &'a mut HashMap<u64, ReservedPoll>,
    pub tenant: &'a Arc<str>,
    pub task_def: &'a Arc<str>,
}

impl PollReservation<'_> {
    /// Reserves up to `limit` polls that `next` returns. Also returns how many polls were skipped and have left the
    /// queue, because their streams do not read what they got, or because the server that forwarded them no longer
    /// waits for them.
    pub fn reserve(
        &mut self,
        limit: usize,
        mut next: impl FnMut() -> Option<(u64, WaitingPoll)>,
    ) -> (Vec<ClaimTask>, usize) {
        let since = Instant::now();
        let mut claims = Vec::with_capacity(limit);
        let mut skipped = 0;
        while claims.len() < limit
            && let Some((number, poll)) = next()
        {
            let (tenant, task_def) = (self.tenant.clone(), self.task_def.clone());
            if let Some(stream) = self.streams.get_mut(&poll.stream) {
                if stream.is_slow() {
                    stream.parked.insert(number, ReservedPoll { poll, since, tenant, task_def });
                    skipped += 1;
                    continue;
                }
                stream.waiting.remove(&number);
                stream.reserved += 1;
            } else if poll.forwarded_from.as_ref().is_some_and(|origin| origin.poll.is_abandoned()) {
                skipped += 1;
                continue;
            }
            claims.push(ClaimTask {
                task_def_name: task_def.as_ref().to_owned(),
                poll_id: number,
                client_id: poll.client_id.clone(),
                task_worker_version: poll.task_worker_version.clone(),
                takes_oldest: false,
                sequence: None,
                heartbeat_timeout_ms: poll.heartbeat_timeout_ms,
                origin: poll.origin,
                takes_preview: poll.takes_preview,
                fit: poll.fit.clone(),
            });
            self.reserved.insert(number, ReservedPoll { poll, since, tenant, task_def });
        }
        (claims, skipped)
    }
}
