//! Restores the state in which a run entered a step, by undoing all that happened later (see the parent module).
//!
//! A *step* is here a NodeRun. Its *arrival* is its number among all NodeRuns of the run, in the order of their starts.
//! [`restore`] finds the threads that had begun (`Builder::new`), checks that a rerun is possible, and builds its
//! record: `variables` undoes the later writes, and `take_nodes` keeps, reopens or restarts each earlier NodeRun.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    keyed_children,
    open_nodes::{handles_failed_parent, reopen, restart, with_handler, with_waited_threads, without_open_tasks},
    resumable_rerun::{self, Continuation, RestoredActivations},
};
use crate::{
    admin, extensions,
    internal::{
        ChildRun, EndedChild, MigrationRecord, NodeRecord, NodeRunPosition, RerunStart, RunHistory, RunRecord,
        ThreadState, VariableBefore, VariableChange,
    },
    key,
    operations::migrate,
    pb::{self, LhStatus, ThreadType, node_run::NodeType, thread_halt_reason::Reason},
    run::{
        NodeRunRef, Run, VariableRef,
        activation::pieces,
        history::{arrival, child_result},
        is_terminal, milliseconds,
        waits::events,
    },
    state::Definitions,
};

/// Maximum number of NodeRuns of a run that can be restored: all of them are in memory at once.
pub const NODE_RUNS_MAX: i64 = 5_000;

/// The state of a run when it entered a step.
pub struct Moment {
    /// The run without the step, and without everything that happened later.
    pub record: RunRecord,
    /// Name of the step.
    pub node_name: String,
    /// Variables whose values at that time are unknown.
    pub unknown_variables: BTreeSet<String>,
}

/// Restores the state before this step, or returns why that is impossible. `nodes` has all NodeRuns of the run.
pub fn restore(
    run: &Run,
    nodes: BTreeMap<NodeRunRef, NodeRecord>,
    step: NodeRunRef,
    definitions: &Definitions,
    rules: resumable_rerun::RerunRules,
) -> Result<Moment, String> {
    let builder = Builder::new(run, nodes, step)?;
    builder.check()?;
    let restored = run.spec.is_resumable.then(|| builder.activations(definitions, rules)).transpose()?;
    let ended_children = builder.ended_children(restored.as_ref())?;
    Ok(builder.build(ended_children, restored, rules))
}

/// Returns the variables of a run when it entered this step, and the nodes at which its open threads were. `nodes` has
/// all NodeRuns of the run. Unlike [`restore`], this also works for a step from which no rerun could start.
pub fn observe(
    run: &Run,
    nodes: BTreeMap<NodeRunRef, NodeRecord>,
    step: NodeRunRef,
) -> Result<admin::WfRunMoment, String> {
    let builder =
        if step == NodeRunRef::default() { Builder::at_start(run, nodes) } else { Builder::new(run, nodes, step)? };
    let (variables, unknown_variables) = builder.variables();
    let open = builder.threads.iter().filter(|(_, (_, has_ended))| !has_ended);
    let places = open.map(|(number, (last, _))| {
        let at = if *number == step.thread { step } else { NodeRunRef::new(*number, *last) };
        let node_run = builder.nodes.get(&at).and_then(|record| record.node_run.as_ref());
        let node_name = node_run.map(|node_run| node_run.node_name.clone()).unwrap_or_default();
        admin::ThreadPlace { thread_run_number: *number, position: at.position, node_name }
    });
    let places = places.collect();
    Ok(admin::WfRunMoment { variables, places, unknown_variables: unknown_variables.into_iter().collect() })
}

/// The NodeRuns with which a rerun begins.
#[derive(Default)]
struct KeptNodes {
    nodes: Vec<NodeRecord>,
    /// Names and guids of the events that they must claim again.
    reopened: BTreeSet<(String, String)>,
    /// Those that begin again.
    restarted: Vec<NodeRunPosition>,
}

