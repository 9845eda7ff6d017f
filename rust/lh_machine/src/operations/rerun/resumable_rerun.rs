//! Restores what the activations of a run knew when it entered a step, so that a rerun continues there (03/E-1153).
//!
//! A rerun copies the NodeRuns before its step. But the workflow also needs its state and its inbox as they were at
//! that moment, while other branches were in the middle of their operations. So each activation, and each rescue with
//! its retries, records a *decision*: the state and the waiting outcomes that it has left, and which NodeRuns it has
//! begun. NodeRuns are counted over all threads, and the number of a NodeRun is its *arrival*.
//!
//! ```text
//! arrival    4             5          6         7
//! NodeRun    activation    reserve    charge    notify       its decision: arrivals_before 4, arrivals_after 7
//! ```
//!
//! A rerun from `charge` takes the state of that decision, and executes `charge` and `notify` again. `reserve` had
//! begun before, so it keeps its result, or begins again if it has none. `Past::continuation` has these rules.
//!
//! The file has three parts. `record_decision` runs while the old run advances, and stores what remains after the steps
//! in `Decision::left`. `first_node` and the three functions after it choose the NodeRun at which a rerun begins.
//! `restore` then rebuilds that moment, and `start` executes the first steps of the new run.

use std::collections::{BTreeMap, BTreeSet};

use super::moment::NODE_RUNS_MAX;
use crate::{
    admin::{BranchStep, OperationOutcome, operation_outcome::Kind},
    extensions::REPEATED,
    internal::{Activations, Branch, Decision, NodeRecord, OperationRecord, PendingOutcome},
    operations::{cancel::cancellation::CANCELLED, migrate},
    pb::{LhStatus, TaskStatus, node_run::NodeType},
    run::{
        NodeRunRef, Run,
        activation::{
            MAIN_BRANCH, activations_mut, branch, has_mark, is_awaited, is_parked, joins::catch_up, node_type,
            operation_mut, order, outcomes, retries,
        },
        control::abandonment,
        history, is_terminal,
    },
    state::{Context, Definitions},
};

/// Maximum number of waiting outcomes that a decision lists. Without a maximum, each activation of a large fan-out
/// would list most of its results, which needs quadratic space.
const LISTED_OUTCOMES_MAX: usize = 256;

/// Completes a decision after its steps have been executed, and stores it in a NodeRun. Waiting outcomes are listed
/// without their values, which their own NodeRuns have. An activation that was not committed leaves no state.
pub(crate) fn record_decision(run: &mut Run, node_ref: NodeRunRef, mut decision: Decision, is_committed: bool) {
    decision.arrivals_after = run.history.arrivals;
    // A run of this length cannot be rerun. But if it has handlers, a replay must know which events each state has got.
    if decision.arrivals_before > NODE_RUNS_MAX as u64 && !activations_mut(run).pauses_handlers {
        return;
    }
    let now = activations_mut(run);
    decision.outcomes = now.outcomes;
    decision.is_partial = now.inbox.len() + now.postponed.len() > LISTED_OUTCOMES_MAX;
    let listed = |list: &[PendingOutcome]| {
        let outcomes = list.iter().filter(|_| !decision.is_partial).filter_map(|pending| pending.outcome.as_ref());
        let bare = |it: &OperationOutcome| {
            let (node_name, key) = (it.node_name.clone(), it.key.clone());
            let event = it.event.clone();
            PendingOutcome {
                outcome: Some(OperationOutcome {
                    value: None,
                    node_name,
                    key,
                    event,
                    signature: it.signature.clone(),
                    author: it.author.clone(),
                    happened_ms: None,
                    signed_values: Vec::new(),
                    linked_operations: Vec::new(),
                    ..*it
                }),
                retry: None,
            }
        };
        outcomes.map(bare).collect()
    };
    let left = is_committed.then(|| Activations {
        state: now.state.clone(),
        inbox: listed(&now.inbox),
        postponed: listed(&now.postponed),
        written: now.written.clone(),
        uncancelled: now.uncancelled.clone(),
        allows_shortcuts: now.allows_shortcuts,
        has_conditions: now.has_conditions,
        needs_cleanup: now.needs_cleanup,
        is_due: now.is_due,
        is_rescued: now.is_rescued,
        ..Default::default()
    });
    if let Some(operation) = operation_mut(run, node_ref) {
        operation.decisions.push(Decision { left, ..decision });
    }
}

