//! Describes a requester: an attempt or a run that needs permits, and has a place in the order of waiting work.

use prost::Message;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

use super::{
    ApplicableLimits, DefinedLimit,
    limit_key::{self, LimitKey},
    schedule_limit,
};
use crate::{
    MachineVersion,
    admin::{Limit, limit::WhenFull},
    extensions::COMPUTING_TASK,
    internal::{LimitState, PermitHolder, QueueOrder},
    node::task,
    pb::{self, VariableValue, variable_value::Value},
    run::{NodeRunRef, Run, TaskRunRef, VariableRef},
    state::Context,
    value::convert,
    version::{
        DISTINCT_LIMIT_KEYS, EARLY_REFUSALS, FRACTIONAL_PRIORITIES, PAUSES_WITHOUT_PERMITS, STEP_QUEUES,
        WEIGHTED_STARTS,
    },
};

/// The thread whose state stores the run's permits, and whose variables the limits of workflows refer to.
pub(super) const MAIN_THREAD: i32 = 0;

/// A permit that a requester needs.
#[derive(Debug)]
pub struct NeededPermit<'a> {
    /// The limit that requires it.
    pub limit: &'a DefinedLimit,
    /// Name of the pool: limit, input or variable, key.
    pub pool: String,
    /// The value as clients may see it, if the name has its digest.
    pub label: Option<String>,
    /// How much the start counts; 0 = the limit has no weights.
    pub weight: u32,
}

/// What needs permits.
#[derive(Clone, Copy, Debug)]
pub enum Requester<'a> {
    /// The last attempt of a TaskRun.
    Attempt {
        /// The TaskRun.
        at: TaskRunRef,
        /// Name of its TaskDef.
        task_def: &'a str,
    },
    /// The run itself.
    Run,
}

impl<'a> Requester<'a> {
    /// Returns the requester that a message names.
    pub fn of_holder(holder: &'a PermitHolder) -> Self {
        let node_run = NodeRunRef::new(holder.thread_run_number, holder.position);
        match holder.task_def_name.as_str() {
            "" => Self::Run,
            task_def => Self::Attempt { at: TaskRunRef { node_run, reminder: holder.reminder }, task_def },
        }
    }

