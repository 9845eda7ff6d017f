//! Reads how a failed run is rescued, or why it must not be (03/E-1200).
//!
//! The *plan* names the run and the thread that a rescue request must address, and the step that it would retry. This
//! module makes the checks of the rescue command, and further checks for runs without activations. The contract allows
//! their rescue even if it is not *exact*, which means that the run has executed steps or changed variables since its
//! failure. A *forced* rescue is explained in `forced/mod.rs`.

use std::collections::VecDeque;

use crate::{
    MachineVersion, Rejection, State,
    admin::{OutdatedRun, RescuePlan, rescue_plan::Reason},
    extensions::{COMPUTING_TASK, PYTHON_RULES, title_of},
    internal::{NodeRecord, VariableBefore},
    key,
    operations::{
        migrate::whole,
        rescue::{
            self as command, forced,
            later_nodes::{self, LATER_NODES_MAX},
            resumable_rescue, supplied_result, targets,
        },
    },
    pb::{self, LhStatus, node::Node, node_run::NodeType, variable_value::Value},
    read::{
        FetchedRecords, ReadInterrupt,
        view::{corrupt, latest_value, nodes_at, with_any_run},
    },
    run::{NodeRunRef, Run, VariableRef, encoding::record, history, related_runs::RelatedRuns},
    schema::entrances::task_of_jobs,
    value,
    version::SUPPLIED_RESULTS,
};

/// Maximum number of NodeRuns that are read for the handling of one failure. With more, a rescue is refused.
const HANDLING_NODE_RUNS_MAX: usize = 200;

/// Maximum number of other failed children of a run that are read for a plan. The rest need another rescue.
const FURTHER_MAX: usize = 256;

/// Returns the ordinary plan of a run in ERROR, and the plan of a forced rescue if only force can continue the run
/// (03/E-2405).
pub(crate) fn plans(
    state: &State,
    tenant: &str,
    id: &pb::WfRunId,
    fetched: &FetchedRecords,
) -> Result<(Option<RescuePlan>, Option<RescuePlan>), ReadInterrupt> {
    let ordinary = plan(&PlanReader { state, tenant, fetched, is_forced: false }, id)?;
    if ordinary.as_ref().is_some_and(|plan| plan.reason() != Reason::LaterSteps) {
        return Ok((ordinary, None));
    }
    let forced = plan(&PlanReader { state, tenant, fetched, is_forced: true }, id)?;
    Ok((ordinary, forced.filter(|plan| plan.reason() == Reason::Possible)))
}

