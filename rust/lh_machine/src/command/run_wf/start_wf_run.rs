//! Executes StartWfRun: starts a run, or finds or replaces the latest one of its key, and posts an event to it
//! (03/E-1660 to E-1671).
//!
//! A *key* is a name that the caller chooses, such as `order-17`, under which several runs may follow each other; only
//! `record_key`, `run_key`, `earlier_key` and the module `key` refer to the store. The first run has the key as its id,
//! and a later run gets `later_id`. `key_runs.rs` remembers the requests that have arrived for the key.
//!
//! Once the request agrees with the `current` run of the key, `apply` takes one of three routes:
//!
//! * The request is a repetition, because the key remembers it or the run has its event. Nothing changes, and the
//!   response names the run that the request has reached before.
//! * The current run stays, as `if_open` or `if_ended` says. It gets the event, if the request has one.
//! * A new run starts, and the current run, if there is one, is retired. If the request has an event, the new run first
//!   inherits the unclaimed events of a run that could still have continued, and then gets that event.
//!
//! An event is *lost* if its run was replaced before reading it. As an exception to the first route, the repetition of
//! such an event is delivered to the open run of the key.

use std::collections::BTreeSet;

use super::key_runs::{self, root};
use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    admin::{
        StartWfRunRequest, StartWfRunResponse,
        start_wf_run_request::{IfEnded, IfOpen},
    },
    command::{AdmissionClass, AdvancedRun, CommandBehavior, CommandProperties, put_external_event},
    internal::{KeyRequest, RunWf, StartWfRun},
    key,
    limits::run_start,
    missing_records::{descendants, family_records},
    node::task::truncate_message,
    operations::{
        cancel::{
            cancellation::{self, Cleanup, REPLACED, is_over},
            succession,
        },
        rescue,
    },
    pb::{self, LhStatus, WfRunId},
    placement,
    run::{
        Run,
        activation::{abandoned_children, closed_handlers, unfinished_events},
        failure,
    },
    version::{DROPPED_EVENT_RECORDS, START_EVENT_CHECK, START_OPTIONS, UNIFORM_CLEANUP},
};

/// Maximum delay, in milliseconds: ten years. A longer one is most likely a time, or has another unit.
const DELAY_MS_MAX: i64 = 10 * 366 * 86_400_000;

/// Number of the unread events that the failure of a replaced run names.
const NAMED_EVENTS_MAX: usize = 10;

