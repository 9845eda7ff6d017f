//! Marks the variables and node outputs of a run that have got a masked value (01/MSK-4).
//!
//! A mark stays for the rest of the run, because earlier values remain readable in its history.
//!
//! The schemas of Python workflows, tasks and agents also ask that masks follow values out of the run (01/MSK-8):
//! [`is_masked_by_inputs`] decides for tasks, and [`evaluate_outgoing`] for events, replies and the notes of forms.

use crate::{
    MachineVersion, extensions,
    internal::{FailureCause, NodeRecord},
    node::{task::task_def_name, user_task},
    pb::{self, node_run::NodeType, task_attempt, user_task_event::Event, variable_value::Value},
    run::{
        NodeRunRef, Run, VariableRef, history,
        scope::{ComputedValue, RunScope},
    },
    state::{Context, Definitions},
    value::{
        VarSubError, json,
        mask::{self, Secrets, has_masked_fields, mask_value},
        resolve::resolve,
    },
    version::{DERIVED_MASKS, FOLLOWED_MASKS, MASKED_REPORTS},
};

/// Returns whether a task has got a secret, and does not reveal. Clients then see neither its result, checkpoints and
/// progress, nor the content of its exceptions.
///
/// The run's version says which tasks reveal. A job or a builder workflow has no schemas, so the task's own decide.
pub fn is_masked_by_inputs(
    run: &Run,
    task_run: &pb::TaskRun,
    definitions: &Definitions,
    version: MachineVersion,
) -> bool {
    let is_secret = |input: &pb::VarNameAndVal| input.masked || input.value.iter().any(mask::has_declared_secrets);
    if !task_run.input_variables.iter().any(is_secret) || version.is_before(FOLLOWED_MASKS) {
        return false;
    }
    let name = task_def_name(task_run);
    let of_task =
        || run.first_version().is_at_least(FOLLOWED_MASKS).then(|| definitions.task_schemas(&run.tenant, name))?;
    let revealing = run.spec.input_schemas(version).or_else(of_task).and_then(|it| it.revealing_tasks.as_ref());
    revealing.is_some_and(|tasks| !tasks.iter().any(|task| task == name))
}

/// Evaluates what a run sends out. If the run's version follows masks, it applies `hide` to the value, together with
/// whether that is masked as a whole.
///
/// # Errors
/// The assignment cannot be evaluated.
pub fn evaluate_outgoing(
    assignment: &pb::VariableAssignment,
    scope: &RunScope<'_>,
    hide: fn(&mut pb::VariableValue, bool),
) -> Result<pb::VariableValue, VarSubError> {
    let ComputedValue { mut value, is_masked } = scope.track(|| resolve(assignment, scope))?;
    let follows_masks = scope.machine_version.is_at_least(FOLLOWED_MASKS)
        && scope.run.spec.schemas().is_some_and(|schemas| schemas.revealing_tasks.is_some());
    if follows_masks && value.value.is_some() {
        hide(&mut value, is_masked);
    }
    Ok(value)
}

/// Masks variables of a thread that has just been started or queued.
pub fn mask_inputs(run: &mut Run, thread: i32, names: &[String], context: &Context<'_>) {
    for name in names.iter().filter(|_| context.machine_version.is_at_least(DERIVED_MASKS)) {
        if let Some(queued) = run.queued_threads.get_mut(&thread) {
            if queued.inputs.contains_key(name) && !queued.masked.contains(name) {
                queued.masked.push(name.clone());
            }
        } else if let Some(variable) = run.variables.get_mut(&VariableRef::new(thread, name)) {
            variable.masked = true;
            if thread == 0 {
                crate::run::history::title::update(run, name);
            }
        }
    }
}

/// Marks the stored output of a node as masked, if the output of the NodeRun that has produced it is masked.
pub fn mask_output(run: &mut Run, node_ref: NodeRunRef, node_name: &str, definitions: &Definitions) {
    if run.nodes.get(&node_ref).is_some_and(|record| has_masked_output(run, record, definitions))
        && let Some(state) = run.threads.get_mut(&node_ref.thread)
        && !state.masked_outputs.iter().any(|name| name == node_name)
    {
        state.masked_outputs.push(node_name.to_owned());
    }
}

/// Returns whether the node of a NodeRun has the *mark*, a flag that the compiler has put on the node, that masks its
/// result (03/E-1285).
pub fn is_marked(run: &Run, node_ref: NodeRunRef) -> bool {
    run.spec.is_resumable && run.node_of(node_ref).is_some_and(|node| extensions::has_mark(node, extensions::MASKED))
}

