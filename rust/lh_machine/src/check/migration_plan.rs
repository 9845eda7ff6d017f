//! Checks PutWorkflowMigrationPlan: whether active runs can migrate to another version (02 section 16.2).

use std::collections::{BTreeMap, BTreeSet};

use pb::node::Node as Kind;

use super::{DefinitionLookup, shape, timestamp, view::declarations};
use crate::{Rejection, RejectionCode, extensions, operations::migrate::whole, pb};

type Threads = BTreeMap<String, pb::ThreadSpec>;

/// Checks a plan and returns it as it is stored, with the threads that each of its entries depends on (M-13).
///
/// # Errors
/// The first violation of M-3 to M-11.
pub fn put_workflow_migration_plan(
    request: pb::PutWorkflowMigrationPlanRequest,
    definitions: &dyn DefinitionLookup,
    now_ms: i64,
) -> Result<pb::WorkflowMigrationPlan, Rejection> {
    if request.name.is_empty() {
        return Err(Rejection::invalid("Missing required argument 'name'."));
    }
    let old = request.old_wf_spec.clone().unwrap_or_default();
    let find = |which: &str, major: i32, revision: i32| {
        let missing = || format!("{which} WfSpec {} {major}.{revision} does not exist.", old.name);
        let found = definitions.wf_spec(&old.name, Some(major), Some(revision));
        found.ok_or_else(|| Rejection::not_found(missing()))
    };
    let destination = find("Destination", request.major_version, request.revision)?;
    let source = find("Source", old.major_version, old.revision)?;
    if extensions::is_resumable(&source) != extensions::is_resumable(&destination) {
        return Err(Rejection::new(RejectionCode::FailedPrecondition, whole::OTHER_KIND));
    }
    if request.thread_migrations.is_empty() {
        return Err(Rejection::invalid("A migration plan needs at least one thread migration."));
    }
    for (name, entry) in &request.thread_migrations {
        require_threads(name, &entry.new_thread_name, &source, &destination)?;
        require_nodes(name, entry, &source, &destination)?;
    }
    let used = variables_used(&destination.thread_specs)?;
    let targets: BTreeSet<&str> = request.thread_migrations.values().map(|it| it.new_thread_name.as_str()).collect();
    let mut thread_migrations = BTreeMap::new();
    for (name, entry) in &request.thread_migrations {
        let target = &entry.new_thread_name;
        let mut dependencies = BTreeSet::new();
        let in_scope = in_scope_of(name, &source.thread_specs);
        for variable in used.get(target).into_iter().flatten().filter(|used| !in_scope.contains(used.as_str())) {
            dependencies.extend(migration_dependency(variable, target, &destination.thread_specs, &targets)?);
        }
        let migration = pb::ThreadMigrationPlan {
            new_thread_name: target.clone(),
            node_migrations: entry.node_migrations.clone(),
            thread_spec_dependencies: dependencies.into_iter().collect(),
        };
        thread_migrations.insert(name.clone(), migration);
    }
    Ok(pb::WorkflowMigrationPlan {
        workflow_migration_plan_id: Some(pb::WorkflowMigrationPlanId { name: request.name }),
        created_at: Some(timestamp(now_ms)),
        thread_migrations,
        old_wf_spec: request.old_wf_spec,
        major_version: request.major_version,
        revision: request.revision,
    })
}

/// Checks that both threads exist and that both or neither are entrypoints (M-6, M-7).
fn require_threads(name: &str, target: &str, source: &pb::WfSpec, destination: &pb::WfSpec) -> Result<(), Rejection> {
    for (which, wf_spec, thread) in [("Source", source, name), ("Destination", destination, target)] {
        if !wf_spec.thread_specs.contains_key(thread) {
            return Err(Rejection::invalid(format!("{which} WfSpec has no threadSpec {thread}.")));
        }
    }
    let text = match (name == source.entrypoint_thread_name, target == destination.entrypoint_thread_name) {
        (true, false) => format!("Entrypoint thread '{name}' cannot migrate to non-entrypoint thread '{target}'."),
        (false, true) => format!("Child thread '{name}' cannot migrate to entrypoint thread '{target}'."),
        _ => return Ok(()),
    };
    Err(Rejection::invalid(text))
}

