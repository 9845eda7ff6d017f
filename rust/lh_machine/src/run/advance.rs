//! Advances a run within one command, in passes and steps (spec 03 section 4).
//!
//! A *step* lets one thread do one thing, such as finishing its node and entering the next. A *pass* gives each active
//! thread one step, so a busy thread cannot starve the others. Passes repeat until one of them changes nothing, which
//! means that every thread waits or has ended. Only then are the run's timer, metrics and parent updated.

use std::collections::BTreeMap;

use super::{
    NodeRunRef, Run, TaskRunRef, activation,
    control::{abandonment, withdrawal},
    failure, finish, halt, handler, history, inherited_variables, interrupt,
    maxima::loop_guard::{self, LoopGuard},
    maxima::thread_limit,
    metric_events,
    related_runs::{self, Due},
    timestamp,
    waits::correlation,
};
use crate::{
    claims::late_reports::adoption,
    command::scheduled_wf_run,
    extensions,
    limits::run_start,
    node::{self, NodeProgress},
    operations::{cancel::succession, migrate, rerun::rerun_start, rescue::cancelled_children},
    pb,
    state::Context,
    trace,
};

/// Advances the run until nothing changes, then related runs that are affected: new ones, and parents whose child has
/// ended or written one of their variables. Each run has its own guard against loops.
pub fn advance(mut run: Box<Run>, context: &mut Context<'_>) -> Box<Run> {
    let mut guard = LoopGuard::default();
    advance_one(&mut run, &mut guard, context);
    if context.related_runs.is_quiet() {
        return run;
    }
    let own_key = run.key.clone();
    let mut guards = BTreeMap::from([(own_key.clone(), guard)]);
    // This run joins the related runs, so that they can change it and have it advanced again. Despite its name,
    // `add_ancestor` accepts any run.
    let mut own = Some(run);
    loop {
        if let Some(run) = own.take() {
            context.related_runs.add_ancestor(run);
        }
        let Some((mut next, due)) = context.related_runs.take_due() else { break };
        let is_done = match due {
            Due::Whole => false,
            Due::Wait(node_ref) => fill_inbox(&mut next, node_ref, context),
        };
        if !is_done {
            let guard = guards.entry(next.key.clone()).or_default();
            advance_one(&mut next, guard, context);
        }
        context.related_runs.add_ancestor(next);
    }
    // The loop has added this run to the related runs, and nothing else removes it.
    context.related_runs.take(&own_key).unwrap_or_else(|| unreachable!("a run leaves its family only here"))
}

/// Advances a run after the report of a task.
pub fn advance_after_task(mut run: Box<Run>, at: TaskRunRef, context: &mut Context<'_>) -> Box<Run> {
    let is_done = at.reminder.is_none() && fill_inbox(&mut run, at.node_run, context);
    if is_done { run } else { advance(run, context) }
}

/// Takes the outcome of a task or a child run without a pass, and returns whether the run needs no pass afterwards.
///
/// While an activation is under way or a join waits, the outcome can only go to the inbox, where it waits for the
/// workflow. Only the thread of its NodeRun then takes a step, because a run may have thousands of threads.
fn fill_inbox(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) -> bool {
    let index = run.thread_index(node_ref.thread).filter(|_| activation::only_fills_inbox(run, node_ref));
    let Some(index) = index else { return false };
    if step(run, index, context) {
        run.advanced_ms = run.advanced_ms.max(context.now_ms);
    }
    if activation::joins::are_open(run) {
        activation::joins::take_results(run, context);
        if !activation::joins::are_open(run) {
            return false;
        }
    }
    super::waits::deadline::update_timer(run, context);
    true
}

