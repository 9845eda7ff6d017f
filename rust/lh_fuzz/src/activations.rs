//! Lets the machine's fuzzer reach activations: defines a scripted workflow, and answers its activations with the results
//! of the scripted worker, which are often damaged.

use lh_machine::{
    admin::{self, ActivationResult, BranchStep},
    internal::{self, command::Kind},
    key::{self, MetaKind},
    pb::{self, variable_value::Value},
};
use lh_scripted::{
    Activation, RowCache, RowStyle,
    definitions::{self, ACTIVATION_TASK, INPUT, TASK, TRAIL, to_value},
    early_activation, failure_report, random_script, success_report,
};
use prost::Message;

use crate::{source::Source, values, world::TENANT};

const WORKFLOW: &str = "script";
const CHILD_WORKFLOW: &str = "part";
const PLAN: &str = "upgrade";

/// Returns keys and values of the definitions: two revisions of a script, the plan between them, and a child.
pub fn definitions(source: &mut Source<'_>) -> Vec<(Vec<u8>, Vec<u8>)> {
    let entry = |kind, name: &str, numbers: &[i32], value| (key::meta(kind, TENANT, name, numbers), value);
    let [task, activation] = definitions::task_defs();
    let child = random_script(2, false, &mut |limit| source.below(limit));
    let text = random_script(4, true, &mut |limit| source.below(limit));
    let revision = |number| definitions::wf_spec(WORKFLOW, number, &text, CHILD_WORKFLOW).encode_to_vec();
    vec![
        entry(MetaKind::TaskDef, TASK, &[], task.encode_to_vec()),
        entry(MetaKind::TaskDef, ACTIVATION_TASK, &[], activation.encode_to_vec()),
        entry(MetaKind::ExternalEventDef, definitions::EVENT, &[], definitions::event_def().encode_to_vec()),
        entry(
            MetaKind::WfSpec,
            CHILD_WORKFLOW,
            &[0, 0],
            definitions::wf_spec(CHILD_WORKFLOW, 0, &child, "").encode_to_vec(),
        ),
        entry(MetaKind::WfSpec, WORKFLOW, &[0, 0], revision(0)),
        entry(MetaKind::WfSpec, WORKFLOW, &[0, 1], revision(1)),
        entry(MetaKind::MigrationPlan, PLAN, &[], definitions::migration_plan(PLAN, WORKFLOW, 0).encode_to_vec()),
    ]
}

/// Returns a command of a worker or an operator of the scripted workflow. `tasks` are those that were claimed so far.
pub fn command(source: &mut Source<'_>, tasks: &[pb::ScheduledTask], cache: &mut RowCache) -> Kind {
    let task = tasks.iter().rev().nth(source.below(6).saturating_sub(3));
    match (source.below(16), task) {
        (0, _) => start(source),
        (1 | 2, _) => operation(source),
        (3..=8, Some(task)) => Kind::ReportTask(report(source, task, cache)),
        (9, Some(task)) => Kind::StageRows(admin::StageRowsRequest {
            task_run_id: task.task_run_id.clone(),
            attempt_number: task.attempt_number,
            part: source.below(2) as u32,
            rows: source.take(4).to_vec(),
        }),
        _ => Kind::ClaimTask(internal::ClaimTask {
            task_def_name: source.pick(&[ACTIVATION_TASK, TASK]).to_owned(),
            client_id: source.pick(&["a", "b", "c"]).to_owned(),
            takes_preview: true,
            ..Default::default()
        }),
    }
}

/// Returns the command that starts a run of the scripted workflow.
pub fn start(source: &mut Source<'_>) -> Kind {
    let request = pb::RunWfRequest {
        wf_spec_name: WORKFLOW.to_owned(),
        major_version: Some(0),
        revision: Some(0),
        id: Some(source.pick(&["r1", "r1", "r2"]).to_owned()),
        ..Default::default()
    };
    Kind::RunWf(internal::RunWf { request: Some(request), ..Default::default() })
}