/// Checks that the nodes exist and can be migrated (M-8, M-9).
fn require_nodes(
    name: &str,
    entry: &pb::ThreadMigrationPlanRequest,
    source: &pb::WfSpec,
    destination: &pb::WfSpec,
) -> Result<(), Rejection> {
    let node = |wf_spec: &pb::WfSpec, thread: &str, node: &str| {
        let found = wf_spec.thread_specs.get(thread).and_then(|thread| thread.nodes.get(node)).cloned();
        found.ok_or_else(|| Rejection::invalid(format!("ThreadSpec {thread} does not have node {node}.")))
    };
    for (old, new) in &entry.node_migrations {
        let nodes = [node(source, name, old)?, node(destination, &entry.new_thread_name, &new.new_node_name)?];
        let is_fixed = |node: &pb::Node| matches!(node.node, Some(Kind::Entrypoint(_) | Kind::Exit(_) | Kind::Nop(_)));
        if nodes.iter().any(is_fixed) {
            let text = format!("Nodes {old} and {} are not migratable: ENTRYPOINT, EXIT, NOP.", new.new_node_name);
            return Err(Rejection::invalid(text));
        }
    }
    Ok(())
}

/// Returns the variables that the nodes of each thread use.
fn variables_used(threads: &Threads) -> Result<BTreeMap<String, BTreeSet<String>>, Rejection> {
    let mut used: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for ((thread, _), references) in shape::require_complete(&mut threads.clone()).map_err(Rejection::invalid)? {
        used.entry(thread).or_default().extend(references.variables);
    }
    Ok(used)
}

/// Returns the variables in scope of a thread in a run of the source: its own and those of all possible ancestors
/// (M-12).
fn in_scope_of<'a>(name: &'a str, threads: &'a Threads) -> BTreeSet<&'a str> {
    let mut ancestors = BTreeSet::from([name]);
    let mut pending = vec![name];
    while let Some(child) = pending.pop() {
        let parents = threads.iter().filter(|(_, thread)| started_by(thread).any(|started| started == child));
        pending.extend(parents.map(|(parent, _)| parent.as_str()).filter(|parent| ancestors.insert(parent)));
    }
    let declared = ancestors.into_iter().filter_map(|name| threads.get(name)).flat_map(declarations);
    declared.map(|(_, variable)| variable.name.as_str()).collect()
}

/// Returns the ThreadSpecs that run as children of this thread, handlers included.
fn started_by(thread: &pb::ThreadSpec) -> impl Iterator<Item = &str> {
    let interrupts = thread.interrupt_defs.iter().map(|interrupt| interrupt.handler_spec_name.as_str());
    thread.nodes.values().flat_map(started_by_node).chain(interrupts)
}

fn started_by_node(node: &pb::Node) -> Vec<&str> {
    let mut started: Vec<&str> = crate::extensions::handler_threads(node).collect();
    match &node.node {
        Some(Kind::StartThread(start)) => started.push(&start.thread_spec_name),
        Some(Kind::StartMultipleThreads(start)) => started.push(&start.thread_spec_name),
        Some(Kind::WaitForThreads(wait)) => {
            started.extend(wait.per_thread_failure_handlers.iter().map(|handler| handler.handler_spec_name.as_str()));
        }
        _ => {}
    }
    started
}

/// Returns the thread that must migrate first because it declares the variable, or `None` if that is the target itself
/// (M-10, M-11).
fn migration_dependency(
    variable: &str,
    target: &str,
    threads: &Threads,
    targets: &BTreeSet<&str>,
) -> Result<Option<String>, Rejection> {
    let declares = |thread: &pb::ThreadSpec| declarations(thread).any(|(_, declared)| declared.name == variable);
    if threads.get(target).is_some_and(declares) {
        return Ok(None);
    }
    let owner = threads.iter().find(|(_, thread)| declares(thread)).map(|(name, _)| name);
    let owner =
        owner.ok_or_else(|| Rejection::not_found(format!("Variable {variable} is not defined by any thread.")))?;
    if !targets.contains(owner.as_str()) {
        let text =
            format!("Variable {variable} belongs to thread {owner}, which is not included in this migration plan.");
        return Err(Rejection::new(RejectionCode::FailedPrecondition, text));
    }
    Ok(Some(owner.clone()))
}
