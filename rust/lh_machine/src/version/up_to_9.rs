//! Selects the behaviours that machine versions 1 to 9 have changed.

use super::MachineVersion;
use crate::mutants::{self, Mutant};

impl MachineVersion {
    /// Returns whether an apostrophe in a format string quotes only directly before a brace. Before version 1, every
    /// apostrophe did (01/ASG-4).
    pub fn quotes_before_braces(self) -> bool {
        self.0 >= 1
    }

    /// Returns whether a correlation key may contain `/` and `~`, and an empty one fails the node. Before version 1,
    /// NodeRuns waited for both in vain (05/E-44, E-48).
    pub fn takes_any_key(self) -> bool {
        self.0 >= 1
    }

    /// Returns whether texts of a report that are too long are truncated. Before version
    /// 1, they ended the task (04/TW-47).
    pub fn truncates_texts(self) -> bool {
        self.0 >= 1
    }

    /// Returns whether a schedule that could never start a run is rejected. Before version
    /// 1, it was stored (07/SC-3, SC-4).
    pub fn checks_schedules(self) -> bool {
        self.0 >= 1
    }

    /// Returns whether a start in a minute that clocks skip happens right after the gap. Before
    /// version 1, it was omitted (07/SC-5).
    pub fn fires_after_gaps(self) -> bool {
        self.0 >= 1
    }

    /// Returns whether a schedule catches up on a limited number of missed starts only. Before version 2, it caught up
    /// on all (07/SC-9).
    pub fn limits_missed_starts(self) -> bool {
        self.0 >= 2
    }

    /// Returns whether the limit is 100 for starts that were missed while no server was running. Before version 3, it
    /// was 750 (07/SC-9).
    pub fn has_low_missed_start_limit(self) -> bool {
        self.0 >= 3
    }

    /// Returns whether a wait that started at a time to which the clock was wrongly set starts again when the run is
    /// next processed. Before version 2, it lasted longer by that difference (decision 018).
    pub fn follows_set_clocks(self) -> bool {
        self.0 >= 2
    }

    /// Returns whether user tasks of halted threads are cancelled when their run ends. Before version 1, those that
    /// were halted manually stayed open (06/U-69).
    pub fn cancels_with_the_run(self) -> bool {
        self.0 >= 1
    }

    /// Returns whether metrics are recorded by minute. Before version 3, there were none (07/M-1).
    pub fn records_metrics(self) -> bool {
        self.0 >= 3
    }

    /// Returns whether requests under quotas are counted as well. Before version 4, the command for it
    /// was rejected as unknown (07/Q-11).
    pub fn counts_quota_use(self) -> bool {
        self.0 >= 4
    }

    /// Returns whether changes are recorded in the tenant's change feed. Before version 5, there was none (07/T-3).
    pub fn records_changes(self) -> bool {
        self.0 >= 5
    }

    /// Returns whether stored records omit data that follows from the rest of them. Before version 6, they did not. A
    /// server may receive the data of a newer one.
    pub fn shortens_records(self) -> bool {
        self.0 >= 6
    }

    /// Returns whether an INT and a DOUBLE are compared by their numeric values. Before version 7, they could not be
    /// compared (01/CMP-1).
    pub fn compares_number_types(self) -> bool {
        self.0 >= 7
    }

    /// Returns whether an attempt that its worker returns unfinished is followed by another one that does not count.
    /// Before version 7, it counted as failed (04/TW-55a).
    pub fn reschedules_returned_tasks(self) -> bool {
        self.0 >= 7
    }

    /// Returns whether an input of a task or a child run is masked if it was computed from a masked variable. Before
    /// version 7, only the TaskDef decided (01/MSK-2).
    pub fn masks_inputs_by_source(self) -> bool {
        self.0 >= 7
    }

    /// Returns whether masked results, events and struct fields mask what is computed from them, too, and whether that
    /// includes variables, results of threads and error messages. Before version 9, all of these were shown (01/MSK-4).
    pub fn masks_all_by_source(self) -> bool {
        self.0 >= 9 && !mutants::is_on(Mutant::MaskLostWithResult)
    }