impl CommandBehavior for StartWfRun {
    fn properties(&self) -> CommandProperties<'_> {
        let run = self.request.as_ref().and_then(|request| request.run.as_ref());
        CommandProperties::new("StartWfRun", AdmissionClass::Run)
            .deferrable()
            .advancing(AdvancedRun::New(run.map_or("", |run| &run.wf_spec_name)))
    }

    /// Includes the first run with its reruns, because an earlier command of the batch may delete the latest one.
    fn records(&self, state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        let Some(request) = &self.request else { return Vec::new() };
        let (first, mut keys) = (root(key_of(request)), Vec::new());
        let record_key = key::run(tenant, &first);
        let latest = key_runs::latest(state, &record_key).map(root);
        for id in [first].into_iter().chain(latest).flat_map(|id| with_reruns(state, tenant, id)) {
            if request.if_open() == IfOpen::Replace
                || matches!(request.if_ended(), IfEnded::Start | IfEnded::StartIfFailed)
            {
                keys.extend(family_records(state, tenant, Some(&id)));
            } else {
                keys.push(key::run(tenant, &id));
            }
        }
        let earlier = earlier_arrival(state, &record_key, request).map(|it| &it.wf_run_id);
        keys.extend(earlier.into_iter().chain([&self.later_id]).map(|id| key::run(tenant, &root(id))));
        keys
    }

    fn fed_queues<'a>(&'a self, state: &'a State, tenant: &'a str) -> Vec<(&'a str, &'a str)> {
        let Some(run) = self.request.as_ref().and_then(|request| request.run.as_ref()) else { return Vec::new() };
        let spec = state.definitions.find_wf_spec(tenant, &run.wf_spec_name, run.major_version, run.revision);
        spec.map(|spec| run_start::queues_at_start(spec, tenant)).unwrap_or_default()
    }

    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let request = check(self, tenant, MachineVersion::from_stamp(stamp))?;
        let record_key = key::run(tenant, &root(key_of(request)));
        let current = current(state, tenant, key_of(request))?;
        if let Some((run, start)) = current.zip(request.run.as_ref()) {
            require_same_workflow(run, request)?;
            super::check_repeated(state, run, start, MachineVersion::from_stamp(stamp))?;
        }
        let earlier = earlier_arrival(state, &record_key, request);
        if let Some(run) = earlier.map_or(current, |it| state.run(&key::run(tenant, &root(&it.wf_run_id)))) {
            require_same_content(state, run, request, MachineVersion::from_stamp(stamp))?;
        }
        // A repetition delivers a lost event to the open run, but it never starts or replaces a run again.
        let is_open = current.is_some_and(|run| !run.is_terminal());
        let is_redelivered = is_open && request.event.is_some() && earlier.is_some_and(|earlier| earlier.is_lost);
        if let Some(earlier) = earlier.filter(|_| !is_redelivered) {
            if let Some(run) = state.run(&key::run(tenant, &root(&earlier.wf_run_id))) {
                require_same_inputs(state, run, request, MachineVersion::from_stamp(stamp))?;
            }
            let found = response(state, tenant, request, root(&earlier.wf_run_id), (earlier.is_start, true));
            return Ok(Reply::Start(Box::new(found)));
        }
        if let Some(run) = current.filter(|run| posted_event(run, request).is_some()) {
            return Ok(Reply::Start(Box::new(response(state, tenant, request, run.id(), (false, true)))));
        }
        let is_new = !is_redelivered && current.map_or(Ok(true), |run| is_followed(run, request))?;
        if let Some(run) = current.filter(|_| !is_new) {
            require_same_inputs(state, run, request, MachineVersion::from_stamp(stamp))?;
            if let Some(event) = &request.event {
                closed_handlers::require_open(run, event_name(event), MachineVersion::from_stamp(stamp))?;
            }
        }
        let earlier = current.filter(|run| is_new && request.event.is_some() && !is_over(run));
        let inherited = earlier.map(|run| (run.key.clone(), unclaimed_events(run)));
        let (id, reply) = match current.map(Run::id) {
            Some(id) if !is_new => (id, Reply::Done),
            earlier => start(self, request, earlier.as_ref(), state, (stamp, tenant), effects)?,
        };
        if let Some((earlier_key, events)) = inherited {
            for event in &events {
                // An event that the new run's version refuses stays behind and is lost, so the error is ignored.
                addressed(event, &id).apply(state, stamp, tenant, effects).ok();
            }
            let run = state.run(&key::run(tenant, &id));
            let requests = run.map(|run| key_runs::inherited_requests(state, &record_key, &earlier_key, run));
            requests.into_iter().flatten().for_each(|request| key_runs::add(state, &record_key, request));
        }
        if let Some(event) = &request.event {
            addressed(event, &id).apply(state, stamp, tenant, effects)?;
        }
        if is_new || request.event.is_some() {
            let request = KeyRequest {
                id: request_id(request),
                wf_run_id: id.id.clone(),
                is_start: is_new,
                ..Default::default()
            };
            key_runs::add(state, &record_key, request);
        }
        let found = response(state, tenant, request, id, (is_new, false));
        Ok(match reply {
            Reply::RequestedWfRun { .. } => reply,
            Reply::WfRun(wf_run) => Reply::Start(Box::new(StartWfRunResponse { wf_run: Some(*wf_run), ..found })),
            _ => Reply::Start(Box::new(found)),
        })
    }
}

fn check<'a>(
    command: &'a StartWfRun,
    tenant: &str,
    version: MachineVersion,
) -> Result<&'a StartWfRunRequest, Rejection> {
    if version.is_before(START_OPTIONS) {
        let text = "A start can have these options once all servers of the cluster are upgraded.";
        return Err(Rejection::new(RejectionCode::FailedPrecondition, text));
    }
    let request = command.request.as_ref().ok_or_else(|| Rejection::invalid("The request is empty."))?;
    if request.run.as_ref().is_none_or(|run| run.parent_wf_run_id.is_some()) {
        return Err(Rejection::invalid("A start with options needs a WfRun without a parent."));
    }
    let joins = request.if_open() == IfOpen::JoinOpen || request.if_ended() == IfEnded::JoinEnded;
    let is_unknown = IfOpen::try_from(request.if_open).is_err() || IfEnded::try_from(request.if_ended).is_err();
    if is_unknown || joins && version.is_before(crate::version::EXCLUSIVE_KEYS) {
        return Err(Rejection::invalid("The value of if_open or if_ended is unknown."));
    }
    if !(0..=DELAY_MS_MAX).contains(&request.delay_ms) {
        return Err(Rejection::invalid("The delay must be between 0 and ten years."));
    }
    if !placement::have_same_slot(tenant, key_of(request), &command.later_id) {
        return Err(Rejection::invalid("The id for a later WfRun does not have the slot of the key."));
    }
    Ok(request)
}