    /// Returns the limits that concern it.
    pub fn limits<'b>(self, run: &Run, context: &Context<'b>) -> Option<ApplicableLimits<'b>> {
        let (limits, wf_spec) = (context.definitions.limits(), run.spec.id.name.as_str());
        match self {
            Self::Attempt { task_def, .. } => limits.of_attempt(&run.tenant, task_def, wf_spec),
            Self::Run => limits.of_run(&run.tenant, wf_spec),
        }
    }

    /// Returns the permits that it needs from the limits to which the condition applies, in the order of the requests.
    pub fn needed_permits<'b>(
        self,
        run: &Run,
        context: &Context<'b>,
        applies: impl Fn(&Limit) -> bool,
    ) -> Vec<NeededPermit<'b>> {
        let limits = self.limits(run, context).into_iter().flat_map(ApplicableLimits::with_permits);
        let limits = limits.filter(|limit| applies(limit));
        let of_schedule = matches!(self, Self::Run).then(|| schedule_limit::permit_of(run)).flatten();
        let mut needed = Vec::from_iter(of_schedule.filter(|permit| applies(permit.limit)));
        needed.extend(limits.filter_map(|limit| self.permit(run, limit, context.machine_version)));
        if context.machine_version.is_at_least(EARLY_REFUSALS) {
            // A run is refused before it waits for another limit, or replaces another run. A paused attempt waits
            // before it takes a place that other tasks could use.
            let is_pause_first = context.machine_version.is_at_least(PAUSES_WITHOUT_PERMITS);
            let is_first =
                |limit: &DefinedLimit| limit.when_full() == WhenFull::Refuse || is_pause_first && limit.is_pause();
            needed.sort_by_key(|permit| !is_first(permit.limit));
        }
        needed
    }

    /// Returns its state; `None` = it has never been limited.
    pub fn state(self, run: &Run) -> Option<&LimitState> {
        match self {
            Self::Attempt { at, .. } => at.find_state(run.nodes.get(&at.node_run)?)?.limits.as_deref(),
            Self::Run => run.threads.get(&MAIN_THREAD)?.limits.as_ref()?.state.as_ref(),
        }
    }

    /// Returns its state, mutably. It is created if it is missing.
    pub fn state_mut(self, run: &mut Run) -> Option<&mut LimitState> {
        match self {
            Self::Attempt { at, .. } => run.task_mut(at).map(|(_, state)| &mut **state.limits.get_or_insert_default()),
            Self::Run => {
                Some(run.threads.get_mut(&MAIN_THREAD)?.limits.get_or_insert_default().state.get_or_insert_default())
            }
        }
    }

    /// Returns it as the holder of the permit with this number.
    pub fn holder(self, run: &Run, number: u64) -> Option<PermitHolder> {
        match self {
            Self::Attempt { at, .. } => Some(attempt_holder(run.task(at)?, number, at)),
            Self::Run => Some(run_holder(&run.id(), number)),
        }
    }

    /// Returns the requester's place in the order of waiting work, still without its round (see `work_order.rs`);
    /// `None` means the order of arrival.
    pub fn order(self, run: &Run, context: &Context<'_>) -> Option<QueueOrder> {
        let limits = self.limits(run, context)?;
        let (by_priority, fair_by) = (limits.priority(), limits.fair_by());
        if by_priority.is_none() && fair_by.is_none() {
            return None;
        }
        let (priority, rest) = by_priority.map_or((0, 0.0), |limit| match limit.priority {
            Some(constant) => (constant, 0.0),
            None => self.value(run, limit, &limit.priority_by).map_or((0, 0.0), |(value, _)| priority_of(value)),
        });
        let priority_rest = if context.machine_version.is_at_least(FRACTIONAL_PRIORITIES) { rest } else { 0.0 };
        // A hash is raised to at least 1, because 0 means that there is no `fair_by` key.
        let fair_key = fair_by.map_or(0, |limit| self.fair_key(run, limit, context.machine_version).max(1));
        Some(QueueOrder { priority, priority_rest, fair_key, round: 0 })
    }

    /// Returns the hash of the `fair_by` value, such as a customer. Waiting work takes turns by this hash. A requester
    /// without such a value gets a hash of its own.
    fn fair_key(self, run: &Run, limit: &Limit, version: MachineVersion) -> u64 {
        let value = self.value(run, limit, &limit.fair_by).map(|(value, _)| value);
        if version.is_before(DISTINCT_LIMIT_KEYS) {
            return xxh3_64(value.and_then(|value| convert::to_text(value).ok()).unwrap_or_default().as_bytes());
        }
        let own = || xxh3_64(&self.holder(run, 0).unwrap_or_default().encode_to_vec());
        LimitKey::of(value, true).map_or_else(own, |key| key.digest as u64)
    }

    /// Returns the permit that the requester needs from a limit. If its `by` value is missing, it shares a pool with no
    /// other work and needs no permit.
    ///
    /// For `python-step`, each workflow has its own pools. A queued step holds its permit, so a workflow without
    /// workers would otherwise use up the permits of all workflows (04/TW-79).
    fn permit<'b>(self, run: &Run, limit: &'b DefinedLimit, version: MachineVersion) -> Option<NeededPermit<'b>> {
        let (value, is_masked) = self.value(run, limit, &limit.by).unzip();
        let workflow =
            (limit.task == COMPUTING_TASK && version.is_at_least(STEP_QUEUES)).then_some(run.spec.id.name.as_str());
        let (name, label) = if limit.hashes_keys(version) {
            let key = LimitKey::of(value, is_masked == Some(true))?;
            let digest = key.digest ^ workflow.map_or(0, |name| xxh3_128(name.as_bytes()));
            (limit_key::hashed_name(digest), Some(key.label))
        } else if let Some(workflow) = workflow.filter(|_| limit.by.is_empty()) {
            (workflow.to_owned(), None)
        } else {
            (limit_key::plain_name(value, is_masked == Some(true)), None)
        };
        Some(NeededPermit { limit, pool: limit.pool(&name), label, weight: self.weight(run, limit, version) })
    }

    /// Returns how much its start counts: the value of the input, rounded up, and at least 1 (04/E-5660).
    fn weight(self, run: &Run, limit: &Limit, version: MachineVersion) -> u32 {
        if limit.weight_by.is_empty() || version.is_before(WEIGHTED_STARTS) {
            return 0;
        }
        match self.value(run, limit, &limit.weight_by).and_then(|(value, _)| value.value.as_ref()) {
            Some(Value::Int(number)) => u32::try_from((*number).max(1)).unwrap_or(u32::MAX),
            Some(Value::Double(number)) => (number.ceil() as u32).max(1),
            _ => 1,
        }
    }

    /// Returns the value that a limit refers to, and whether it is masked: that of a variable of the run, or, for the
    /// limit of a TaskDef, of an input.
    fn value<'b>(self, run: &'b Run, limit: &Limit, name: &str) -> Option<(&'b VariableValue, bool)> {
        match self {
            Self::Attempt { at, .. } if !limit.task.is_empty() => {
                let input = run.task(at)?.input_variables.iter().find(|input| input.var_name == name)?;
                Some((input.value.as_ref()?, input.masked))
            }
            Self::Attempt { .. } | Self::Run => {
                let variable = run.variables.get(&VariableRef::new(MAIN_THREAD, name))?;
                Some((variable.value.as_ref()?, variable.masked))
            }
        }
    }
}

/// Returns a run as the holder of a permit.
pub(crate) fn run_holder(id: &pb::WfRunId, number: u64) -> PermitHolder {
    PermitHolder { wf_run_id: Some(id.clone()), number, ..Default::default() }
}

/// Returns the last attempt of a TaskRun as the holder of a permit.
pub(crate) fn attempt_holder(task_run: &pb::TaskRun, number: u64, at: TaskRunRef) -> PermitHolder {
    PermitHolder {
        wf_run_id: task_run.id.as_ref().and_then(|id| id.wf_run_id.clone()),
        thread_run_number: at.node_run.thread,
        position: at.node_run.position,
        reminder: at.reminder,
        task_def_name: task::task_def_name(task_run).to_owned(),
        number,
    }
}

/// Returns the whole part of a priority, and its rest. Values that are no number count as 0.
fn priority_of(value: &VariableValue) -> (i64, f64) {
    match &value.value {
        Some(Value::Int(number)) => (*number, 0.0),
        Some(Value::Double(number)) if !number.is_nan() => match convert::truncate(*number) {
            // `i64::MAX as f64` rounds up to 2^63, which is too large by 1.
            i64::MAX => (i64::MAX, *number - i64::MAX as f64 + 1.0),
            i64::MIN => (i64::MIN, *number - i64::MIN as f64),
            whole => (whole, number.fract()),
        },
        Some(Value::Bool(is_urgent)) => (i64::from(*is_urgent), 0.0),
        _ => (0, 0.0),
    }
}
