//! Executes nodes by kind: the action on arrival, and the check whether a node is finished. Each kind has its own file.

mod delivery;
mod error_text;
mod exit;
pub mod external_event;
pub(crate) mod instant;
pub(crate) mod old_logs;
pub mod run_child_wf;
pub mod sleep;
mod start_multiple_threads;
mod start_thread;
pub mod task;
pub mod task_backoff;
pub(crate) mod task_expiry;
pub(crate) mod task_heartbeats;
pub mod thread_waits;
mod throw_event;
pub mod user_task;
mod wait_for_child_wf;
mod wait_for_condition;
pub(crate) mod wait_for_threads;

use crate::{
    pb,
    run::{NodeRunRef, Run, activation, control::abandonment},
    state::Context,
};

/// Result of one step at the current node.
#[derive(Debug)]
pub enum NodeProgress {
    /// The node is not finished.
    Waiting,
    /// The node failed; the failure belongs to the NodeRun.
    Failed(pb::Failure),
    /// The node failed earlier and its handler COMPLETED: the thread continues with the next node (03/E-530).
    Handled,
    /// The node is finished.
    Finished {
        /// Output that other nodes can refer to; for an EXIT node, the output of its thread.
        output: Option<pb::VariableValue>,
        /// Time of the end, in milliseconds since the epoch.
        end_ms: i64,
    },
}

impl NodeProgress {
    /// Returns the progress of a node that finishes now without output.
    fn done(context: &Context<'_>) -> Self {
        Self::Finished { output: None, end_ms: context.now_ms }
    }
}

/// Executes the arrival action of the node that the new NodeRun stands for (03 section 5). If it fails, the NodeRun
/// keeps the fields that are already set, and gets the failure.
pub fn arrive(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) -> Result<(), pb::Failure> {
    use pb::{node::Node, node_run::NodeType};
    let spec = run.spec_of(node_ref.thread).clone();
    let is_abandoned = abandonment::on_arrival(run, node_ref, context);
    let chosen = activation::arguments::chosen_node(run, node_ref);
    let Some(node_run) = run.node_run_mut(node_ref) else { return Ok(()) };
    let node = spec.node(&node_run.thread_spec_name, &node_run.node_name).and_then(|node| node.node.as_ref());
    match chosen.as_ref().or(node) {
        // The contract reports a NOP as `entrypoint` (03 section 5).
        Some(Node::Entrypoint(_) | Node::Nop(_)) => {
            node_run.node_type = Some(NodeType::Entrypoint(pb::EntrypointRun {}));
            Ok(())
        }
        Some(Node::Exit(_)) => {
            node_run.node_type = Some(NodeType::Exit(pb::ExitRun {}));
            Ok(())
        }
        Some(Node::Task(task)) => {
            node_run.node_type = Some(NodeType::Task(pb::TaskNodeRun::default()));
            if is_abandoned { Ok(()) } else { task::arrive(run, node_ref, task, context) }
        }
        Some(Node::Sleep(sleep)) => {
            node_run.node_type = Some(NodeType::Sleep(pb::SleepNodeRun::default()));
            if is_abandoned { Ok(()) } else { sleep::arrive(run, node_ref, sleep, context) }
        }
        Some(Node::StartThread(start)) => {
            let started = pb::StartThreadRun { thread_spec_name: start.thread_spec_name.clone(), ..Default::default() };
            node_run.node_type = Some(NodeType::StartThread(started));
            start_thread::arrive(run, node_ref, start, context)
        }
        Some(Node::StartMultipleThreads(start)) => {
            let thread_spec_name = start.thread_spec_name.clone();
            let started = pb::StartMultipleThreadsRun { thread_spec_name, ..Default::default() };
            node_run.node_type = Some(NodeType::StartMultipleThreads(started));
            start_multiple_threads::arrive(run, node_ref, start, context)
        }
        Some(Node::WaitForThreads(wait)) => {
            node_run.node_type = Some(NodeType::WaitForThreads(pb::WaitForThreadsRun::default()));
            wait_for_threads::arrive(run, node_ref, wait, context)
        }
        Some(Node::WaitForCondition(_)) => {
            node_run.node_type = Some(NodeType::WaitForCondition(pb::WaitForConditionRun {}));
            Ok(())
        }
        Some(Node::RunChildWf(child)) => {
            node_run.node_type = Some(NodeType::RunChildWf(pb::RunChildWfNodeRun::default()));
            delivery::run_workflow(run, node_ref, child, context)
        }
        Some(Node::WaitForChildWf(wait)) => {
            node_run.node_type = Some(NodeType::WaitForChildWf(pb::WaitForChildWfNodeRun::default()));
            wait_for_child_wf::arrive(run, node_ref, wait, context)
        }
        Some(Node::ExternalEvent(event)) => {
            node_run.node_type = Some(NodeType::ExternalEvent(external_event::node_run(event)));
            if is_abandoned { Ok(()) } else { external_event::arrive(run, node_ref, event, context) }
        }
        Some(Node::ThrowEvent(throw)) => {
            node_run.node_type = Some(NodeType::ThrowEvent(pb::ThrowEventNodeRun::default()));
            delivery::throw(run, node_ref, throw, context)
        }
        Some(Node::UserTask(task)) => {
            node_run.node_type = Some(NodeType::UserTask(pb::UserTaskNodeRun::default()));
            if is_abandoned { Ok(()) } else { user_task::arrive(run, node_ref, task, context) }
        }
        // RunWf rejects WfSpecs with other kinds, so this arm is reached only if the NodeRun's node no longer exists in
        // the definition.
        _ => Err(crate::run::failure::technical("INTERNAL_ERROR", "This kind of node is not built.")),
    }
}