/// Returns the plan of a run; `None` unless the run is in ERROR, or would be after a forced rescue has reopened it.
///
/// The loop descends through failed children to the *origin*, the run in which the failure began. After it, `run` and
/// `thread` are the origin, and `above` has its ancestors. The rescue must address the first run on that way that has
/// failed in an activation (`whole`), or else the origin. `further` collects the failures beside that way, which need
/// rescues of their own. A refusal of the requested run itself (`own`) takes precedence over all other refusals.
fn plan(reader: &PlanReader<'_>, id: &pb::WfRunId) -> Result<Option<RescuePlan>, ReadInterrupt> {
    let Some(mut run) = reader.failed_run(id)? else { return Ok(None) };
    reader.fetch_line(&run)?;
    let continued = reader.continued_runs(&run)?;
    let outdated = continued.iter().filter_map(|run| outdated(reader.state, run)).collect();
    let later_work: Vec<String> = continued.iter().flat_map(forced::later_work).cloned().collect();
    let mut above = RelatedRuns::default();
    for id in std::iter::successors(id.parent_wf_run_id.as_deref(), |id| id.parent_wf_run_id.as_deref()) {
        reader.run(id)?.into_iter().for_each(|ancestor| above.add_ancestor(ancestor));
    }
    let mut thread = targets::failed_thread(&run);
    let own = match command::rerun_instead(&run, &above) {
        Some(rerun) => {
            let refusal = refused(Reason::TakenOver, command::taken_over(rerun).message);
            Some(RescuePlan { rerun: Some(rerun.clone()), ..refusal })
        }
        None => reader.refusal(&run, 0)?,
    };
    let (mut whole, mut further) = (None, Vec::new());
    loop {
        whole = whole.or_else(|| resumable_rescue::applies(&run).then(|| (run.id(), 0)));
        let child = targets::failed_child(&run, thread).map(|id| reader.failed_run(&id)).transpose()?;
        let child = child.flatten();
        further.extend(reader.further(&run, child.as_ref().map(|child| child.id()).as_ref())?);
        let other_threads = targets::failed_thread_count(&run).saturating_sub(1);
        further.extend(std::iter::repeat_n(run.id(), other_threads.min(FURTHER_MAX)));
        let Some(child) = child else { break };
        above.add_ancestor(std::mem::replace(&mut run, child));
        thread = targets::failed_thread(&run);
    }
    let failed = reader.nodes(&run, targets::failed_node(&run, thread))?.pop().and_then(|record| record.node_run);
    let failed = failed.unwrap_or_default();
    let plan = match own {
        Some(own) => RescuePlan { forbids_skip: true, ..own },
        None => reader.refusal_above(&run, thread, &above)?.or_else(|| useless(&run, &failed)).unwrap_or_default(),
    };
    let (wf_run_id, thread_run_number) = whole.unwrap_or_else(|| (run.id(), thread));
    let version = MachineVersion::from_number(reader.state.applied().machine_version);
    let failed_task =
        supplied_result::failed_task(&run, thread, version).filter(|_| version.is_at_least(SUPPLIED_RESULTS));
    Ok(Some(RescuePlan {
        task_def: failed_task.map(|task| task.task_def).unwrap_or_default(),
        has_nothing_to_skip: resumable_rescue::has_nothing_to_skip(&run),
        wf_run_id: Some(wf_run_id),
        thread_run_number,
        origin_wf_run_id: Some(run.id()),
        origin_thread_run_number: thread,
        node_name: failed.node_name,
        further,
        outdated,
        later_steps: if reader.is_forced { later_work } else { plan.later_steps },
        ..plan
    }))
}

/// Describes a run unless it has the latest version of its workflow.
fn outdated(state: &State, run: &Run) -> Option<OutdatedRun> {
    let latest = state.definitions.wf_spec(&run.tenant, &run.spec.id.name, None, None)?;
    // A job, the run of a single task, is never outdated, because its rescue uses the present options of the task.
    (latest.id != run.spec.id && task_of_jobs(&run.spec).is_none()).then(|| OutdatedRun {
        wf_run_id: Some(run.id()),
        wf_spec_id: Some(run.spec.id.clone()),
        latest: Some(latest.id.clone()),
        is_moving: whole::pending(run).is_some_and(|migration| migration.destination.id == latest.id),
        is_resumable: run.spec.is_resumable,
    })
}

fn refused(reason: Reason, refusal: String) -> RescuePlan {
    RescuePlan { reason: reason as i32, refusal, ..Default::default() }
}

fn handled(rejection: Rejection) -> RescuePlan {
    refused(Reason::Handled, rejection.message)
}

/// Returns the refusal for the NodeRun at which a failure began, if its retry is bound to fail.
fn useless(run: &Run, failed: &pb::NodeRun) -> Option<RescuePlan> {
    if resumable_rescue::applies(run) {
        return resumable_rescue::check_children(run).err().map(|refusal| refused(Reason::ChildDeleted, refusal));
    }
    let raises = |id: &pb::NodeRunId| {
        run.threads.get(&id.thread_run_number).is_some_and(|thread| thread.cause.is_some())
            && run.spec_of(id.thread_run_number).wf_spec.thread_specs.contains_key(PYTHON_RULES)
            && failed.failures.last().is_some_and(|failure| failure.failure_name != "VAR_ERROR")
    };
    match failed.node_type.as_ref()? {
        NodeType::Exit(_) if failed.id.as_ref().is_some_and(raises) => {
            let text =
                "A rescue would only raise the same exception again. Start a rerun from an earlier step instead.";
            Some(refused(Reason::SameFailure, text.to_owned()))
        }
        NodeType::WaitForChildWf(waiting)
            if history::child_result(run, waiting.child_wf_run_id.as_ref()?).is_none() =>
        {
            Some(refused(Reason::ChildDeleted, resumable_rescue::child_is_gone(&failed.node_name)))
        }
        _ => None,
    }
}

