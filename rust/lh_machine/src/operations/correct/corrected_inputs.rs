//! Passes the correction of a variable on to the tasks whose inputs read it (03/E-752).
//!
//! The inputs of a task are evaluated when its node is entered. A task that keeps failing on a wrong address would
//! therefore be retried with that address, even after an operator has corrected the variable. So the inputs that read
//! the variable are marked, and are evaluated again for the next attempt. The other inputs keep their values, as in any
//! retry (04/TW-56d). An attempt that a worker already has is not changed.

use std::cell::Cell;

use crate::{
    Effects, MachineVersion, Stamp, State,
    internal::{CorrectedInputs, CorrectedTask},
    key,
    missing_records::descendants,
    node::task,
    pb::{self, TaskStatus, node::Node, task_node::TaskToExecute, ut_action_trigger::Action},
    run::{
        Run, TaskRunRef, activation, advance,
        control::{open_tasks, withdrawal},
        maxima::size_limit,
        scope::{RunScope, VariableLocation},
    },
    spec::CompiledWfSpec,
    state::Context,
    value::{self, Scope, StructDefs, VarSubError},
};

/// Maximum number of tasks that the history lists for one correction.
const LISTED_TASKS_MAX: usize = 20;

/// Corrects the open tasks of a run, and those of the runs below it that inherit the variable. The run's latest
/// correction gets a list of these tasks, with the running tasks first. The runs and their ancestors must be in memory.
pub(crate) fn correct_tree(
    state: &mut State,
    stamp: &Stamp,
    (tenant, id): (&str, &pb::WfRunId),
    (thread, name): (i32, &str),
    effects: &mut Effects,
) {
    // Child runs can inherit only the variables of thread 0.
    let below = if thread == 0 { descendants(state, tenant, id) } else { Vec::new() };
    let mut tasks = Vec::new();
    for reader in std::iter::once(id.clone()).chain(below) {
        let (run_key, depth) = (key::run(tenant, &reader), key::path(&reader).len() - key::path(id).len());
        let may_read = |run: &Run| depth == 0 || run.spec.inherits_variables || run.migration.is_some();
        let is_affected = |run: &Run| may_read(run) && !run.is_being_deleted() && !open_tasks(run).is_empty();
        let is_affected = state.run(&run_key).is_some_and(is_affected);
        let Some(mut run) = is_affected.then(|| state.take_run(&run_key)).flatten() else { continue };
        let mut context = state.context_with_ancestors(tenant, &reader, stamp, effects);
        let variable = VariableLocation { depth: depth as u32, thread, name: name.to_owned() };
        tasks.extend(open_tasks(&run).into_iter().filter_map(|at| correct(&mut run, at, &variable, &mut context)));
        let run = advance::advance(run, &mut context);
        let related_runs = context.related_runs;
        state.put_back(run, related_runs);
    }
    let Some(mut run) = state.take_run(&key::run(tenant, id)) else { return };
    // Among the recorded changes of variables, only corrections have a `value`.
    if let Some(change) = run.history.changes.iter_mut().rfind(|change| change.value.is_some()) {
        tasks.sort_by_key(|task| !task.was_running);
        change.unlisted_tasks = tasks.len().saturating_sub(LISTED_TASKS_MAX) as u32;
        tasks.truncate(LISTED_TASKS_MAX);
        change.tasks = tasks;
    }
    state.put_run(run);
}

/// Marks the inputs of a task that read the variable, and evaluates them unless a worker has the attempt. Returns the
/// task's entry for the history, or `None` if the task does not read the variable.
fn correct(
    run: &mut Run,
    at: TaskRunRef,
    variable: &VariableLocation,
    context: &mut Context<'_>,
) -> Option<CorrectedTask> {
    let spec = run.spec_of(at.node_run.thread).clone();
    let node = task_node(&spec, run, at)?;
    let scope = RunScope::of(run, at.node_run.thread, context);
    let reads = |assignment| ReadTrackingScope::is_read_by(&scope, variable, assignment);
    let has_task_def = matches!(&node.task_to_execute, Some(TaskToExecute::DynamicTask(name)) if reads(name));
    let inputs = node.variables.iter().zip(0..).filter(|(assignment, _)| reads(assignment));
    let inputs: Vec<u32> = inputs.map(|(_, index)| index).collect();
    if inputs.is_empty() && !has_task_def {
        return None;
    }
    let (task_run, state) = run.task_mut(at)?;
    let corrected = state.corrected.get_or_insert_default();
    corrected.has_task_def |= has_task_def;
    corrected.inputs.extend(inputs);
    corrected.inputs.sort_unstable();
    corrected.inputs.dedup();
    let status = task_run.status();
    let was_running = status == TaskStatus::TaskRunning;
    let listed = CorrectedTask {
        task_run_id: task_run.id.clone(),
        task_def_name: task::task_def_name(task_run).to_owned(),
        // The first attempt with the new value is the waiting attempt, or the next if a worker has the present one.
        first_attempt_number: task_run.attempts.len() as i32 - i32::from(!was_running),
        was_running,
    };
    match status {
        TaskStatus::TaskScheduled => update_scheduled(run, at, context),
        // The inputs are evaluated now only so that clients see the new values. An error is ignored, because they are
        // evaluated again when the attempt is scheduled, which then fails the attempt.
        TaskStatus::TaskPending => drop(evaluate(run, at, context)),
        _ => {}
    }
    Some(listed)
}

