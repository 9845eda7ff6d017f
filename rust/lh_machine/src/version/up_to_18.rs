//! Lists the changes of machine versions 10 to 18.

use super::BehaviorChange;

/// Users can work on tasks through an inbox. Before version 10, the command for it was rejected
/// (06/U-90).
pub const INBOXES: BehaviorChange = BehaviorChange::since(10);

/// Runs can be traced. Before version 10, the trace context of a start was ignored.
pub const TRACING: BehaviorChange = BehaviorChange::since(10);

/// An attempt can have a heartbeat timeout. Before version 10, it had its overall timeout only
/// (04/TW-54c).
pub const HEARTBEATS: BehaviorChange = BehaviorChange::since(10);

/// A correlation key of a Python workflow has a series of events, of which a run receives each once. Before version 11,
/// it had one event, which every wait received again (05/E-86, E-88).
pub const EVENT_SERIES: BehaviorChange = BehaviorChange::since(11);

/// Only its own workflow can schedule a built-in step, and each workflow has its own queue of them.
/// Before version 11, any WfSpec could, and all shared one queue (04/TW-78, TW-79).
pub const STEP_QUEUES: BehaviorChange = BehaviorChange::since(11);

/// Tasks get the trace context of a caller that is not sampled. Before version 11, they got none.
pub const UNSAMPLED_TRACES: BehaviorChange = BehaviorChange::since(11);

/// Activations can decide what a run does. Before version 12, such a WfSpec was rejected
/// (03/E-1101).
pub const ACTIVATIONS: BehaviorChange = BehaviorChange::since(12);

/// A run that fails stores how and where. Before version 12, it did not (03/E-1220).
pub const STORED_OUTCOMES: BehaviorChange = BehaviorChange::since(12);

/// A masked output is also masked in the log and the error of its attempt. Before version 12, only
/// inputs were (01/MSK-5).
pub const MASKED_REPORTS: BehaviorChange = BehaviorChange::since(12);

/// A rerun takes over the work of a failed run. Before version 12, that run could still be rescued
/// (03/E-1201).
pub const RERUN_TAKEOVER: BehaviorChange = BehaviorChange::since(12);

/// Retention spares a child that its parent still needs. Before version 12, it did not (03/E-1203).
pub const RETAINED_NEEDED_CHILDREN: BehaviorChange = BehaviorChange::since(12);

/// A worker can decline a task. Before version 12, it could only fail the attempt (04/E-1300).
pub const DECLINED_TASKS: BehaviorChange = BehaviorChange::since(12);

/// A tree of runs can be 80 deep. Before version 12, it could be 64 deep (03/E-1166).
pub const DEEPER_TREES: BehaviorChange = BehaviorChange::since(12);

/// An outcome has the call site at which a shortcut has raised an exception. Before version 13, it had
/// none (03/E-1411).
pub const RAISE_SITES: BehaviorChange = BehaviorChange::since(13);

/// A rescue also retries the failures that the run would only fail with again. Before version 13,
/// each needed its own rescue, or had none (03/E-1412, E-1413).
pub const EARLIER_FAILURE_RETRIES: BehaviorChange = BehaviorChange::since(13);

/// A rerun avoids doing again what other branches and children of a failed run have done, or still
/// do. Before version 13, it did not (03/E-1414, E-1415).
pub const RERUNS_KEEP_OTHER_WORK: BehaviorChange = BehaviorChange::since(13);

/// A rescue keeps the order of outcomes and the user tasks of other branches. Before version 13, it
/// did not (03/E-1574 to E-1576).
pub const RESCUES_KEEP_OTHER_WORK: BehaviorChange = BehaviorChange::since(13);

/// A standalone workflow fails with a child that it awaits outside of any `try`. Before version 13,
/// it could take its next shortcut instead (03/E-1590).
pub const STANDALONE_CHILD_FAILURES: BehaviorChange = BehaviorChange::since(13);

/// A prefill can mask the answers of its user task. Before version 13, it could not (03/E-1371).
pub const MASKED_PREFILLS: BehaviorChange = BehaviorChange::since(13);

/// A rescue retries or skips a task whose result was unreadable. Before version 13, it left that to
/// the worker (03/E-1373).
pub const UNREADABLE_RESULT_RETRIES: BehaviorChange = BehaviorChange::since(13);

