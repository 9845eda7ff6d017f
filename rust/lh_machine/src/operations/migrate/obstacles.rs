//! Decides whether a thread can migrate without repeating a step, skipping one, or lacking a result (02/M-23, M-24).
//!
//! Suppose that the old version is `charge, approval, ship`, and the new version is `ship, approval, charge`. A thread
//! that migrates at `approval` would charge twice and never ship. To find such cases, each step of the plan is located
//! relative to the thread in both versions (see `graph`), and compared with the steps that the thread has executed. The
//! values that the new version may still read are checked in the same way.

use super::{
    graph::{self, Graph, NodeLocation, Nodes},
    is_wait,
    pairs::StepPairs,
    plan_entry, results, step_pairs,
};
use crate::{
    internal::VisitedSteps,
    mutants::{self, Mutant},
    pb,
    run::{NodeRunRef, Run, VariableRef, is_terminal},
    spec::{self, UsedValues},
    value::types,
};

/// Maximum number of steps that a reason names.
const NAMED_STEPS_MAX: usize = 10;

/// The node of the old version at which a thread migrates.
#[derive(Clone, Copy)]
pub(super) enum MigrationPoint<'a> {
    /// The thread is about to enter the node, or waits at it. It enters or waits at the node's *target*, which is the
    /// node of the new version that the plan pairs with it.
    At(&'a str),
    /// The thread has finished the node, and continues with an edge of the node's target.
    After(&'a str),
}

/// Returns why the migration that is attached to the run must be refused, if it must. That is the case if any thread
/// has an obstacle at any of the points where it may migrate next.
pub fn refusal(run: &Run) -> Option<String> {
    let mut living = run.wf_run.thread_runs.iter().filter(|thread| !is_terminal(thread.status()));
    living.find_map(|thread| {
        let pairs = step_pairs(run, thread.number)?;
        let (points, on_the_way) = next_points(run, NodeRunRef::current(thread), &pairs)?;
        let reason = points.into_iter().find_map(|point| obstacle(run, thread.number, &pairs, point, &on_the_way))?;
        Some(if thread.number == 0 { reason } else { format!("In thread {}: {reason}", thread.number) })
    })
}

/// Returns the points at which a thread may migrate next, one for each path from its node, and the nodes that it may
/// finish on the way there.
fn next_points<'a>(
    run: &'a Run,
    node_ref: NodeRunRef,
    pairs: &StepPairs<'a>,
) -> Option<(Vec<MigrationPoint<'a>>, Nodes<'a>)> {
    let node_run = run.node_run(node_ref)?;
    let current = node_run.node_name.as_str();
    // A rerun that has not begun yet will enter its first step next, instead of leaving its current node.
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

/// Returns why a thread cannot migrate at this point, as a sentence for the operator; `None` if it can. The thread will
/// have executed the nodes `on_the_way` by then, so their results count as present.
pub(super) fn obstacle<'a>(
    run: &'a Run,
    number: i32,
    pairs: &StepPairs<'a>,
    point: MigrationPoint<'a>,
    on_the_way: &Nodes<'a>,
) -> Option<String> {
    let (MigrationPoint::At(source) | MigrationPoint::After(source)) = point;
    let target = pairs.target(source)?;
    let mut comparison = Comparison {
        pairs,
        target,
        enters_target: matches!(point, MigrationPoint::At(_)),
        references: UsedValues::default(),
        old: Graph::new(pairs.old.spec, &pairs.old.compiled.entrypoint, source),
        new: Graph::new(pairs.new.spec, &pairs.new.compiled.entrypoint, target),
        visited: run.migration.as_ref()?.visited.get(&number),
    };
    comparison.references = comparison.references_until(|_| false);
    let (mut repeated, mut skipped) = (Vec::new(), Vec::new());
    // A jump is an entry by which the operator moves a thread to another step, so its skips and repeats are intended.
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
    let given = run.wf_run.migration_variables.get(&plan_entry(run, number)?.1.new_thread_name);
    let is_given = |name: &str| given.is_some_and(|given| given.var_assignment_by_var_name.contains_key(name));
    let has_value = |name: &str| run.variables.contains_key(&VariableRef::new(number, name)) || is_given(name);
    let kept_value =
        |name: &str| run.variables.get(&VariableRef::new(number, name))?.value.as_ref().filter(|_| !is_given(name));
    let parts = [
        ("repeat", repeated),
        ("skip", skipped),
        ("lack the result of", comparison.lacking_results(has_result)),
        ("lack a value for", comparison.lacking_variables(has_value)),
        ("have a value of the old type in", comparison.retyped_variables(kept_value)),
    ];
    let parts: Vec<String> =
        parts.iter().filter(|(_, steps)| !steps.is_empty()).map(|(verb, it)| format!("{verb} {}", list(it))).collect();
    (!parts.is_empty()).then(|| format!("From step {source} on, it would {}.", parts.join(", and ")))
}

