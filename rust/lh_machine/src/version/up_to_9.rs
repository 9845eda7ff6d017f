//! Selects the behaviours that machine versions 1 to 9 have changed.

use super::BehaviorChange;
use crate::mutants::Mutant;

/// An apostrophe in a format string quotes only directly before a brace. Before version 1, every
/// apostrophe did (01/ASG-4).
pub const LITERAL_APOSTROPHES: BehaviorChange = BehaviorChange::since(1);

/// A correlation key may contain `/` and `~`, and an empty key fails the node. Before version 1, NodeRuns waited for
/// such keys in vain (05/E-44, E-48).
pub const ANY_CORRELATION_KEY: BehaviorChange = BehaviorChange::since(1);

/// Texts of a report that are too long are truncated. Before version
/// 1, they ended the task (04/TW-47).
pub const TRUNCATED_TEXTS: BehaviorChange = BehaviorChange::since(1);

/// A schedule that could never start a run is rejected. Before version
/// 1, it was stored (07/SC-3, SC-4).
pub const SCHEDULE_CHECK: BehaviorChange = BehaviorChange::since(1);

/// A start in a minute that clocks skip happens right after the gap. Before
/// version 1, it was omitted (07/SC-5).
pub const STARTS_AFTER_GAPS: BehaviorChange = BehaviorChange::since(1);

/// A schedule catches up on a limited number of missed starts only. Before version 2, it caught up
/// on all (07/SC-9).
pub const MISSED_START_LIMIT: BehaviorChange = BehaviorChange::since(2);

/// The limit is 100 for starts that were missed while no server was running. Before version 3, it
/// was 750 (07/SC-9).
pub const LOW_MISSED_START_LIMIT: BehaviorChange = BehaviorChange::since(3);

/// A wait that started at a time to which the clock was wrongly set starts again when the run is
/// next processed. Before version 2, it lasted longer by that difference (decision 018).
pub const CLOCK_CORRECTION: BehaviorChange = BehaviorChange::since(2);

/// User tasks of halted threads are cancelled when their run ends. Before version 1, those that
/// were halted manually stayed open (06/U-69).
pub const HALTED_FORM_CANCELLATION: BehaviorChange = BehaviorChange::since(1);

/// Metrics are recorded by minute. Before version 3, there were none (07/M-1).
pub const METRICS: BehaviorChange = BehaviorChange::since(3);

/// Requests under quotas are counted as well. Before version 4, the command for it
/// was rejected as unknown (07/Q-11).
pub const QUOTA_USAGE: BehaviorChange = BehaviorChange::since(4);

/// Changes are recorded in the tenant's change feed. Before version 5, there was none (07/T-3).
pub const CHANGE_FEED: BehaviorChange = BehaviorChange::since(5);

/// Stored records omit data that follows from the rest of them. Before version 6, they did not. The change needs a
/// version because a server may receive a copy of a newer server's store.
pub const SHORT_RECORDS: BehaviorChange = BehaviorChange::since(6);

/// An INT and a DOUBLE are compared by their numeric values. Before version 7, they could not be
/// compared (01/CMP-1).
pub const MIXED_NUMBER_COMPARISON: BehaviorChange = BehaviorChange::since(7);

/// An attempt that its worker returns unfinished is followed by another attempt, and uses no retry. Before version 7,
/// it counted as failed (04/TW-55a).
pub const HANDED_BACK_TASKS: BehaviorChange = BehaviorChange::since(7);

/// An input of a task or a child run is masked if it was computed from a masked variable. Before
/// version 7, only the TaskDef decided (01/MSK-2).
pub const DERIVED_INPUT_MASKS: BehaviorChange = BehaviorChange::since(7);

/// Masked results, events and struct fields mask what is computed from them, too, including variables, results of
/// threads and error messages. Before version 9, all of these were shown (01/MSK-4).
pub const DERIVED_MASKS: BehaviorChange = BehaviorChange::since(9).undone_by(Mutant::MaskLostWithResult);

/// The changes of deleted runs can be removed from the change feed. Before version 7, the command for
/// it was rejected as unknown (07/T-10).
pub const CHANGE_ERASURE: BehaviorChange = BehaviorChange::since(7);

/// An erasure deletes events that were posted to an id without a run. Before version 9, they stayed
/// (07/T-11).
pub const EARLY_EVENT_ERASURE: BehaviorChange = BehaviorChange::since(9);

/// Shards know the command that carries several messages of another shard. Before version 7, each
/// message was a command of its own.
pub const MESSAGE_GROUPS: BehaviorChange = BehaviorChange::since(7);

/// A run may pass any number of nodes in one command if it does not loop. Before version 7, it could
/// pass 512 (03/E-307).
pub const LOOP_DETECTION: BehaviorChange = BehaviorChange::since(7);

/// Data of large runs that no longer change have records of their own. Before version 7, they were part
/// of the run's record.
pub const ARCHIVED_PARTS: BehaviorChange = BehaviorChange::since(7);

/// A TASK node may omit inputs at the end that have a default. Before version 9, the node failed
/// (02/TD-5).
pub const OMITTED_INPUTS: BehaviorChange = BehaviorChange::since(9);

/// The failure of a task has all lines of a Python exception. Before version 9, it had the last one
/// (04/TW-57a).
pub const MULTILINE_EXCEPTIONS: BehaviorChange = BehaviorChange::since(9);

/// The ids of child runs have a maximum length. Before version 7, they had none (03/E-485).
pub const CHILD_ID_LIMIT: BehaviorChange = BehaviorChange::since(7);