    /// Returns whether the changes of deleted runs can be removed from the change feed. Before version 7, the command for
    /// it was rejected as unknown (07/T-10).
    pub fn erases_changes(self) -> bool {
        self.0 >= 7
    }

    /// Returns whether an erasure deletes events that were posted to an id without a run. Before version 9, they stayed
    /// (07/T-11).
    pub fn erases_early_events(self) -> bool {
        self.0 >= 9
    }

    /// Returns whether shards know the command that carries several messages of another shard. Before version 7, each
    /// message was a command of its own.
    pub fn knows_message_groups(self) -> bool {
        self.0 >= 7
    }

    /// Returns whether a run may pass any number of nodes in one command if it does not loop. Before version 7, it could
    /// pass 512 (03/E-307).
    pub fn limits_loops_only(self) -> bool {
        self.0 >= 7
    }

    /// Returns whether data of large runs that no longer change have records of their own. Before version 7, they were part
    /// of the run's record.
    pub fn archives_parts(self) -> bool {
        self.0 >= 7
    }

    /// Returns whether a TASK node may omit inputs at the end that have a default. Before version 9, the node failed
    /// (02/TD-5).
    pub fn allows_omitted_inputs(self) -> bool {
        self.0 >= 9
    }

    /// Returns whether the failure of a task has all lines of a Python exception. Before version 9, it had the last one
    /// (04/TW-57a).
    pub fn keeps_whole_exceptions(self) -> bool {
        self.0 >= 9
    }

    /// Returns whether the ids of child runs have a maximum length. Before version 7, they had none (03/E-485).
    pub fn limits_ids(self) -> bool {
        self.0 >= 7
    }

    /// Returns whether a range of weekdays may end on Sunday, e.g. `SAT-SUN`. Before version 7, such a schedule was
    /// rejected (07/SC-4).
    pub fn accepts_ranges_to_sunday(self) -> bool {
        self.0 >= 7
    }

    /// Returns whether trees can move between run shards. Before version 8, the commands for it were rejected as unknown.
    pub fn moves_trees(self) -> bool {
        self.0 >= 8
    }

    /// Returns whether limits can be defined. Before version 8, they had no effect.
    pub fn knows_limits(self) -> bool {
        self.0 >= 8
    }

    /// Returns whether each value is a key of its own for limits, and a missing one is none. Before version 9, its text
    /// was the key, which was empty for collections and missing values (04/L-9).
    pub fn separates_limit_keys(self) -> bool {
        self.0 >= 9
    }

    /// Returns whether a permit pool drops the holder and the value of work that has ended. Before version 9, it kept
    /// them for the period of its starts (04/L-9).
    pub fn forgets_limit_keys(self) -> bool {
        self.0 >= 9 && !mutants::is_on(Mutant::LimitKeyOutlivesErasure)
    }

    /// Returns whether priorities keep their fractions. Before version 9, they were truncated (04/L-2).
    pub fn keeps_priority_fractions(self) -> bool {
        self.0 >= 9 && !mutants::is_on(Mutant::PriorityTruncated)
    }

    /// Returns whether limits count work that began before them. Before version 9, the command for it was rejected as
    /// unknown (04/L-10).
    pub fn counts_running_work(self) -> bool {
        self.0 >= 9
    }

    /// Returns whether the ancestors that a rescue revives need permits. Before version 9, they did not (04/L-7).
    pub fn limits_rescued_ancestors(self) -> bool {
        self.0 >= 9 && !mutants::is_on(Mutant::ParentRescuedWithoutPermit)
    }

    /// Returns whether limits that refuse runs are asked first, while clients cannot see the run. Before version 9, a run
    /// could be refused after it had waited or replaced another one (04/L-11).
    pub fn refuses_unseen_runs_only(self) -> bool {
        self.0 >= 9 && !mutants::is_on(Mutant::VisibleRunRefused)
    }