fn key_of(request: &StartWfRunRequest) -> &str {
    request.run.as_ref().map_or("", pb::RunWfRequest::id)
}

pub(super) fn event_name(event: &pb::PutExternalEventRequest) -> &str {
    event.external_event_def_id.as_ref().map_or("", |id| &id.name)
}

fn addressed(event: &pb::PutExternalEventRequest, id: &WfRunId) -> pb::PutExternalEventRequest {
    pb::PutExternalEventRequest { wf_run_id: Some(id.clone()), ..event.clone() }
}

/// Returns what identifies the request among those for its key; empty if nothing does.
fn request_id(request: &StartWfRunRequest) -> String {
    request.event.as_ref().map_or_else(|| request.request_id.clone(), event_label)
}

fn event_label(event: &pb::PutExternalEventRequest) -> String {
    format!("{}/{}", event_name(event), event.guid())
}

/// Returns what the key remembers of this request, if the request has arrived before.
fn earlier_arrival<'a>(state: &'a State, record_key: &[u8], request: &StartWfRunRequest) -> Option<&'a KeyRequest> {
    let id = request_id(request);
    key_runs::requests(state, record_key).iter().rfind(|earlier| !id.is_empty() && earlier.id == id)
}

/// Returns the event of the request, if the run has it already.
fn posted_event<'a>(run: &'a Run, request: &StartWfRunRequest) -> Option<&'a pb::ExternalEvent> {
    request.event.as_ref().and_then(|event| run.events.external(event_name(event), event.guid()))
}

/// Refuses a request that would be answered with a run that has other inputs. A request with an event is meant for
/// whichever run has the key, so it joins that run.
fn require_same_inputs(
    state: &State,
    run: &Run,
    request: &StartWfRunRequest,
    version: MachineVersion,
) -> Result<(), Rejection> {
    let joins = match run.is_terminal() {
        true => request.if_ended() == IfEnded::JoinEnded,
        false => request.if_open() == IfOpen::JoinOpen,
    };
    let start = request.run.as_ref().filter(|_| !joins && request.event.is_none());
    start.map_or(Ok(()), |start| super::same_inputs::require(state, run, start, version))
}

/// Refuses an event that the run has with other content.
fn require_same_content(
    state: &State,
    run: &Run,
    request: &StartWfRunRequest,
    version: MachineVersion,
) -> Result<(), Rejection> {
    let Some(event) = request.event.as_ref().filter(|_| version.is_at_least(START_EVENT_CHECK)) else { return Ok(()) };
    if !put_external_event::has_other_content(state, run, event, version)? {
        return Ok(());
    }
    Err(Rejection::invalid("This id has already sent an event with other content.").because("OTHER_CONTENT", &[]))
}

/// Returns the events that wait for any node of a run, the oldest first (03/E-1670).
fn unclaimed_events(run: &Run) -> Vec<pb::PutExternalEventRequest> {
    let mut posted: Vec<_> = run.events.external_events().filter(|it| it.key.is_empty()).collect();
    posted.sort_unstable_by_key(|it| it.sequence);
    let events = posted.into_iter().filter_map(|it| it.event.clone());
    let unclaimed = events.filter(|it| !it.claimed && it.thread_run_number.is_none() && it.node_run_position.is_none());
    let request = |event: pb::ExternalEvent| {
        let pb::ExternalEventId { external_event_def_id, guid, .. } = event.id.unwrap_or_default();
        pb::PutExternalEventRequest {
            external_event_def_id,
            guid: Some(guid),
            content: event.content,
            ..Default::default()
        }
    };
    unclaimed.map(request).collect()
}

