//! Executes EXIT nodes (03/E-430..432).
//!
//! The thread completes once its children have ended, or fails with the failure that the node defines.

use super::NodeProgress;
use crate::{
    extensions,
    pb::{self, LhStatus, exit_node::Result as ExitResult},
    run::{NodeRunRef, Run, activation, cause, failure, interrupt, scope::RunScope},
    state::Context,
    value,
    version::{DERIVED_MASKS, EXTENSIONS},
};

pub(super) fn progress(run: &mut Run, node_ref: NodeRunRef, context: &Context<'_>) -> NodeProgress {
    let spec = run.spec_of(node_ref.thread).clone();
    let Some(node_run) = run.nodes.get(&node_ref).and_then(|record| record.node_run.as_ref()) else {
        return NodeProgress::Waiting;
    };
    let node = spec.node(&node_run.thread_spec_name, &node_run.node_name).and_then(|node| node.node.as_ref());
    let chosen = activation::arguments::chosen_node(run, node_ref);
    let Some(pb::node::Node::Exit(exit)) = chosen.as_ref().or(node) else { return NodeProgress::done(context) };
    let scope = RunScope::of(run, node_ref.thread, context);
    if !matches!(exit.result, Some(ExitResult::FailureDef(_))) {
        match children(run, node_ref.thread) {
            ChildrenState::Running => return NodeProgress::Waiting,
            ChildrenState::Failed(failure) if !run.has_python_rules(node_ref.thread, context.machine_version) => {
                return NodeProgress::Failed(failure);
            }
            ChildrenState::Failed(_) | ChildrenState::Done => {}
        }
    }
    match &exit.result {
        None => NodeProgress::done(context),
        Some(ExitResult::ReturnContent(content)) => match scope.track(|| value::resolve::resolve(content, &scope)) {
            Ok(output) => {
                if let Some(state) = run.threads.get_mut(&node_ref.thread) {
                    state.has_masked_output = output.is_masked && context.machine_version.is_at_least(DERIVED_MASKS);
                }
                let output = match value::type_notes::accept(output.value) {
                    value if node_ref.thread == 0 => {
                        crate::schema::entrances::run_result(run, &spec, (content, value), context)
                    }
                    value => value,
                };
                NodeProgress::Finished { output: Some(output), end_ms: context.now_ms }
            }
            Err(error) => NodeProgress::Failed(failure::value_failure("VAR_ERROR", error)),
        },
        Some(ExitResult::FailureDef(pb::FailureDef { failure_name, content: Some(content), .. }))
            if failure_name == extensions::RAISE && context.machine_version.is_at_least(EXTENSIONS) =>
        {
            NodeProgress::Failed(match cause::raise(content, &scope) {
                Ok(raised) => {
                    if let Some(state) = run.threads.get_mut(&node_ref.thread) {
                        (state.cause, state.origin) = (Some(Box::new(raised.cause)), raised.origin.map(Box::new));
                    }
                    raised.failure
                }
                Err(error) => failure::value_failure("VAR_ERROR", error),
            })
        }
        Some(ExitResult::FailureDef(definition)) => NodeProgress::Failed(defined_failure(definition, &scope)),
    }
}

enum ChildrenState {
    Running,
    Failed(pb::Failure),
    Done,
}

/// Returns whether all children have ended. A HALTED child has ended too, unless only its own handlers halt it. Such a
/// child resumes by itself, and must not do so below a thread that has ended (03/E-430, E-703). Failed children that
/// were not handled fail the thread.
fn children(run: &Run, number: i32) -> ChildrenState {
    let Some(thread) = run.thread(number) else { return ChildrenState::Done };
    let mut failed = Vec::new();
    for child in run.unarchived_children(thread) {
        match child.status() {
            LhStatus::Starting | LhStatus::Running | LhStatus::Halting => return ChildrenState::Running,
            LhStatus::Halted if interrupt::resumes_by_itself(child) => return ChildrenState::Running,
            LhStatus::Error | LhStatus::Exception if !thread.handled_failed_children.contains(&child.number) => {
                failed.push(child.number);
            }
            LhStatus::Error | LhStatus::Exception | LhStatus::Halted | LhStatus::Completed => {}
        }
    }
    if failed.is_empty() {
        return ChildrenState::Done;
    }
    failed.sort_unstable();
    let failed: Vec<String> = failed.iter().map(ToString::to_string).collect();
    let message = format!("Child threads failed: {}", failed.join(", "));
    ChildrenState::Failed(failure::technical("CHILD_FAILURE", message))
}

/// Creates the failure that the node defines. If its content cannot be evaluated, the content is NULL and the message
/// has the reason (03/E-432).
fn defined_failure(definition: &pb::FailureDef, scope: &RunScope<'_>) -> pb::Failure {
    let mut failure = failure::technical(&definition.failure_name, definition.message.clone());
    let content = definition.content.as_ref().map(|content| value::resolve::resolve(content, scope));
    failure.content = Some(match content {
        None => pb::VariableValue::default(),
        Some(Ok(content)) => content,
        Some(Err(error)) => {
            failure.message.push_str(&format!(" (warning: the content could not be evaluated: {})", error.message));
            pb::VariableValue::default()
        }
    });
    failure
}