/// Records the operations that the server has started again as a decision. Before these retries, thread 0 was at `main`
/// and the run had `arrivals_before` NodeRuns.
pub(crate) fn record_retries(run: &mut Run, main: NodeRunRef, arrivals_before: u64) {
    record_decision(run, main, Decision { arrivals_before, ..Default::default() }, true);
}

pub(crate) fn decisions(record: &NodeRecord) -> impl Iterator<Item = &Decision> {
    record.operation.iter().flat_map(|operation| &operation.decisions)
}

/// Returns the number of the NodeRuns that had begun when an activation wrote its variables.
pub fn arrivals_at_end(record: &NodeRecord) -> Option<u64> {
    record.activation.as_ref().and(decisions(record).next()).map(|decision| decision.arrivals_before)
}

/// Returns the NodeRun at which a rerun from `step` really begins. For the wait for a child run, that is the start of
/// the child. For a step that is no operation, such as a `return`, it is the activation that has chosen the step.
pub fn first_node(nodes: &BTreeMap<NodeRunRef, NodeRecord>, step: NodeRunRef) -> NodeRunRef {
    let Some(record) = nodes.get(&step) else { return step };
    let number = |record: &NodeRecord| record.operation.as_ref().map(|operation| operation.number);
    fn kind(record: &NodeRecord) -> Option<&NodeType> {
        record.node_run.as_ref()?.node_type.as_ref()
    }
    let arrival = history::arrival(step, record);
    let mut earlier = nodes.iter().rev().filter(|(at, other)| history::arrival(**at, other) < arrival);
    let found = match kind(record) {
        Some(NodeType::WaitForChildWf(waiting)) if number(record).is_some() => earlier.find(|(_, other)| {
            matches!(kind(other), Some(NodeType::RunChildWf(it)) if it.child_wf_run_id == waiting.child_wf_run_id)
        }),
        Some(NodeType::WaitForCondition(_) | NodeType::Exit(_)) if record.step.is_some() => {
            let activations = earlier.filter(|(_, other)| other.activation.is_some());
            activations.max_by_key(|(at, other)| history::arrival(**at, other))
        }
        _ => None,
    };
    found.map_or(step, |(at, _)| *at)
}

/// Returns the activation that has computed the notes of a signed form, unless it has chosen other work before the
/// form. A rerun with other values begins there, so that the form shows them (06/E-5715).
pub fn activation_of_signed_form(nodes: &BTreeMap<NodeRunRef, NodeRecord>, form: NodeRunRef) -> Option<NodeRunRef> {
    let form_arrival = history::arrival(form, nodes.get(&form).filter(|record| record.signing.is_some())?);
    let (activation, activation_arrival) = nodes.iter().find_map(|(at, record)| {
        let decision = record.activation.as_ref().and(decisions(record).next())?;
        let has_chosen = (decision.arrivals_before + 1..=decision.arrivals_after).contains(&form_arrival);
        has_chosen.then(|| (*at, history::arrival(*at, record)))
    })?;
    let is_earlier_work = |(at, record): (&NodeRunRef, &NodeRecord)| {
        let node_type = record.node_run.as_ref().and_then(|node_run| node_run.node_type.as_ref());
        (activation_arrival + 1..form_arrival).contains(&history::arrival(*at, record))
            && matches!(
                node_type,
                Some(NodeType::Task(_) | NodeType::RunChildWf(_) | NodeType::ThrowEvent(_) | NodeType::UserTask(_))
            )
    };
    (!nodes.iter().any(is_earlier_work)).then_some(activation)
}

/// Returns the failed NodeRun of a step that is a task or a child run. For the start of a child run, that is the next
/// NodeRun, which waits for the child.
pub fn failed_work(nodes: &BTreeMap<NodeRunRef, NodeRecord>, step: NodeRunRef) -> Option<NodeRunRef> {
    let node_run = |at: NodeRunRef| nodes.get(&at)?.node_run.as_ref();
    let is_start = matches!(node_run(step)?.node_type, Some(NodeType::RunChildWf(_)));
    let at = NodeRunRef::new(step.thread, step.position + i32::from(is_start));
    let node_run = node_run(at).filter(|it| !it.failures.is_empty() && nodes[&at].activation.is_none())?;
    matches!(node_run.node_type, Some(NodeType::Task(_) | NodeType::WaitForChildWf(_))).then_some(at)
}

