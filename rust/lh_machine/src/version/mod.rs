//! Versions the behaviour of the machine. A log is replayed with the behaviour that it was written with, because
//! clients have received replies that depend on it, and messages between shards are counted.
//!
//! Each batch is stamped with the machine version of the server that wrote it. Each method here selects between two
//! behaviours. A method, and the older behaviour, can be removed once no log is old enough to need it.

mod applications;
mod calls;
mod child_keys;
mod deadlines;
mod dispatch;
mod history;
mod housekeeping;
mod interfaces;
mod joins;
mod order;
mod outages;
mod releases;
mod replays;
mod retries;
mod searches;
mod signatures;
mod timers;
mod up_to_9;
mod values;
mod weights;

use crate::Stamp;

/// The behaviour of the machine that applies to a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MachineVersion(u32);

impl MachineVersion {
    /// Version of logs whose stamps have none.
    pub const FIRST: Self = Self(0);

    /// Version that this machine stamps its batches with.
    pub const CURRENT: Self = Self(21);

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

    /// Returns whether schedules can change, have options, and record their starts and the rules of their time zones.
    /// Before version 14, they had only what the contract has (07/E-1700 to E-1707).
    pub fn changes_schedules(self) -> bool {
        self.0 >= 14
    }

    /// Returns whether a large value can borrow the data that it has in common with earlier ones. Before version 18, only
    /// equal values were stored once (01/E-2050).
    pub fn shares_common_data(self) -> bool {
        self.0 >= 18
    }

    /// Returns whether values keep their type notes. Before version 18, they were dropped like any unknown field
    /// (03/E-2200).
    pub fn keeps_type_notes(self) -> bool {
        self.0 >= 18
    }

    /// Returns whether a rescue can supply the result of a task. Before version 18, it only skipped the step
    /// (03/E-2230).
    pub fn takes_supplied_results(self) -> bool {
        self.0 >= 18
    }

    /// Returns whether users can work on tasks through an inbox. Before version 10, the command for it was rejected
    /// (06/U-90).
    pub fn has_inboxes(self) -> bool {
        self.0 >= 10
    }

    /// Returns whether a key of a Python workflow has a series of events, of which a run receives each once. Before
    /// version 11, it had one event, which every wait received again (05/E-86, E-88).
    pub fn has_event_series(self) -> bool {
        self.0 >= 11
    }

    /// Returns whether schedules can have a first and a last date, and new expressions have the dialect of Debian's
    /// cron. Before version 18, they had no `L` or `#`, and `*/1` restricted a day (07/E-2510 to E-2512).
    pub fn has_calendar_schedules(self) -> bool {
        self.0 >= 18
    }

    /// Returns whether runs can be traced. Before version 10, the trace context of a start was ignored.
    pub fn traces_runs(self) -> bool {
        self.0 >= 10
    }

    /// Returns whether an attempt can have a heartbeat timeout. Before version 10, it had its overall timeout only
    /// (04/TW-54c).
    pub fn knows_heartbeats(self) -> bool {
        self.0 >= 10
    }

    /// Returns whether only its own workflow can schedule a built-in step, and each workflow has its own queue of them.
    /// Before version 11, any WfSpec could, and all shared one queue (04/TW-78, TW-79).
    pub fn confines_steps(self) -> bool {
        self.0 >= 11
    }

    /// Returns whether tasks get the trace context of a caller that is not sampled. Before version 11, they got none.
    pub fn passes_unsampled_traces(self) -> bool {
        self.0 >= 11
    }

    /// Returns whether activations can decide what a run does. Before version 12, such a WfSpec was rejected
    /// (03/E-1101).
    pub fn knows_activations(self) -> bool {
        self.0 >= 12
    }

    /// Returns whether a run that fails stores how and where. Before version 12, it did not (03/E-1220).
    pub fn stores_outcomes(self) -> bool {
        self.0 >= 12
    }

    /// Returns whether an outcome has the place at which a shortcut has raised an exception. Before version 13, it had
    /// none (03/E-1411).
    pub fn stores_raising_places(self) -> bool {
        self.0 >= 13
    }

    /// Returns whether a rescue also retries the failures that the run would only fail with again. Before version 13,
    /// each needed its own rescue, or had none (03/E-1412, E-1413).
    pub fn retries_earlier_failures(self) -> bool {
        self.0 >= 13
    }

    /// Returns whether a rerun avoids doing again what other branches and children of a failed run have done, or still
    /// do. Before version 13, it did not (03/E-1414, E-1415).
    pub fn reruns_spare_other_work(self) -> bool {
        self.0 >= 13
    }

