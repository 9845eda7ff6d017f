//! Versions the rules by which an effect happens once.

use super::BehaviorChange;

/// An idempotency key is derived from its call. Before version 23, it was the guid of the TaskRun (04/E-7000).
pub const CALL_KEYS: BehaviorChange = BehaviorChange::since(23);

/// A timeout waits for the end of its function. Before version 23, the next attempt could run beside it (04/E-7030).
pub const AWAITED_TIMEOUTS: BehaviorChange = BehaviorChange::since(23);

/// A rerun takes the place of an open run. Before version 23, both continued (03/E-7040).
pub const OPEN_RUN_TAKEOVER: BehaviorChange = BehaviorChange::since(23);

/// One run gets each event of a key, and the key of a run stands for its inputs. Before version 23, every run got
/// every event, and inputs were not compared (05/E-7050, 03/E-7060).
pub const EXCLUSIVE_KEYS: BehaviorChange = BehaviorChange::since(23);

/// A plain schedule can let its starts wait for the previous run. Before version 23, they overlapped (07/E-7041).
pub const SEPARATE_SCHEDULED_RUNS: BehaviorChange = BehaviorChange::since(23);