/// Returns whether a value of the type `kept` can stay in a variable of the type `wanted` without a conversion.
fn is_usable_as(kept: &pb::TypeDefinition, wanted: &pb::TypeDefinition) -> bool {
    // An assignment to a STR converts other primitives, but a comparison does not.
    types::assignable(wanted, kept)
        && (types::primitive_of(kept) == types::primitive_of(wanted) || types::is_numeric(wanted))
}

fn list(steps: &[&str]) -> String {
    let named = steps[..steps.len().min(NAMED_STEPS_MAX)].join(", ");
    match steps.len().saturating_sub(NAMED_STEPS_MAX) {
        0 => named,
        others => format!("{named} and {others} more"),
    }
}

/// The position of a thread in both versions, and its past.
struct Comparison<'a, 'b> {
    pairs: &'b StepPairs<'a>,
    target: &'a str,
    /// Whether the inputs of the target have still to be evaluated.
    enters_target: bool,
    /// Everything that the thread may read in the new version.
    references: UsedValues,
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

    /// Returns whether the new version would repeat a step that the thread may have executed. In the old version, the
    /// step would never come again, or only in a later round of a loop than in the new version.
    fn repeats(&self, old: &str, new: &str) -> bool {
        let locations = (self.old.location(old), self.new.location(new));
        matches!(
            locations,
            (NodeLocation::Past, NodeLocation::Ahead | NodeLocation::NextRound)
                | (NodeLocation::NextRound, NodeLocation::Ahead)
        ) && self.may_have_executed(old)
    }

    /// Returns whether the new version would skip a step: the step does not lie ahead of the thread there, although the
    /// thread still has to execute it.
    fn skips(&self, old: &str, new: &str) -> bool {
        match (self.old.location(old), self.new.location(new)) {
            (_, NodeLocation::Ahead) => false,
            (NodeLocation::Ahead, _) => true,
            _ if self.has_executed(old) => false,
            (NodeLocation::NextRound, NodeLocation::Past) => true,
            // The step was in a branch that the thread has not taken, but in the new version every run executes it.
            _ => self.new.must_precede(new) && !self.old.must_precede(old),
        }
    }

    /// Returns whether a node of the new version lies in a branch that the thread has not taken. A run that began on
    /// the new version could have bypassed it too, so its missing result is no obstacle.
    fn is_in_other_branch(&self, new: &'a str) -> bool {
        let sources = self.pairs.result_sources(new);
        !sources.is_empty() && sources.iter().all(|old| !self.may_have_executed(old)) && !self.new.must_precede(new)
    }

