//! Executes WAIT_FOR_THREADS nodes: they wait for threads by one of three strategies (03/E-450..456).
//!
//! The NodeRun has an *entry* with the status of each awaited thread. Failures of these threads can have handlers of
//! their own.
//!
//! In each pass, `refresh` first updates the waiting status of the entries whose threads have changed:
//!
//! ```text
//! in progress        the thread completes                     -> completed or handled
//! in progress        the thread fails, and a handler starts   -> handling the failure
//! in progress        the thread fails without a handler       -> unsuccessful
//! handling           the handler completes, or fails          -> completed or handled, or unsuccessful
//! unsuccessful       the thread is rescued                    -> in progress
//! ```
//!
//! `decide` then applies the strategy. ALL needs every thread to succeed, FIRST ends like the first thread that has
//! ended, and ANY needs one thread to succeed. FIRST and ANY halt the threads that are still in progress.

use super::NodeProgress;
use crate::{
    pb::{
        self, LhStatus, WaitForThreadsStrategy, node_run::NodeType, thread_halt_reason::Reason, variable_value::Value,
        wait_for_threads_node::ThreadsToWaitForOneOf, wait_for_threads_run::WaitForThread,
        wait_for_threads_run::WaitingThreadStatus,
    },
    run::{NodeRunRef, Run, cause, failure, halt, handler, scope::RunScope},
    spec::INPUT,
    state::Context,
    value::{self, VarSubError},
};

/// Number of entries that each pass asserts to be current, so that builds with assertions do not slow down with the
/// number of threads.
const ASSERTED_ENTRIES: usize = 64;

/// Determines the list of threads (03/E-450).
pub(super) fn arrive(
    run: &mut Run,
    node_ref: NodeRunRef,
    node: &pb::WaitForThreadsNode,
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    let numbers = numbers(run, node_ref, node, context)
        .and_then(|numbers| numbers.into_iter().map(|number| waitable(run, node_ref.thread, number)).collect())
        .map_err(|error: VarSubError| failure::value_failure("VAR_SUB_ERROR", error))?;
    let mut threads: Vec<WaitForThread> = numbers;
    threads.iter_mut().for_each(|entry| keep_handled(run, node_ref, entry));
    store(run, node_ref, threads);
    Ok(())
}

/// Copies the handled state of a thread from the previous NodeRun. A rescue enters the node again, but a failure must
/// not be handled twice.
fn keep_handled(run: &Run, node_ref: NodeRunRef, entry: &mut WaitForThread) {
    let node_name = |node_ref| run.node_run(node_ref).map(|node_run| &node_run.node_name);
    let previous = NodeRunRef { position: node_ref.position - 1, ..node_ref };
    let Some(NodeType::WaitForThreads(failed)) = run.node_run(previous).and_then(|it| it.node_type.as_ref()) else {
        return;
    };
    let is_handled = |known: &&WaitForThread| {
        known.thread_run_number == entry.thread_run_number
            && known.failure_handler_thread_run_id.is_some()
            && known.waiting_status() == WaitingThreadStatus::ThreadCompletedOrFailureHandled
    };
    if node_name(previous) == node_name(node_ref)
        && let Some(handled) = failed.threads.iter().find(is_handled)
    {
        *entry = *handled;
    }
}

fn store(run: &mut Run, node_ref: NodeRunRef, threads: Vec<WaitForThread>) {
    if let Some(NodeType::WaitForThreads(waiting)) = run.node_run_mut(node_ref).and_then(|it| it.node_type.as_mut()) {
        waiting.threads = threads;
    }
}

fn numbers(
    run: &Run,
    node_ref: NodeRunRef,
    node: &pb::WaitForThreadsNode,
    context: &Context<'_>,
) -> Result<Vec<i64>, VarSubError> {
    let scope = RunScope::of(run, node_ref.thread, context);
    match &node.threads_to_wait_for {
        Some(ThreadsToWaitForOneOf::Threads(threads)) => {
            let assignments = threads.threads.iter().filter_map(|thread| thread.thread_run_number.as_ref());
            assignments
                .map(|assignment| {
                    let number = value::resolve::resolve(assignment, &scope)?;
                    number_of(&value::convert::cast(number, pb::VariableType::Int)?)
                })
                .collect()
        }
        Some(ThreadsToWaitForOneOf::ThreadList(list)) => {
            let list = value::resolve::resolve(list, &scope)?;
            match &list.value {
                Some(Value::Array(array)) => array.items.iter().map(number_of).collect(),
                Some(Value::JsonArr(_)) => match value::json::of_json_value(&list)? {
                    Some(serde_json::Value::Array(items)) => {
                        items.iter().map(|item| number_of(&value::json::to_value(item)?)).collect()
                    }
                    _ => Err(VarSubError::new("The list of threads is NULL.")),
                },
                _ => Err(VarSubError::new("The list of threads is no JSON_ARR.")),
            }
        }
        None => Err(VarSubError::new("The node names no threads.")),
    }
}