    /// Returns whether a value may have three megabytes, and is stored once per run if it is large. Before version 8, one
    /// megabyte was the limit, also for whole TaskRuns, and each record had its own copy (01/SIZ-1).
    pub fn shares_values(self) -> bool {
        self.0 >= 8
    }

    /// Returns whether the attempts of a thread that was stopped or has lost a race are withdrawn. Before version 9, they
    /// were handed out, retries included (04/TW-15a).
    pub fn withdraws_attempts(self) -> bool {
        self.0 >= 9
    }

    /// Returns whether a halted node takes an event that arrived before its timeout. Before version 9, the timeout failed
    /// the node when it resumed (05/E-39).
    pub fn takes_events_in_time(self) -> bool {
        self.0 >= 9
    }

    /// Returns whether a rescue is refused if it would revive a parent thread whose failure is being handled, and
    /// whether a refused one leaves all ancestors as they were. Before version 9, only the named thread was checked, and
    /// the runs above the parent were revived (03/E-733, E-735).
    pub fn checks_rescued_parents(self) -> bool {
        self.0 >= 9
    }

    /// Returns whether expressions can call functions. Before version 9, a call failed as a format that is no text
    /// (01/FUN-1).
    pub fn has_functions(self) -> bool {
        self.0 >= 9
    }

    /// Returns whether runs can be cancelled. Before version 9, the command for it was rejected (03/E-710).
    pub fn cancels_runs(self) -> bool {
        self.0 >= 9
    }

    /// Returns whether a replaced run ends like a cancelled one. Before version 9, its tasks and child runs continued
    /// (04/L-7).
    pub fn cancels_replaced_runs(self) -> bool {
        self.0 >= 9 && !mutants::is_on(Mutant::ReplacedRunContinues)
    }

    /// Returns whether attempts that have not begun get the corrected value of a variable. Before version 9, a TaskRun
    /// kept its first inputs (03/E-752).
    pub fn corrects_inputs(self) -> bool {
        self.0 >= 9 && !mutants::is_on(Mutant::StaleInputAfterCorrection)
    }

    /// Returns whether runs record earlier values of their variables, and clients can correct a variable. Before version 8,
    /// the command for it was rejected as unknown (03/E-750).
    pub fn keeps_history(self) -> bool {
        self.0 >= 8
    }

    /// Returns whether a correction or a rerun is refused if it gives a masked variable or field the mask as its value.
    /// Before version 9, the mask replaced the value (01/MSK-6).
    pub fn refuses_mask_as_value(self) -> bool {
        self.0 >= 9
    }

    /// Returns whether a migration preserves results, waits and the order of steps, or is refused. Before version 9,
    /// results were found by node name, and waits began again (02/M-20, M-22 to M-25).
    pub fn preserves_migrated_runs(self) -> bool {
        self.0 >= 9
    }

    /// Returns whether the names of [`crate::extensions`] have a meaning, and workers can describe their exceptions. Before
    /// version 9, they had none (03/E-1001).
    pub fn knows_extensions(self) -> bool {
        self.0 >= 9
    }

    /// Returns whether JSON is converted to Arrays, Maps and Structs, and back. Before version 9, the node failed
    /// (01/CST-7).
    pub fn converts_json(self) -> bool {
        self.0 >= 9
    }

    /// Returns whether a format string can have the placeholder `{0,exact}`. Before version 9, the node failed (01/ASG-5a).
    pub fn formats_exactly(self) -> bool {
        self.0 >= 9
    }

    /// Returns whether a loop that makes progress continues in later commands. Before version 9, it failed (03/E-307).
    pub fn slices_computations(self) -> bool {
        self.0 >= 9
    }

    /// Returns whether the store contains the machine version that it was written with, so that no older program opens
    /// it. Programs up to version 6 do not check it.
    pub fn is_stored(self) -> bool {
        self.0 >= 7
    }
}