    /// Returns the nodes of the new version that lie behind the thread, and whose results the thread lacks but may read
    /// before it executes them.
    fn lacking_results(&self, has_result: impl Fn(&str) -> bool) -> Vec<&'a str> {
        if mutants::is_on(Mutant::OutputsByNodeName) {
            return Vec::new();
        }
        // The SDKs keep started threads in a variable that is named after the node.
        let reads = |it: &UsedValues, new: &str| it.outputs.contains(new) || it.variables.contains(new);
        let is_lacking = |new: &&'a str| {
            self.new.can_precede(new)
                && reads(&self.references, new)
                && !self.pairs.result_sources(new).iter().any(|old| has_result(old))
                && reads(&self.references_until(|node| node == *new), new)
                && !self.is_in_other_branch(new)
        };
        self.pairs.new.spec.nodes.keys().map(String::as_str).filter(is_lacking).collect()
    }

    /// Returns the variables of the new version that the thread may read while they are still NULL. A run that began on
    /// the new version would have a value for each, because it is a required input or an edge behind the thread sets
    /// it.
    fn lacking_variables(&self, has_value: impl Fn(&str) -> bool) -> Vec<&'a str> {
        let thread = self.pairs.new.spec;
        let sets = |edge: &pb::Edge, name: &str| {
            edge.variable_mutations.iter().any(|mutation| mutation.lhs_name == name && spec::replaces_value(mutation))
        };
        let is_required = |name: &str| {
            thread.variable_defs.iter().any(|it| it.required && it.var_def.as_ref().is_some_and(|it| it.name == name))
        };
        let is_lacking = |name: &&'a str| {
            let writers = thread.nodes.iter().filter(|(_, node)| node.outgoing_edges.iter().any(|it| sets(it, name)));
            let writers: Nodes<'a> = writers.map(|(writer, _)| writer.as_str()).collect();
            let is_passed = |writer: &&'a str| {
                *writer != self.target
                    && self.new.can_precede(writer)
                    && self.new.location(writer) != NodeLocation::Ahead
                    && !self.is_in_other_branch(writer)
            };
            (is_required(name) || writers.iter().any(is_passed))
                && self.references_until(|it| writers.contains(it)).variables.contains(*name)
        };
        let own =
            thread.variable_defs.iter().filter(|it| it.access_level() != pb::WfRunVariableAccessLevel::InheritedVar);
        let variables = own.filter_map(|it| it.var_def.as_ref());
        let names = variables.filter(|it| it.default_value.as_ref().is_none_or(|default| default.value.is_none()));
        let names =
            names.map(|it| it.name.as_str()).filter(|name| !has_value(name) && !thread.nodes.contains_key(*name));
        names.filter(is_lacking).collect()
    }

    /// Returns the variables whose type changes, and whose present values do not fit the new type. They count even if
    /// this thread never reads them, because other threads may.
    fn retyped_variables<'v>(&self, kept_value: impl Fn(&str) -> Option<&'v pb::VariableValue>) -> Vec<&'a str> {
        let is_retyped = |new: &&'a pb::VariableDef| {
            let wanted = types::var_def_type(new);
            let mut old = self.pairs.old.spec.variable_defs.iter().filter_map(|it| it.var_def.as_ref());
            old.any(|old| old.name == new.name && !types::equal(&types::var_def_type(old), &wanted))
                && kept_value(&new.name).and_then(types::of_value).is_some_and(|kept| !is_usable_as(&kept, &wanted))
        };
        let variables = self.pairs.new.spec.variable_defs.iter().filter_map(|it| it.var_def.as_ref());
        variables.filter(is_retyped).map(|it| it.name.as_str()).collect()
    }

    /// Returns the variables and outputs that the thread may read in the new version, on any path from the target until
    /// it has finished a node for which `is_last` is true.
    fn references_until(&self, is_last: impl Fn(&str) -> bool) -> UsedValues {
        let thread = self.pairs.new.spec;
        let mut found = UsedValues::default();
        for name in graph::reach(thread, [self.target], &is_last) {
            let Some(node) = thread.nodes.get(name) else { continue };
            if !is_last(name) {
                spec::collect_edge_references(node, &mut found);
                // A loop may lead back to the target.
                if graph::successors(thread, name).any(|next| next == self.target) {
                    spec::collect_input_references(&thread.nodes[self.target], &mut found);
                }
            }
            if self.enters_target || name != self.target {
                spec::collect_input_references(node, &mut found);
            }
        }
        found
    }
}
