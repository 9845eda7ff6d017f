//! Starts ThreadRuns: creates their Variables, then enters the ENTRYPOINT node (03/E-130, E-140, E-801).

use std::{collections::BTreeMap, sync::Arc};

use super::{
    Run, StoreState, TrackedMap, TreeRecord, VariableRef, activation, advance, history, id_digest,
    maxima::thread_limit, scope::RunScope, timestamp,
};
use crate::{
    Rejection, internal, key,
    node::thread_waits::ThreadWaits,
    pb,
    spec::CompiledWfSpec,
    state::{Context, DefinitionsOf},
    value::{self, VarSubError},
    version::{ACTIVATIONS, FIRST_VERSIONS, INCARNATIONS, RUN_DESCRIPTIONS},
};

/// Checks inputs against the variables of a ThreadSpec and returns the initial value of each variable that it owns.
///
/// Errors name the variable, in the form `ThreadSpec <name> invalid: ...` (03/E-131).
pub fn initial_values(
    spec: &CompiledWfSpec,
    thread_name: &str,
    mut inputs: BTreeMap<String, pb::VariableValue>,
    definitions: &DefinitionsOf<'_>,
) -> Result<BTreeMap<String, pb::VariableValue>, Rejection> {
    let invalid = |message: String| Rejection::invalid(format!("ThreadSpec {thread_name} invalid: {message}"));
    let thread = spec.thread(thread_name).ok_or_else(|| invalid("it does not exist".to_owned()))?;
    let mut values = BTreeMap::new();
    for definition in &thread.variable_defs {
        let Some(variable) = &definition.var_def else { continue };
        let input = inputs.remove(&variable.name);
        if definition.access_level() == pb::WfRunVariableAccessLevel::InheritedVar {
            if input.is_some() {
                return Err(invalid(format!("Variable {} is inherited: no value can be given", variable.name)));
            }
            continue;
        }
        if input.is_none() && definition.required {
            let name = variable.name.as_str();
            return Err(
                invalid(format!("Missing required variable {name}")).because("MISSING_INPUT", &[("name", name)])
            );
        }
        let declared = value::types::var_def_type(variable);
        // Where a worker fills in the default, it must be able to tell a null from an omitted input (04/E-3301).
        let is_omitted = value::type_notes::is_omitted;
        let keeps_null = variable.default_value.as_ref().is_some_and(is_omitted);
        let value = match input.filter(|input| input.value.is_some() || keeps_null || is_omitted(input)) {
            Some(input) => value::ingress::accept(&declared, input, definitions)
                .map_err(|error| invalid(format!("Variable {} invalid: {}", variable.name, error.message)))?,
            None => variable.default_value.clone().unwrap_or_default(),
        };
        values.insert(variable.name.clone(), value);
    }
    match inputs.keys().next() {
        Some(name) => {
            Err(invalid(format!("Variable {name} provided but not needed: the ThreadSpec does not define it")))
        }
        None => Ok(values),
    }
}

/// Creates a run without ThreadRuns.
pub fn new_run(tenant: &str, id: pb::WfRunId, spec: Arc<CompiledWfSpec>, now_ms: i64) -> Run {
    let mut wf_run = pb::WfRun {
        id: Some(id.clone()),
        wf_spec_id: Some(spec.id.clone()),
        // The first thread gets the next number, which is 0.
        greatest_threadrun_number: -1,
        start_time: Some(timestamp(now_ms)),
        ..pb::WfRun::default()
    };
    wf_run.set_status(pb::LhStatus::Running);
    Run {
        key: key::run(tenant, &id),
        tenant: tenant.into(),
        id_digest: id_digest(&id),
        spec,
        wf_run,
        nodes: TrackedMap::default(),
        variables: TrackedMap::default(),
        archived_threads: BTreeMap::new(),
        queued_threads: BTreeMap::new(),
        may_have_halted_in_queue: false,
        thread_waits: ThreadWaits::default(),
        cursor: 0,
        threads: BTreeMap::new(),
        children: BTreeMap::new(),
        has_early_events: false,
        deadlines: Vec::new(),
        armed_ms: 0,
        advanced_ms: 0,
        events: super::waits::events::RunEvents::default(),
        registrations: BTreeMap::new(),
        call_counts: BTreeMap::new(),
        kind: TreeRecord::Run,
        reported_status: None,
        history: internal::RunHistory::default(),
        migration: None,
        stored: StoreState::default(),
    }
}