    /// Returns whether a rescue keeps the order of outcomes and the user tasks of other branches. Before version 13, it
    /// did not (03/E-1574 to E-1576).
    pub fn rescues_spare_other_work(self) -> bool {
        self.0 >= 13
    }

    /// Returns whether retention spares a child in ERROR until its Python parent has ended. Before version 14, it did
    /// not once the workflow had got the error (03/E-1742).
    pub fn spares_failed_children(self) -> bool {
        self.0 >= 14
    }

    /// Returns whether a rerun from a failed step must be forced after a compensation. Before version 14, it did not
    /// have to be (03/E-1743).
    pub fn guards_compensated_reruns(self) -> bool {
        self.0 >= 14
    }

    /// Returns whether a masked output is also masked in the log and the error of its attempt. Before version 12, only
    /// inputs were (01/MSK-5).
    pub fn masks_output_in_reports(self) -> bool {
        self.0 >= 12
    }

    /// Returns whether a rerun takes over the work of a failed run. Before version 12, that run could still be rescued
    /// (03/E-1201).
    pub fn takes_over_by_reruns(self) -> bool {
        self.0 >= 12
    }

    /// Returns whether retention spares a child that its parent still needs. Before version 12, it did not (03/E-1203).
    pub fn spares_needed_children(self) -> bool {
        self.0 >= 12
    }

    /// Returns whether a standalone workflow fails with a child that it awaits outside of any `try`. Before version 13,
    /// it could take its next shortcut instead (03/E-1590).
    pub fn fails_with_children(self) -> bool {
        self.0 >= 13
    }

    /// Returns whether a prefill can mask the answers of its user task. Before version 13, it could not (03/E-1371).
    pub fn masks_prefills(self) -> bool {
        self.0 >= 13
    }

    /// Returns whether a rescue retries or skips a task whose result was unreadable. Before version 13, it left that to
    /// the worker (03/E-1373).
    pub fn retries_unreadable_results(self) -> bool {
        self.0 >= 13
    }

    /// Returns whether an INT for a `float` input becomes a DOUBLE, and a job returns a list as JSON. Before version 13,
    /// both kept their form (03/E-1374, E-1375, E-1385).
    pub fn unifies_value_forms(self) -> bool {
        self.0 >= 13
    }

    /// Returns whether schemas are read by 03/E-1378 to E-1382 and E-1386, and not as before version 13.
    pub fn reads_schemas_closely(self) -> bool {
        self.0 >= 13
    }

    /// Returns whether a wrong value is refused even if its run or its event exists. Before version 14, the sender got
    /// `ALREADY_EXISTS` (03/E-1760).
    pub fn checks_repeated_values(self) -> bool {
        self.0 >= 14
    }

    /// Returns whether a run returns a container of Structs as JSON. Before version 14, it kept its form (03/E-1761).
    pub fn returns_structs_as_json(self) -> bool {
        self.0 >= 14
    }

    /// Returns whether a worker can complete the inputs of a task. Before version 14, it could not (03/E-1762).
    pub fn completes_task_inputs(self) -> bool {
        self.0 >= 14
    }

    /// Returns whether a required input that is omitted gets the default in its schema. Before version 13, the start
    /// was refused (03/E-1404).
    pub fn supplies_required_defaults(self) -> bool {
        self.0 >= 13
    }

    /// Returns whether reports and policies can change retries, and tasks can expire. Before version 14, the fields
    /// for that were not read (04/E-1630 to E-1635).
    pub fn knows_retry_options(self) -> bool {
        self.0 >= 14
    }

    /// Returns whether a start can have options for its key, a delay or an event. Before version 14, the command for it
    /// was rejected (03/E-1660).
    pub fn knows_start_options(self) -> bool {
        self.0 >= 14
    }

    /// Returns whether the events that a Python workflow has not read when it returns are unclaimed. Before version 14,
    /// those that had arrived at a node were claimed (03/E-1668).
    pub fn releases_unread_events(self) -> bool {
        self.0 >= 14
    }

    /// Returns whether the rerun of a failed run gets its key. Before version 14, the key stayed with the origin
    /// (03/E-1669).
    pub fn passes_keys_to_reruns(self) -> bool {
        self.0 >= 14
    }

    /// Returns whether a rerun and the next generation of a run know which events it had not finished with. Before
    /// version 15, these counted as taken (03/E-1800).
    pub fn passes_unfinished_events(self) -> bool {
        self.0 >= 15
    }

    /// Returns whether a schedule checks a requested id before it cancels a run, and asks for a run's status by the way
    /// of its start. Before version 15, it could cancel a run in vain, and miss one during a split (07/E-1803, E-1704).
    pub fn guards_scheduled_starts(self) -> bool {
        self.0 >= 15
    }

