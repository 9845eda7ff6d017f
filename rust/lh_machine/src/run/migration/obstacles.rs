//! Decides whether a thread can migrate without repeating a step, skipping one, or lacking a result (02/M-23, M-24).

use std::collections::BTreeSet;

use super::{
    graph::{self, Graph, Nodes, Place},
    is_wait,
    pairs::StepPairs,
    results, step_pairs,
};
use crate::{
    internal::VisitedSteps,
    mutants::{self, Mutant},
    pb::{self, node::Node, variable_assignment::Source, wait_for_threads_node::ThreadsToWaitForOneOf},
    run::{NodeRunRef, Run, is_terminal},
    spec,
};

/// Maximum number of steps that a reason names.
const NAMED_STEPS_MAX: usize = 10;

/// The node of the old version at which a thread migrates.
#[derive(Clone, Copy)]
pub(super) enum MigrationPoint<'a> {
    /// The thread enters the node's target, or waits there.
    At(&'a str),
    /// The thread has finished the node, and takes an edge of its target.
    After(&'a str),
}

/// Returns why the migration that is attached to the run must be refused: a thread could not migrate at one of the
/// nodes at which it may do so next.
pub fn refusal(run: &Run) -> Option<String> {
    let mut living = run.wf_run.thread_runs.iter().filter(|thread| !is_terminal(thread.status()));
    living.find_map(|thread| {
        let pairs = step_pairs(run, thread.number)?;
        let (points, on_the_way) = next_points(run, NodeRunRef::current(thread), &pairs)?;
        let reason = points.into_iter().find_map(|point| obstacle(run, thread.number, &pairs, point, &on_the_way))?;
        Some(if thread.number == 0 { reason } else { format!("In thread {}: {reason}", thread.number) })
    })
}

/// Returns where a thread may migrate next, and the nodes that it may finish until then.
fn next_points<'a>(
    run: &'a Run,
    node_ref: NodeRunRef,
    pairs: &StepPairs<'a>,
) -> Option<(Vec<MigrationPoint<'a>>, Nodes<'a>)> {
    let node_run = run.node_run(node_ref)?;
    let current = node_run.node_name.as_str();
    let rerun = run.history.origin.as_ref().filter(|_| run.history.start.is_some());
    let mut on_the_way = Nodes::new();
    let starts = match rerun.filter(|origin| origin.thread_run_number == node_ref.thread) {
        Some(origin) => vec![origin.node_name.as_str()],
        None if pairs.old.node(current).is_some_and(is_wait)
            && node_run.failures.is_empty()
            && pairs.target(current).is_some() =>
        {
            vec![current]
        }
        None if pairs.migrates_after(current) => return Some((vec![MigrationPoint::After(current)], on_the_way)),
        None => {
            on_the_way.insert(current);
            graph::successors(pairs.old.spec, current).collect()
        }
    };
    let points = pairs.first_entries(starts.iter().copied());
    let passed = graph::reach(pairs.old.spec, starts, |node| points.contains(node));
    on_the_way.extend(passed.difference(&points));
    Some((points.into_iter().map(MigrationPoint::At).collect(), on_the_way))
}

/// Returns why a thread cannot migrate at this point. The results of the nodes `on_the_way` count as present.
pub(super) fn obstacle<'a>(
    run: &'a Run,
    number: i32,
    pairs: &StepPairs<'a>,
    point: MigrationPoint<'a>,
    on_the_way: &Nodes<'a>,
) -> Option<String> {
    let (MigrationPoint::At(source) | MigrationPoint::After(source)) = point;
    let target = pairs.target(source)?;
    let comparison = Comparison {
        pairs,
        target,
        old: Graph::new(pairs.old.spec, &pairs.old.compiled.entrypoint, source),
        new: Graph::new(pairs.new.spec, &pairs.new.compiled.entrypoint, target),
        visited: run.migration.as_ref()?.visited.get(&number),
    };
    let (mut repeated, mut skipped) = (Vec::new(), Vec::new());
    if !pairs.is_jump(source) && !mutants::is_on(Mutant::ReorderedStepsMigrated) {
        for (old, new) in pairs.steps().filter(|(_, new)| *new != target) {
            if comparison.repeats(old, new) {
                repeated.push(old);
            } else if comparison.skips(old, new) {
                skipped.push(old);
            }
        }
    }
    let has_result = |old: &str| on_the_way.contains(old) || results::has_result(run, number, old);
    let lacking = comparison.lacking_results(matches!(point, MigrationPoint::At(_)), has_result);
    let parts = [("repeat", repeated), ("skip", skipped), ("lack the result of", lacking)];
    let parts: Vec<String> =
        parts.iter().filter(|(_, steps)| !steps.is_empty()).map(|(verb, it)| format!("{verb} {}", list(it))).collect();
    (!parts.is_empty()).then(|| format!("From step {source} on, it would {}.", parts.join(", and ")))
}