fn number_of(number: &pb::VariableValue) -> Result<i64, VarSubError> {
    match number.value {
        Some(Value::Int(number)) => Ok(number),
        _ => Err(VarSubError::new("The number of a thread is not INT.")),
    }
}

/// Creates the entry of a thread. A thread can wait for every existing thread except its ancestors.
fn waitable(run: &Run, waiting: i32, number: i64) -> Result<WaitForThread, VarSubError> {
    let found = i32::try_from(number).ok().and_then(|number| run.thread(number));
    let thread = found.ok_or_else(|| VarSubError::new(format!("Thread {number} does not exist.")))?;
    let mut ancestor = Some(waiting);
    while let Some(above) = ancestor {
        if above == thread.number {
            return Err(VarSubError::new(format!(
                "Thread {waiting} cannot wait for itself or for an ancestor: {number}."
            )));
        }
        ancestor = run.thread(above).and_then(|above| above.parent_thread_id);
    }
    Ok(WaitForThread { thread_run_number: thread.number, thread_status: thread.status, ..Default::default() })
}

/// Updates the entries of threads that have changed, then applies the strategy (03/E-453).
pub(super) fn progress(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) -> NodeProgress {
    let spec = run.spec_of(node_ref.thread).clone();
    let Some(node_run) = run.nodes.get(&node_ref).and_then(|record| record.node_run.as_ref()) else {
        return NodeProgress::Waiting;
    };
    let node = spec.node(&node_run.thread_spec_name, &node_run.node_name).and_then(|node| node.node.as_ref());
    let (Some(pb::node::Node::WaitForThreads(node)), Some(NodeType::WaitForThreads(waiting))) =
        (node, &node_run.node_type)
    else {
        return NodeProgress::Waiting;
    };
    run.thread_waits.track(node_ref.thread, &waiting.threads);
    if let Err(failure) = refresh_changed(run, node_ref, node, context) {
        return NodeProgress::Failed(failure);
    }
    let mut asserted = entries(run, node_ref).iter().take(ASSERTED_ENTRIES);
    debug_assert!(asserted.all(|entry| is_current(run, entry)), "no change is missed");
    if run.thread_waits.must_wait(node_ref.thread, node.strategy()) {
        return NodeProgress::Waiting;
    }
    let threads = entries(run, node_ref).to_vec();
    match decide(run, node.strategy(), &threads) {
        WaitOutcome::Waiting => NodeProgress::Waiting,
        WaitOutcome::Done => finish(run, node_ref, context),
        WaitOutcome::DoneHaltOthers => {
            let finished = halt_others(run, node_ref, &threads);
            handler::add_handled_children(run, node_ref.thread, finished);
            finish(run, node_ref, context)
        }
        WaitOutcome::Failed(failure) => NodeProgress::Failed(failure),
        WaitOutcome::FailedHaltOthers(failure) => {
            halt_others(run, node_ref, &threads);
            NodeProgress::Failed(failure)
        }
    }
}

/// Finishes the node. With Python rules, it has an output if another node reads it (03/E-1005).
fn finish(run: &Run, node_ref: NodeRunRef, context: &Context<'_>) -> NodeProgress {
    let is_read = run.node_run(node_ref).is_some_and(|node_run| {
        let thread = run.spec_of(node_ref.thread).threads.get(&node_run.thread_spec_name);
        thread.is_some_and(|thread| thread.referenced_outputs.contains(&node_run.node_name))
    });
    if !is_read || !run.has_python_rules(node_ref.thread, context.machine_version) {
        return NodeProgress::done(context);
    }
    match output(run, entries(run, node_ref)) {
        Ok(output) => NodeProgress::Finished { output: Some(output), end_ms: context.now_ms },
        Err(error) => NodeProgress::Failed(failure::value_failure("VAR_SUB_ERROR", error.at("The results"))),
    }
}

/// Returns the outputs of the threads as a JSON array.
///
/// # Errors
/// An output has no JSON form, or all of them are too large.
pub(crate) fn output(run: &Run, threads: &[WaitForThread]) -> Result<pb::VariableValue, VarSubError> {
    let outputs = threads.iter().map(|entry| run.thread(entry.thread_run_number)?.output.as_ref());
    let outputs = outputs.map(|output| value::json::from_value(output.unwrap_or(&value::NULL)));
    value::json::to_value(&serde_json::Value::Array(outputs.collect::<Result<_, _>>()?))
}