/// Records what a new run has for its whole life, also after it has continued as new.
pub fn begin_history(run: &mut Run, identity: Vec<u8>, context: &Context<'_>) {
    run.history.incarnation = new_incarnation(context);
    run.history.has_single_effects = context.machine_version.is_at_least(crate::version::EXCLUSIVE_KEYS);
    if context.machine_version.is_at_least(crate::version::CALL_KEYS) {
        run.history.identity = identity;
    }
}

/// Returns the *incarnation* of a new run: a number that distinguishes it from deleted runs with the same id, so that
/// their task guids differ (04/E-1600).
///
/// The number comes from the seed of the batch. An earlier run in the same batch has the same seed, so the sequence
/// number of the queues is mixed in, which has changed if that run had a task. Seeds below 256 give 0, so that test
/// scripts can derive the guids of tasks from the ids of their runs.
pub fn new_incarnation(context: &Context<'_>) -> u64 {
    if context.machine_version.is_before(INCARNATIONS) {
        return 0;
    }
    // The second factor is made odd, so that the product is 0 only if the first factor is.
    (context.seed >> 8).wrapping_mul((context.queues.sequence() << 1) | 1)
}

/// Starts a ThreadRun, or queues it if the limit of active threads is reached. Returns its final number.
pub fn start_thread(
    run: &mut Run,
    (spec, thread_name): (&Arc<CompiledWfSpec>, &str),
    kind: pb::ThreadType,
    parent: Option<i32>,
    values: BTreeMap<String, pb::VariableValue>,
    context: &mut Context<'_>,
) -> i32 {
    start_in_group(run, (spec, thread_name), (kind, None), parent, values, context)
}

/// Starts or queues a ThreadRun like [`start_thread`]. A `group` is a range of threads that one node starts, of which
/// at most `at_once` run at a time. If the thread belongs to a group, that maximum decides whether it must wait
/// (03/E-1005).
pub fn start_in_group(
    run: &mut Run,
    (spec, thread_name): (&Arc<CompiledWfSpec>, &str),
    (kind, group): (pb::ThreadType, Option<internal::ThreadGroup>),
    parent: Option<i32>,
    values: BTreeMap<String, pb::VariableValue>,
    context: &mut Context<'_>,
) -> i32 {
    let number = run.wf_run.greatest_threadrun_number + 1;
    run.wf_run.greatest_threadrun_number = number;
    run.bind_new_thread(number, spec);
    let mut thread = pb::ThreadRun {
        wf_spec_id: Some(spec.id.clone()),
        number,
        thread_spec_name: thread_name.to_owned(),
        parent_thread_id: parent,
        ..pb::ThreadRun::default()
    };
    thread.set_type(kind);
    if let Some(parent) = parent.and_then(|parent| run.thread_mut(parent)) {
        parent.child_thread_ids.push(number);
    }
    // Threads of Python workflows are exempt from the general maximum, so only a group can make them wait.
    let must_wait = match group {
        Some(group) => (number - group.first).unsigned_abs() >= group.at_once,
        None => !run.has_python_rules(number, context.machine_version) && thread_limit::must_wait(run, kind),
    };
    if must_wait {
        thread.start_time = Some(timestamp(context.now_ms));
        thread_limit::enqueue(run, thread, values, group);
    } else {
        activate_thread(run, thread, values, context);
    }
    number
}

