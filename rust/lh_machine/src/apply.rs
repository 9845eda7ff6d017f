//! Applies one command to the state.
//!
//! [`apply`] is the machine's only entry point and deterministic: it never awaits, reads no clock and does no I/O, so
//! that the same state, stamp and command always give the same effects.

use crate::{
    Command, Effects, MachineVersion, Rejection, Reply, Stamp, State, blobs::holders, change_feed, command,
    internal::command::Kind, outbox, read::response_size::fit_wf_run, value, version::COUNTED_CHANGES,
};

/// Applies one command of a batch. A rejected command leaves the state unchanged and sets only `reply`.
///
/// Every record that [`crate::missing_records()`] listed must have been inserted before.
pub fn apply(state: &mut State, stamp: &Stamp, command: &Command) -> Effects {
    let mut effects = Effects::default();
    state.record_time(stamp);
    value::select_limit(MachineVersion::from_stamp(stamp));
    value::type_notes::select_version(MachineVersion::from_stamp(stamp));
    let outcome = execute(state, stamp, command, &mut effects);
    let is_heartbeat = matches!(command.kind, Some(Kind::RegisterTaskWorker(_) | Kind::ReportQuotaUsage(_)));
    if outcome.is_ok() && !is_heartbeat && MachineVersion::from_stamp(stamp).is_at_least(COUNTED_CHANGES) {
        state.applied.changes += 1;
    }
    outbox::send_pending(state, &mut effects);
    effects.ended_runs = std::mem::take(&mut state.ended_runs);
    if !state.ended_spans.is_empty() {
        effects.spans = std::mem::take(&mut state.ended_spans);
    }
    debug_assert!(
        outcome.is_ok() || (effects.timers.is_empty() && effects.tasks.is_empty() && effects.outbox.is_empty()),
        "a rejected command has no effects"
    );
    effects.reply = Some(outcome.map(|reply| match reply {
        Reply::WfRun(wf_run) if wf_run.thread_runs.len() > 1 => Reply::WfRun(Box::new(fit_wf_run(*wf_run))),
        other => other,
    }));
    effects
}

/// Executes one command, updates the holders of blobs, and records its changes in the tenant's feed.
///
/// # Errors
/// The rejection of an invalid command.
pub(crate) fn execute(
    state: &mut State,
    stamp: &Stamp,
    command: &Command,
    effects: &mut Effects,
) -> Result<Reply, Rejection> {
    change_feed::start_command(state, stamp, &command.tenant);
    let named_blobs = holders::begin(state, command, MachineVersion::from_stamp(stamp));
    let is_new_message = !named_blobs.is_empty() && command::receive_message::is_new(state, command);
    let outcome = match &command.kind {
        Some(_) if !state.has_tree_of(command) => Err(command::tree_has_moved()),
        Some(kind) => command::behavior(kind).apply(state, stamp, &command.tenant, effects),
        None => Err(command::empty_command()),
    };
    if outcome.is_ok() {
        holders::settle(state, command, &named_blobs, effects);
    }
    if is_new_message {
        holders::on_message_used(state, command, effects);
    }
    change_feed::finish_command(state, stamp, &command.tenant, outcome.as_ref().ok());
    outcome
}