fn entries(run: &Run, node_ref: NodeRunRef) -> &[WaitForThread] {
    match run.node_run(node_ref).and_then(|node_run| node_run.node_type.as_ref()) {
        Some(NodeType::WaitForThreads(waiting)) => &waiting.threads,
        _ => &[],
    }
}

fn is_current(run: &Run, entry: &WaitForThread) -> bool {
    let thread = run.thread(entry.thread_run_number);
    thread.is_none_or(|thread| thread.status == entry.thread_status && thread.end_time == entry.thread_end_time)
}

/// Updates the entries whose thread or handler has changed, in list order. An error is the first that [`refresh`]
/// returns.
fn refresh_changed(
    run: &mut Run,
    node_ref: NodeRunRef,
    node: &pb::WaitForThreadsNode,
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    let mut result = Ok(());
    let mut from = 0;
    while let Some(index) = run.thread_waits.take_outdated(node_ref.thread, from) {
        from = index + 1;
        let Some(before) = entries(run, node_ref).get(index).copied() else { continue };
        let mut entry = before;
        result = result.and(refresh(run, node_ref.thread, node, &mut entry, context));
        if entry == before {
            continue;
        }
        run.thread_waits.update(node_ref.thread, index, &before, &entry);
        if let Some(NodeType::WaitForThreads(waiting)) = run.node_run_mut(node_ref).and_then(|it| it.node_type.as_mut())
        {
            waiting.threads[index] = entry;
        }
    }
    result
}

/// Copies the status of the thread, and starts the handler for a failure that has one (03/E-451, E-452). An error means
/// that the handler cannot be started.
fn refresh(
    run: &mut Run,
    waiting: i32,
    node: &pb::WaitForThreadsNode,
    entry: &mut WaitForThread,
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    let Some(thread) = run.thread(entry.thread_run_number) else { return Ok(()) };
    let status = thread.status();
    entry.set_thread_status(status);
    entry.thread_end_time = thread.end_time;
    match (entry.waiting_status(), status) {
        (WaitingThreadStatus::ThreadHandlingFailure, _) => {
            let number = entry.failure_handler_thread_run_id.unwrap_or_default();
            match run.thread(number).map(pb::ThreadRun::status) {
                Some(LhStatus::Completed) => {
                    entry.set_waiting_status(WaitingThreadStatus::ThreadCompletedOrFailureHandled);
                    handler::add_handled_children(run, waiting, [entry.thread_run_number]);
                }
                Some(LhStatus::Error | LhStatus::Exception) => {
                    entry.set_waiting_status(WaitingThreadStatus::ThreadUnsuccessful);
                }
                _ => {}
            }
        }
        (WaitingThreadStatus::ThreadCompletedOrFailureHandled, _) => {}
        (WaitingThreadStatus::ThreadUnsuccessful, LhStatus::Error | LhStatus::Exception) => {}
        (_, LhStatus::Completed) => entry.set_waiting_status(WaitingThreadStatus::ThreadCompletedOrFailureHandled),
        (_, LhStatus::Error | LhStatus::Exception) => {
            entry.set_waiting_status(WaitingThreadStatus::ThreadUnsuccessful);
            start_handler(run, waiting, node, entry, context)?;
        }
        // The thread has been rescued since it failed, so the node waits for it again.
        (_, _) => entry.set_waiting_status(WaitingThreadStatus::ThreadInProgress),
    }
    Ok(())
}

/// Starts a handler. Its parent is the failed thread, so that it can use that thread's variables (03/E-452).
fn start_handler(
    run: &mut Run,
    waiting: i32,
    node: &pb::WaitForThreadsNode,
    entry: &mut WaitForThread,
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    let failed = entry.thread_run_number;
    let failure = own_failure(run, failed);
    let mut handlers = node.per_thread_failure_handlers.iter();
    let Some(found) = handlers.find(|handler| handler::catches(handler, &failure.failure_name)) else { return Ok(()) };
    let name = &found.handler_spec_name;
    let spec = run.spec_for_children(waiting, context.machine_version);
    let mut values = handler::values_with_input(&spec, name, None);
    if let Some(input) = values.get_mut(INPUT)
        && let Some(content) = failure.content.clone()
    {
        let declared = spec.declared(name, INPUT).cloned().unwrap_or_default();
        let definitions = context.definitions.of(&run.tenant);
        *input = value::ingress::accept(&declared, content, &definitions).map_err(|error| {
            let message = format!("Failure handler of child thread {failed}: variable INPUT: {}", error.message);
            failure::technical("CHILD_FAILURE", message)
        })?;
    }
    let value = |run: &Run| cause::thread_failure_value(run, failed, &failure);
    let number = handler::start_thread(run, (&spec, name), (failed, values), value, context);
    entry.failure_handler_thread_run_id = Some(number);
    entry.set_waiting_status(WaitingThreadStatus::ThreadHandlingFailure);
    Ok(())
}

