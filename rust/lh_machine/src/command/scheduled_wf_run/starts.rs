//! Decides what becomes of each time of a schedule, and records it (07/SC-7, SC-9, E-1704, E-1705).
//!
//! A start that must not overlap waits while the schedule asks the shard of its latest run whether that run is open.
//! The schedule keeps no status of the run, so rescues, deletions and changes of the policy need no further messages.
//! The earlier runs that a rescue or a rerun revives take turns through `limits/schedule_limit.rs`.
//!
//! A *start* is the entry of one due time, or of a client's request, in `Schedule::starts`. Its outcome is Waiting,
//! Started, Skipped (because of an overlap), Missed (too late to catch up on) or Failed (refused by the run's shard).
//!
//! This file has both ends of the exchange between the shard of a schedule and the shard of a run:
//!
//! ```text
//!   shard of the schedule                                    shard of the run
//!   send            ── RunWf ──────────────────────────────► starts the run
//!   record_refusal  ◄─ StartRefused ──────────────────────── send_refusal, if it cannot
//!   watch, request  ── WatchScheduledRun ──────────────────► on_watch
//!   on_run_status   ◄─ ScheduledRunStatus ────────────────── on_watch, report_end, report_rerun
//! ```
//!
//! The last two messages both carry a `ScheduledRun`, whose fields select its meaning:
//!
//! * Without further fields, the question is whether the latest run is open, and `is_open` is the answer. An open run
//!   is marked `is_watched_by_schedule`, so that its end sends a second answer, in which `is_open` is false.
//! * With `is_relayed`, that question takes a detour through the shard that has sent the start.
//! * With `is_requested`, the question is whether the id that a client has chosen is in use, and `is_open` says that.
//! * With `rerun_of_ms`, the status answers no question: a rerun has taken the place of the run of that time.

use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::{auxiliary_record, id_of, record_key, request_of, schedule_start, timetable::Timetable};
use crate::{
    Effects, Rejection, Stamp, State,
    admin::{
        ScheduleOptions, ScheduleStart, ScheduledTime,
        schedule_options::{CatchUp, Overlap},
        schedule_start::Outcome,
    },
    command::run_wf::key_runs,
    effects::{PendingMessage, RefusedStart},
    internal::{CancelWfRun, RunWf, Schedule, ScheduledRun, StartRefused, receive_message::Message},
    invariants::invariant_broken,
    key,
    operations::cancel::succession,
    pb, placement,
    run::Run,
    state::Context,
    value::truncate::truncate_middle,
    version::{
        LOW_MISSED_START_LIMIT, MISSED_START_LIMIT, SCHEDULE_OPTIONS, SCHEDULED_START_CHECK, SEPARATE_SCHEDULED_RUNS,
    },
};

/// Maximum number of consecutive missed starts that a schedule catches up on if a server was running
/// when they were due: its clock was set forward, or the process was suspended. A clock that is wrong by
/// hours must not start hundreds of runs.
const MISSED_STARTS_MAX: u32 = 10;

/// The same limit for starts that were due while no server was running (07/SC-9): four days for an hourly schedule.
/// After a night, a schedule for every minute must not start a thousand runs at once, when the systems that they call
/// have just restarted, too.
const MISSED_STARTS_WITHOUT_SERVER_MAX: u32 = 100;

/// The same limit in older machine versions.
const MISSED_STARTS_WITHOUT_SERVER_V0: u32 = 750;

/// A start that is this late was missed. A short restart or an election misses none.
const MISSED_AFTER_MS: i64 = 60_000;

/// Maximum number of starts that wait for the previous run: as many as a schedule catches up on.
const WAITING_STARTS_MAX: usize = MISSED_STARTS_WITHOUT_SERVER_MAX as usize;

/// Number of the latest starts with a run, and of those without one, that the record keeps. Each start rewrites it.
const KEPT_STARTS_MAX: usize = 10;