/// Returns the output of a finished node that has started a thread or a run.
pub fn output_of_start(started: &pb::node_run::NodeType) -> Option<pb::VariableValue> {
    use pb::node_run::NodeType;
    match started {
        NodeType::StartThread(started) => start_thread::output(started),
        NodeType::StartMultipleThreads(started) => Some(start_multiple_threads::output(started)),
        NodeType::RunChildWf(started) => run_child_wf::output(started),
        _ => None,
    }
}

/// Checks whether the current node of a thread is finished (03/E-302).
pub fn progress(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) -> NodeProgress {
    use pb::node_run::NodeType;
    let Some(node_run) = run.nodes.get(&node_ref).and_then(|record| record.node_run.as_ref()) else {
        return NodeProgress::Waiting;
    };
    if let Some(failure) = node_run.failures.last() {
        return if failure.was_properly_handled { NodeProgress::Handled } else { NodeProgress::Waiting };
    }
    if let Some(progress) = run.nodes.get(&node_ref).and_then(|it| delivery::progress(it.delivery.as_deref()?)) {
        return progress;
    }
    match &node_run.node_type {
        Some(NodeType::RunChildWf(_)) if run.history.renewal.is_some() => NodeProgress::Waiting,
        Some(NodeType::Entrypoint(_) | NodeType::ThrowEvent(_)) => NodeProgress::done(context),
        Some(NodeType::ExternalEvent(_)) => external_event::progress(run, node_ref, context),
        Some(NodeType::StartThread(started)) => start_thread::progress(started, context),
        Some(NodeType::StartMultipleThreads(started)) => start_multiple_threads::progress(started, context),
        Some(NodeType::RunChildWf(started)) => run_child_wf::progress(started, context),
        Some(NodeType::WaitForChildWf(wait)) => wait_for_child_wf::progress(run, wait, context),
        Some(NodeType::WaitForThreads(_)) => wait_for_threads::progress(run, node_ref, context),
        Some(NodeType::WaitForCondition(_)) => wait_for_condition::progress(run, node_ref, context),
        Some(NodeType::Exit(_)) => exit::progress(run, node_ref, context),
        Some(NodeType::Task(_)) => task::progress(run, node_ref, context),
        Some(NodeType::Sleep(_)) => sleep::progress(run, node_ref, context),
        Some(NodeType::UserTask(_)) => user_task::progress(run, node_ref, context),
        _ => NodeProgress::Waiting,
    }
}