/// Builds the moment before `step`. In its methods, "had begun" and "had ended" refer to that moment.
struct Builder<'a> {
    run: &'a Run,
    nodes: BTreeMap<NodeRunRef, NodeRecord>,
    step: NodeRunRef,
    /// The step's number among all NodeRuns, in the order in which they began.
    arrival: u64,
    arrival_ms: i64,
    /// Threads that had begun, with the position of their last NodeRun, and whether they had ended.
    threads: BTreeMap<i32, (i32, bool)>,
}

impl<'a> Builder<'a> {
    fn new(run: &'a Run, nodes: BTreeMap<NodeRunRef, NodeRecord>, step: NodeRunRef) -> Result<Self, String> {
        let missing = || format!("There is no step {}:{}.", step.thread, step.position);
        let record = nodes.get(&step).ok_or_else(missing)?;
        let node_run = record.node_run.as_ref().ok_or_else(missing)?;
        if step.position == 0 {
            return Err("This is the beginning of a thread. Choose a later step, or start a new WfRun.".to_owned());
        }
        let (arrival, arrival_ms) = (arrival(step, record), node_run.arrival_time.as_ref().map_or(0, milliseconds));
        let mut builder = Self { run, nodes, step, arrival, arrival_ms, threads: BTreeMap::new() };
        // Whether a thread had ended may depend on its parent, which has a lower number and so comes first.
        for thread in (0..=run.wf_run.greatest_threadrun_number).filter_map(|number| run.thread(number)) {
            let place = builder.place_of(thread);
            builder.threads.extend(place);
        }
        Ok(builder)
    }

    /// Creates the builder of the moment before the first NodeRun, which can be observed, but not restored.
    fn at_start(run: &'a Run, nodes: BTreeMap<NodeRunRef, NodeRecord>) -> Self {
        Self { run, nodes, step: NodeRunRef::default(), arrival: 1, arrival_ms: 0, threads: [(0, (0, false))].into() }
    }

    /// Returns the entry of a thread in `threads`, or `None` if the thread had not begun.
    fn place_of(&self, thread: &pb::ThreadRun) -> Option<(i32, (i32, bool))> {
        let positions = NodeRunRef::new(thread.number, 0)..=NodeRunRef::new(thread.number, i32::MAX);
        let began = self.nodes.range(positions).take_while(|(at, record)| arrival(**at, record) < self.arrival);
        let last = began.last()?.0.position;
        let end_ms = thread.end_time.as_ref().map_or(i64::MAX, milliseconds);
        let has_ended = is_terminal(thread.status())
            && last == thread.current_node_position
            && end_ms <= self.arrival_ms
            && !self.is_above_step(thread.number);
        // The failure of a thread halts its children for good (03/E-703).
        let is_orphan = thread.r#type() == ThreadType::Child
            && !is_terminal(thread.status())
            && thread.parent_thread_id.is_some_and(|parent| self.has_ended(parent));
        Some((thread.number, (last, has_ended || is_orphan || self.was_stopped(thread))))
    }

    /// Returns whether the thread or one of its ancestors had been halted as no longer needed: a node that waited for
    /// it had finished, or had failed and started its handler.
    fn was_stopped(&self, thread: &pb::ThreadRun) -> bool {
        let is_unneeded = thread.halt_reasons.iter().any(|it| matches!(it.reason, Some(Reason::HaltedByParent(_))));
        let has_waited = |(at, record): (&NodeRunRef, &NodeRecord)| {
            let next = NodeRunRef::new(at.thread, at.position + 1);
            let handlers = record.node_run.iter().flat_map(|node_run| &node_run.failure_handler_ids);
            let mut later = handlers.map(|handler| NodeRunRef::new(*handler, 0)).chain([next]);
            let is_finished = later.any(|at| self.nodes.get(&at).is_some_and(|it| arrival(at, it) <= self.arrival));
            let node_type = record.node_run.as_ref().and_then(|node_run| node_run.node_type.as_ref());
            is_finished
                && matches!(node_type, Some(NodeType::WaitForThreads(wait))
                    if wait.threads.iter().any(|waiting| waiting.thread_run_number == thread.number))
        };
        let parent = thread.parent_thread_id.and_then(|parent| self.run.thread(parent));
        is_unneeded && self.nodes.iter().any(has_waited) || parent.is_some_and(|parent| self.was_stopped(parent))
    }