/// Gives a SCHEDULED attempt the corrected values, if there are any. The attempt keeps its position in the queue. It is
/// scheduled again instead if its TaskDef or its permits may depend on the values, or if they cannot be evaluated.
pub fn update_scheduled(run: &mut Run, at: TaskRunRef, context: &mut Context<'_>) {
    let Some(state) = run.nodes.get(&at.node_run).and_then(|record| at.find_state(record)) else { return };
    let Some(corrected) = &state.corrected else { return };
    let keeps_place = state.limits.is_none() && !corrected.has_task_def;
    if !keeps_place || apply(run, at, context).is_err() {
        withdrawal::unschedule(run, at, context);
        task::schedule_attempt(run, at, context);
    }
}

/// Evaluates the corrected inputs for an attempt that is scheduled now. Its retries keep these values.
///
/// # Errors
/// An input cannot be evaluated; nothing has changed.
pub fn apply(run: &mut Run, at: TaskRunRef, context: &Context<'_>) -> Result<(), VarSubError> {
    evaluate(run, at, context)?;
    if let Some((_, state)) = run.task_mut(at) {
        state.corrected = None;
    }
    Ok(())
}

/// Gives the marked inputs of a TaskRun their new values, and leaves the marks. If the name of the TaskDef reads the
/// variable, all inputs are evaluated for the new TaskDef.
fn evaluate(run: &mut Run, at: TaskRunRef, context: &Context<'_>) -> Result<(), VarSubError> {
    let corrected = run.nodes.get(&at.node_run).and_then(|record| at.find_state(record)?.corrected.as_deref());
    let Some((CorrectedInputs { inputs, has_task_def }, mut changed)) = corrected.cloned().zip(run.task(at).cloned())
    else {
        return Ok(());
    };
    let spec = run.spec_of(at.node_run.thread).clone();
    let Some(node) = task_node(&spec, run, at) else { return Ok(()) };
    let task_def = if has_task_def {
        task::task_def(run, at.node_run, node, context).ok()
    } else {
        context.definitions.task_def(&run.tenant, task::task_def_name(&changed))
    };
    let task_def = task_def.ok_or_else(|| VarSubError::new("The TaskDef does not exist."))?;
    let chosen = spec.is_resumable.then(|| activation::arguments::with_inputs(node, &changed, &inputs));
    let mut values = task::inputs(run, at.node_run, chosen.as_ref().unwrap_or(node), &task_def, context)?;
    if !has_task_def {
        let pairs = values.iter_mut().zip(std::mem::take(&mut changed.input_variables)).zip(0..);
        pairs.filter(|(_, index)| !inputs.contains(index)).for_each(|((value, before), _)| *value = before);
    }
    changed.input_variables = values;
    changed.task_def_id.clone_from(&task_def.id);
    let bytes = prost::Message::encoded_len(&changed);
    size_limit::check_inputs(&changed, bytes, context.machine_version)?;
    run.add_grown_bytes(bytes);
    if let Some((task_run, state)) = run.task_mut(at) {
        *task_run = changed;
        state.return_type.clone_from(&task_def.return_type);
    }
    Ok(())
}

/// Returns the definition of a task; `None` for a reminder that was created before machine version 9, or whose thread
/// has migrated since.
fn task_node<'a>(spec: &'a CompiledWfSpec, run: &Run, at: TaskRunRef) -> Option<&'a pb::TaskNode> {
    let record = run.nodes.get(&at.node_run)?;
    let node_run = record.node_run.as_ref()?;
    match spec.node(&node_run.thread_spec_name, &node_run.node_name)?.node.as_ref()? {
        Node::Task(node) if at.reminder.is_none() => Some(node),
        Node::UserTask(node) if at.find(record)?.source.as_ref()?.wf_spec_id.as_ref() == Some(&spec.id) => {
            let reminder = record.reminders.iter().find(|reminder| Some(reminder.event_number) == at.reminder)?;
            match node.actions.get(usize::try_from(reminder.action?).ok()?)?.action.as_ref()? {
                Action::Task(action) => action.task.as_ref(),
                Action::Cancel(_) | Action::Reassign(_) => None,
            }
        }
        _ => None,
    }
}

/// A scope that records whether a certain variable was read.
struct ReadTrackingScope<'a> {
    scope: &'a RunScope<'a>,
    variable: &'a VariableLocation,
    is_read: Cell<bool>,
}

impl<'a> ReadTrackingScope<'a> {
    /// Returns whether an assignment reads the variable, even if it cannot be evaluated.
    fn is_read_by(
        scope: &'a RunScope<'a>,
        variable: &'a VariableLocation,
        assignment: &pb::VariableAssignment,
    ) -> bool {
        let tracking = Self { scope, variable, is_read: Cell::new(false) };
        drop(value::resolve::resolve(assignment, &tracking));
        tracking.is_read.get()
    }
}

impl StructDefs for ReadTrackingScope<'_> {
    fn struct_def(&self, id: &pb::StructDefId) -> Option<&pb::StructDef> {
        self.scope.struct_def(id)
    }

    fn converts_json(&self) -> bool {
        self.scope.converts_json()
    }
}

impl Scope for ReadTrackingScope<'_> {
    fn variable(&self, name: &str) -> Result<&pb::VariableValue, VarSubError> {
        if self.scope.owner(name).as_ref() == Some(self.variable) {
            self.is_read.set(true);
        }
        self.scope.variable(name)
    }

    fn node_output(&self, node_name: &str) -> Result<&pb::VariableValue, VarSubError> {
        self.scope.node_output(node_name)
    }

    fn machine_version(&self) -> MachineVersion {
        self.scope.machine_version()
    }
}
