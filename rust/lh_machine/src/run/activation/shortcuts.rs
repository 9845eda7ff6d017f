//! Continues thread 0 without a worker, by the edges of an awaited node (03/E-1105, E-1190 to E-1193).
//!
//! In `await ship(await pack(order))`, the code between the two tasks only passes a value on. The compiler turns such
//! code into an edge with a condition and mutations, a *shortcut*, which saves an activation. The stored state then
//! falls behind the thread. The next activation catches up from the variables that the shortcuts have written, and from
//! an outcome with `follows_shortcuts`.
//!
//! The shortcuts of a *standalone* WfSpec also catch and raise exceptions, and clean up after a cancellation. For that,
//! the server and the edges share the variables `_@exception`, `_@cancelling` and `_@timeout`. They hold the exception
//! that is caught or raised, a cancellation that has not been raised yet, and the timeout of the next operation in
//! milliseconds.

use super::{MAIN_BRANCH, activations_mut, arguments, branch, branch_mut, node_type, outcomes};
use crate::{
    admin::{ActivationFailure, BranchStep, operation_outcome::Kind},
    extensions::{CANCELLING, EXCEPTION, RAISE, TIMEOUT},
    operations::{cancel::failed_cleanup, rescue::forced},
    pb::{self, LhStatus, node_run::NodeType, variable_value::Value},
    run::{
        NodeRunRef, Run, VariableRef, advance,
        edge::{self, VariableWrites},
        failure, finish,
        history::VariableWriter,
        milliseconds,
        scope::{ComputedValue, VariableLocation},
    },
    state::Context,
    value,
};

/// An operation number that matches no outcome. It is the cause of a failure if the workflow has begun other operations
/// since the failed one, so that a rescue is refused.
const EARLIER_OPERATION: u64 = u64::MAX;

/// The message of an operation whose timeout has expired.
pub(in crate::run) const TIMED_OUT: &str = "TimeoutError";

/// What the edges of a node have done.
#[derive(PartialEq, Eq)]
pub(in crate::run) enum Shortcut {
    /// The thread has entered the next node.
    Taken,
    /// The workflow raises an exception, and the run is about to fail.
    Raises,
    /// The failure of the node ends the run.
    Uncaught,
    /// No edge applies, and nothing has changed.
    Missing,
}

/// Returns the location of a variable of thread 0 in this run.
fn location(name: &str) -> VariableLocation {
    VariableLocation::own(0, name)
}

fn number(run: &Run, name: &str) -> Option<i64> {
    match run.variables.get(&VariableRef::new(0, name))?.value.as_ref()?.value {
        Some(Value::Int(number)) => Some(number),
        _ => None,
    }
}

/// Takes the first edge of a NodeRun whose condition holds. If the node has failed, `caught` is its failure as a JSON
/// object (03/E-1001), which the edges read from `_@exception`.
pub(in crate::run) fn take(
    run: &mut Run,
    node_ref: NodeRunRef,
    caught: Option<ComputedValue>,
    context: &mut Context<'_>,
) -> Shortcut {
    let mut given = VariableWrites::new();
    if let Some(caught) = &caught {
        given.insert(location(EXCEPTION), caught.clone());
        // The failure of the cancelled operation replaces the cancellation.
        if number(run, CANCELLING) == Some(0) {
            given.insert(location(CANCELLING), pb::VariableValue::default().into());
        }
    }
    let chosen = run.node_run(node_ref).and_then(|it| edge::choose_shortcut(run, &it.node_name, given, context));
    let Some((sink, mut written)) = chosen else { return Shortcut::Missing };
    let raised = run.spec.is_standalone.then(|| written.remove(&location(EXCEPTION))).flatten();
    if let Some(raised) = raised.filter(|_| sink == RAISE) {
        // An edge that raises the very failure that it was given has not caught that failure.
        if caught.is_some_and(|caught| caught.value == raised.value) {
            return Shortcut::Uncaught;
        }
        // After an error, a rescue takes the shortcut again, so the mutations are left out or they would count twice.
        if raise(run, node_ref, raised) == LhStatus::Exception {
            edge::write_all(run, node_ref, written, context);
        }
        return Shortcut::Raises;
    }
    // No savepoint records what shortcuts do, so no rescue can return to a moment before this shortcut.
    activations_mut(run).savepoint = None;
    forced::passed_savepoints::clear(activations_mut(run));
    if let Some(branch) = branch_mut(run, 0) {
        branch.follows_shortcuts = true;
        if let Some(step) = &mut branch.step {
            *step = BranchStep { operation: step.operation, ..Default::default() };
        }
    }
    if caught.is_some() {
        outcomes::set_handled(run, node_ref);
    }
    let sink = follow(run, node_ref, (sink, written), context);
    advance::activate(run, node_ref.thread, &sink, context);
    Shortcut::Taken
}