/// Returns the activation that has received the error of `work`, if that error has failed a run with several branches.
/// `work` is the result of [`failed_work`]. A rerun from the step begins at this activation instead, so that it keeps
/// what the other branches had done by then (03/E-1414).
pub fn failing_activation(run: &Run, nodes: &BTreeMap<NodeRunRef, NodeRecord>, work: NodeRunRef) -> Option<NodeRunRef> {
    let record = nodes.get(&work).filter(|record| record.task_run.is_some() || run.migration.is_none())?;
    let operation = record.operation.as_deref()?;
    let failure = run.history.activations.as_deref()?.failure.as_ref()?;
    let is_cause = operation.outcome_kind() == Kind::Failed && failure.operations.contains(&operation.number);
    if !is_cause || run.wf_run.status() != LhStatus::Error || run.wf_run.greatest_threadrun_number == 0 {
        return None;
    }
    // `is_left` says whether the error was still waiting for the workflow after a decision.
    let is_left = |left: &Activations| {
        let waiting = left.inbox.iter().chain(&left.postponed).filter_map(|pending| pending.outcome.as_ref());
        waiting.map(|outcome| outcome.operation).any(|number| number == operation.number)
    };
    // A rescue may have put the error back into the inbox and retried other operations. Only the activations after the
    // last such rescue count.
    let repairs = nodes.values().filter(|record| record.activation.is_none()).flat_map(decisions);
    let undone = repairs.filter(|it| it.left.as_ref().is_some_and(is_left)).map(|it| it.arrivals_before).max();
    let mut later: Vec<_> = nodes
        .iter()
        .filter(|(_, record)| record.activation.is_some())
        .filter_map(|(at, record)| Some((history::arrival(*at, record), *at, decisions(record).next()?)))
        .filter(|(arrival, _, decision)| decision.outcomes >= operation.outcome_order && Some(*arrival) > undone)
        .collect();
    later.sort_by_key(|(arrival, ..)| *arrival);
    // The first committed activation after which the error no longer waited has received it. If there is none, the last
    // activation has received it, and was not committed because it failed the run.
    let committed = later.iter().find(|(_, _, decision)| decision.left.as_ref().is_some_and(|left| !is_left(left)));
    committed.or(later.last()).map(|(_, at, _)| *at)
}

/// How a rerun treats the work of other branches.
#[derive(Clone, Copy)]
pub struct RerunRules {
    /// A task that has succeeded while its thread was halted keeps its result, and a failed child run is replaced.
    pub spares_work: bool,
    /// The old run has failed, so the rerun gets the events that the old run has not used (03/E-1572).
    pub takes_events: bool,
    /// The thread of the step, if the step is [`failed_work`].
    pub failed_thread: Option<i32>,
    /// The step is a [`failing_activation`], whose fatal errors are retried instead of being delivered.
    pub retries_errors: bool,
    /// If the rerun begins among the steps of a decision, its copy of that decision is marked as split.
    pub marks_split_decision: bool,
}

/// What a rerun does with the node at which a branch was.
pub enum Continuation {
    /// The node does not continue: its operation has ended, or a step moves the branch away from it.
    Closed,
    /// The operation begins again with this step.
    Restarted(BranchStep),
}

/// The activations of a run at an earlier moment.
#[derive(Default)]
pub struct RestoredActivations {
    /// The state, the inbox and the written variables at that moment.
    pub activations: Activations,
    /// The branch of each thread that had not ended.
    pub branches: BTreeMap<i32, Branch>,
    /// What becomes of the current NodeRun of each branch other than that of the step. A NodeRun is absent if the rules
    /// for ordinary WfSpecs apply to it.
    pub current: BTreeMap<NodeRunRef, Continuation>,
    /// The first steps of the rerun, as in `RerunStart`; `None` if a shortcut leads to the step.
    pub steps: Option<Vec<PendingOutcome>>,
}