/// Returns the child runs for which a failed run without activations waits, or will wait after its rescue.
fn awaited_children(run: &Run) -> Vec<pb::WfRunId> {
    // If the WfSpec has a wait for every child that it starts, children that are not awaited yet count too.
    let awaits_all = run.spec.wf_spec.thread_specs.values().all(|thread| {
        let awaits = |start: &String, node: &pb::Node| {
            matches!(&node.node, Some(Node::WaitForChildWf(wait)) if wait.child_wf_run_source_node == *start)
        };
        let mut starts = thread.nodes.iter().filter(|(_, node)| matches!(node.node, Some(Node::RunChildWf(_))));
        starts.all(|(start, _)| thread.nodes.values().any(|node| awaits(start, node)))
    });
    let awaited = run.children.values().filter(|child| awaits_all || child.waiting.is_some());
    awaited.map(|child| pb::WfRunId { id: child.id.clone(), parent_wf_run_id: Some(Box::new(run.id())) }).collect()
}

/// Reads the records of a tree of runs.
struct PlanReader<'a> {
    state: &'a State,
    tenant: &'a str,
    fetched: &'a FetchedRecords,
    /// Failed runs are read as a forced rescue reopens them.
    is_forced: bool,
}

impl PlanReader<'_> {
    /// Returns a copy of a run; `None` if there is none.
    fn run(&self, id: &pb::WfRunId) -> Result<Option<Box<Run>>, ReadInterrupt> {
        let run_key = key::run(self.tenant, id);
        if self.is_in_memory(&run_key) {
            return Ok(self.state.run(&run_key).cloned().map(Box::new));
        }
        let Some(value) = latest_value(self.state, &run_key, self.fetched) else {
            return Err(ReadInterrupt::Fetch(vec![run_key]));
        };
        let stored = value.map(|value| record::decode(&value)).transpose().map_err(corrupt)?;
        let stored = stored.filter(|stored| stored.wf_run.is_some() && stored.spec_uid != 0);
        stored.map(|stored| self.state.bind(&run_key, stored, 0).map(Box::new).map_err(corrupt)).transpose()
    }

    /// Fetches the ancestors of a run, and the runs down to the origin of its failure, at once: a read begins again
    /// after each fetch.
    fn fetch_line(&self, run: &Run) -> Result<(), ReadInterrupt> {
        let own = key::path(&run.id()).join("_");
        let original = run.threads.get(&0).and_then(|main| main.outcome.as_ref()?.original.as_ref());
        let below = original.map(|it| &it.run).filter(|name| name.starts_with(&format!("{own}_")));
        let mut keys: Vec<Vec<u8>> = Vec::new();
        for id in below.unwrap_or(&own).split('_') {
            let root = || key::run(self.tenant, &pb::WfRunId { id: id.to_owned(), parent_wf_run_id: None });
            keys.push(keys.last().map_or_else(root, |parent| key::child(parent, id)));
        }
        keys.retain(|key| !self.is_in_memory(key) && latest_value(self.state, key, self.fetched).is_none());
        if keys.is_empty() { Ok(()) } else { Err(ReadInterrupt::Fetch(keys)) }
    }

    fn is_in_memory(&self, run_key: &[u8]) -> bool {
        self.state.is_deleted(run_key) || self.state.record(run_key).is_some()
    }

    fn failed_run(&self, id: &pb::WfRunId) -> Result<Option<Box<Run>>, ReadInterrupt> {
        let run = self.run(id)?;
        let reopened = run.as_deref().filter(|_| self.is_forced).and_then(forced::reopen).map(Box::new);
        Ok(reopened.or(run).filter(|run| run.wf_run.status() == LhStatus::Error))
    }

    /// Returns a failed run and the runs below it that its rescue continues, parents first.
    fn continued_runs(&self, top: &Run) -> Result<Vec<Run>, ReadInterrupt> {
        let mut runs = vec![top.clone()];
        let mut missing = Vec::new();
        let mut pending = VecDeque::from(targets::failed_children(top));
        while let Some(id) = pending.pop_front().filter(|_| runs.len() + missing.len() <= FURTHER_MAX) {
            match self.failed_run(&id) {
                Ok(Some(child)) => {
                    pending.extend(targets::failed_children(&child));
                    runs.push(*child);
                }
                Ok(None) => {}
                Err(ReadInterrupt::Fetch(keys)) => missing.extend(keys),
                Err(rejected) => return Err(rejected),
            }
        }
        if missing.is_empty() { Ok(runs) } else { Err(ReadInterrupt::Fetch(missing)) }
    }

    /// Returns the failed children of a run that the command does not rescue together with the `first` (03/E-1410).
    fn further(&self, run: &Run, first: Option<&pb::WfRunId>) -> Result<Vec<pb::WfRunId>, ReadInterrupt> {
        let is_whole = resumable_rescue::applies(run);
        let mut ids = if is_whole { resumable_rescue::awaited_children(run) } else { awaited_children(run) };
        ids.retain(|id| {
            Some(id) != first && history::child_result(run, id).is_some_and(|it| it.status() == LhStatus::Error)
        });
        let (mut found, mut missing) = (Vec::new(), Vec::new());
        for id in ids.into_iter().take(FURTHER_MAX) {
            match self.failed_run(&id) {
                Ok(Some(child))
                    if child.wf_run.parent_trigger.is_some() && !(is_whole && resumable_rescue::applies(&child)) =>
                {
                    found.push(id);
                }
                Ok(_) => {}
                Err(ReadInterrupt::Fetch(keys)) => missing.extend(keys),
                Err(rejected) => return Err(rejected),
            }
        }
        if missing.is_empty() { Ok(found) } else { Err(ReadInterrupt::Fetch(missing)) }
    }

    fn nodes(&self, run: &Run, at: impl IntoIterator<Item = NodeRunRef>) -> Result<Vec<NodeRecord>, ReadInterrupt> {
        let at: Vec<NodeRunRef> = at.into_iter().take(HANDLING_NODE_RUNS_MAX).collect();
        if at.is_empty() {
            return Ok(Vec::new());
        }
        with_any_run(self.state, self.tenant, &run.id(), self.fetched, |view| {
            nodes_at(&view, self.tenant, &at, self.fetched)
        })
    }

    /// Returns the refusal for a thread, or for any thread that its rescue would revive, in its run or in an ancestor.
    fn refusal_above(&self, run: &Run, thread: i32, above: &RelatedRuns) -> Result<Option<RescuePlan>, ReadInterrupt> {
        let ancestors = match command::failed_ancestors(run, thread, above) {
            Ok(ancestors) => ancestors,
            Err(rejection) => return Ok(Some(handled(rejection))),
        };
        for (run, thread) in ancestors.into_iter().rev().chain([(run, thread)]) {
            for thread in command::failed_threads(run, thread) {
                if let Some(refusal) = self.refusal(run, thread)? {
                    return Ok(Some(refusal));
                }
            }
        }
        Ok(None)
    }

    /// Returns the refusal for one thread.
    ///
    /// For a run without activations, this reads the failed NodeRun, the later NodeRuns of its thread, and those of its
    /// unfinished or failed handlers. The rescue is refused if one of those after the failed NodeRun has had an effect,
    /// if there are too many to read, or if a variable that outlasts the handlers has changed.
    fn refusal(&self, run: &Run, number: i32) -> Result<Option<RescuePlan>, ReadInterrupt> {
        if resumable_rescue::applies(run) {
            let later_steps = later_nodes::since_failure(run);
            let refusal = resumable_rescue::check(run).err();
            return Ok(refusal.map(|refusal| RescuePlan { later_steps, ..refused(Reason::LaterSteps, refusal) }));
        }
        if let Err(rejection) = command::check(run, number) {
            return Ok(Some(handled(rejection)));
        }
        let (Some(thread), Some(failed)) = (run.thread(number), targets::failed_node(run, number)) else {
            return Ok(None);
        };
        let own = (failed.position..=thread.current_node_position).map(|position| NodeRunRef::new(number, position));
        let handlers = run.unarchived_children(thread).filter(|child| {
            child.r#type() == pb::ThreadType::FailureHandler
                && child.status() != LhStatus::Completed
                && !thread.handled_failed_children.contains(&child.number)
        });
        let theirs = handlers.flat_map(|it| (0..=it.current_node_position).map(|at| NodeRunRef::new(it.number, at)));
        let nodes = self.nodes(run, own.chain(theirs))?;
        let failed = nodes.first().and_then(|record| record.node_run.as_ref()).map_or("", |it| &it.node_name);
        let later = nodes.iter().skip(1).filter(|record| has_effect(record)).filter_map(|it| it.node_run.as_ref());
        let later_steps: Vec<String> = later.take(LATER_NODES_MAX).map(|it| it.node_name.clone()).collect();
        if !later_steps.is_empty() || nodes.len() == HANDLING_NODE_RUNS_MAX {
            let refusal = resumable_rescue::too_late(run, &later_steps, failed);
            return Ok(Some(RescuePlan { later_steps, ..refused(Reason::LaterSteps, refusal) }));
        }
        let outlasts = |before: &&VariableBefore| {
            run.thread(before.thread_run_number).is_some_and(|it| it.r#type() != pb::ThreadType::FailureHandler)
        };
        let changed =
            nodes.iter().flat_map(|record| &record.overwritten).filter(outlasts).find(|it| is_changed(run, it));
        Ok(changed.map(|VariableBefore { name, .. }| {
            let text = format!(
                "Since its failure, the workflow has changed {name}, which a rescue cannot undo. Correct that variable \
                 first, or start a rerun from {}.",
                title_of(failed)
            );
            refused(Reason::LaterSteps, text)
        }))
    }
}

