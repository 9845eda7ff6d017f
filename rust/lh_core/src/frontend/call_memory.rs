//! Limits the memory of calls in progress. Large messages have a pool of their own, so that small calls are still
//! served when large ones have used up theirs.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use crate::{
    frontend::limits,
    ports::{RefusedReports, ShardError},
};

/// Memory of all calls in progress.
#[derive(Debug)]
pub struct CallMemory {
    calls: MemoryPool,
    large: MemoryPool,
    refusals: RefusedReports,
}

#[derive(Debug)]
struct MemoryPool {
    used: AtomicUsize,
    limit: usize,
}

impl MemoryPool {
    fn new(limit: usize) -> Self {
        Self { used: AtomicUsize::new(0), limit }
    }

    fn add(&self, bytes: usize) {
        self.used.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Reserves memory. Returns false, and reserves nothing, if there is not enough.
    fn try_acquire(&self, bytes: usize) -> bool {
        let used = self.used.fetch_add(bytes, Ordering::Relaxed);
        let fits = used.saturating_add(bytes) <= self.limit;
        if !fits {
            self.release(bytes);
        }
        fits
    }

    fn release(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
    }
}

impl CallMemory {
    /// Creates a limit of `bytes`: half for calls, half for large messages. Each refused request is counted in
    /// `refusals`, because a report would have been refused like it.
    pub fn new(bytes: usize, refusals: RefusedReports) -> Arc<Self> {
        Arc::new(Self {
            calls: MemoryPool::new(bytes / 2),
            large: MemoryPool::new((bytes / 2).max(limits::MAX_MESSAGE_BYTES)),
            refusals,
        })
    }

    /// Reserves the fixed part of one call until the reservation is dropped. Errors: `Exhausted`.
    pub fn reserve_call(self: &Arc<Self>) -> Result<MemoryReservation, ShardError> {
        if !self.calls.try_acquire(limits::CALL_BYTES) {
            self.refusals.count();
            return Err(ShardError::Exhausted("the server is overloaded: too many calls are in progress".to_owned()));
        }
        Ok(MemoryReservation { memory: self.clone(), call: limits::CALL_BYTES, large: 0 })
    }

    /// Reserves memory for a message that waits to be sent. Errors: `Exhausted`. With `must_send`, the reservation
    /// succeeds even above the limit.
    pub fn reserve_message(self: &Arc<Self>, bytes: usize, must_send: bool) -> Result<MemoryReservation, ShardError> {
        if must_send {
            self.large.add(bytes);
        } else if !self.large.try_acquire(bytes) {
            return Err(too_many_large_messages());
        }
        Ok(MemoryReservation { memory: self.clone(), call: 0, large: bytes })
    }

    /// Returns the reserved bytes.
    pub fn used(&self) -> usize {
        self.calls.used.load(Ordering::Relaxed) + self.large.used.load(Ordering::Relaxed)
    }
}

fn too_many_large_messages() -> ShardError {
    ShardError::Exhausted("the server is overloaded: too many large messages are in progress".to_owned())
}

/// Reserved memory, which is released when this is dropped.
#[derive(Debug)]
pub struct MemoryReservation {
    memory: Arc<CallMemory>,
    call: usize,
    large: usize,
}

impl MemoryReservation {
    /// Grows the reservation to cover a message of which `bytes` have been received. Errors: `Exhausted`.
    pub fn grow_to(&mut self, bytes: usize) -> Result<(), ShardError> {
        let more = bytes.saturating_sub(self.call + self.large);
        if more == 0 {
            return Ok(());
        }
        if !self.memory.large.try_acquire(more) {
            self.memory.refusals.count();
            return Err(too_many_large_messages());
        }
        self.large += more;
        Ok(())
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        if self.call > 0 {
            self.memory.calls.release(self.call);
        }
        if self.large > 0 {
            self.memory.large.release(self.large);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Calls and large messages have separate limits, and dropped reservations are released.
    #[test]
    fn calls_and_large_messages_have_separate_limits() {
        let half = 2 * limits::MAX_MESSAGE_BYTES;
        let memory = CallMemory::new(2 * half, RefusedReports::default());
        let mut call = memory.reserve_call().unwrap();
        call.grow_to(limits::CALL_BYTES).unwrap();
        assert_eq!(memory.used(), limits::CALL_BYTES, "a small message is covered already");
        call.grow_to(half + limits::CALL_BYTES).unwrap();
        assert!(matches!(memory.reserve_message(1, false), Err(ShardError::Exhausted(_))));
        let forced = memory.reserve_message(1, true).unwrap();
        let mut calls = vec![memory.reserve_call().unwrap()];
        assert!(calls[0].grow_to(limits::CALL_BYTES + 1).is_err());
        while let Ok(reservation) = memory.reserve_call() {
            calls.push(reservation);
        }
        assert_eq!(calls.len() + 1, half / limits::CALL_BYTES);
        assert_eq!(memory.refusals.own(), 2, "the two requests count, and the response does not");
        drop((call, forced, calls));
        assert_eq!(memory.used(), 0);
    }
}