/// Applies the mutations of an edge, and follows further edges through NOP nodes without creating NodeRuns for them.
///
/// Returns the node to enter. That is a NOP only if none of its edges applies, if its edge raises an exception, or if
/// the command has used up its slice.
fn follow(run: &mut Run, left: NodeRunRef, mut edge: (String, VariableWrites), context: &mut Context<'_>) -> String {
    let limit = context.work.limit();
    loop {
        let (sink, written) = edge;
        activations_mut(run).written.extend(written.keys().map(|variable| (variable.name.clone(), false)));
        edge::write_all(run, left, written, context);
        let node = run.spec.node(&run.spec.wf_spec.entrypoint_thread_name, &sink).and_then(|it| it.node.as_ref());
        let is_passed = matches!(node, Some(pb::node::Node::Nop(_))) && context.work.record_node(limit);
        match is_passed.then(|| edge::choose_shortcut(run, &sink, VariableWrites::new(), context)).flatten() {
            Some(next) if next.0 != RAISE => edge = next,
            _ => return sink,
        }
    }
}

/// What the server reads of the JSON object with which an edge raises an exception (03/E-1001).
struct RaisedException {
    /// The name of the failure, which decides between ERROR and EXCEPTION.
    name: String,
    /// The position of the NodeRun whose failure has caused the exception, if one has.
    origin_position: Option<i64>,
    /// The number of the place in the workflow's source that raises it.
    place: Option<u32>,
}

impl RaisedException {
    fn from_value(raised: &pb::VariableValue) -> Self {
        let object = value::json::from_value(raised).unwrap_or_default();
        Self {
            name: object["name"].as_str().unwrap_or_default().to_owned(),
            origin_position: object["origin"]["position"].as_i64(),
            place: object["place"].as_u64().and_then(|place| u32::try_from(place).ok()),
        }
    }
}

/// Has the run fail as if an activation had raised an exception after a NodeRun. Returns the status that it will get.
fn raise(run: &mut Run, node_ref: NodeRunRef, raised: ComputedValue) -> LhStatus {
    let exception = RaisedException::from_value(&raised.value);
    let operation = |position: i64| match position == i64::from(node_ref.position) {
        true => outcomes::outcome(run, node_ref, Kind::Failed).operation,
        false => EARLIER_OPERATION,
    };
    let has_begun_cleanup = !has_postponed_cancellation(run);
    let is_of_cleanup = failed_cleanup::is_raised(run, &exception.name, exception.origin_position, has_begun_cleanup);
    let failure = ActivationFailure {
        is_of_cleanup,
        arguments: arguments::raising(raised.value, raised.is_masked),
        operations: exception.origin_position.map(operation).into_iter().collect(),
        call_path: exception.place.into_iter().collect(),
        is_from_shortcut: true,
        ..Default::default()
    };
    activations_mut(run).failure = Some(failure);
    if is_of_cleanup { LhStatus::Error } else { failure::status_of(&exception.name) }
}

/// Tries the shortcuts again by which a rescued run had raised an exception. Returns whether anything has changed.
///
/// The rescue has left thread 0 at its EXIT node, and has put the outcome back into the inbox after which the shortcut
/// raised. If that outcome is the only one, the thread returns to its node and takes the edges again, which may now
/// choose differently, for example after a correction. Unless they lead on, the outcome stays for an activation.
pub(super) fn repeat(run: &mut Run, context: &mut Context<'_>) -> bool {
    let main = run.current_node_ref(0).unwrap_or_default();
    if !run.spec.is_standalone || !matches!(node_type(run, main), Some(NodeType::Exit(_))) {
        return false;
    }
    let activations = activations_mut(run);
    let only = activations.inbox.first().filter(|_| activations.inbox.len() == 1 && activations.allows_shortcuts);
    let finished = only.and_then(|it| it.outcome.clone()).filter(|it| it.kind() == Kind::Finished);
    let Some(outcome) = finished.filter(|it| it.branch == MAIN_BRANCH) else { return false };
    let inbox = std::mem::take(&mut activations.inbox);
    let node_ref = NodeRunRef::new(0, outcome.position);
    finish::store_output(run, 0, &outcome.node_name, outcome.value, context);
    if let Some(branch) = branch_mut(run, 0) {
        branch.is_idle = false;
        branch.step = Some(BranchStep { operation: outcome.operation, ..Default::default() });
    }
    let shortcut = take(run, node_ref, None, context);
    if shortcut != Shortcut::Taken {
        activations_mut(run).inbox = inbox;
        outcomes::set_idle(run, 0);
    }
    shortcut != Shortcut::Missing
}

/// Sets `_@cancelling` to 0, which tells the next shortcuts to raise the cancellation of the run.
pub(super) fn cancel(run: &mut Run, context: &mut Context<'_>) {
    activations_mut(run).written.insert(CANCELLING.to_owned(), false);
    edge::write(run, VariableWriter::Other, location(CANCELLING), value::of(Value::Int(0)), context);
}

/// Returns whether the shortcuts have not raised the cancellation of the run yet.
pub(super) fn has_postponed_cancellation(run: &Run) -> bool {
    number(run, CANCELLING).is_some()
}

/// Returns the time at which the timeout expires that a shortcut has given a NodeRun, in ms since the epoch.
pub(in crate::run) fn due_ms(run: &Run, node_ref: NodeRunRef) -> Option<i64> {
    branch(run, node_ref.thread).filter(|it| it.follows_shortcuts && !it.is_idle)?;
    Some(milliseconds(run.node_run(node_ref)?.arrival_time.as_ref()?).saturating_add(number(run, TIMEOUT)?))
}