/// Returns whether a NodeRun has done more than to compute or to wait for time to pass.
fn has_effect(record: &NodeRecord) -> bool {
    let Some(node_run) = record.node_run.as_ref().filter(|it| it.status() != LhStatus::Error) else { return false };
    match &node_run.node_type {
        Some(NodeType::Task(_)) => {
            let task_def = record.task_run.as_ref().and_then(|task_run| task_run.task_def_id.as_ref());
            task_def.is_some_and(|id| !id.name.ends_with(COMPUTING_TASK))
        }
        Some(
            NodeType::ExternalEvent(_)
            | NodeType::RunChildWf(_)
            | NodeType::StartMultipleThreads(_)
            | NodeType::StartThread(_)
            | NodeType::ThrowEvent(_)
            | NodeType::UserTask(_),
        ) => true,
        _ => false,
    }
}

/// Returns whether a variable of the user no longer has the value `before`. A variable that a client has corrected
/// since the failure does not count as changed.
fn is_changed(run: &Run, before: &VariableBefore) -> bool {
    let VariableBefore { thread_run_number: thread, name, value: before } = before;
    let now = run.variables.get(&VariableRef::new(*thread, name)).and_then(|variable| variable.value.as_ref());
    // The variable after `except ... as` holds the failure object (03/E-1001). Setting it is no change that matters.
    let is_failure = matches!(now.and_then(|now| now.value.as_ref()), Some(Value::JsonObj(text))
        if value::json::parse_any(text).is_ok_and(|it| it.get("classes").and(it.get("origin")).is_some()));
    let is_corrected = run.history.changes.iter().any(|change| {
        (change.thread_run_number, &change.name, change.arrivals) == (*thread, name, run.history.arrivals)
    });
    !name.starts_with('_') && now != before.as_ref() && !is_failure && !is_corrected
}