/// An INT for a `float` input becomes a DOUBLE, and a job returns a list as JSON. Before version 13,
/// both kept their encoding (03/E-1374, E-1375, E-1385).
pub const UNIFORM_ENCODINGS: BehaviorChange = BehaviorChange::since(13);

/// Values are read more strictly by their schemas (03/E-1378 to E-1382, E-1386). Before version 13, those rules did not
/// apply.
pub const STRICT_SCHEMAS: BehaviorChange = BehaviorChange::since(13);

/// A required input that is omitted gets the default in its schema. Before version 13, the start
/// was refused (03/E-1404).
pub const REQUIRED_INPUT_DEFAULTS: BehaviorChange = BehaviorChange::since(13);

/// Schedules can change, have options, and record their starts and the rules of their time zones.
/// Before version 14, they had only what the contract has (07/E-1700 to E-1707).
pub const SCHEDULE_OPTIONS: BehaviorChange = BehaviorChange::since(14);

/// Retention spares a child in ERROR until its Python parent has ended. Before version 14, it did
/// not once the workflow had got the error (03/E-1742).
pub const RETAINED_FAILED_CHILDREN: BehaviorChange = BehaviorChange::since(14);

/// A rerun from a failed step must be forced after a compensation. Before version 14, it did not
/// have to be (03/E-1743).
pub const COMPENSATION_CHECK: BehaviorChange = BehaviorChange::since(14);

/// A wrong value is refused even if its run or its event exists. Before version 14, the sender got
/// `ALREADY_EXISTS` (03/E-1760).
pub const REPEATED_VALUE_CHECK: BehaviorChange = BehaviorChange::since(14);

/// A run returns a container of Structs as JSON. Before version 14, it kept its encoding (03/E-1761).
pub const STRUCT_RESULTS_AS_JSON: BehaviorChange = BehaviorChange::since(14);

/// A worker can complete the inputs of a task. Before version 14, it could not (03/E-1762).
pub const COMPLETED_TASK_INPUTS: BehaviorChange = BehaviorChange::since(14);

/// Reports and policies can change retries, and tasks can expire. Before version 14, the fields
/// for that were not read (04/E-1630 to E-1635).
pub const RETRY_OPTIONS: BehaviorChange = BehaviorChange::since(14);

/// A start can have options for its key, a delay or an event. Before version 14, the command for it
/// was rejected (03/E-1660).
pub const START_OPTIONS: BehaviorChange = BehaviorChange::since(14);

/// The events that a Python workflow has not read when it returns are unclaimed. Before version 14,
/// those that had arrived at a node were claimed (03/E-1668).
pub const UNREAD_EVENT_RELEASE: BehaviorChange = BehaviorChange::since(14);

/// The rerun of a failed run gets its key. Before version 14, the key stayed with the origin
/// (03/E-1669).
pub const RERUN_KEYS: BehaviorChange = BehaviorChange::since(14);

/// The tasks of a new run differ from those of a deleted run with its id. Before version 14, they
/// had the same guids (04/E-1600).
pub const INCARNATIONS: BehaviorChange = BehaviorChange::since(14);

/// The task of a rescue knows the tasks that it replaces. Before version 14, it had another idempotency key and no
/// checkpoints (04/E-1610).
pub const RESCUED_TASK_LINKS: BehaviorChange = BehaviorChange::since(14);

/// A checkpoint that is sent again is stored once. Before version 14, its serial number was ignored,
/// as older programs do (04/E-1601).
pub const CHECKPOINT_SERIALS: BehaviorChange = BehaviorChange::since(14);

/// A rerun and the next generation of a run know which events it had not finished with. Before
/// version 15, these counted as taken (03/E-1800).
pub const UNFINISHED_EVENTS: BehaviorChange = BehaviorChange::since(15);

/// A schedule checks a requested id before it cancels a run, and asks for a run's status through the shard that has
/// sent its start. Before version 15, it could cancel a run in vain, and miss an open run while slots were moving
/// (07/E-1803, E-1704).
pub const SCHEDULED_START_CHECK: BehaviorChange = BehaviorChange::since(15);