    /// Returns whether a thread is that of the step, or an ancestor of it that had not already failed.
    fn is_above_step(&self, number: i32) -> bool {
        let (mut at, mut has_failed) = (self.run.thread(self.step.thread), false);
        while let Some(thread) = at {
            if thread.number == number {
                return !has_failed;
            }
            has_failed = handles_failed_parent(thread);
            at = thread.parent_thread_id.and_then(|parent| self.run.thread(parent));
        }
        false
    }

    /// Returns whether a NodeRun had begun, so that the rerun has a copy of it.
    fn is_kept(&self, node_ref: NodeRunRef) -> bool {
        self.threads.get(&node_ref.thread).is_some_and(|(last, _)| node_ref.position <= *last)
    }

    /// Returns whether a thread had left a NodeRun, or had ended there. The thread of the step had left the NodeRun
    /// before the step, while any other open thread was still at its last NodeRun.
    fn is_closed(&self, node_ref: NodeRunRef) -> bool {
        self.threads.get(&node_ref.thread).is_some_and(|(last, has_ended)| {
            node_ref.position < *last
                || node_ref.position == *last && (*has_ended || node_ref.thread == self.step.thread)
        })
    }

    /// Checks that everything before the step can be copied into a rerun.
    fn check(&self) -> Result<(), String> {
        let run = self.run;
        if run.history.arrivals == 0 && run.wf_run.greatest_threadrun_number > 0 {
            return Err("It began with an older release of the server, which did not record the order of its threads."
                .to_owned());
        }
        if self.arrival < run.history.restorable_from {
            return Err("Its variables have changed too often since then.".to_owned());
        }
        match run.migration.as_deref() {
            Some(state) if state.migration.is_some() => {
                return Err("It is moving to another version of its workflow.".to_owned());
            }
            Some(state) if state.restorable_from == 0 || self.arrival < state.restorable_from => {
                return Err("It has moved to another version of its workflow since then.".to_owned());
            }
            _ => {}
        }
        if run.events.workflow_event_count() > run.events.workflow_events().count() {
            return Err(format!("It has thrown more than {} events.", events::WORKFLOW_EVENTS_INLINE_MAX));
        }
        let handlers = self.open_threads().filter(|thread| handles_failed_parent(thread));
        if let Some(failed) = handlers.filter_map(|it| it.parent_thread_id).find(|failed| !self.has_ended(*failed)) {
            return Err(format!("Thread {failed} had failed at that time, and was rescued later."));
        }
        let mut kept = self.nodes.iter().filter(|(node_ref, _)| self.is_kept(**node_ref));
        kept.try_for_each(|(_, record)| self.check_started(record))
    }

    /// Checks that the threads that a node has started had begun.
    fn check_started(&self, record: &NodeRecord) -> Result<(), String> {
        let Some(node_run) = &record.node_run else { return Ok(()) };
        let started: &[i32] = match &node_run.node_type {
            Some(NodeType::StartThread(started)) => started.child_thread_id.as_slice(),
            Some(NodeType::StartMultipleThreads(started)) => &started.child_thread_ids,
            _ => &[],
        };
        match started.iter().find(|number| !self.threads.contains_key(number)) {
            Some(number) => Err(format!("Thread {number} was waiting to start at that time.")),
            None => Ok(()),
        }
    }

    fn activations(
        &self,
        definitions: &Definitions,
        rules: resumable_rerun::RerunRules,
    ) -> Result<RestoredActivations, String> {
        let mut whole = self.run.clone();
        whole.nodes = self.nodes.iter().map(|(at, record)| (*at, Box::new(record.clone()))).collect();
        let open = self.threads.iter().filter(|(_, (_, has_ended))| !has_ended);
        let open: Vec<_> = open.map(|(number, (last, _))| NodeRunRef::new(*number, *last)).collect();
        let mut restored = resumable_rerun::restore(&whole, self.step, &open, definitions, rules)?;
        if restored.activations.state.is_none() {
            let inputs = self.variables().0.into_iter().filter(|it| it.value.iter().any(|it| it.value.is_some()));
            for id in inputs.filter_map(|variable| variable.id).filter(|id| id.thread_run_number == 0) {
                restored.activations.written.entry(id.name).or_default();
            }
        }
        Ok(restored)
    }