/// Maximum length of the reason that is kept with a start, in bytes.
const REASON_BYTES_MAX: usize = 1000;

const STILL_OPEN: &str = "the previous run is still open";

/// The reason of a start that was waiting when the policy for overlaps changed. It also serves as a mark: such a start
/// continues to wait, whatever the new policy is (07/E-1882).
const KEPT: &str = "the previous run is still open, and the start was waiting when the policy changed";

/// Returns whether a start has no run and will get none.
pub(super) fn is_problem(start: &ScheduleStart) -> bool {
    !matches!(start.outcome(), Outcome::Started | Outcome::Waiting)
}

fn time_ms(start: &ScheduleStart) -> i64 {
    start.time.as_ref().map_or(0, |time| time.time_ms)
}

fn is_manual(start: &ScheduleStart) -> bool {
    start.time.as_ref().is_some_and(|time| time.is_manual)
}

fn has_run_id(start: &ScheduleStart, id: &str) -> bool {
    start.wf_run_id.as_ref().is_some_and(|known| known.id == id)
}

/// A schedule during one command.
struct Scheduler<'a, 'b> {
    schedule: &'a mut Schedule,
    options: ScheduleOptions,
    timetable: Timetable,
    key: &'a [u8],
    tenant: &'a str,
    context: &'a mut Context<'b>,
}

impl<'a, 'b> Scheduler<'a, 'b> {
    fn new(record: &'a mut Run, context: &'a mut Context<'b>) -> Option<Self> {
        let schedule = record.kind.schedule_mut()?;
        let timetable = Timetable::new(schedule, context.machine_version).ok()?;
        let options = schedule.options.unwrap_or_default();
        Some(Self { schedule, options, timetable, key: &record.key, tenant: &record.tenant, context })
    }

    /// Handles the time `due_ms`, however long ago that was. Returns the next time, which is computed from this one, so
    /// that none is left out unnoticed.
    ///
    /// `was_missed` means that no server was running at `due_ms`, or that a ChangeSchedule is catching up. It only
    /// selects how many late starts in a row are made, which `catch_up_starts` counts. The late starts beyond that
    /// number get a single entry with the outcome Missed.
    fn on_due(&mut self, due_ms: i64, was_missed: bool) -> Option<i64> {
        let (now_ms, version) = (self.context.now_ms, self.context.machine_version);
        self.timetable.adopt_calendar_days(self.schedule, due_ms);
        // The policy for catching up may drop late starts. This is the first time from `due_ms` on that it keeps.
        let first_kept = match self.options.catch_up() {
            CatchUp::Latest if due_ms <= now_ms - MISSED_AFTER_MS => Some(self.timetable.last(due_ms, now_ms)),
            CatchUp::None if due_ms <= now_ms - MISSED_AFTER_MS => self.timetable.next(now_ms - MISSED_AFTER_MS),
            _ => Some(due_ms),
        };
        if first_kept != Some(due_ms) {
            self.miss(due_ms, "it was missed, like any others before the next start");
            return first_kept;
        }
        self.add(self.start_at(due_ms, None));
        let next = self.timetable.next(due_ms);
        // With a short interval, a delay of seconds would reach the maximum of missed starts. So for an interval, only
        // starts that are `MISSED_AFTER_MS` late count as missed.
        let missed_until_ms = if self.options.every_ms == 0 { now_ms } else { now_ms - MISSED_AFTER_MS };
        let Some(missed_ms) = next.filter(|next| *next <= missed_until_ms && version.is_at_least(MISSED_START_LIMIT))
        else {
            self.schedule.catch_up_starts = 0;
            return next;
        };
        let limit = match was_missed {
            true if version.is_at_least(LOW_MISSED_START_LIMIT) => MISSED_STARTS_WITHOUT_SERVER_MAX,
            true => MISSED_STARTS_WITHOUT_SERVER_V0,
            false => MISSED_STARTS_MAX,
        };
        self.schedule.catch_up_starts += 1;
        if self.schedule.catch_up_starts < limit {
            return next;
        }
        self.schedule.catch_up_starts = 0;
        self.miss(missed_ms, &format!("more than {limit} starts were missed, and the others are left out"));
        self.timetable.next(now_ms)
    }