/// A job gets the present defaults of its task, and keeps a null. Before version 15, both became the
/// default in its workflow (03/E-1880).
pub const JOB_DEFAULTS: BehaviorChange = BehaviorChange::since(15);

/// Starts keep waiting after a change of the policy for overlaps. Before version 15, the new policy
/// could drop them (07/E-1882).
pub const KEPT_WAITING_STARTS: BehaviorChange = BehaviorChange::since(15);

/// `StartWfRun` refuses a known event with other content. Before version 15, it counted as a
/// repetition (03/E-1885).
pub const START_EVENT_CHECK: BehaviorChange = BehaviorChange::since(15);

/// The starts and events of workflows distinguish a run key from the id of its first run, and a key remembers events
/// without a start. Before version 15, neither was so (03/E-1808 to E-1810).
pub const DISTINCT_KEYS_AND_IDS: BehaviorChange = BehaviorChange::since(15);

/// A rescue continues the child runs that the failure has cancelled. Before version 15, it was
/// refused (03/E-1820).
pub const CANCELLED_CHILD_RESCUES: BehaviorChange = BehaviorChange::since(15);

/// A worker can decline only its own claim. Before version 15, a repeated report also took the attempt
/// from the next worker (04/E-1845).
pub const DECLINED_CLAIM_CHECK: BehaviorChange = BehaviorChange::since(15);

/// A timeout that has expired in an outage limits the retry of a task with rivals. Before version 15,
/// it began again only after that retry (03/E-1822).
pub const RIVAL_TIMEOUTS: BehaviorChange = BehaviorChange::since(15);

/// The nodes since a failure are kept apart from the nodes since an earlier failure. Before version 16, a refused
/// rescue could name steps that had preceded the failure, or none (03/E-1963).
pub const LATER_NODES_PER_FAILURE: BehaviorChange = BehaviorChange::since(16);

/// A parent never gets the failure of a child that was rescued since. Before version 16, it did if
/// the child had failed again (03/E-1964).
pub const VOID_CHILD_FAILURES: BehaviorChange = BehaviorChange::since(16);

/// Every run keeps the exception of a task that ends it. Before version 17, jobs and other runs
/// without a handler or a parent did not (03/E-1973).
pub const EXCEPTIONS_OF_ALL_RUNS: BehaviorChange = BehaviorChange::since(17);

/// A large value can borrow the data that it has in common with earlier values. Before version 18, only equal values
/// were stored once (01/E-2050).
pub const BORROWED_DATA: BehaviorChange = BehaviorChange::since(18);

/// Values keep their type notes. Before version 18, they were dropped like any unknown field
/// (03/E-2200).
pub const TYPE_NOTES: BehaviorChange = BehaviorChange::since(18);

/// A rescue can supply the result of a task. Before version 18, it only skipped the step
/// (03/E-2230).
pub const SUPPLIED_RESULTS: BehaviorChange = BehaviorChange::since(18);

/// Schedules can have a first and a last date, and new expressions have the dialect of Debian's
/// cron. Before version 18, they had no `L` or `#`, and `*/1` restricted a day (07/E-2510 to E-2512).
pub const CALENDAR_SCHEDULES: BehaviorChange = BehaviorChange::since(18);

/// A new run keeps its original input and a title, and whether activations keep their logs and
/// their call traces. Before version 18, nothing of that was stored (03/E-2600, E-2601, E-2605; 07/E-2610).
pub const RUN_DESCRIPTIONS: BehaviorChange = BehaviorChange::since(18);

/// A run records the events that it drops: a handler has failed, or the run is replaced before it
/// has read them. Before version 18, nothing showed that (03/E-2320, E-2324).
pub const DROPPED_EVENT_RECORDS: BehaviorChange = BehaviorChange::since(18);

/// A claim records its worker, which can reconcile it. Before version 18, an attempt that had not
/// reached its worker timed out, and every lost attempt used a retry (04/E-2300, E-2310).
pub const CLAIM_RECONCILIATION: BehaviorChange = BehaviorChange::since(18);

/// A rescue can be forced or take the latest version, a rerun keeps the key of its failed task, and
/// a failed run can clean up. Before version 18, they could not (03/E-2401 to E-2421).
pub const REPAIR_OPTIONS: BehaviorChange = BehaviorChange::since(18);