/// Activates a ThreadRun: creates its Variables and enters its ENTRYPOINT node.
pub(super) fn activate_thread(
    run: &mut Run,
    mut thread: pb::ThreadRun,
    values: BTreeMap<String, pb::VariableValue>,
    context: &mut Context<'_>,
) {
    let number = thread.number;
    let now = timestamp(context.now_ms);
    create_variables(run, number, &thread.thread_spec_name, values, now);
    let parent = thread.parent_thread_id.filter(|_| thread.r#type() == pb::ThreadType::Child);
    // A child that starts while its parent is being cancelled is cancelled too.
    let awaits_cancellation =
        parent.and_then(|parent| run.threads.get(&parent)).is_some_and(|it| it.awaits_cancellation);
    run.threads.insert(number, internal::ThreadState { number, awaits_cancellation, ..Default::default() });
    if number == 0 {
        crate::index::choose_value_index(run, context.machine_version, context.definitions);
    }
    if number == 0 && context.machine_version.is_at_least(FIRST_VERSIONS) {
        run.history.first_version = context.machine_version.number();
    }
    if number == 0 && context.machine_version.is_at_least(RUN_DESCRIPTIONS) {
        history::inputs::begin(run);
        history::title::begin(run, context.machine_version);
    }
    if number == 0 && run.spec.is_resumable && context.machine_version.is_at_least(ACTIVATIONS) {
        activation::begin(run);
    }
    thread.start_time = Some(now);
    // Entering the ENTRYPOINT node below raises the position to 0.
    thread.current_node_position = -1;
    thread.set_status(pb::LhStatus::Running);
    run.thread_waits.mark_changed(number);
    let compiled = run.spec_of(number).threads.get(&thread.thread_spec_name);
    let entrypoint = compiled.map(|compiled| compiled.entrypoint.clone()).unwrap_or_default();
    run.wf_run.thread_runs.push(thread);
    advance::activate(run, number, &entrypoint, context);
}

/// Creates one Variable per value (03/E-801).
pub(crate) fn create_variables(
    run: &mut Run,
    number: i32,
    thread_name: &str,
    values: BTreeMap<String, pb::VariableValue>,
    now: prost_types::Timestamp,
) {
    let id = run.id();
    for (name, value) in values {
        run.add_grown_bytes(prost::Message::encoded_len(&value));
        let masked = run.spec_of(number).declared(thread_name, &name).is_some_and(|declared| declared.masked);
        let variable = pb::Variable {
            id: Some(pb::VariableId { wf_run_id: Some(id.clone()), thread_run_number: number, name: name.clone() }),
            value: Some(value),
            created_at: Some(now),
            wf_spec_id: Some(run.spec_of(number).id.clone()),
            masked,
        };
        run.variables.insert(VariableRef::new(number, name), variable);
    }
}

/// Values for the variables of a new thread or child run.
#[derive(Clone, Debug, Default)]
pub struct ThreadInputs {
    /// The real values.
    pub values: BTreeMap<String, pb::VariableValue>,
    /// Names of those that were computed from a masked value.
    pub masked: Vec<String>,
}

/// Evaluates the inputs that a node of `thread` passes to the variables of the ThreadSpec `child` of `spec` that it
/// starts (03/E-440).
///
/// # Errors
/// The first value that cannot be evaluated, with the variable's name.
pub fn evaluate_inputs(
    run: &Run,
    thread: i32,
    (spec, child): (&CompiledWfSpec, &str),
    assignments: &BTreeMap<String, pb::VariableAssignment>,
    context: &Context<'_>,
) -> Result<ThreadInputs, VarSubError> {
    let scope = RunScope::of(run, thread, context);
    let mut inputs = ThreadInputs::default();
    for (name, assignment) in assignments {
        let declared = spec.declared(child, name);
        let input = scope
            .track(|| {
                let value = value::resolve::resolve_for(assignment, declared, &scope)?;
                match declared {
                    Some(declared) => value::json_conversion::convert(value, declared, &scope),
                    None => Ok(value),
                }
            })
            .map_err(|error| error.at(format!("Variable {name}")))?;
        inputs.values.insert(name.clone(), input.value);
        inputs.masked.extend(input.is_masked.then(|| name.clone()));
    }
    Ok(inputs)
}