/// Advances one run until a pass changes nothing, then updates its timer, its metrics and its parent. If a run below it
/// must go first, such as a new child, this returns early and the run is advanced again afterwards.
fn advance_one(run: &mut Run, guard: &mut LoopGuard, context: &mut Context<'_>) {
    context.work = std::mem::take(&mut guard.work);
    while guard.allows_pass(run, context) {
        if !pass(run, context) {
            loop_guard::end_computation(run);
            break;
        }
        guard.record_pass(run, &context.work);
        run.advanced_ms = run.advanced_ms.max(context.now_ms);
        if context.related_runs.has_due_below(&run.key) {
            context.related_runs.advance_again(run.key.clone());
            guard.work = std::mem::take(&mut context.work);
            return;
        }
    }
    guard.work = std::mem::take(&mut context.work);
    abandonment::update_deadline(run, context);
    thread_limit::archive_expired(run, context.now_ms);
    node::user_task::cancel_orphaned(run, context);
    withdrawal::update_reminders(run, context);
    halt::update_status(run);
    metric_events::record_status(run, context);
    migrate::finish_migration(run);
    correlation::update_registrations(run, context);
    if succession::has_stopped(run) {
        run_start::return_permits(run, context);
        scheduled_wf_run::report_end(run, context);
        if succession::has_cleaned_up(run) {
            succession::release_successor(run, context);
        }
    }
    super::waits::deadline::update_timer(run, context);
    inherited_variables::notify_children(run, context);
    activation::blocked_tasks::notify_relatives(run, context);
    activation::abandoned_children::on_advanced(run, context);
    cancelled_children::report(run, &mut context.related_runs);
    related_runs::notify_parent(run, &mut context.related_runs, context.machine_version);
    succession::notify_parent(run, &mut context.related_runs);
}

/// Executes one pass (03/E-301): starts queued threads while the limit allows, then interrupt handlers and failure
/// handlers whose thread is halted, then executes one step of each active ThreadRun, in creation order, including those
/// created in this pass.
fn pass(run: &mut Run, context: &mut Context<'_>) -> bool {
    // A run that continues as new executes nothing more. Its next generation takes over.
    if run.history.renewal.is_some() {
        return false;
    }
    if run.is_cancelled() {
        halt::finish_halting_all(run);
        return false;
    }
    if run_start::is_waiting(run) {
        // The run still waits for its limits, but the caller of this command has seen it, so it is *admitted*: it
        // counts as existing, although it executes nothing yet.
        run_start::admit(run);
        return false;
    }
    // `start` marks a rerun that has not entered its first step yet.
    if run.history.start.is_some() {
        return rerun_start::start(run, context);
    }
    thread_limit::archive_if_crowded(run, context.machine_version);
    let mut changed = withdrawal::halt_below_failed_threads(run, context.machine_version);
    changed |= thread_limit::start_queued(run, context);
    changed |= interrupt::start_pending(run, context);
    changed |= handler::start_pending(run, context);
    changed |= activation::resumption::resume_together(run, context);
    activation::blocked_tasks::old_logs::update(run, context);
    let mut exclusive = exclusive_thread(run, run.wf_run.thread_runs.iter(), context);
    run.cursor = 0;
    while run.cursor < run.wf_run.thread_runs.len() {
        let index = run.cursor;
        run.cursor += 1;
        let thread = &run.wf_run.thread_runs[index];
        let number = thread.number;
        if thread.status() == pb::LhStatus::Running && exclusive.is_some_and(|holder| holder != number) {
            continue;
        }
        if step(run, index, context) {
            changed = true;
            let holders = exclusive.into_iter().chain([number]).filter_map(|number| run.thread(number));
            exclusive = exclusive_thread(run, holders, context);
        }
    }
    // An activation begins only in a pass in which nothing else has changed, so it gets all outcomes that are ready.
    changed = changed || activation::schedule(run, context) || activation::blocked_tasks::release(run, context);
    adoption::adopt_results(run, context) || changed
}

/// Returns the first of these threads that must run alone, so that no other thread may take a step (03/E-1009). As in
/// asyncio, code between two awaits is not interleaved, and a thread with *Python rules* (one of a WfSpec that was
/// compiled from Python) is at a NOP node only in the middle of such code.
fn exclusive_thread<'a>(
    run: &Run,
    mut threads: impl Iterator<Item = &'a pb::ThreadRun>,
    context: &Context<'_>,
) -> Option<i32> {
    if run.wf_run.thread_runs.len() == 1 || run.spec.is_resumable || !run.has_python_rules(0, context.machine_version) {
        return None;
    }
    let is_exclusive = |node: &pb::Node| {
        matches!(node.node, Some(pb::node::Node::Nop(_))) || extensions::has_mark(node, extensions::EXCLUSIVE)
    };
    let holder = threads.find(|thread| {
        let node_ref = NodeRunRef::current(thread);
        thread.status() == pb::LhStatus::Running
            && run.node_of(node_ref).is_some_and(is_exclusive)
            && !abandonment::is_abandoned(run, node_ref)
    });
    holder.map(|thread| thread.number)
}

