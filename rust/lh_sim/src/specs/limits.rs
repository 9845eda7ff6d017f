//! Defines limits of tasks and runs, and names the pools of permits in which each of them counts.
//!
//! Runs belong to a group, which follows from the id of their root, so that a reader knows their pools.

use lh_machine::{
    admin::Limit,
    pb::{TaskRun, VariableAssignment, VariableType, variable_value::Value},
};

use super::{OWN_GROUP, builders, spec_name, task_def};

/// Number of groups of runs.
const GROUPS: u64 = 3;

/// Period of limits on starts, in ms.
pub const PERIOD_MS: i64 = 4_000;

/// Returns the limits of all simulations. The last two concern runs: not those of a WfSpec that starts child runs and of
/// its children, which could wait for each other.
pub fn limits() -> [Limit; 5] {
    let limit = |name: &str| Limit { name: name.to_owned(), has_hashed_keys: true, ..Limit::default() };
    let of_task = |number, name| Limit { task: task_def(number), ..limit(name) };
    let of_runs = |number, name| Limit { workflow: spec_name(number), ..limit(name) };
    [
        Limit { running: Some(2), ..of_task(0, "bank") },
        Limit { running: Some(1), by: OWN_GROUP.to_owned(), ..of_task(0, "customer") },
        Limit { starts: 3, period_ms: PERIOD_MS, ..of_task(1, "mails") },
        Limit { running: Some(3), ..of_runs(0, "reports") },
        Limit { running: Some(2), starts: 3, period_ms: PERIOD_MS, by: OWN_GROUP.to_owned(), ..of_runs(1, "orders") },
    ]
}

/// Returns the group of a run: that of its root.
pub fn group(run: &str) -> u64 {
    let root = run.split('_').next().unwrap_or_default();
    root.bytes().map(u64::from).sum::<u64>() % GROUPS
}

/// Returns the pools, as `limit/group`, in which a task counts. Its input has the group, which may differ from that of
/// its root: a scripted workflow does not pass its group on to its children.
pub fn pools_of_task(task: &TaskRun) -> Vec<String> {
    let input = task.input_variables.iter().find(|input| input.var_name == OWN_GROUP);
    let group = match input.and_then(|input| input.value.as_ref()?.value.as_ref()) {
        Some(Value::Int(group)) => group.unsigned_abs(),
        _ => 0,
    };
    pools(group, |limit| task.task_def_id.as_ref().is_some_and(|id| id.name == limit.task))
}

/// Returns the pools in which a run of this WfSpec counts.
pub fn pools_of_run(spec: &str, run: &str) -> Vec<String> {
    pools(group(run), |limit| limit.workflow == spec)
}

fn pools(group: u64, concerns: impl Fn(&Limit) -> bool) -> Vec<String> {
    let name = |limit: Limit| match limit.by.as_str() {
        "" => limit.name,
        _ => format!("{}/{group}", limit.name),
    };
    limits().into_iter().filter(concerns).map(name).collect()
}

/// Returns the input of each task that has the group.
pub fn input() -> VariableAssignment {
    builders::variable_value(OWN_GROUP)
}

/// Returns the definition of this input.
pub fn input_def() -> lh_machine::pb::VariableDef {
    builders::variable(OWN_GROUP, VariableType::Int, Value::Int(0)).var_def.unwrap_or_default()
}
