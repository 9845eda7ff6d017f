//! Keeps a permit pool in memory between two commands.
//!
//! A limit with `by` has a pool for each value, and most of these pools have a single holder. The sorted sets that a
//! pool derives from its records, its *orders*, would take kilobytes for each value, so a small pool keeps only its
//! records.

use std::borrow::Cow;

use super::permit_pool::{PermitPool, PoolUse};
use crate::{internal::PermitRecord, state::packed_records::RecordPage};

/// Number of records up to which a pool derives its orders again for each command, at a microsecond per record.
const SMALL_POOL_RECORDS_MAX: usize = 4;

/// A pool that no command is using.
#[derive(Debug)]
pub enum ResidentPool {
    /// A pool without its derived orders.
    Small(Box<SmallPool>),
    /// A complete pool.
    Large(Box<PermitPool>),
}

/// What a restart would keep of a pool, and its numbers for lists.
#[derive(Debug)]
pub struct SmallPool {
    records: RecordPage<PermitRecord>,
    armed_ms: i64,
    numbers: PoolUse,
}

impl ResidentPool {
    /// Chooses the form for a pool whose changes have been taken.
    pub fn new(pool: PermitPool) -> Self {
        if pool.records().len() > SMALL_POOL_RECORDS_MAX {
            return Self::Large(Box::new(pool));
        }
        let records = pool.records().to_page();
        Self::Small(Box::new(SmallPool { records, armed_ms: pool.armed_ms, numbers: pool.numbers() }))
    }

    /// Returns the numbers of holders and starts.
    pub fn numbers(&self) -> PoolUse {
        match self {
            Self::Small(small) => small.numbers,
            Self::Large(pool) => pool.numbers(),
        }
    }

    /// Returns the due time of the pool's timer; 0 = none.
    pub fn armed_ms(&self) -> i64 {
        match self {
            Self::Small(small) => small.armed_ms,
            Self::Large(pool) => pool.armed_ms,
        }
    }

    /// Returns the complete pool for reading.
    pub fn to_pool(&self) -> Cow<'_, PermitPool> {
        match self {
            Self::Small(small) => Cow::Owned(small.unpack()),
            Self::Large(pool) => Cow::Borrowed(pool),
        }
    }

    /// Returns the complete pool for a command.
    pub fn into_pool(self) -> PermitPool {
        match self {
            Self::Small(small) => small.unpack(),
            Self::Large(pool) => *pool,
        }
    }
}

impl SmallPool {
    fn unpack(&self) -> PermitPool {
        let mut pool = PermitPool::default();
        pool.armed_ms = self.armed_ms;
        self.records.iter().for_each(|(sequence, record)| pool.load(sequence, record));
        pool
    }
}
