//! Builds the request that a worker gets with the task of an activation (03/E-1102).
//!
//! The request is built at each claim and is never stored, so an attempt gets all that has arrived while the task was
//! queued. The NodeRun only records how many outcomes and which variables the attempt has got.

use prost::Message;

use super::{branch, joins, node_ref_of, order};
use crate::{
    admin::{
        ActivationRequest, ActivationVariable, OperationOutcome, StateChange, StateCursor, operation_outcome::Kind,
    },
    internal::{ActivationRecord, Activations, StoredState},
    operations::{
        migrate::resumable_migration,
        rescue::{failed_handlers, replay},
    },
    pb::{self, variable_value::Value},
    run::{NodeRunRef, Run, VariableRef},
    value::{self, mask},
    version::{DROPPED_EVENT_RECORDS, EARLY_JOINS, JOINS, LONG_TEXTS, QUEUED_CALLS},
};

/// Total size of the variables and outcomes in a request, in bytes, beyond which it takes no more. The first value is
/// always taken, because even the largest value fits into one message.
const VALUES_BYTES_MAX: usize = 512 << 10;

/// Total size of the values, in bytes, after which the next one still counts as the first. Otherwise a large result
/// would need a second activation after any input, and its early activation would be in vain.
const SMALL_VALUES_BYTES: usize = 32 << 10;

/// Maximum size of the rows in a request, in bytes. A worker that needs earlier rows reads them with `ReadRows`.
const ROWS_BYTES_MAX: usize = 16 << 10;

/// Adds the request to a claimed task if it is an activation, and records what it delivers.
pub fn add_to(task: &mut pb::ScheduledTask, run: &mut Run, node_ref: NodeRunRef, stamp: &crate::Stamp) {
    let Some(activations) = run.history.activations.as_deref() else { return };
    if activations.current.map(node_ref_of) != Some(node_ref) {
        return;
    }
    let mut request =
        without_changes(run, activations, node_ref.thread, (stamp.now_ms, crate::MachineVersion::from_stamp(stamp)));
    let has_failure = request.outcomes.first().is_some_and(|outcome| outcome.kind() == Kind::Failed);
    if has_failure && crate::MachineVersion::from_stamp(stamp).is_at_least(DROPPED_EVENT_RECORDS) {
        request.holdable = failed_handlers::free_capacity(&run.history);
    }
    resumable_migration::add_to(&mut request, run);
    request.accepts_calls = crate::MachineVersion::from_stamp(stamp).is_at_least(JOINS) && joins::may_begin_calls(run);
    request.accepts_queued_calls =
        request.accepts_calls && crate::MachineVersion::from_stamp(stamp).is_at_least(QUEUED_CALLS);
    request.accepts_small_joins = crate::MachineVersion::from_stamp(stamp).is_at_least(EARLY_JOINS);
    request.accepts_long_texts = crate::MachineVersion::from_stamp(stamp).is_at_least(LONG_TEXTS);
    request.repeats_calls = !request.is_rescued && request.outcomes.iter().any(|outcome| outcome.successor != 0);
    replay::add_to(&mut request, run);
    add_changes(&mut request, run, activations.state.as_ref());
    record_delivery(run, node_ref, &request);
    request.key.clone_from(&run.history.key);
    request.given_key.clone_from(&run.history.given_key);
    task.variables.push(to_input(&request));
}

/// Returns whether a NodeRun is the activation that is due or running.
pub fn is_current(run: &Run, node_ref: NodeRunRef) -> bool {
    run.history.activations.as_deref().and_then(|activations| activations.current).map(node_ref_of) == Some(node_ref)
}

/// Returns whether the next activation gets a value that depends on its type notes.
pub fn requires_type_notes(run: &Run) -> bool {
    let Some(activations) = run.history.activations.as_deref() else { return false };
    let stored = activations.written.keys().filter_map(|name| run.variables.get(&VariableRef::new(0, name)));
    let variables = stored.filter_map(|variable| variable.value.as_ref());
    let outcomes = activations.inbox.iter().filter_map(|pending| pending.outcome.as_ref()?.value.as_ref());
    variables.chain(outcomes).any(value::type_notes::are_required)
}

/// Returns the request for an activation in a thread, without rows.
pub(super) fn without_changes(
    run: &Run,
    activations: &Activations,
    thread: i32,
    (now_ms, version): (i64, crate::MachineVersion),
) -> ActivationRequest {
    let mut request = ActivationRequest {
        state: activations.state.as_ref().map(|state| state.id.clone()).unwrap_or_default(),
        branch: branch(run, thread).map_or(0, |branch| branch.id),
        now_ms,
        run_id: crate::key::path(&run.id()).join("_"),
        scheduled: run.history.scheduled.as_deref().cloned(),
        starter: run.history.starter.as_ref().map(|starter| starter.name.clone()).unwrap_or_default(),
        first_version: run.history.first_version,
        signed_values: run.history.signed_inputs.clone(),
        overridden_values: run
            .history
            .signed_values
            .as_ref()
            .map(|it| it.overridden_values.clone())
            .unwrap_or_default(),
        is_rescued: activations.is_rescued,
        awaits_threads: run.history.has_single_effects,
        cleans_up: activations.abandoned_failure.is_some(),
        waited_ms: if activations.is_rescued && activations.rescued_ms > 0 {
            now_ms - activations.rescued_ms
        } else {
            0
        },
        assignments: activations.assignments.clone(),
        held_operations: failed_handlers::blocking_operations(&run.history),
        pieced: super::pieces::summaries(run, activations),
        ..Default::default()
    };
    failed_handlers::add_paused(&mut request, &run.history, activations);
    add_values(&mut request, run, activations, version);
    request
}