    /// Returns the start for a time. `manual_id` is the id of a run that a client requests.
    fn start_at(&self, time_ms: i64, manual_id: Option<&str>) -> ScheduleStart {
        let hash = xxh3_128_with_seed(&[self.key, &time_ms.to_be_bytes()].concat(), self.context.seed);
        let id = manual_id.map_or_else(|| format!("{hash:032x}"), str::to_owned);
        let parent = request_of(self.schedule).and_then(|request| request.parent_wf_run_id.clone());
        let mut time = self.timetable.time(self.schedule, time_ms);
        time.is_manual = manual_id.is_some();
        let wf_run_id = Some(pb::WfRunId { id, parent_wf_run_id: parent.map(Box::new) });
        ScheduleStart { time: Some(time), wf_run_id, ..Default::default() }
    }

    /// Sends a start at once if runs may overlap. Otherwise the start waits for the latest run, unless too many do.
    fn add(&mut self, start: ScheduleStart) {
        if self.options.overlap() == Overlap::Allow {
            let id_is_generated = !is_manual(&start);
            self.send(start, id_is_generated);
        } else if self.schedule.starts.iter().filter(|it| it.outcome() == Outcome::Waiting).count() < WAITING_STARTS_MAX
        {
            self.record(start, Outcome::Waiting);
            self.start_waiting(false);
        } else {
            self.give_up(start, Outcome::Skipped, &format!("{WAITING_STARTS_MAX} starts wait for the previous run"));
            self.start_waiting(false);
        }
    }

    /// Returns the positions of the starts that wait, without those that a pause holds back.
    fn waiting(&self) -> Vec<usize> {
        let waits = |it: &ScheduleStart| it.outcome() == Outcome::Waiting && (is_manual(it) || !self.options.is_paused);
        self.schedule.starts.iter().enumerate().filter(|(_, it)| waits(it)).map(|(index, _)| index).collect()
    }

    /// Returns the positions of the waiting starts to which the present policy for overlaps applies.
    fn under_policy(&self) -> Vec<usize> {
        self.waiting().into_iter().filter(|index| self.schedule.starts[*index].reason != KEPT).collect()
    }

    fn take_waiting(&mut self) -> Option<ScheduleStart> {
        self.waiting().first().map(|index| self.schedule.starts.remove(*index))
    }

    /// Sends the waiting starts in order, until one depends on a run that may be open; then asks for that run's status.
    ///
    /// `has_latest_ended` means that the latest run is known to have ended. That holds for the first start only,
    /// because its run becomes the latest one.
    fn start_waiting(&mut self, mut has_latest_ended: bool) {
        while !self.waiting().is_empty() {
            let may_be_open = !std::mem::take(&mut has_latest_ended) && self.options.overlap() != Overlap::Allow;
            if let Some(id) = self.schedule.latest_run.clone().filter(|_| may_be_open) {
                return self.watch(id);
            }
            // The id does not count as newly generated, because a shard that was restored from a backup may have sent
            // it before.
            let Some(start) = self.take_waiting() else { return };
            self.send(start, false);
        }
    }

    /// Asks the shard of the latest run whether that run is open. If the schedule has moved to another shard since it
    /// sent the start, the question is relayed through the former shard, so that it cannot overtake the start.
    fn watch(&mut self, id: pb::WfRunId) {
        let relay = self.schedule.latest_start_shard.filter(|shard| *shard != self.context.shard);
        let target_shard = relay.unwrap_or_else(|| self.context.slots.route(self.tenant, key::root_id(&id)));
        let schedule_id = id_of(self.schedule).to_owned();
        let watch =
            ScheduledRun { schedule_id, wf_run_id: Some(id), is_relayed: relay.is_some(), ..Default::default() };
        let (tenant, message) = (self.tenant.to_owned(), Message::WatchScheduledRun(watch));
        self.context.effects.pending_messages.push(PendingMessage { target_shard, tenant, message });
    }