/// Returns the failure that ended a thread.
fn own_failure(run: &Run, number: i32) -> pb::Failure {
    run.threads.get(&number).and_then(|state| state.failure.clone()).unwrap_or_default()
}

/// Returns the first entry of a failed thread; with Python rules, the entry of the thread that has failed earliest.
pub(crate) fn first_failed<'a>(run: &Run, threads: &'a [WaitForThread]) -> Option<&'a WaitForThread> {
    let failed = threads.iter().filter(|entry| entry.waiting_status() == WaitingThreadStatus::ThreadUnsuccessful);
    let end_ms = |entry: &WaitForThread| entry.thread_end_time.as_ref().map(crate::run::milliseconds);
    failed.min_by_key(|entry| end_ms(entry).filter(|_| run.spec.has_python_rules))
}

enum WaitOutcome {
    Waiting,
    Done,
    Failed(pb::Failure),
    DoneHaltOthers,
    FailedHaltOthers(pb::Failure),
}

fn decide(run: &Run, strategy: WaitForThreadsStrategy, threads: &[WaitForThread]) -> WaitOutcome {
    use WaitingThreadStatus::{ThreadCompletedOrFailureHandled as Good, ThreadUnsuccessful as Bad};
    let all = |status| threads.iter().all(|entry| entry.waiting_status() == status);
    // An empty list completes at once under every strategy.
    if threads.is_empty() || (strategy == WaitForThreadsStrategy::WaitForAll && all(Good)) {
        return WaitOutcome::Done;
    }
    match strategy {
        WaitForThreadsStrategy::WaitForAll => match first_failed(run, threads) {
            Some(entry) => WaitOutcome::Failed(failure_of(run, entry)),
            None => WaitOutcome::Waiting,
        },
        WaitForThreadsStrategy::WaitForFirst => {
            let ended = threads.iter().find(|entry| matches!(entry.waiting_status(), Good | Bad));
            match ended {
                Some(entry) if entry.waiting_status() == Good => WaitOutcome::DoneHaltOthers,
                Some(entry) => WaitOutcome::FailedHaltOthers(failure_of(run, entry)),
                None => WaitOutcome::Waiting,
            }
        }
        WaitForThreadsStrategy::WaitForAny => {
            if threads.iter().any(|entry| entry.waiting_status() == Good) {
                WaitOutcome::DoneHaltOthers
            } else if all(Bad) {
                WaitOutcome::Failed(failure::technical("CHILD_FAILURE", "All child threads failed"))
            } else {
                WaitOutcome::Waiting
            }
        }
    }
}

/// Returns the failure of the waiting thread: an EXCEPTION keeps its name, an ERROR becomes `CHILD_FAILURE`. If a
/// handler ran, its failure replaces that of the thread (03/E-454).
fn failure_of(run: &Run, entry: &WaitForThread) -> pb::Failure {
    let number = entry.thread_run_number;
    let failure = own_failure(run, entry.failure_handler_thread_run_id.unwrap_or(number));
    let name = &failure.failure_name;
    if failure::status_of(name) == LhStatus::Exception {
        return pb::Failure { was_properly_handled: false, failure_handler_threadrun_id: None, ..failure };
    }
    let message = format!("Child thread {number} failed with {name}: {}", failure.message);
    failure::technical("CHILD_FAILURE", message)
}

/// Halts the remaining threads for good. Returns the finished threads, failed ones included (03/E-455).
fn halt_others(run: &mut Run, node_ref: NodeRunRef, threads: &[WaitForThread]) -> Vec<i32> {
    let mut finished = Vec::new();
    for entry in threads {
        if entry.waiting_status() != WaitingThreadStatus::ThreadInProgress {
            finished.push(entry.thread_run_number);
            continue;
        }
        let reason = pb::HaltedByParentNodeHaltReason {
            parent_thread_run_number: node_ref.thread,
            waiting_node_run_position: node_ref.position,
        };
        halt::halt(run, entry.thread_run_number, Reason::HaltedByParent(reason));
    }
    finished
}
