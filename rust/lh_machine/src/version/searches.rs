//! Versions the indexes that searches read.

use super::BehaviorChange;

/// The values of thread 0 are indexed by the start of their run. Before version 21, they are
/// indexed by the creation of their Variables, like those of other threads (07/E-5201).
pub const VALUE_INDEX_BY_START: BehaviorChange = BehaviorChange::since(21);

/// The searchable TIMESTAMPs of thread 0 are indexed, so that a range need not read their runs. Before version 22, they
/// have no entries (07/E-6110).
pub const INDEXED_TIMES: BehaviorChange = BehaviorChange::since(22);

/// A run that is older than the index key can get it. Before version 23, there was no such key (10/E-9310).
pub const DIGESTED_VALUES: BehaviorChange = BehaviorChange::since(23);