/// Returns `id`, the id of that run's latest rerun, the id of the rerun's latest rerun, and so on, as far as this shard
/// has the runs in memory.
fn with_reruns(state: &State, tenant: &str, id: WfRunId) -> Vec<WfRunId> {
    let mut seen = BTreeSet::new();
    let rerun = |id: &WfRunId| state.run(&key::run(tenant, id))?.history.reruns.last().cloned();
    let mut ids = std::iter::successors(Some(id), rerun);
    let first = ids.next();
    let is_further = |id: &WfRunId| state.has_tree(&key::run(tenant, id)) && seen.insert(id.id.clone());
    first.into_iter().chain(ids.take_while(is_further)).collect()
}

/// Returns the run that has a key. It follows the reruns that the key could not record: those from before machine
/// version 14, and those with an id of another slot (03/E-1669).
fn current<'a>(state: &'a State, tenant: &str, key: &str) -> Result<Option<&'a Run>, Rejection> {
    let latest = key_runs::latest_id(state, tenant, &root(key));
    let mut found = None;
    for run in with_reruns(state, tenant, latest).iter().map_while(|id| state.run(&key::run(tenant, id))) {
        found = Some(run);
        if !has_failed(run) {
            break;
        }
    }
    let Some(run) = found else { return Ok(None) };
    if run_start::is_undecided(run) || run.is_being_deleted() && run.history.renewal.is_none() {
        return Err(try_again(run));
    }
    match run.history.reruns.last().filter(|id| has_failed(run) && !state.has_tree(&key::run(tenant, id))) {
        Some(rerun) => {
            let text =
                format!("The rerun {} of this key is in another shard: delete WfRun {} first.", rerun.id, run.id().id);
            Err(Rejection::new(RejectionCode::FailedPrecondition, text))
        }
        None => Ok(Some(run)),
    }
}

fn has_failed(run: &Run) -> bool {
    matches!(run.wf_run.status(), LhStatus::Error | LhStatus::Exception)
}

/// Returns the rejection after which the server repeats the command.
fn try_again(run: &Run) -> Rejection {
    Rejection::new(RejectionCode::Unavailable, format!("WfRun {} is about to change: try again.", run.id().id))
}

fn require_same_workflow(run: &Run, request: &StartWfRunRequest) -> Result<(), Rejection> {
    let (name, wanted) = (&run.spec.id.name, request.run.as_ref().map_or("", |run| &run.wf_spec_name));
    if name == wanted {
        return Ok(());
    }
    let text = format!("The key {} belongs to a run of {name}, not of {wanted}.", key_of(request));
    Err(Rejection::new(RejectionCode::AlreadyExists, text).because("KEY_IN_USE", &[("run", &run.id().id)]))
}

/// Returns whether the request starts a new run after `run`, which has the key now.
fn is_followed(run: &Run, request: &StartWfRunRequest) -> Result<bool, Rejection> {
    if run.is_terminal() {
        return Ok(match request.if_ended() {
            IfEnded::ReturnEnded | IfEnded::JoinEnded => false,
            IfEnded::Start => true,
            // A rerun that was deleted may have completed the work.
            IfEnded::StartIfFailed => has_failed(run) && run.history.reruns.is_empty(),
        });
    }
    match request.if_open() {
        IfOpen::ReturnOpen | IfOpen::JoinOpen => Ok(false),
        IfOpen::Replace if run.history.renewal.is_some() => Err(try_again(run)),
        IfOpen::Replace => Ok(true),
        IfOpen::Refuse => {
            let id = run.id().id;
            let text = format!("The key {} is in use: WfRun {id} has not ended.", key_of(request));
            Err(Rejection::new(RejectionCode::AlreadyExists, text).because("KEY_IN_USE", &[("run", &id)]))
        }
    }
}

/// Starts a run in place of an `earlier` one. Returns its id, and the reply to its `RunWf`.
fn start(
    command: &StartWfRun,
    request: &StartWfRunRequest,
    earlier: Option<&WfRunId>,
    state: &mut State,
    (stamp, tenant): (&Stamp, &str),
    effects: &mut Effects,
) -> Result<(WfRunId, Reply), Rejection> {
    let id = root(if earlier.is_some() { &command.later_id } else { key_of(request) });
    let mut run_wf = RunWf {
        request: request.run.clone().map(|run| pb::RunWfRequest { id: Some(id.id.clone()), ..run }),
        trace: command.trace.clone().map(Box::new),
        unsampled_trace: command.unsampled_trace.clone().map(Box::new),
        key: if earlier.is_some() { key_of(request).to_owned() } else { String::new() },
        delay_ms: request.delay_ms,
        starter: command.starter.clone().map(Box::new),
        // A refusal could not undo the rest of the command.
        is_never_refused: earlier.is_some() || request.event.is_some(),
        ..Default::default()
    };
    let version = MachineVersion::from_stamp(stamp);
    let spec = super::accept(&run_wf, state, tenant, version)?.spec;
    if let Some(event) = &request.event {
        put_external_event::accept(&addressed(event, &id), state, tenant, Some(&spec), version)?;
    }
    if let Some(earlier) = earlier {
        retire(state, stamp, (tenant, earlier), &id, request, effects);
        if version.is_at_least(UNIFORM_CLEANUP) && succession::link(state, &key::run(tenant, earlier), &id) {
            run_wf.predecessor = Some(Box::new(earlier.clone()));
        }
    }
    run_wf.apply(state, stamp, tenant, effects).map(|reply| (id, reply))
}