    /// Adds the start that a client has requested, unless the start is recorded already.
    ///
    /// If the start may replace an open run, the schedule first asks the shard of `id` whether that id is free
    /// (07/E-1803). `is_used` is the answer, or `None` before the question.
    fn request(&mut self, id: &str, is_used: Option<bool>) {
        // A start that has got no run is tried again.
        self.schedule.starts.retain(|it| !(is_problem(it) && has_run_id(it, id)));
        if self.schedule.starts.iter().any(|it| has_run_id(it, id)) {
            return;
        }
        let start = self.start_at(self.context.now_ms, Some(id));
        let must_ask = self.options.overlap() == Overlap::Replace
            && self.context.machine_version.is_at_least(SCHEDULED_START_CHECK);
        match (is_used, &start.wf_run_id) {
            (None, Some(id)) if must_ask => {
                let (schedule_id, wf_run_id) = (id_of(self.schedule).to_owned(), Some(id.clone()));
                let question = ScheduledRun { schedule_id, wf_run_id, is_requested: true, ..Default::default() };
                self.send_to_run(id, Message::WatchScheduledRun(question));
            }
            (Some(true), _) => self.give_up(start, Outcome::Failed, &format!("WfRun with id {id} already exists!")),
            _ => self.add(start),
        }
    }

    /// Applies the policy for overlaps to the waiting starts, after the answer that the latest run `id` is open.
    fn on_open(&mut self, id: &pb::WfRunId) {
        let (skipped, reason) = match self.options.overlap() {
            Overlap::Skip => (self.under_policy().len(), STILL_OPEN),
            Overlap::Replace => (self.under_policy().len().saturating_sub(1), "a later start has replaced it"),
            Overlap::Allow | Overlap::Wait => (0, ""),
        };
        for _ in 0..skipped {
            let Some(start) = self.under_policy().first().map(|index| self.schedule.starts.remove(*index)) else {
                break;
            };
            self.give_up(start, Outcome::Skipped, reason);
        }
        for index in self.under_policy() {
            STILL_OPEN.clone_into(&mut self.schedule.starts[index].reason);
        }
        let next_replaces = self.waiting().first().is_some_and(|index| self.schedule.starts[*index].reason != KEPT);
        if self.options.overlap() == Overlap::Replace && next_replaces {
            let reason = "the next run of its schedule replaces it".to_owned();
            let cancel = CancelWfRun { wf_run_id: Some(id.clone()), reason, ..Default::default() };
            self.send_to_run(id, Message::CancelWfRun(cancel));
        }
    }

    /// Sends a start to the shard of its run, and records it as Started. `on_refused` may correct that later.
    fn send(&mut self, mut start: ScheduleStart, id_is_generated: bool) {
        let (Some(request), Some(id)) = (request_of(self.schedule), &mut start.wf_run_id) else { return };
        // The parent may have changed while the start was waiting.
        id.parent_wf_run_id = request.parent_wf_run_id.clone().map(Box::new);
        let id = id.clone();
        let is_recorded = self.context.machine_version.is_at_least(SCHEDULE_OPTIONS);
        let is_exclusive = self.options.overlap() != Overlap::Allow
            && self.context.machine_version.is_at_least(SEPARATE_SCHEDULED_RUNS);
        let scheduled = start.time.clone().filter(|_| is_recorded).map(|time| ScheduledTime { is_exclusive, ..time });
        let run_wf = RunWf {
            request: Some(pb::RunWfRequest {
                wf_spec_name: request.wf_spec_name.clone(),
                major_version: request.major_version,
                revision: request.revision,
                variables: request.variables.clone(),
                parent_wf_run_id: request.parent_wf_run_id.clone(),
                id: Some(id.id.clone()),
                ..Default::default()
            }),
            id_is_generated,
            schedule_id: request.id().to_owned(),
            scheduled_ms: time_ms(&start),
            scheduled: scheduled.map(Box::new),
            ..Default::default()
        };
        self.send_to_run(&id, Message::RunWf(run_wf));
        if is_recorded {
            (self.schedule.latest_run, self.schedule.latest_run_ms) = (Some(id), time_ms(&start));
        }
        if self.context.machine_version.is_at_least(SCHEDULED_START_CHECK) {
            self.schedule.latest_start_shard = Some(self.context.shard);
        }
        self.record(ScheduleStart { reason: String::new(), ..start }, Outcome::Started);
    }