/// Executes one step of a ThreadRun (03/E-302), which activates at most one node.
pub(super) fn step(run: &mut Run, thread_index: usize, context: &mut Context<'_>) -> bool {
    let thread = &run.wf_run.thread_runs[thread_index];
    let node_ref = NodeRunRef::current(thread);
    match thread.status() {
        pb::LhStatus::Running => {}
        pb::LhStatus::Halting => {
            withdrawal::enforce(run, TaskRunRef::node(node_ref), context);
            return halt::finish_halting(run, node_ref.thread);
        }
        pb::LhStatus::Halted => return halt::release(run, node_ref.thread, context),
        _ => return false,
    }
    if migrate::migrate_at_current_node(run, node_ref, context) {
        return true;
    }
    if let Some(changed) = activation::step(run, node_ref, context) {
        return changed;
    }
    let progress = match run.has_python_rules(node_ref.thread, context.machine_version) {
        true => abandonment::progress(run, node_ref, context),
        false => node::progress(run, node_ref, context),
    };
    match progress {
        NodeProgress::Waiting => false,
        NodeProgress::Failed(failure) => {
            failure::fail_node(run, node_ref, failure, context);
            true
        }
        NodeProgress::Handled => {
            finish::pass_handled_failure(run, node_ref, context);
            true
        }
        NodeProgress::Finished { output, end_ms } => {
            finish::finish_node(run, node_ref, output, end_ms, context);
            true
        }
    }
}

/// Enters a node. If the arrival fails, the new NodeRun has the failure (03/E-304).
pub fn activate(run: &mut Run, thread: i32, node_name: &str, context: &mut Context<'_>) {
    if let Err(failure) = enter(run, thread, node_name, context)
        && let Some(node_ref) = run.current_node_ref(thread)
    {
        failure::fail_node(run, node_ref, failure, context);
    }
}

/// Creates a NodeRun at the next position, then executes the arrival action of its kind.
///
/// # Errors
/// The failure of the arrival, which the caller must record.
pub fn enter(run: &mut Run, thread: i32, node_name: &str, context: &mut Context<'_>) -> Result<(), pb::Failure> {
    let id = run.id();
    let number = thread;
    let replacement = migrate::migrate_before(run, number, node_name, context);
    run.thread_waits.remove(number);
    let Some(thread) = run.thread_mut(number) else { return Ok(()) };
    thread.current_node_position += 1;
    let node_ref = NodeRunRef::current(thread);
    let mut node_run = pb::NodeRun {
        id: Some(pb::NodeRunId {
            wf_run_id: Some(id),
            thread_run_number: node_ref.thread,
            position: node_ref.position,
        }),
        wf_spec_id: thread.wf_spec_id.clone(),
        arrival_time: Some(timestamp(context.now_ms)),
        thread_spec_name: thread.thread_spec_name.clone(),
        node_name: replacement.clone().unwrap_or_else(|| node_name.to_owned()),
        ..pb::NodeRun::default()
    };
    node_run.set_status(pb::LhStatus::Running);
    let mut record = Box::<crate::internal::NodeRecord>::default();
    record.node_run = Some(node_run);
    history::record_arrival(run, node_ref, &mut record, context);
    activation::record_arrival(run, number, &mut record);
    run.nodes.insert(node_ref, record);
    if run.history.trace.is_some() {
        trace::begin_step(run, node_ref, context.now_ms);
    }
    migrate::record_visit(run, node_ref, context.machine_version);
    if replacement.is_some() {
        migrate::set_variables(run, number, context)?;
    }
    node::arrive(run, node_ref, context)
}