/// The moment before a step, in a run that has all its NodeRuns in memory.
struct Past<'a> {
    run: &'a Run,
    definitions: &'a Definitions,
    step: NodeRunRef,
    arrival: u64,
    decision: Decision,
    /// Operations that the decision has chosen, but that an earlier rerun has left for a worker to start, such as
    /// timers.
    outdated: Vec<PendingOutcome>,
    /// Number of the outcomes that the run had when it chose the step. The rerun keeps all of them, even failures,
    /// because the step may depend on them.
    known_outcomes: u64,
    rules: RerunRules,
}

/// Restores the activations before a step. `run` has all NodeRuns in memory, and `open` has the last NodeRun of each
/// thread that had not ended.
///
/// # Errors
/// The reason why that is impossible.
pub fn restore(
    run: &Run,
    step: NodeRunRef,
    open: &[NodeRunRef],
    definitions: &Definitions,
    rules: RerunRules,
) -> Result<RestoredActivations, String> {
    let (Some(record), Some(now)) = (run.nodes.get(&step), run.history.activations.as_deref()) else {
        return Err("The step is unknown.".to_owned());
    };
    let arrival = history::arrival(step, record);
    let (decision, outdated) = decision_before(run, arrival);
    if decision.is_partial {
        return Err("Too many results were waiting for the workflow at that time. Choose an earlier step.".to_owned());
    }
    if arrival > decision.arrivals_after && has_mark(run, step, REPEATED) {
        return Err("It only waits for the next event of a handler. Choose another step.".to_owned());
    }
    // `own` is `None` unless the step is itself an activation, and `Some(None)` if that activation has no decision.
    let own = record.activation.as_ref().map(|_| decisions(record).next());
    let known_outcomes = own.map_or(decision.outcomes, |own| own.map_or(now.outcomes, |own| own.outcomes));
    let mut restored = Past { run, definitions, step, arrival, decision, outdated, known_outcomes, rules }.build(open);
    restored.activations.outcomes = now.outcomes;
    restored.activations.pauses_handlers = now.pauses_handlers;
    restored.activations.has_dismissed_handlers = now.has_dismissed_handlers;
    if let Some(own) = own {
        restored.activations.is_due = true;
        restored.activations.assignments = own.map(|own| own.assignments.clone()).unwrap_or_default();
        restored.steps.get_or_insert_default();
    }
    if let Some(failure) = now.failure.as_ref().filter(|_| rules.retries_errors) {
        let is_fatal = |pending: &mut PendingOutcome| {
            let fatal = || failure.operations.iter().chain(&failure.further_operations);
            retries::is_retriable_error(pending)
                && pending.outcome.iter().any(|it| fatal().any(|one| *one == it.operation))
        };
        let RestoredActivations { activations, steps, .. } = &mut restored;
        let steps = steps.get_or_insert_default();
        steps.extend(activations.postponed.extract_if(.., is_fatal));
        steps.extend(activations.inbox.extract_if(.., is_fatal));
        activations.assignments.clear();
        activations.retries_first = failure.has_rivals.then(Default::default);
    }
    Ok(restored)
}

/// Returns the latest committed decision before the NodeRun with this arrival, and its operations that have no NodeRun.
///
/// If the run is itself a rerun that began among the steps of a decision, the remaining steps are in the following
/// decision, and both count as one. Those steps that were left for a worker to start are returned as outdated outcomes.
fn decision_before(run: &Run, arrival: u64) -> (Decision, Vec<PendingOutcome>) {
    let mut committed: Vec<_> = run.nodes.values().flat_map(|record| decisions(record)).collect();
    committed.retain(|it| it.left.is_some());
    committed.sort_by_key(|it| (it.arrivals_before, it.arrivals_after));
    let (earlier, later) = committed.split_at(committed.partition_point(|it| it.arrivals_before < arrival));
    let Some(&first) = earlier.last() else { return Default::default() };
    let mut last = first;
    for &next in later {
        if !last.is_split || next.arrivals_before != last.arrivals_after {
            break;
        }
        last = next;
    }
    let begun = run.nodes.iter().filter(|(at, record)| history::arrival(**at, record) <= last.arrivals_after);
    let mut known: BTreeSet<u64> = begun.filter_map(|(_, record)| Some(record.operation.as_ref()?.number)).collect();
    known.extend(outdated_outcomes(first).map(|outcome| outcome.operation));
    let unknown = outdated_outcomes(last).filter(|outcome| !known.contains(&outcome.operation));
    let outdated = unknown.map(|outcome| PendingOutcome { outcome: Some(outcome.clone()), retry: None }).collect();
    let is_partial = first.is_partial || last.is_partial;
    (Decision { arrivals_after: last.arrivals_after, is_partial, ..first.clone() }, outdated)
}