    fn send_to_run(&mut self, id: &pb::WfRunId, message: Message) {
        self.context.effects.pending_messages.push(to_run(self.context.slots, self.tenant, id, message));
    }

    fn miss(&mut self, time_ms: i64, reason: &str) {
        self.give_up(self.start_at(time_ms, None), Outcome::Missed, reason);
    }

    /// Records a start without a run. The server logs every missed start, but any other reason only if it differs from
    /// the previous reason (07/SC-3).
    fn give_up(&mut self, start: ScheduleStart, outcome: Outcome, reason: &str) {
        let schedule_id = id_of(self.schedule).to_owned();
        let refused = StartRefused {
            schedule_id,
            scheduled_ms: time_ms(&start),
            reason: reason.to_owned(),
            run_id: String::new(),
        };
        if outcome == Outcome::Missed || self.schedule.refused.as_ref().is_none_or(|known| known.reason != reason) {
            let logged = RefusedStart { tenant: self.tenant.to_owned(), refused: refused.clone() };
            self.context.effects.refused_starts.push(logged);
        }
        self.schedule.refused = Some(refused);
        let reason = truncate_middle(reason, REASON_BYTES_MAX).unwrap_or_else(|| reason.to_owned());
        self.record(ScheduleStart { reason, ..start }, outcome);
    }

    /// Inserts a start in the order of time, and removes the oldest of its kind if there are too many.
    fn record(&mut self, start: ScheduleStart, outcome: Outcome) {
        if self.context.machine_version.is_before(SCHEDULE_OPTIONS) {
            return;
        }
        let start = ScheduleStart { outcome: outcome.into(), decided_ms: self.context.now_ms, ..start };
        let (starts, problem) = (&mut self.schedule.starts, is_problem(&start));
        let is_alike = |it: &ScheduleStart| it.outcome() != Outcome::Waiting && is_problem(it) == problem;
        if is_alike(&start)
            && starts.iter().filter(|it| is_alike(it)).count() >= KEPT_STARTS_MAX
            && let Some((oldest, _)) =
                starts.iter().enumerate().filter(|(_, it)| is_alike(it)).min_by_key(|(_, it)| it.decided_ms)
        {
            starts.remove(oldest);
        }
        // Of several with the same time, the waiting ones come last and keep their order.
        let place = |it: &ScheduleStart| (time_ms(it), it.outcome() == Outcome::Waiting);
        starts.insert(starts.partition_point(|it| place(it) <= place(&start)), start);
    }

    /// Changes the outcome of a start from Started to Failed. If the record no longer has the start, it is added again.
    fn on_refused(&mut self, refused: &StartRefused) {
        let is_it = |it: &ScheduleStart| {
            (it.outcome(), time_ms(it)) == (Outcome::Started, refused.scheduled_ms)
                && (refused.run_id.is_empty() || has_run_id(it, &refused.run_id))
        };
        let start = match self.schedule.starts.iter().rposition(is_it) {
            Some(index) => self.schedule.starts.remove(index),
            None if self.schedule.created_ms < refused.scheduled_ms => self.start_at(refused.scheduled_ms, None),
            // The start is older than the schedule, so it belongs to a deleted schedule with the same id.
            None => return,
        };
        self.give_up(start, Outcome::Failed, &refused.reason);
    }
}