    /// Returns the results of the child runs that had started, and for which a later step may wait.
    fn ended_children(&self, restored: Option<&RestoredActivations>) -> Result<Vec<EndedChild>, String> {
        let specs: BTreeMap<_, _> =
            self.threads.keys().map(|it| self.run.spec_of(*it)).map(|it| (it.uid, it)).collect();
        let threads = specs.values().flat_map(|spec| spec.wf_spec.thread_specs.values());
        let mut nodes = threads.flat_map(|thread| thread.nodes.values());
        if !nodes.any(|node| matches!(node.node, Some(pb::node::Node::WaitForChildWf(_)))) {
            return Ok(Vec::new());
        }
        // For each child that any node waits for: whether all of those waits had ended before the step.
        let mut is_awaited: BTreeMap<Vec<&str>, bool> = BTreeMap::new();
        let mut started = Vec::new();
        for (at, node_run) in self.nodes.iter().filter_map(|(at, record)| Some((*at, record.node_run.as_ref()?))) {
            match &node_run.node_type {
                Some(NodeType::WaitForChildWf(pb::WaitForChildWfNodeRun { child_wf_run_id: Some(id), .. })) => {
                    let has_outcome =
                        restored.is_some_and(|it| matches!(it.current.get(&at), Some(Continuation::Closed)));
                    *is_awaited.entry(key::path(id)).or_insert(true) &= self.is_closed(at) || has_outcome;
                }
                Some(NodeType::RunChildWf(pb::RunChildWfNodeRun { child_wf_run_id: Some(id), .. }))
                    if self.is_kept(at) && id.parent_wf_run_id.is_some() =>
                {
                    started.push((&node_run.node_name, id));
                }
                _ => {}
            }
        }
        let open = started.into_iter().filter(|(_, id)| is_awaited.get(&key::path(id)) != Some(&true));
        let open = open.map(|(node_name, id)| self.ended_child(node_name, id));
        let keyed = keyed_children::kept(self.run, &self.nodes, |at| self.is_kept(at));
        keyed.into_iter().map(Ok).chain(open).collect()
    }

    fn ended_child(&self, node_name: &str, id: &pb::WfRunId) -> Result<EndedChild, String> {
        // The rerun would keep the child's result, but lack what the child has written to variables after the step.
        let is_later_write = |change: &VariableChange| change.value.is_none() && change.arrivals >= self.arrival;
        let reason = match child_result(self.run, id) {
            None => "it was deleted",
            Some(child) if !is_terminal(child.status()) => "it has not ended",
            Some(_) if self.run.history.changes.iter().any(is_later_write) => "a child has changed variables since",
            Some(&ChildRun {
                status,
                ref output,
                ref failure,
                ref cause,
                ref original,
                ref signed_values,
                has_masked_output,
                ..
            }) => {
                let (output, failure, cause) = (output.clone(), failure.clone(), cause.clone());
                let original = original.clone();
                let result = Some(ChildRun {
                    status,
                    output,
                    failure,
                    cause,
                    original,
                    has_masked_output,
                    signed_values: signed_values.clone(),
                    ..Default::default()
                });
                return Ok(EndedChild { id: Some(id.clone()), result });
            }
        };
        let node_name = if self.run.spec.is_resumable { extensions::title_of(node_name) } else { node_name };
        Err(format!(
            "The child WfRun of step {node_name} was not awaited yet, and {reason}. Choose {node_name} or an earlier \
             step."
        ))
    }