/// Yields the operations that a decision has left for a worker to start again.
fn outdated_outcomes(decision: &Decision) -> impl Iterator<Item = &OperationOutcome> {
    let inbox = decision.left.iter().flat_map(|left| &left.inbox);
    inbox.flat_map(|pending| &pending.outcome).filter(|outcome| outcome.kind() == Kind::Outdated)
}

impl Past<'_> {
    fn operation(&self, node_ref: NodeRunRef) -> OperationRecord {
        self.run.nodes.get(&node_ref).and_then(|record| record.operation.as_deref()).cloned().unwrap_or_default()
    }

    fn arrival_of(&self, node_ref: NodeRunRef) -> u64 {
        self.run.nodes.get(&node_ref).map_or(u64::MAX, |record| history::arrival(node_ref, record))
    }

    /// Builds the activations for the moment before the step. It starts from what the decision has left, decides how
    /// each branch in `open` continues, and adds the outcomes and variables that have arrived since the decision.
    fn build(&self, open: &[NodeRunRef]) -> RestoredActivations {
        let run = self.run;
        let first = Activations { allows_shortcuts: true, ..Default::default() };
        let mut restored =
            RestoredActivations { activations: self.decision.left.clone().unwrap_or(first), ..Default::default() };
        let steps = self.chosen_steps();
        let moved: BTreeSet<u64> = steps.iter().filter_map(|it| Some(it.outcome.as_ref()?.branch)).collect();
        // Only `inbox` and `uncancelled` of this value are used: they collect what `continuation` adds.
        let mut unfinished = Activations::default();
        for (at, id) in open.iter().filter_map(|at| Some((*at, branch(run, at.thread)?.id))) {
            let is_own = at.thread == self.step.thread;
            // The branch leaves its NodeRun if a chosen step moves it, or if its thread executes the step's activation.
            let is_left = moved.contains(&id) || is_own && run.nodes[&self.step].activation.is_some();
            let continuation = match (is_left, is_own) {
                (true, _) => Some(Continuation::Closed),
                (false, true) => None,
                (false, false) => self.continuation(at, &mut unfinished),
            };
            let OperationRecord { number, follows_shortcuts, .. } = self.operation(if is_own { self.step } else { at });
            let step = match &continuation {
                Some(Continuation::Closed) => None,
                Some(Continuation::Restarted(step)) => Some(step.clone()),
                None => Some(BranchStep { operation: number, ..Default::default() }),
            };
            restored.branches.insert(at.thread, Branch { id, is_idle: step.is_none(), step, follows_shortcuts });
            restored.current.extend(continuation.filter(|_| !is_own).map(|continuation| (at, continuation)));
            if id == MAIN_BRANCH || !matches!(node_type(run, at), Some(NodeType::Exit(_))) {
                restored.activations.threads.insert(id, at.thread);
            }
        }
        self.add_outcomes(&mut restored, open, &unfinished.uncancelled);
        let Activations { inbox, postponed, uncancelled, .. } = &mut restored.activations;
        for pending in inbox.iter_mut().chain(postponed).filter(|pending| pending.retry.is_some()) {
            let at = pending.outcome.as_ref().map(|it| NodeRunRef::new(it.thread_run_number, it.position));
            pending.retry = at.and_then(|at| self.new_child(at)).or(pending.retry.take());
        }
        inbox.extend(unfinished.inbox);
        uncancelled.extend(unfinished.uncancelled);
        self.add_written(&mut restored.activations.written);
        restored.steps = (!steps.is_empty()).then_some(steps);
        restored
    }

    /// Returns the steps that the rerun executes first: the step itself, and the later steps of the same decision. A
    /// timer gets no retry, so that a worker starts it again with its whole duration.
    fn chosen_steps(&self) -> Vec<PendingOutcome> {
        // The server begins some calls of a join by itself, after the decision. Such a step counts as chosen too.
        let is_of_join = self.run.nodes[&self.step].step.as_ref().is_some_and(|step| step.predecessor != 0);
        let last = self.decision.arrivals_after.max(if is_of_join { self.arrival } else { 0 });
        let is_chosen = |at: &NodeRunRef| (self.arrival..=last).contains(&self.arrival_of(*at));
        let mut chosen: Vec<_> = self.run.nodes.keys().copied().filter(|at| at.position > 0 && is_chosen(at)).collect();
        chosen.sort_by_key(|at| self.arrival_of(*at));
        let pending = |at: NodeRunRef| PendingOutcome {
            outcome: Some(outcomes::outcome(self.run, at, Kind::Outdated)),
            retry: (!self.is_timer(at)).then(|| outcomes::retry_step(self.run, at)),
        };
        chosen.into_iter().map(pending).chain(self.outdated.iter().cloned()).collect()
    }

    /// Returns whether an earlier rerun has already left an operation to a worker.
    fn is_outdated(&self, operation: u64) -> bool {
        self.rules.marks_split_decision && outdated_outcomes(&self.decision).any(|it| it.operation == operation)
    }

    fn is_timer(&self, node_ref: NodeRunRef) -> bool {
        matches!(node_type(self.run, node_ref), Some(NodeType::Sleep(_)))
            && self.run.nodes[&node_ref].step.iter().any(|step| !step.arguments.is_empty())
    }

    /// Returns the step that starts a new child run in place of the child for which a NodeRun waits, if that child has
    /// an error or was cancelled. The child belongs to the old run, so it can never continue for the rerun (03/E-1571).
    fn new_child(&self, at: NodeRunRef) -> Option<BranchStep> {
        let run = Some(self.run).filter(|run| self.rules.spares_work && run.migration.is_none())?;
        let NodeType::WaitForChildWf(waiting) = node_type(run, at)? else { return None };
        let id = waiting.child_wf_run_id.as_ref()?;
        history::child_result(run, id).filter(|child| {
            child.status() == LhStatus::Error || child.failure.iter().any(|it| it.failure_name == CANCELLED)
        })?;
        let mut earlier = run.nodes.range(..at).rev().map(|(at, _)| *at);
        let start = earlier.find(|at| {
            matches!(node_type(run, *at), Some(NodeType::RunChildWf(it)) if it.child_wf_run_id.as_ref() == Some(id))
        })?;
        Some(BranchStep { operation: self.operation(at).number, ..outcomes::retry_step(run, start) })
    }

    /// Decides what the rerun does with the current NodeRun of another branch. Returns `None` if the rules for ordinary
    /// WfSpecs apply.
    ///
    /// An operation is closed if it has a result, was cancelled before the step, or has a failure that the workflow has
    /// handled. Other operations begin again. Where the rerun needs an outcome that the old run never had, as for a
    /// timer that a worker must start again, that outcome is added to `unfinished`.
    fn continuation(&self, at: NodeRunRef, unfinished: &mut Activations) -> Option<Continuation> {
        let (run, operation) = (self.run, self.operation(at));
        let restarted = || Some(Continuation::Restarted(outcomes::retry_step(run, at)));
        let mut closed_as = |kind: Kind| {
            let retry = (kind == Kind::Cancelled).then(|| outcomes::retry_step(run, at));
            unfinished.inbox.push(PendingOutcome { outcome: Some(outcomes::outcome(run, at, kind)), retry });
            Some(Continuation::Closed)
        };
        let is_cancelled = (1..=self.decision.arrivals_after).contains(&operation.cancelled_after);
        let kind = (operation.outcome_order > 0).then(|| operation.outcome_kind());
        let has_succeeded = run.nodes[&at].task_run.as_ref().is_some_and(|it| it.status() == TaskStatus::TaskSuccess);
        match node_type(run, at) {
            _ if at.position == 0 || run.nodes[&at].activation.is_some() => Some(Continuation::Closed),
            // Thread 0 had failed at this node, and was rescued.
            Some(NodeType::Exit(_)) if at.thread == 0 => Some(Continuation::Closed),
            Some(NodeType::Exit(_)) => restarted(),
            // These NodeRuns only wait, for other branches or for the next event of a handler.
            _ if is_parked(run, at) || has_mark(run, at, REPEATED) => restarted(),
            // The outcome came before the step was chosen, so it stays, even if it is a failure.
            _ if (1..=self.known_outcomes).contains(&operation.outcome_order) => Some(Continuation::Closed),
            Some(NodeType::WaitForThreads(_)) => None,
            _ if !is_awaited(run, at) => None,
            // From here on, the operation had no outcome when the step was chosen. `kind` is that of a later outcome.
            _ if self.is_outdated(operation.number) => Some(Continuation::Closed),
            _ if self.is_timer(at) => closed_as(Kind::Outdated),
            // The task has succeeded, but its thread was halted, so the old run never made an outcome of the result.
            _ if has_succeeded && kind.is_none() && self.rules.spares_work => {
                unfinished.inbox.extend(self.outcome_of(at));
                Some(Continuation::Closed)
            }
            _ if is_cancelled && kind.is_none() => closed_as(Kind::Cancelled),
            _ if is_cancelled || kind == Some(Kind::Finished) => Some(Continuation::Closed),
            _ if kind == Some(Kind::Failed) && self.was_handled(at, operation.number) => Some(Continuation::Closed),
            _ => {
                // A failed child cannot be awaited again. The wait counts as cancelled, and its retry starts a child.
                let Some(start) = self.new_child(at) else { return restarted() };
                let outcome = Some(outcomes::outcome(run, at, Kind::Cancelled));
                unfinished.inbox.push(PendingOutcome { outcome, retry: Some(start) });
                unfinished.uncancelled.push(operation.number);
                Some(Continuation::Closed)
            }
        }
    }

    /// Returns whether the workflow has handled the failure of an operation: the failure has not ended the run, and the
    /// operation was not retried.
    fn was_handled(&self, at: NodeRunRef, number: u64) -> bool {
        let is_final = self.run.is_terminal() && self.run.wf_run.status() != LhStatus::Completed && {
            let origin = self.run.threads.get(&0).and_then(|main| main.origin.as_deref());
            let failure = self.run.history.activations.as_deref().and_then(|it| it.failure.as_ref());
            origin.is_some_and(|it| NodeRunRef::new(it.thread_run_number.unwrap_or(0), it.position) == at)
                || failure.is_some_and(|it| it.operations.contains(&number) || it.further_operations.contains(&number))
        };
        let is_retry = |(other, record): (&NodeRunRef, &NodeRecord)| {
            record.operation.as_ref().is_some_and(|it| it.number == number)
                && history::arrival(*other, record) > self.arrival_of(at)
        };
        !is_final && !self.run.nodes.iter().any(|(other, record)| is_retry((other, record)))
    }

    /// Fills the restored inbox. The outcomes that the decision lists get their values back from their NodeRuns. The
    /// later outcomes of operations that began before the step are appended, except for the `replaced` operations and
    /// those that begin again.
    fn add_outcomes(&self, restored: &mut RestoredActivations, open: &[NodeRunRef], replaced: &[u64]) {
        let whole = |listed: PendingOutcome| {
            let outcome = listed.outcome.as_ref()?;
            let at = NodeRunRef::new(outcome.thread_run_number, outcome.position);
            if !matches!(outcome.kind(), Kind::Finished | Kind::Failed | Kind::Cancelled) {
                return Some(listed);
            }
            let mut whole = self.outcome_of(at).filter(|_| self.arrival_of(at) < self.arrival)?;
            // After a migration, only the listed outcome has the new node name, so a retry with the old name is
            // dropped.
            whole.retry.take_if(|retry| retry.node_name != outcome.node_name);
            let value = whole.outcome.take()?.value;
            Some(PendingOutcome { outcome: Some(OperationOutcome { value, ..outcome.clone() }), ..whole })
        };
        let activations = &mut restored.activations;
        for list in [&mut activations.inbox, &mut activations.postponed] {
            *list = std::mem::take(list).into_iter().filter_map(whole).collect();
        }
        let is_delivered = |(order, at): &(u64, NodeRunRef)| {
            let is_replaced =
                self.is_timer(*at) && *order > self.known_outcomes || replaced.contains(&self.operation(*at).number);
            *order > self.decision.outcomes
                && self.arrival_of(*at) < self.arrival
                && !is_replaced
                // The current NodeRun of another branch delivers its outcome only if it does not continue in the rerun.
                && (at.thread == self.step.thread
                    || !open.contains(at)
                    || matches!(restored.current.get(at), Some(Continuation::Closed)))
        };
        let orders = self.run.nodes.keys().map(|at| (self.operation(*at).outcome_order, *at));
        let later: BTreeSet<_> = orders.filter(is_delivered).collect();
        activations.inbox.extend(later.into_iter().filter_map(|(_, at)| self.outcome_of(at)));
        let queued = catch_up::queued_successors(self.run, self.decision.arrivals_after + 1..=self.arrival);
        let outcomes = activations.inbox.iter_mut().flat_map(|pending| &mut pending.outcome);
        for outcome in outcomes.filter(|outcome| outcome.successor == 0) {
            let at = NodeRunRef::new(outcome.thread_run_number, outcome.position);
            outcome.successor = catch_up::successor_until(self.run, at, outcome.operation, self.arrival);
            if let Some(step) = queued.get(&outcome.operation) {
                outcome.successor = step.operation;
                outcome.successor_branch = step.branch;
            }
        }
    }

    fn outcome_of(&self, at: NodeRunRef) -> Option<PendingOutcome> {
        let record = self.run.nodes.get(&at)?;
        Some(match (self.operation(at).outcome_kind(), record.node_run.as_ref()?.failures.first()) {
            (Kind::Finished, _) | (_, None) => {
                outcomes::finished(self.run, at, migrate::output_of(self.run, record), self.definitions)
            }
            (kind, Some(failure)) => outcomes::failed(self.run, at, failure, kind),
        })
    }

    /// Adds the variables that shortcuts (`false`) and clients' corrections (`true`) have written since the decision.
    fn add_written(&self, written: &mut BTreeMap<String, bool>) {
        let since = self.decision.arrivals_after;
        for (at, record) in self.run.nodes.iter().filter(|(_, record)| record.activation.is_none()) {
            if (since + 1..=self.arrival).contains(&self.arrival_of(NodeRunRef::new(at.thread, at.position + 1))) {
                let own = record.overwritten.iter().filter(|before| before.thread_run_number == 0);
                written.extend(own.map(|before| (before.name.clone(), false)));
            }
        }
        let corrections = self.run.history.changes.iter().filter(|it| it.value.is_some() && it.thread_run_number == 0);
        let later = corrections.filter(|change| (since..self.arrival).contains(&change.arrivals));
        written.extend(later.map(|change| (change.name.clone(), true)));
    }
}