    /// Returns whether a job gets the present defaults of its task, and keeps a null. Before version 15, both became the
    /// default in its workflow (03/E-1880).
    pub fn gives_jobs_task_defaults(self) -> bool {
        self.0 >= 15
    }

    /// Returns whether starts keep waiting after a change of the policy for overlaps. Before version 15, the new policy
    /// could drop them (07/E-1882).
    pub fn keeps_waiting_starts(self) -> bool {
        self.0 >= 15
    }

    /// Returns whether `StartWfRun` refuses a known event with other content. Before version 15, it counted as a
    /// repetition (03/E-1885).
    pub fn compares_start_events(self) -> bool {
        self.0 >= 15
    }

    /// Returns whether the starts and events of workflows tell a key from the id of its first run, and a key remembers
    /// events without a start. Before version 15, neither was so (03/E-1808 to E-1810).
    pub fn tells_keys_from_ids(self) -> bool {
        self.0 >= 15
    }

    /// Returns whether a rescue continues the child runs that the failure has cancelled. Before version 15, it was
    /// refused (03/E-1820).
    pub fn continues_cancelled_children(self) -> bool {
        self.0 >= 15
    }

    /// Returns whether a worker can decline only its own claim. Before version 15, a repeated report also took the attempt
    /// from the next worker (04/E-1845).
    pub fn declines_own_claims_only(self) -> bool {
        self.0 >= 15
    }

    /// Returns whether a timeout that has expired in an outage limits the retry of a task with rivals. Before version 15,
    /// it began again only after that retry (03/E-1822).
    pub fn limits_retries_with_rivals(self) -> bool {
        self.0 >= 15
    }

    /// Returns whether the nodes since a failure are kept apart from those since an earlier one. Before version 16, a
    /// refused rescue could name steps that had preceded the failure, or none (03/E-1963).
    pub fn separates_later_nodes(self) -> bool {
        self.0 >= 16
    }

    /// Returns whether a parent never gets the failure of a child that was rescued since. Before version 16, it did if
    /// the child had failed again (03/E-1964).
    pub fn voids_failures_for_good(self) -> bool {
        self.0 >= 16
    }

    /// Returns whether every run keeps the exception of a task that ends it. Before version 17, jobs and other runs
    /// without a handler or a parent did not (03/E-1973).
    pub fn keeps_all_exceptions(self) -> bool {
        self.0 >= 17
    }

    /// Returns whether a new run keeps its original input and a title, and whether activations keep their logs and
    /// their call traces. Before version 18, nothing of that was stored (03/E-2600, E-2601, E-2605; 07/E-2610).
    pub fn describes_runs(self) -> bool {
        self.0 >= 18
    }

    /// Returns whether a run records the events that it drops: a handler has failed, or the run is replaced before it
    /// has read them. Before version 18, nothing showed that (03/E-2320, E-2324).
    pub fn records_dropped_events(self) -> bool {
        self.0 >= 18
    }

    /// Returns whether a claim records its worker, which can settle it. Before version 18, an attempt that had not
    /// reached its worker timed out, and every lost attempt used a retry (04/E-2300, E-2310).
    pub fn settles_claims(self) -> bool {
        self.0 >= 18
    }

    /// Returns whether a worker can decline a task. Before version 12, it could only fail the attempt (04/E-1300).
    pub fn knows_misfits(self) -> bool {
        self.0 >= 12
    }

    /// Returns whether the tasks of a new run differ from those of a deleted run with its id. Before version 14, they
    /// had the same guids (04/E-1600).
    pub fn separates_incarnations(self) -> bool {
        self.0 >= 14
    }

    /// Returns whether the task of a rescue knows those that it replaces. Before version 14, it had another idempotency
    /// key and no checkpoints (04/E-1610).
    pub fn links_rescued_tasks(self) -> bool {
        self.0 >= 14
    }

    /// Returns whether a checkpoint that is sent again is stored once. Before version 14, its serial number was ignored,
    /// as older programs do (04/E-1601).
    pub fn ignores_repeated_checkpoints(self) -> bool {
        self.0 >= 14
    }

    /// Returns whether a rescue can be forced or take the latest version, a rerun keeps the key of its failed task, and
    /// a failed run can clean up. Before version 18, they could not (03/E-2401 to E-2421).
    pub fn has_repair_choices(self) -> bool {
        self.0 >= 18
    }

    /// Returns whether a tree of runs can be 80 deep. Before version 12, it could be 64 deep (03/E-1166).
    pub fn nests_deeper(self) -> bool {
        self.0 >= 12
    }
}