/// Records what a request gives to the activation at a NodeRun.
pub(super) fn record_delivery(run: &mut Run, node_ref: NodeRunRef, request: &ActivationRequest) {
    if let Some(record) = run.nodes.get_mut(&node_ref) {
        let variables = request.variables.iter().map(|variable| variable.name.clone()).collect();
        let (outcomes, is_migration) = (request.outcomes.len() as u32, request.migration.is_some());
        record.activation =
            Some(Box::new(ActivationRecord { outcomes, variables, is_migration, ..Default::default() }));
    }
}

/// Returns a request as the last input of a task.
pub(super) fn to_input(request: &ActivationRequest) -> pb::VarNameAndVal {
    let value = Some(value::of(Value::Bytes(request.encode_to_vec())));
    pb::VarNameAndVal { var_name: "activation".to_owned(), value, masked: true }
}

/// Returns a variable as an activation gets it.
pub(super) fn variable(run: &Run, name: &str, is_corrected: bool) -> ActivationVariable {
    let stored = run.variables.get(&VariableRef::new(0, name));
    let value = stored.and_then(|stored| stored.value.clone());
    let is_wholly_masked = stored.is_some_and(|stored| stored.masked);
    let is_partly_masked = !is_wholly_masked && value.as_ref().is_some_and(mask::has_noted_secrets);
    let is_masked = is_wholly_masked || value.as_ref().is_some_and(mask::has_masked_fields);
    ActivationVariable { name: name.to_owned(), value, is_masked, is_partly_masked, is_corrected }
}

/// Adds the written variables, and then the outcomes, as far as they fit.
///
/// A failure is left to the next request if the request begins with another kind of outcome. The earlier outcomes may
/// start operations, and a rescue could not return to the state before an activation that has done so.
fn add_values(request: &mut ActivationRequest, run: &Run, activations: &Activations, version: crate::MachineVersion) {
    let small_bytes = if version.is_at_least(LONG_TEXTS) { SMALL_VALUES_BYTES } else { 0 };
    let mut total = 0;
    let mut fits = |bytes: usize| {
        let is_first = total <= small_bytes;
        total += bytes;
        is_first || total <= VALUES_BYTES_MAX
    };
    for (name, is_corrected) in &activations.written {
        let variable = variable(run, name, *is_corrected);
        if !fits(variable.encoded_len()) {
            return;
        }
        request.variables.push(variable);
    }
    let offered = match joins::catch_up::outcomes(activations) {
        0 => &activations.inbox[..],
        count => &activations.inbox[..count],
    };
    let mut previous = None;
    for outcome in offered.iter().filter_map(|pending| pending.outcome.as_ref()) {
        if previous.replace(outcome).is_some_and(|previous| order::events::separates(run, previous, outcome)) {
            return;
        }
        let follows_others = request.outcomes.first().is_some_and(|first| first.kind() != Kind::Failed);
        if outcome.kind() == Kind::Failed && follows_others || !fits(outcome.encoded_len()) {
            return;
        }
        request.outcomes.push(OperationOutcome {
            earlier_event: 0,
            wait_end_ms: None,
            happened_ms: None,
            linked_operations: Vec::new(),
            ..outcome.clone()
        });
    }
}

/// Adds the changes that make up the state `next`, newest first. It stops at a change that is too large or whose
/// NodeRun has been spilled, and sets `older` to where the worker can read the rest.
pub(super) fn add_changes<'a>(request: &mut ActivationRequest, run: &'a Run, mut next: Option<&'a StoredState>) {
    let mut total = 0;
    while let Some(state) = next {
        let at = node_ref_of(state.activation.unwrap_or_default());
        let record = run.nodes.get(&at).and_then(|record| record.activation.as_deref());
        total += record.map_or(0, |record| record.parts.iter().map(Message::encoded_len).sum());
        let Some(record) = record.filter(|_| total <= ROWS_BYTES_MAX) else {
            request.older = Some(cursor_at(state));
            return;
        };
        let rows = record.parts.iter().map(rows_of).collect::<Vec<_>>().concat();
        let base = record.base.as_ref().map(|base| base.id.clone()).unwrap_or_default();
        request.changes.push(StateChange { id: state.id.clone(), base, rows });
        next = record.base.as_ref();
    }
}

/// Returns the position from which a worker reads the rows of a state and of those before it.
pub(super) fn cursor_at(state: &StoredState) -> StateCursor {
    let at = node_ref_of(state.activation.unwrap_or_default());
    StateCursor { thread_run_number: at.thread, position: at.position, part: 0 }
}

/// Returns the bytes of a stored part.
pub fn rows_of(part: &pb::VariableValue) -> &[u8] {
    match &part.value {
        Some(Value::Bytes(rows)) => rows,
        _ => &[],
    }
}