    /// Returns the rerun's NodeRuns.
    /// In the match, `None` means that the NodeRun begins again; a pair is its copy and the event that it had claimed.
    fn take_nodes(
        &mut self,
        mut current: BTreeMap<NodeRunRef, Continuation>,
        rules: resumable_rerun::RerunRules,
    ) -> KeptNodes {
        let mut kept = KeptNodes::default();
        for (node_ref, mut record) in std::mem::take(&mut self.nodes) {
            resumable_rerun::forget_later_decisions(&mut record, self.arrival, rules);
            let has_ended = |thread: i32| self.threads.get(&thread).map(|(_, has_ended)| *has_ended);
            let continued = match current.remove(&node_ref) {
                _ if !self.is_kept(node_ref) => continue,
                _ if self.is_closed(node_ref) => Some((without_open_tasks(record.clone()), None)),
                Some(Continuation::Closed) => {
                    resumable_rerun::close(&mut record);
                    Some((without_open_tasks(record.clone()), None))
                }
                Some(Continuation::Restarted(step)) => {
                    record.step = Some(Box::new(step));
                    None
                }
                None => with_handler(&record, has_ended)
                    .or_else(|| with_waited_threads(&record, |thread| has_ended(thread).is_some()))
                    .map(|record| (record, None))
                    .or_else(|| reopen(&record, self.has_handled_end(node_ref))),
            };
            let (record, event) = continued.unwrap_or_else(|| {
                kept.restarted
                    .push(NodeRunPosition { thread_run_number: node_ref.thread, position: node_ref.position });
                (restart(&record), None)
            });
            kept.nodes.push(record);
            kept.reopened.extend(event);
        }
        kept
    }

    fn build(
        mut self,
        ended_children: Vec<EndedChild>,
        restored: Option<RestoredActivations>,
        rules: resumable_rerun::RerunRules,
    ) -> Moment {
        let node_name = self.nodes.get(&self.step).and_then(|record| record.node_run.as_ref());
        let node_name = node_name.map(|node_run| node_run.node_name.clone()).unwrap_or_default();
        let (variables, unknown_variables) = self.variables();
        let RestoredActivations { activations, mut branches, current, steps } = restored.unwrap_or_default();
        let mut threads: Vec<_> = self.threads.keys().filter_map(|number| self.thread_state(*number)).collect();
        for thread in threads.iter_mut().filter(|thread| thread.branch.is_none()) {
            thread.branch = branches.remove(&thread.number).map(Box::new);
        }
        let wf_run = self.wf_run();
        let archived = self.run.archived_threads.values().filter(|thread| self.has_ended(thread.number));
        let archived = archived.map(|thread| self.thread_run(thread)).collect();
        let KeptNodes { nodes, reopened, restarted } = self.take_nodes(current, rules);
        let (is_chosen, steps) = (steps.is_some(), steps.unwrap_or_default());
        let start = RerunStart { restarted, is_chosen, steps, kept_keys: Vec::new() };
        let (external_events, workflow_events) =
            (self.external_events(&nodes, &reopened, rules), self.workflow_events(&nodes));
        let record = RunRecord {
            wf_run: Some(wf_run),
            nodes,
            variables,
            spec_uid: self.run.spec.uid,
            threads,
            tenant: self.run.tenant.to_string(),
            archived,
            external_events,
            workflow_events,
            migration: self.migration(),
            history: Some(RunHistory {
                start: Some(Box::new(start)),
                activations: self.run.spec.is_resumable.then(|| Box::new(activations)),
                ended_children,
                first_version: self.run.history.first_version,
                ..self.history()
            }),
            ..Default::default()
        };
        Moment { record, node_name, unknown_variables }
    }

    /// Returns the versions of the threads that had begun, if the run had migrated.
    fn migration(&self) -> Option<MigrationRecord> {
        let mut record = self.run.migration.as_ref()?.to_record();
        record.spec_uids.retain(|number, _| self.threads.contains_key(number));
        Some(record)
    }

    /// Returns whether a thread has failed at this node, and its parent has handled that.
    fn has_handled_end(&self, node_ref: NodeRunRef) -> bool {
        let thread = self.run.thread(node_ref.thread).filter(|it| it.current_node_position == node_ref.position);
        let parent = thread.and_then(|thread| self.run.thread(thread.parent_thread_id?));
        parent.is_some_and(|parent| parent.handled_failed_children.contains(&node_ref.thread))
    }

