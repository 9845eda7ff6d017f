//! Recognises loops that change variables but can never end, such as `while count >= 0: count += 1` (03/E-307).

use std::collections::BTreeMap;

use crate::{
    pb::{
        self, VariableMutationType,
        edge::EdgeCondition,
        variable_assignment::{Source, expression::Operation},
        variable_mutation::RhsValue,
        variable_value::Value,
    },
    spec,
    value::{Scope, condition::edge_holds},
};

/// Returns whether a thread can never leave these nodes. That is certain if all are NOP nodes, the edges that hold now
/// stay among them, and no condition can change its result. A condition cannot change if the loop does not write its
/// variables, or if it compares a counter with a bound from which the counter moves away.
pub(in crate::run) fn is_endless(nodes: &BTreeMap<&str, &pb::Node>, scope: &dyn Scope) -> bool {
    let edges = || nodes.values().flat_map(|node| &node.outgoing_edges);
    let mutations: Vec<_> = edges().flat_map(|edge| &edge.variable_mutations).collect();
    let is_constant = |value: &pb::VariableAssignment| {
        let read = spec::variables_of(value);
        !mutations.iter().any(|mutation| read.contains(&mutation.lhs_name))
    };
    let keeps_result = |left: Option<&pb::VariableAssignment>, right: Option<&pb::VariableAssignment>| {
        left.zip(right).is_some_and(|(left, right)| {
            is_constant(right) && (is_constant(left) || moves_away(left, right, &mutations, scope) == Some(true))
        })
    };
    let stays = |node: &&pb::Node| {
        let taken = node.outgoing_edges.iter().find(|edge| edge_holds(edge, scope) == Ok(true));
        matches!(node.node, Some(pb::node::Node::Nop(_)))
            && taken.is_some_and(|it| nodes.contains_key(&*it.sink_node_name))
    };
    nodes.values().all(stays)
        && edges().all(|edge| match &edge.edge_condition {
            None => true,
            Some(EdgeCondition::LegacyCondition(legacy)) => keeps_result(legacy.left.as_ref(), legacy.right.as_ref()),
            Some(EdgeCondition::Condition(condition)) => match source(condition) {
                Some(Source::Expression(it)) if matches!(it.operation, Some(Operation::Comparator(_))) => {
                    keeps_result(it.lhs.as_deref(), it.rhs.as_deref())
                }
                _ => is_constant(condition),
            },
        })
}

/// Returns whether every mutation of a counter moves it further away from a bound. Returns `None` unless `counter` is
/// an integer variable and `bound` an integer literal.
fn moves_away(
    counter: &pb::VariableAssignment,
    bound: &pb::VariableAssignment,
    mutations: &[&pb::VariableMutation],
    scope: &dyn Scope,
) -> Option<bool> {
    let Source::VariableName(name) = source(counter)? else { return None };
    let Some(Value::Int(count)) = scope.variable(name).ok()?.value else { return None };
    // A counter above its bound moves away by positive increments, and a counter below it by negative increments.
    let side = count.cmp(&int_literal(bound)?);
    let mut own = mutations.iter().filter(|mutation| mutation.lhs_name == *name);
    Some(own.all(|mutation| increment(mutation).is_some_and(|increment| increment.cmp(&0) == side)))
}

/// Returns the constant that a mutation adds to its variable.
fn increment(mutation: &pb::VariableMutation) -> Option<i64> {
    let Some(RhsValue::RhsAssignment(right)) = &mutation.rhs_value else { return None };
    let (operation, operand) = match source(right)? {
        Source::Expression(sum) if spec::replaces_value(mutation) => {
            let is_same =
                matches!(source(sum.lhs.as_ref()?)?, Source::VariableName(name) if *name == mutation.lhs_name);
            let Operation::MutationType(operation) = sum.operation.filter(|_| is_same)? else { return None };
            (VariableMutationType::try_from(operation).ok()?, sum.rhs.as_deref()?)
        }
        _ => (mutation.operation(), right),
    };
    match operation {
        VariableMutationType::Add => int_literal(operand),
        VariableMutationType::Subtract => int_literal(operand)?.checked_neg(),
        _ => None,
    }
}

/// Returns the source of an assignment that has neither a path nor a cast.
fn source(assignment: &pb::VariableAssignment) -> Option<&Source> {
    assignment.source.as_ref().filter(|_| assignment.path.is_none() && assignment.target_type.is_none())
}

fn int_literal(assignment: &pb::VariableAssignment) -> Option<i64> {
    match source(assignment)? {
        Source::LiteralValue(pb::VariableValue { value: Some(Value::Int(number)), .. }) => Some(*number),
        _ => None,
    }
}