/// Returns an operation that the other commands of the fuzzer lack.
fn operation(source: &mut Source<'_>) -> Kind {
    let wf_run_id = Some(pb::WfRunId { id: source.pick(&["r1", "r1", "r2"]).to_owned(), parent_wf_run_id: None });
    match source.below(6) {
        0 => Kind::CancelWfRun(internal::CancelWfRun { wf_run_id, ..Default::default() }),
        1 => {
            let value = Some(to_value(Value::Int(source.below(4) as i64)));
            Kind::SetVariable(internal::SetVariable { wf_run_id, name: INPUT.to_owned(), value, ..Default::default() })
        }
        2 => Kind::RerunWfRun(internal::RerunWfRun {
            wf_run_id,
            id: source.pick(&["r2", "r3"]).to_owned(),
            thread_run_number: source.below(3) as i32,
            position: source.below(6) as i32,
            ..Default::default()
        }),
        3 => {
            let id = Some(pb::WorkflowMigrationPlanId { name: PLAN.to_owned() });
            Kind::ApplyMigrationPlan(pb::ApplyWorkflowMigrationPlanRequest { id, wf_run_id, ..Default::default() })
        }
        4 => Kind::RescueThreadRun(pb::RescueThreadRunRequest {
            wf_run_id,
            thread_run_number: 0,
            skip_current_node: source.one_in(4),
            ..Default::default()
        }),
        _ => Kind::PutExternalEvent(pb::PutExternalEventRequest {
            wf_run_id,
            external_event_def_id: definitions::event_def().id,
            guid: Some(format!("g{}", source.byte())),
            content: Some(to_value(Value::Int(1))),
            ..Default::default()
        }),
    }
}

/// Returns the report of a task or an activation. After a damaged result, the worker cannot always follow the server, and
/// then makes its result up.
fn report(source: &mut Source<'_>, task: &pb::ScheduledTask, cache: &mut RowCache) -> pb::ReportTaskRun {
    if source.below(6) == 1 {
        return failure_report(task, source.one_in(4));
    }
    let style = RowStyle { is_whole: source.one_in(4), padding_bytes: 0 };
    if let Ok(Some(activation)) = Activation::of_task(task) {
        let mut result = activation.execute(style, cache).unwrap_or_default();
        damage(source, &mut result);
        return activation.report(&result);
    }
    let output = Value::Str("done".to_owned());
    let early = early_activation(task, output.clone(), style, cache).unwrap_or_default();
    let mut early = admin::EarlyActivation::decode(early.as_slice()).unwrap_or_default();
    if let Ok(mut result) = ActivationResult::decode(early.result.as_slice()) {
        damage(source, &mut result);
        early.result = result.encode_to_vec();
    }
    pb::ReportTaskRun { early_activation: early.encode_to_vec(), ..success_report(task, output) }
}

/// Changes some results as a faulty worker might.
fn damage(source: &mut Source<'_>, result: &mut ActivationResult) {
    while source.below(4) == 1 {
        let step = source.below(result.steps.len());
        let operations = vec![source.below(6) as u64];
        match source.below(10) {
            0 if step < result.steps.len() => drop(result.steps.remove(step)),
            1 if step < result.steps.len() => result.steps.push(result.steps[step].clone()),
            2 if step < result.steps.len() => result.steps[step].branch = source.below(5) as u64,
            3 => result.steps.insert(step, any_step(source)),
            4 => result.change = None,
            5 => result.postponed = operations,
            6 => result.failure.get_or_insert_default().operations = operations,
            7 => result.variables.push(admin::ActivationVariable {
                name: source.pick(&[INPUT, TRAIL]).to_owned(),
                value: Some(values::value(source, 2)),
                is_masked: source.one_in(2),
                ..Default::default()
            }),
            8 => {
                result.allows_shortcuts = source.one_in(2);
                result.needs_cleanup = source.one_in(2);
                result.has_conditions = source.one_in(2);
                result.has_timed_out = source.one_in(2);
            }
            _ => {
                let length = source.below(8);
                // Fields up to the first invalid one take effect.
                drop(result.merge(source.take(length)));
            }
        }
    }
}

fn any_step(source: &mut Source<'_>) -> BranchStep {
    let node_name = match source.below(4) {
        0 => source.pick(&["@end", "@return", "@raise", "@activation"]).to_owned(),
        _ => format!("{}-r0-{}", source.below(6), source.pick(&["task", "join", "sleep", "child", "wait-child"])),
    };
    BranchStep {
        action: source.below(2) as i32,
        branch: source.below(5) as u64,
        operation: source.below(6) as u64,
        node_name,
        ..Default::default()
    }
}