    /// Returns the threads that had begun and not ended.
    fn open_threads(&self) -> impl Iterator<Item = &'a pb::ThreadRun> {
        let open = self.threads.iter().filter(|(_, (_, has_ended))| !has_ended);
        open.filter_map(|(number, _)| self.run.thread(*number))
    }

    /// Returns the interrupts whose events had arrived, but whose handlers had not begun.
    fn pending_interrupts(&self) -> Vec<pb::PendingInterrupt> {
        let later = self.run.every_thread().filter(|thread| !self.threads.contains_key(&thread.number));
        let started_later = later.filter_map(|handler| {
            Some(pb::PendingInterrupt {
                external_event_id: Some(handler.interrupt_trigger_id.clone()?),
                handler_spec_name: handler.thread_spec_name.clone(),
                interrupted_thread_id: handler.parent_thread_id?,
            })
        });
        let was_pending = |pending: &pb::PendingInterrupt| {
            let names = pending.external_event_id.as_ref().map(events::names);
            let event = names.and_then(|(definition, guid)| self.run.events.external(&definition, &guid));
            event.is_some_and(|event| self.had_arrived(event))
                && self.threads.get(&pending.interrupted_thread_id).is_some_and(|(_, has_ended)| !has_ended)
        };
        started_later.chain(self.run.wf_run.pending_interrupts.iter().cloned()).filter(was_pending).collect()
    }

    fn had_arrived(&self, event: &pb::ExternalEvent) -> bool {
        event.created_at.as_ref().is_some_and(|at| milliseconds(at) <= self.arrival_ms)
    }

    fn has_ended(&self, thread: i32) -> bool {
        self.threads.get(&thread).is_some_and(|(_, has_ended)| *has_ended)
    }

    fn history(&self) -> RunHistory {
        let history = &self.run.history;
        if history.arrivals == 0 {
            return RunHistory::default();
        }
        let changes = history.changes.iter().filter(|change| change.arrivals < self.arrival);
        let (changes, restorable_from) = (changes.cloned().collect(), history.restorable_from);
        RunHistory { arrivals: self.arrival - 1, changes, restorable_from, ..Default::default() }
    }

    /// Returns the variables with their values at that time, and the names of those whose values are unknown.
    fn variables(&self) -> (Vec<pb::Variable>, BTreeSet<String>) {
        let kept = self.run.variables.iter().filter(|(at, _)| self.threads.contains_key(&at.thread));
        let mut variables: BTreeMap<VariableRef, pb::Variable> =
            kept.map(|(at, variable)| (at.clone(), variable.clone())).collect();
        if self.run.history.arrivals == 0 {
            return (variables.into_values().collect(), self.changed_later());
        }
        // Writes are ordered by a key: 2n - 1 for the edge that leads to arrival n, and 2n for other writes after n.
        let mut writes: Vec<(u64, VariableRef, &Option<pb::VariableValue>)> = Vec::new();
        for (node_ref, record) in &self.nodes {
            let next = NodeRunRef::new(node_ref.thread, node_ref.position + 1);
            let after_activation = resumable_rerun::arrivals_at_end(record).map(|arrivals| arrivals + 1);
            let next_arrival = after_activation.or_else(|| self.nodes.get(&next).map(|record| arrival(next, record)));
            let Some(next_arrival) = next_arrival else { continue };
            let write = |it: &'_ VariableBefore| VariableRef::new(it.thread_run_number, &it.name);
            writes.extend(record.overwritten.iter().map(|it| (2 * next_arrival - 1, write(it), &it.value)));
        }
        for change in &self.run.history.changes {
            let at = VariableRef::new(change.thread_run_number, &change.name);
            writes.push((2 * change.arrivals, at, &change.before));
        }
        writes.retain(|(at, ..)| *at > 2 * self.arrival - 1);
        writes.sort_by_key(|(at, ..)| *at);
        for (_, at, before) in writes.into_iter().rev() {
            if let Some(variable) = variables.get_mut(&at) {
                variable.value.clone_from(before);
            }
        }
        let activations = self.committed_activations();
        variables.values_mut().for_each(|variable| pieces::restore(variable, &activations));
        (variables.into_values().collect(), BTreeSet::new())
    }

    /// Returns the NodeRuns of the activations that had ended, in their order.
    fn committed_activations(&self) -> Vec<&NodeRecord> {
        let had_ended = |record| resumable_rerun::arrivals_at_end(record).is_some_and(|end| end < self.arrival);
        let mut ended: Vec<_> = self.nodes.iter().filter(|(_, record)| had_ended(record)).collect();
        ended.sort_by_key(|(node_ref, record)| arrival(**node_ref, record));
        ended.into_iter().map(|(_, record)| record).collect()
    }

    /// Returns the variables that edges behind the step may have changed, for a run without history.
    fn changed_later(&self) -> BTreeSet<String> {
        let later = self.nodes.iter().filter(|(node_ref, _)| !self.is_closed(**node_ref));
        let nodes = later.filter_map(|(_, record)| {
            let node_run = record.node_run.as_ref()?;
            self.run.spec.node(&node_run.thread_spec_name, &node_run.node_name)
        });
        let mutations = nodes.flat_map(|node| &node.outgoing_edges).flat_map(|edge| &edge.variable_mutations);
        mutations.map(|mutation| mutation.lhs_name.clone()).collect()
    }

    fn wf_run(&self) -> pb::WfRun {
        let threads = self.threads.keys().filter_map(|number| {
            let thread = self.run.thread(*number)?;
            let is_archived = self.run.archived_threads.contains_key(number) && self.has_ended(*number);
            (!is_archived).then(|| self.thread_run(thread))
        });
        let mut wf_run = pb::WfRun {
            thread_runs: threads.collect(),
            greatest_threadrun_number: self.threads.keys().max().copied().unwrap_or_default(),
            end_time: None,
            pending_interrupts: self.pending_interrupts(),
            pending_failures: Vec::new(),
            thread_run_queue: Vec::new(),
            ..self.run.wf_run.clone()
        };
        wf_run.set_status(LhStatus::Running);
        wf_run
    }

    fn thread_run(&self, thread: &pb::ThreadRun) -> pb::ThreadRun {
        let mut thread = thread.clone();
        thread.child_thread_ids.retain(|child| self.threads.contains_key(child));
        thread.handled_failed_children.retain(|child| {
            let handlers = self.run.thread(*child).into_iter().flat_map(|child| &child.child_thread_ids);
            let mut handlers = handlers.filter(|it| self.run.thread(**it).is_some_and(handles_failed_parent));
            self.has_ended(*child) && handlers.all(|handler| self.has_ended(*handler))
        });
        if !self.has_ended(thread.number) {
            thread.set_status(LhStatus::Running);
            (thread.end_time, thread.error_message, thread.output) = (None, None, None);
            thread.halt_reasons.clear();
            thread.current_node_position = self.threads.get(&thread.number).map_or(0, |(last, _)| *last);
        }
        thread
    }

    /// Returns a thread's state with the outputs that it had then. A later round of a loop may have replaced them.
    fn thread_state(&self, number: i32) -> Option<ThreadState> {
        let state = self.run.threads.get(&number)?;
        if self.has_ended(number) {
            return Some(state.clone());
        }
        let thread = self.run.thread(number)?;
        let referenced = &self.run.spec_of(number).threads.get(&thread.thread_spec_name)?.referenced_outputs;
        // NodeRuns of earlier versions have other names. Their migration has recorded which steps they are.
        let migrated = self.run.migration.as_deref();
        let first = migrated.map_or(0, |migrated| migrated.first_position(number));
        let brought = |name: &str| {
            let position = migrated?.visited.get(&number)?.positions.get(name).filter(|position| **position < first)?;
            self.nodes.get_key_value(&NodeRunRef::new(number, *position))
        };
        let positions = NodeRunRef::new(number, first)..=NodeRunRef::new(number, i32::MAX);
        let latest = |name: &str, is_wanted: &dyn Fn(NodeRunRef) -> bool| {
            let is_it = |(at, record): &(&NodeRunRef, &NodeRecord)| {
                is_wanted(**at) && record.node_run.as_ref().is_some_and(|node_run| node_run.node_name == name)
            };
            self.nodes.range(positions.clone()).rev().find(is_it).or_else(|| brought(name))
        };
        let output = |name: &String| {
            let closed = latest(name, &|at| self.is_closed(at));
            if latest(name, &|_| true).map(|(at, _)| at) == closed.map(|(at, _)| at) {
                return state.outputs.get(name).filter(|_| closed.is_some() || first > 0).cloned();
            }
            let (_, record) = closed?;
            record.node_run.as_ref().filter(|node_run| node_run.status() == LhStatus::Completed)?;
            migrate::output_of(self.run, record)
        };
        let outputs = referenced.iter().filter_map(|name| Some((name.clone(), output(name)?))).collect();
        Some(ThreadState { number, outputs, masked_outputs: state.masked_outputs.clone(), ..Default::default() })
    }

    /// Returns the ExternalEvents that had arrived, and the later events that a failed run has not used (03/E-1572).
    /// Events that a later step has claimed are unclaimed again.
    fn external_events(
        &self,
        nodes: &[NodeRecord],
        reopened: &BTreeSet<(String, String)>,
        rules: resumable_rerun::RerunRules,
    ) -> Vec<crate::internal::PostedEvent> {
        let by_nodes = nodes.iter().filter_map(|record| match record.node_run.as_ref()?.node_type.as_ref()? {
            NodeType::ExternalEvent(waiting) => waiting.external_event_id.as_ref().map(events::names),
            _ => None,
        });
        let interrupts =
            self.threads.keys().filter_map(|number| self.run.thread(*number)?.interrupt_trigger_id.as_ref());
        let pending = self.pending_interrupts();
        let interrupts = interrupts.chain(pending.iter().filter_map(|pending| pending.external_event_id.as_ref()));
        let claimed: BTreeSet<_> = by_nodes.chain(interrupts.map(events::names)).collect();
        let events = self.run.events.external_events().filter(|posted| !posted.is_returned).filter_map(|posted| {
            let mut posted = posted.clone();
            let event = posted.event.as_mut()?;
            posted.is_exclusive &= !event.claimed; // the old run has used it
            let name = events::names(event.id.as_ref()?);
            if claimed.contains(&name) {
                return Some(posted);
            }
            if reopened.contains(&name) {
                event.claimed = false;
                return Some(posted);
            }
            let is_beside = event.thread_run_number.zip(rules.failed_thread).is_some_and(|(own, failed)| own != failed);
            let is_taken = rules.takes_events && (!event.claimed || is_beside);
            if !is_taken && !self.had_arrived(event) {
                return None;
            }
            // Replies, and events from before the run continued as new, are claimed without a node, and stay claimed.
            if self.run.spec.is_resumable && event.claimed && event.thread_run_number.is_none() {
                return Some(posted);
            }
            if std::mem::replace(&mut event.claimed, false) {
                (event.thread_run_number, event.node_run_position) = (None, None);
            }
            Some(posted)
        });
        events.collect()
    }

    /// Returns the events that these nodes have thrown, and those of earlier generations.
    fn workflow_events(&self, nodes: &[NodeRecord]) -> Vec<pb::WorkflowEvent> {
        let thrown: Vec<_> = nodes.iter().filter_map(thrown_event).collect();
        let of_generation: Vec<_> = self.nodes.values().filter_map(thrown_event).collect();
        let is_inherited =
            |id: &pb::WorkflowEventId| self.run.has_lasting_workflow_events() && !of_generation.contains(&id);
        let is_kept =
            |event: &&pb::WorkflowEvent| event.id.as_ref().is_some_and(|id| thrown.contains(&id) || is_inherited(id));
        self.run.events.workflow_events().filter(is_kept).cloned().collect()
    }
}

fn thrown_event(record: &NodeRecord) -> Option<&pb::WorkflowEventId> {
    match record.node_run.as_ref()?.node_type.as_ref()? {
        NodeType::ThrowEvent(thrown) => thrown.workflow_event_id.as_ref(),
        _ => None,
    }
}