/// Handles the deadline of a schedule, and sets the next one.
pub(crate) fn on_due(record: &mut Run, due_ms: i64, was_missed: bool, context: &mut Context<'_>) {
    if let Some(next_ms) = Scheduler::new(record, context).and_then(|mut it| it.on_due(due_ms, was_missed)) {
        schedule_start(record, next_ms);
    }
}

/// Exempts the waiting starts from the policy for overlaps that the schedule is about to get (07/E-1882).
pub(super) fn keep_waiting(record: &mut Run, new: Overlap) {
    let Some(schedule) = record.kind.schedule_mut() else { return invariant_broken("the record is a schedule") };
    let old = schedule.options.unwrap_or_default().overlap();
    for start in schedule.starts.iter_mut().filter(|it| old != new && it.outcome() == Outcome::Waiting) {
        KEPT.clone_into(&mut start.reason);
    }
}

/// Applies new options to the waiting starts, and adds one for now if a client has given the id of its run.
pub(super) fn on_changed(record: &mut Run, run_id: Option<&str>, context: &mut Context<'_>) {
    let Some(mut scheduler) = Scheduler::new(record, context) else { return };
    scheduler.start_waiting(false);
    if let Some(id) = run_id {
        scheduler.request(id, None);
    }
}

/// Applies a message to a schedule, unless the schedule was deleted.
fn receive(
    state: &mut State,
    stamp: &Stamp,
    key: &[u8],
    effects: &mut Effects,
    apply: impl FnOnce(&mut Scheduler<'_, '_>),
) {
    let Some(mut record) = state.take_auxiliary(key) else { return };
    if let Some(mut scheduler) = Scheduler::new(&mut record, &mut state.context(stamp, effects)) {
        apply(&mut scheduler);
    }
    auxiliary_record::put_back_or_delete(state, stamp, record, effects);
}

/// Stores with the schedule that the shard of a run has refused its start.
pub(crate) fn record_refusal(
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    refused: &StartRefused,
    effects: &mut Effects,
) {
    receive(state, stamp, &record_key(tenant, &refused.schedule_id), effects, |it| it.on_refused(refused));
}

/// Handles the answer about a requested id, or continues with the waiting starts if the message is about the latest run
/// or its rerun. The status of an earlier run is ignored.
pub(crate) fn on_run_status(state: &mut State, stamp: &Stamp, tenant: &str, run: &ScheduledRun, effects: &mut Effects) {
    receive(state, stamp, &record_key(tenant, &run.schedule_id), effects, |scheduler| {
        if let Some(id) = run.wf_run_id.as_ref().filter(|_| run.is_requested) {
            return scheduler.request(&id.id, Some(run.is_open));
        }
        if run.rerun_of_ms == Some(scheduler.schedule.latest_run_ms) {
            scheduler.schedule.latest_run.clone_from(&run.wf_run_id);
            return scheduler.start_waiting(false);
        }
        match run.wf_run_id.as_ref().filter(|_| scheduler.schedule.latest_run == run.wf_run_id) {
            Some(id) if run.is_open => scheduler.on_open(id),
            Some(_) => scheduler.start_waiting(true),
            None => {}
        }
    });
}

fn to_run(slots: &placement::SlotTable, tenant: &str, id: &pb::WfRunId, message: Message) -> PendingMessage {
    PendingMessage { target_shard: slots.route(tenant, key::root_id(id)), tenant: tenant.to_owned(), message }
}

fn to_schedule(slots: &placement::SlotTable, tenant: &str, id: &str, message: Message) -> PendingMessage {
    let target_shard = slots.route(tenant, &placement::schedule_root(id));
    PendingMessage { target_shard, tenant: tenant.to_owned(), message }
}