/// Returns a UserTaskRun as clients see it. If its results are masked, an open task has no draft at all, because a form
/// would otherwise submit the masks as answers (03/E-1287).
pub fn public_user_task(mut task: pb::UserTaskRun, is_masked: bool) -> pb::UserTaskRun {
    if is_masked {
        if user_task::is_open(&task) {
            task.results.clear();
        }
        let drafts = task.events.iter_mut().filter_map(|event| match &mut event.event {
            Some(Event::Saved(saved)) => Some(&mut saved.results),
            _ => None,
        });
        drafts.chain([&mut task.results]).flat_map(|it| it.values_mut()).for_each(|value| *value = mask_value());
    }
    task
}

/// Masks the value and the log of a checkpoint.
pub fn mask_checkpoint(checkpoint: &mut pb::Checkpoint) {
    checkpoint.value.iter_mut().for_each(|value| *value = mask_value());
    checkpoint.logs.iter_mut().filter(|log| !log.is_empty()).for_each(|log| mask::MASK.clone_into(log));
}

/// Returns whether the output of a finished NodeRun is masked: a task's result, an event, an answer or the result of a
/// child run.
pub fn has_masked_output(run: &Run, record: &NodeRecord, definitions: &Definitions) -> bool {
    match record.node_run.as_ref().and_then(|node_run| node_run.node_type.as_ref()) {
        Some(NodeType::Task(_)) => {
            record.task_run.as_ref().and_then(|task_run| task_run.attempts.last()).is_some_and(|it| it.masked_value)
        }
        Some(NodeType::ExternalEvent(waiting)) => {
            let id = waiting.external_event_def_id.as_ref();
            is_masked_event(definitions, &run.tenant, id)
                || id.is_some_and(|id| run.spec.masked_events.contains(&id.name))
        }
        Some(NodeType::UserTask(_)) => record.has_masked_answer,
        Some(NodeType::WaitForChildWf(waiting)) => {
            let child = waiting.child_wf_run_id.as_ref().and_then(|id| history::child_result(run, id));
            child.is_some_and(|child| child.has_masked_output)
        }
        Some(NodeType::WaitForThreads(waiting)) => waiting.threads.iter().any(|entry| {
            let output = run.thread(entry.thread_run_number).and_then(|thread| thread.output.as_ref());
            run.threads.get(&entry.thread_run_number).is_some_and(|thread| thread.has_masked_output)
                || output.is_some_and(has_masked_fields)
        }),
        _ => false,
    }
}

/// Returns whether an ExternalEventDef declares its content as masked.
pub fn is_masked_event(definitions: &Definitions, tenant: &str, id: Option<&pb::ExternalEventDefId>) -> bool {
    let definition = id.and_then(|id| definitions.external_event_def(tenant, &id.name));
    let declared = definition.as_ref().and_then(|it| it.type_information.as_ref()?.return_type.as_ref());
    declared.is_some_and(|declared| declared.masked)
}

/// Masks the secret inputs and output of a task wherever its worker has quoted them in the error or the log of an
/// attempt (01/MSK-5).
pub fn mask_report(inputs: &[pb::VarNameAndVal], attempt: &mut pb::TaskAttempt, version: MachineVersion) {
    let mut output = None;
    let message = match &mut attempt.result {
        Some(task_attempt::Result::Output(value)) if version.is_at_least(MASKED_REPORTS) => {
            output = Some(&*value);
            None
        }
        Some(task_attempt::Result::Error(error)) => Some(&mut error.message),
        Some(task_attempt::Result::Exception(exception)) => Some(&mut exception.message),
        _ => None,
    };
    let log = match attempt.log_output.as_mut().and_then(|log| log.value.as_mut()) {
        Some(Value::Str(text)) if !text.is_empty() => Some(text),
        _ => None,
    };
    if message.is_none() && log.is_none() {
        return;
    }
    let mut secrets = secrets_of(inputs);
    if let Some(output) = output {
        secrets.add(output, attempt.masked_value);
    }
    message.into_iter().chain(log).for_each(|text| secrets.mask_in(text));
}

/// Masks the secret inputs of a task in the description of its exception.
pub fn mask_cause(inputs: &[pb::VarNameAndVal], cause: &mut FailureCause) {
    let secrets = secrets_of(inputs);
    secrets.mask_in(&mut cause.text);
    let fields = json::parse_any(&cause.fields).ok().filter(serde_json::Value::is_object);
    cause.fields = fields.map_or_else(String::new, |mut fields| {
        secrets.mask_in_json(&mut fields);
        fields.to_string()
    });
}

fn secrets_of(inputs: &[pb::VarNameAndVal]) -> Secrets {
    let mut secrets = Secrets::default();
    for input in inputs {
        input.value.iter().for_each(|value| secrets.add(value, input.masked));
    }
    secrets
}