fn list(steps: &[&str]) -> String {
    let named = steps[..steps.len().min(NAMED_STEPS_MAX)].join(", ");
    match steps.len().saturating_sub(NAMED_STEPS_MAX) {
        0 => named,
        others => format!("{named} and {others} more steps"),
    }
}

/// The position of a thread in both versions, and its past.
struct Comparison<'a, 'b> {
    pairs: &'b StepPairs<'a>,
    target: &'a str,
    old: Graph<'a>,
    new: Graph<'a>,
    visited: Option<&'a VisitedSteps>,
}

impl<'a> Comparison<'a, '_> {
    fn has_executed(&self, old: &str) -> bool {
        self.visited.is_some_and(|visited| visited.positions.contains_key(old))
    }

    fn may_have_executed(&self, old: &str) -> bool {
        self.has_executed(old) || self.visited.is_none_or(|visited| visited.is_partial) && self.old.can_precede(old)
    }

    /// Returns whether the new version would execute a finished step sooner than the old one, if that does at all.
    fn repeats(&self, old: &str, new: &str) -> bool {
        let places = (self.old.place(old), self.new.place(new));
        matches!(places, (Place::Past, Place::Ahead | Place::NextRound) | (Place::NextRound, Place::Ahead))
            && self.may_have_executed(old)
    }

    /// Returns whether the new version has a step behind the thread that the thread has still to execute.
    fn skips(&self, old: &str, new: &str) -> bool {
        match (self.old.place(old), self.new.place(new)) {
            (_, Place::Ahead) => false,
            (Place::Ahead, _) => true,
            _ if self.has_executed(old) => false,
            (Place::NextRound, Place::Past) => true,
            // A step of a branch that the thread has not taken is now executed by every run.
            _ => self.new.must_precede(new) && !self.old.must_precede(old),
        }
    }

    /// Returns the new nodes behind the thread whose results it may need and does not have.
    fn lacking_results(&self, enters_target: bool, has_result: impl Fn(&str) -> bool) -> Vec<&'a str> {
        if mutants::is_on(Mutant::OutputsByNodeName) {
            return Vec::new();
        }
        let thread = self.pairs.new.spec;
        let handles: BTreeSet<&str> = thread.nodes.values().flat_map(thread_handles).collect();
        let is_used =
            |name: &&str| self.pairs.new.compiled.referenced_outputs.contains(*name) || handles.contains(name);
        let is_lacking = |new: &&'a str| {
            let sources = self.pairs.result_sources(new);
            // A run of the new version that has not taken this branch has no result either.
            let is_in_other_branch = || {
                !sources.is_empty()
                    && sources.iter().all(|old| !self.may_have_executed(old))
                    && !self.new.must_precede(new)
            };
            !sources.iter().any(|old| has_result(old)) && self.is_needed(new, enters_target) && !is_in_other_branch()
        };
        let used = thread.nodes.keys().map(String::as_str).filter(is_used);
        used.filter(|new| self.new.can_precede(new)).filter(is_lacking).collect()
    }

    /// Returns whether the thread can reach a use of a node's result before it has executed that node.
    fn is_needed(&self, result: &str, enters_target: bool) -> bool {
        let thread = self.pairs.new.spec;
        let reached = graph::reach(thread, [self.target], |node| node == result);
        reached.into_iter().filter_map(|name| Some((name, thread.nodes.get(name)?))).any(|(name, node)| {
            let mut used = BTreeSet::new();
            if name != result {
                spec::collect_edge_references(node, &mut used);
            }
            if enters_target || name != self.target {
                spec::collect_input_references(node, &mut used);
                used.extend(thread_handles(node).into_iter().map(str::to_owned));
            }
            used.contains(result)
        })
    }
}

/// Returns the variables with the threads for which a node waits. The SDKs name them after the node that starts these.
fn thread_handles(node: &pb::Node) -> Vec<&str> {
    let Some(Node::WaitForThreads(wait)) = &node.node else { return Vec::new() };
    let assignments: Vec<&pb::VariableAssignment> = match &wait.threads_to_wait_for {
        Some(ThreadsToWaitForOneOf::Threads(threads)) => {
            threads.threads.iter().filter_map(|thread| thread.thread_run_number.as_ref()).collect()
        }
        Some(ThreadsToWaitForOneOf::ThreadList(list)) => vec![list],
        None => Vec::new(),
    };
    let names = assignments.into_iter().filter_map(|assignment| match &assignment.source {
        Some(Source::VariableName(name)) => Some(name.as_str()),
        _ => None,
    });
    names.collect()
}