/// Reports a start that the shard of the run has refused to the shard of its schedule. Starts in older logs do not
/// contain the id of their schedule.
pub(crate) fn send_refusal(state: &State, tenant: &str, run_wf: &RunWf, refused: Rejection, effects: &mut Effects) {
    if run_wf.schedule_id.is_empty() {
        return;
    }
    let (schedule_id, scheduled_ms) = (run_wf.schedule_id.clone(), run_wf.scheduled_ms);
    // Only starts from machine version 14 on have `scheduled`. Older starts are reported without a run id.
    let request = run_wf.request.as_ref().filter(|_| run_wf.scheduled.is_some());
    let run_id = request.map_or("", pb::RunWfRequest::id).to_owned();
    let message = Message::StartRefused(StartRefused { schedule_id, scheduled_ms, reason: refused.message, run_id });
    effects.pending_messages.push(to_schedule(&state.slots, tenant, &run_wf.schedule_id, message));
}

/// Answers whether a run of a schedule is open. If so, its end is reported, too.
pub(crate) fn on_watch(state: &mut State, tenant: &str, watch: &ScheduledRun, effects: &mut Effects) {
    let Some(id) = &watch.wf_run_id else { return invariant_broken("the message has its ids") };
    if watch.is_relayed {
        let message = Message::WatchScheduledRun(ScheduledRun { is_relayed: false, ..watch.clone() });
        return effects.pending_messages.push(to_run(&state.slots, tenant, id, message));
    }
    let run_key = key::run(tenant, id);
    let is_own = |run: &&Run| run.history.scheduled.as_ref().is_some_and(|time| time.schedule_id == watch.schedule_id);
    // A requested id is in use if a run has it, or if it is a key that has a later run. A run with a `renewal` is about
    // to continue as new, so it counts as open.
    let is_open = match state.run(&run_key).filter(is_own) {
        Some(_) if watch.is_requested => return, // the request is a repetition
        None if watch.is_requested => state.has_run(&run_key) || key_runs::latest_id(state, tenant, id) != *id,
        own => own.is_some_and(|run| !succession::has_stopped(run) || run.history.renewal.is_some()),
    };
    if let Some(mut run) = (is_open && !watch.is_requested).then(|| state.take_run(&run_key)).flatten() {
        run.history.is_watched_by_schedule = true;
        state.put_run(run);
    }
    let message = Message::ScheduledRunStatus(ScheduledRun { is_open, ..watch.clone() });
    effects.pending_messages.push(to_schedule(&state.slots, tenant, &watch.schedule_id, message));
}

/// Informs the schedule of a run that a rerun does its work (07/E-1709).
pub(crate) fn report_rerun(state: &State, origin: &Run, rerun: &pb::WfRunId, effects: &mut Effects) {
    let Some(time) = &origin.history.scheduled else { return };
    let (schedule_id, rerun_of_ms) = (time.schedule_id.clone(), Some(time.time_ms));
    let status =
        ScheduledRun { schedule_id, wf_run_id: Some(rerun.clone()), is_open: true, rerun_of_ms, ..Default::default() };
    let message = to_schedule(&state.slots, &origin.tenant, &time.schedule_id, Message::ScheduledRunStatus(status));
    effects.pending_messages.push(message);
}

/// Informs the schedule that watches a run of its end or deletion.
pub(crate) fn report_end(run: &mut Run, context: &mut Context<'_>) {
    let is_watched = std::mem::take(&mut run.history.is_watched_by_schedule);
    let Some(time) = run.history.scheduled.as_ref().filter(|_| is_watched) else { return };
    let ended = ScheduledRun { schedule_id: time.schedule_id.clone(), wf_run_id: Some(run.id()), ..Default::default() };
    let message = to_schedule(context.slots, &run.tenant, &time.schedule_id, Message::ScheduledRunStatus(ended));
    context.effects.pending_messages.push(message);
}