/// Removes the decisions that the rerun will make again from the copy of a NodeRun. `arrival` is that of the rerun's
/// step. A decision with steps on both sides of it is cut short.
pub fn forget_later_decisions(record: &mut NodeRecord, arrival: u64, rules: RerunRules) {
    let Some(operation) = record.operation.as_deref_mut() else { return };
    operation.decisions.retain(|decision| decision.arrivals_before < arrival);
    for decision in operation.decisions.iter_mut().filter(|decision| decision.arrivals_after >= arrival) {
        decision.arrivals_after = arrival - 1;
        decision.is_split = rules.marks_split_decision;
    }
}

/// Ends the copy of a NodeRun that is [`Continuation::Closed`], if it is still open in the old run.
pub fn close(record: &mut NodeRecord) {
    if let Some(node_run) = record.node_run.as_mut().filter(|node_run| !is_terminal(node_run.status())) {
        node_run.set_status(LhStatus::Exception);
        node_run.failures.push(crate::pb::Failure { was_properly_handled: true, ..abandonment::cancelled() });
    }
}

/// Executes the first steps of a rerun.
pub fn start(run: &mut Run, steps: Vec<PendingOutcome>, context: &mut Context<'_>) {
    let (main, arrivals) = (run.current_node_ref(0).unwrap_or_default(), run.history.arrivals);
    let is_retry = steps.iter().any(retries::is_retriable_error);
    if activations_mut(run).retries_first.take().is_some() {
        steps.iter().for_each(|step| order::put_first(run, step, 0, context.now_ms));
    }
    steps.into_iter().for_each(|step| retries::retry(run, step, context));
    if is_retry {
        retries::record_earlier_failures(run);
    }
    record_retries(run, main, arrivals);
}
