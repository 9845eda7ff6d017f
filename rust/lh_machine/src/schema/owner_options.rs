//! Gives a call of another application's task the options that the task's owner has deployed (04/E-4210).
//!
//! The options are the retries, the backoff and the timeout. The caller's node has them too, but from the release of
//! the owner's package that the caller has imported, which may be outdated.

use prost::Message;
use serde_json::Value as Json;

use crate::{
    node::task::task_def_name,
    pb::{self, node::Node},
    run::{NodeRunRef, Run, activation::arguments::unset_declared_options},
    state::Context,
    version::OWNER_OPTIONS,
};

/// The options in the schemas of a TaskDef that an application owns.
#[derive(Debug)]
pub(super) struct OwnerOptions {
    retries: i32,
    timeout_seconds: i32,
    backoff: pb::ExponentialBackoffRetryPolicy,
}

impl OwnerOptions {
    /// Reads what `stored_options` in Python's `job_workflow.py` has written; `None` if it is missing or invalid.
    pub(super) fn parse(task: &Json) -> Option<Self> {
        let options = &task["options"];
        let number = |name: &str| i32::try_from(options[name].as_u64()?).ok();
        let milliseconds = |seconds: &Json| Some((seconds.as_f64()? * 1000.0).round() as i64).filter(|ms| *ms > 0);
        let [initial, multiplier, maximum, jitter, deadline, ..] = options["backoff"].as_array()?.as_slice() else {
            return None;
        };
        let backoff = pb::ExponentialBackoffRetryPolicy {
            base_interval_ms: i32::try_from(milliseconds(initial)?).ok()?,
            multiplier: Some(multiplier.as_f64()? as f32).filter(|factor| (1.0..f32::INFINITY).contains(factor))?,
            max_delay_ms: milliseconds(maximum)?,
            jitter: jitter.as_f64().filter(|share| (0.0..=1.0).contains(share))?,
            deadline_ms: milliseconds(deadline).unwrap_or(0),
        };
        let timeout_seconds = number("timeout").filter(|seconds| *seconds > 0)?;
        Some(Self { retries: number("retries")?, timeout_seconds, backoff })
    }
}

/// The options that a version leaves to the owner of a task.
#[derive(Debug)]
pub(super) struct DelegatedOptions {
    retries: bool,
    timeout: bool,
    backoff: bool,
}

impl DelegatedOptions {
    /// Reads the delegated options from what a version expects of a task; `None` for a task of its own application.
    pub(super) fn parse(task: &Json) -> Option<Self> {
        let names = task["owner_options"].as_array()?;
        let has = |option: &str| names.iter().any(|name| name.as_str() == Some(option));
        Some(Self { retries: has("retries"), timeout: has("timeout"), backoff: has("backoff") })
    }
}

/// Replaces the options of a new TaskRun that neither its version nor its call has set.
pub(crate) fn apply(task_run: &mut pb::TaskRun, run: &Run, node_ref: NodeRunRef, context: &Context<'_>) {
    let name = task_def_name(task_run);
    let expected = run.spec_of(node_ref.thread).schemas();
    let Some(delegated) = expected.and_then(|schemas| schemas.delegated_options.get(name)) else { return };
    let deployed = context.definitions.task_schemas(&run.tenant, name);
    let Some(owner) = deployed.and_then(|schemas| schemas.owner_options.as_ref()) else { return };
    if context.machine_version.is_before(OWNER_OPTIONS) {
        return;
    }
    let call = options_of_call(run, node_ref);
    if delegated.retries && call.retries < 0 {
        task_run.total_attempts = owner.retries.saturating_add(1);
    }
    if delegated.timeout && call.timeout_seconds <= 0 {
        task_run.timeout_seconds = owner.timeout_seconds;
    }
    if delegated.backoff && call.exponential_backoff.is_none() {
        task_run.exponential_backoff = (task_run.total_attempts > 1).then_some(owner.backoff);
    }
}

/// Returns the options that an activation has given a task. All other options are unset, which is -1 for `retries`
/// because 0 is a valid number.
fn options_of_call(run: &Run, node_ref: NodeRunRef) -> pb::TaskNode {
    let step = run.nodes.get(&node_ref).and_then(|record| record.step.as_deref());
    let Some(Node::Task(mut given)) = step.and_then(|step| pb::Node::decode(step.arguments.as_slice()).ok()?.node)
    else {
        return pb::TaskNode { retries: -1, ..Default::default() };
    };
    // The step of a rescue has the whole node, including the options of the WfSpec. The call has not set those.
    if given.task_to_execute.is_some()
        && let Some(Node::Task(declared)) = run.node_of(node_ref).and_then(|node| node.node.as_ref())
    {
        unset_declared_options(&mut given, declared);
    }
    given
}