/// Cancels a run if it is open or has left work unfinished, and keeps a rescue from opening it again beside its
/// `successor`.
fn retire(
    state: &mut State,
    stamp: &Stamp,
    (tenant, id): (&str, &WfRunId),
    successor: &WfRunId,
    request: &StartWfRunRequest,
    effects: &mut Effects,
) {
    let run_key = key::run(tenant, id);
    let is_recorded = MachineVersion::from_stamp(stamp).is_at_least(DROPPED_EVENT_RECORDS);
    let earlier = state.run(&run_key).filter(|run| is_recorded && !is_over(run));
    let unread = earlier.map(unfinished_events::unread).unwrap_or_default();
    key_runs::mark_lost(state, &key::run(tenant, &root(key_of(request))), &id.id, &unread);
    let cleans_up = MachineVersion::from_stamp(stamp).is_at_least(UNIFORM_CLEANUP);
    let is_cancelled = |run: &&Run| !run.is_terminal() || cleans_up && !is_over(run) && has_unfinished_work(run);
    if let Some(run) = state.run(&run_key).filter(is_cancelled) {
        let inherited = if request.event.is_some() { unclaimed_events(run) } else { Vec::new() };
        let inherited: BTreeSet<String> = inherited.iter().map(event_label).collect();
        let dropped: Vec<&str> =
            unread.iter().filter(|label| !inherited.contains(*label)).map(String::as_str).collect();
        let failure = failure::technical(REPLACED, replacement_text(successor, &dropped));
        let cleanup = if cleans_up { Cleanup::OfFailedRuns } else { Cleanup::Skipped };
        cancellation::cancel_tree(state, stamp, (tenant, id), (failure, cleanup), effects);
    }
    if state.run(&run_key).is_some_and(|run| has_failed(run) && !run.has_failed_cleanup()) {
        let family = [vec![id.clone()], descendants(state, tenant, id)].concat();
        rescue::set_taken_over(state, tenant, &family, successor);
    }
}

/// Returns whether a failed Python workflow has pending `finally` blocks, running children, or events to return.
fn has_unfinished_work(run: &Run) -> bool {
    let has_running_child = || run.children.values().any(|it| it.status() == LhStatus::Running && !it.is_deleted);
    run.spec.is_resumable
        && (abandoned_children::has_pending_cleanup(run)
            || has_running_child()
            || crate::run::activation::unread_key_events::has_any(run))
}

/// Returns the message of a run that is replaced before it has read the `dropped` events (03/E-2324).
fn replacement_text(successor: &WfRunId, dropped: &[&str]) -> String {
    let text = format!("A newer run has taken the place of this one: {}.", successor.id);
    if dropped.is_empty() {
        return text;
    }
    let (named, others) = dropped.split_at(dropped.len().min(NAMED_EVENTS_MAX));
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    let events = truncate_message(&named.join(", "));
    format!("{text} It had not read these events, which the newer run gets if they are sent again: {events}{more}.")
}

fn response(
    state: &State,
    tenant: &str,
    request: &StartWfRunRequest,
    id: WfRunId,
    (is_new, is_repeated): (bool, bool),
) -> StartWfRunResponse {
    let run = state.run(&key::run(tenant, &id));
    let is_event_taken = run
        .zip(request.event.as_ref())
        .and_then(|(run, event)| unfinished_events::is_taken(run, event_name(event), event.guid()));
    let is_event_lost = is_event_taken.map(|is_taken| !is_taken && run.is_some_and(is_over));
    StartWfRunResponse { wf_run_id: Some(id), is_new, is_repeated, is_event_taken, is_event_lost, wf_run: None }
}
