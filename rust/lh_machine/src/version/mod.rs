//! Versions the behaviour of the machine. A log is replayed with the behaviour that it was written with, because
//! clients have received replies that depend on it, and messages between shards are counted.
//!
//! Each batch is stamped with the machine version of the server that wrote it. Each constant in this folder names one
//! change of behaviour, and the version that introduced it. The machine compares the two:
//!
//! ```text
//! if version.is_before(REPLAYED_FIXES) { ... }      // only for old logs
//! if version.is_at_least(REPLAYED_FIXES) { ... }    // always, except for old logs
//! ```
//!
//! The constants are not options. To read what the machine does today, take every `is_before` as false and every
//! `is_at_least` as true, and skip the files named `old_logs.rs`. A cluster also writes with an old version until its
//! last server is upgraded.

mod applications;
mod calls;
mod child_keys;
mod deadlines;
mod dispatch;
mod events;
mod history;
mod housekeeping;
mod inbox;
mod interfaces;
mod joins;
mod losses;
mod order;
mod outages;
mod pauses;
mod releases;
mod replays;
mod retries;
mod searches;
mod signatures;
mod single_effects;
mod timers;
mod up_to_18;
mod up_to_9;
mod values;
mod weights;

pub use self::{
    applications::*, calls::*, child_keys::*, deadlines::*, dispatch::*, events::*, history::*, housekeeping::*,
    inbox::*, interfaces::*, joins::*, losses::*, order::*, outages::*, pauses::*, releases::*, replays::*, retries::*,
    searches::*, signatures::*, single_effects::*, timers::*, up_to_9::*, up_to_18::*, values::*, weights::*,
};
use crate::{
    Stamp,
    mutants::{self, Mutant},
};

/// The behaviour of the machine that applies to a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MachineVersion(u32);

impl MachineVersion {
    /// Version of logs whose stamps have none.
    pub const FIRST: Self = Self(0);

    /// Version that this machine stamps its batches with.
    pub const CURRENT: Self = Self(23);

    /// Returns the version that a batch was written with.
    pub fn from_stamp(stamp: &Stamp) -> Self {
        Self(stamp.machine_version)
    }

    /// Returns the version with this number.
    pub fn from_number(number: u32) -> Self {
        Self(number)
    }

    /// Returns the number for a stamp.
    pub fn number(self) -> u32 {
        self.0
    }

    /// Returns whether this version precedes a change. That is true only for an old log, or during an upgrade.
    #[inline]
    pub fn is_before(self, change: BehaviorChange) -> bool {
        self.0 < change.first_version || change.mutant.is_some_and(mutants::is_on)
    }

    /// Returns whether this version has a change. [`Self::CURRENT`] has all changes.
    #[inline]
    pub fn is_at_least(self, change: BehaviorChange) -> bool {
        !self.is_before(change)
    }
}

/// A change of the machine's behaviour, which older logs must be replayed without.
#[derive(Clone, Copy, Debug)]
pub struct BehaviorChange {
    first_version: u32,
    /// A planted bug that restores the old behaviour, to prove that the tests notice the difference.
    mutant: Option<Mutant>,
}

impl BehaviorChange {
    const fn since(first_version: u32) -> Self {
        Self { first_version, mutant: None }
    }

    const fn undone_by(self, mutant: Mutant) -> Self {
        Self { mutant: Some(mutant), ..self }
    }
}