/// A range of weekdays may end on Sunday, e.g. `SAT-SUN`. Before version 7, such a schedule was
/// rejected (07/SC-4).
pub const RANGES_TO_SUNDAY: BehaviorChange = BehaviorChange::since(7);

/// Trees can move between run shards. Before version 8, the commands for it were rejected as unknown.
pub const TREE_MOVES: BehaviorChange = BehaviorChange::since(8);

/// Limits can be defined. Before version 8, they had no effect.
pub const LIMITS: BehaviorChange = BehaviorChange::since(8);

/// Each value is a key of its own for limits, and a missing value has no key. Before version 9, its text was the key,
/// which was empty for collections and missing values (04/L-9).
pub const DISTINCT_LIMIT_KEYS: BehaviorChange = BehaviorChange::since(9);

/// A permit pool drops the holder and the value of work that has ended. Before version 9, it kept
/// them for the period of its starts (04/L-9).
pub const LIMIT_KEY_REMOVAL: BehaviorChange = BehaviorChange::since(9).undone_by(Mutant::LimitKeyOutlivesErasure);

/// Priorities keep their fractions. Before version 9, they were truncated (04/L-2).
pub const FRACTIONAL_PRIORITIES: BehaviorChange = BehaviorChange::since(9).undone_by(Mutant::PriorityTruncated);

/// Limits count work that began before them. Before version 9, the command for it was rejected as
/// unknown (04/L-10).
pub const RUNNING_WORK_COUNTS: BehaviorChange = BehaviorChange::since(9);

/// The ancestors that a rescue revives need permits. Before version 9, they did not (04/L-7).
pub const ANCESTOR_PERMITS: BehaviorChange = BehaviorChange::since(9).undone_by(Mutant::ParentRescuedWithoutPermit);

/// Limits that refuse runs are asked first, while clients cannot see the run. Before version 9, a run
/// could be refused after it had waited or replaced another one (04/L-11).
pub const EARLY_REFUSALS: BehaviorChange = BehaviorChange::since(9).undone_by(Mutant::VisibleRunRefused);

/// A value may have three megabytes, and is stored once per run if it is large. Before version 8, one
/// megabyte was the limit, also for whole TaskRuns, and each record had its own copy (01/SIZ-1).
pub const LARGE_VALUES: BehaviorChange = BehaviorChange::since(8);

/// The attempts of a thread that was stopped or has lost a race are withdrawn. Before version 9, they
/// were handed out, retries included (04/TW-15a).
pub const WITHDRAWN_ATTEMPTS: BehaviorChange = BehaviorChange::since(9);

/// A halted node takes an event that arrived before its timeout. Before version 9, the timeout failed
/// the node when it resumed (05/E-39).
pub const EVENTS_WHILE_HALTED: BehaviorChange = BehaviorChange::since(9);

/// A rescue is refused if it would revive a parent thread whose failure is being handled, and a refused rescue leaves
/// all ancestors as they were. Before version 9, only the named thread was checked, and the runs above the parent were
/// revived (03/E-733, E-735).
pub const RESCUED_PARENT_CHECK: BehaviorChange = BehaviorChange::since(9);

/// Expressions can call functions. Before version 9, a call failed as a format that is no text
/// (01/FUN-1).
pub const EXPRESSION_FUNCTIONS: BehaviorChange = BehaviorChange::since(9);

/// Runs can be cancelled. Before version 9, the command for it was rejected (03/E-710).
pub const RUN_CANCELLATION: BehaviorChange = BehaviorChange::since(9);

/// A replaced run ends like a cancelled one. Before version 9, its tasks and child runs continued
/// (04/L-7).
pub const REPLACED_RUN_CANCELLATION: BehaviorChange = BehaviorChange::since(9).undone_by(Mutant::ReplacedRunContinues);

/// Attempts that have not begun get the corrected value of a variable. Before version 9, a TaskRun
/// kept its first inputs (03/E-752).
pub const CORRECTED_INPUTS: BehaviorChange = BehaviorChange::since(9).undone_by(Mutant::StaleInputAfterCorrection);

/// Runs record earlier values of their variables, and clients can correct a variable. Before version 8,
/// the command for it was rejected as unknown (03/E-750).
pub const VARIABLE_HISTORY: BehaviorChange = BehaviorChange::since(8);

/// A correction or a rerun is refused if it gives a masked variable or field the mask as its value.
/// Before version 9, the mask replaced the value (01/MSK-6).
pub const MASK_VALUE_CHECK: BehaviorChange = BehaviorChange::since(9);

/// A migration preserves results, waits and the order of steps, or is refused. Before version 9,
/// results were found by node name, and waits began again (02/M-20, M-22 to M-25).
pub const SAFE_MIGRATIONS: BehaviorChange = BehaviorChange::since(9);

/// The names of [`crate::extensions`] have a meaning, and workers can describe their exceptions. Before
/// version 9, they had none (03/E-1001).
pub const EXTENSIONS: BehaviorChange = BehaviorChange::since(9);

/// JSON is converted to Arrays, Maps and Structs, and back. Before version 9, the node failed
/// (01/CST-7).
pub const JSON_CONVERSION: BehaviorChange = BehaviorChange::since(9);

/// A format string can have the placeholder `{0,exact}`. Before version 9, the node failed (01/ASG-5a).
pub const EXACT_FORMAT: BehaviorChange = BehaviorChange::since(9);

/// A loop that makes progress continues in later commands. Before version 9, it failed (03/E-307).
pub const SLICED_LOOPS: BehaviorChange = BehaviorChange::since(9);

/// The store contains the machine version that it was written with, so that no older program opens
/// it. Programs up to version 6 do not check it.
pub const STORED_VERSION: BehaviorChange = BehaviorChange::since(7);
