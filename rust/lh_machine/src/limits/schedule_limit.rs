//! Defines the built-in limit under which the runs of one schedule take turns (07/E-7042).
//!
//! A schedule holds back its next start only for its latest run. A rescue or a rerun can revive any earlier run, and
//! both already wait for permits. So every run of a schedule that forbids overlaps needs the one permit of its pool.

use std::sync::{Arc, LazyLock};

use super::{DefinedLimit, requester::NeededPermit};
use crate::{admin::Limit, run::Run};

/// No limit of a tenant can have this name, because it contains spaces.
static LIMIT: LazyLock<Arc<DefinedLimit>> = LazyLock::new(|| {
    let (name, by) = ("one run per schedule".to_owned(), "schedule".to_owned());
    Arc::new(DefinedLimit { uid: 0, limit: Limit { name, by, running: Some(1), ..Default::default() } })
});

/// Returns the limit if it has this name.
pub(super) fn named(name: &str) -> Option<&'static Arc<DefinedLimit>> {
    (LIMIT.name == name).then(|| &*LIMIT)
}

/// Returns the permit that a run needs; `None` unless its schedule forbids overlaps.
pub(super) fn permit_of(run: &Run) -> Option<NeededPermit<'static>> {
    let time = run.history.scheduled.as_deref().filter(|time| time.is_exclusive)?;
    Some(NeededPermit { limit: &LIMIT, pool: LIMIT.pool(&time.schedule_id), label: None, weight: 0 })
}
