//! Executes what a node of another run has requested, and returns the answer to that node (03/E-1162, E-1163).
//!
//! A workflow can start an independent run, or send an event to a run or a correlation key. The target may be in
//! another shard, so the node sends a `NodeRequest` through the outbox and waits. The target's shard executes the
//! request like the command of a client, and sends a `NodeAnswer` back.
//!
//! Three kinds of keys meet here. A *store key* (`key::run`) addresses a record. A *run key* is a name that several
//! runs have had in turn (`key_runs`). A *correlation key* (`Target::Key`) addresses whichever run waits for it.

use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Stamp, State,
    command::{
        CommandBehavior,
        run_wf::{key_runs, same_inputs},
    },
    effects::PendingMessage,
    internal::{self, Delivery, NodeAnswer, NodeRequest, node_request::Target, receive_message::Message},
    invariants::invariant_broken,
    key,
    operations::cancel::cancellation::has_ended_for_good,
    pb::{self, node_run::NodeType},
    run::{NodeRunRef, Run, advance, history, is_terminal},
    version::DISTINCT_KEYS_AND_IDS,
};

/// Returns the store key of a further record that a request needs. The id in the request may be a run key, and the
/// request then goes to its latest run (03/E-1661). Returns `None` in all other cases.
pub(crate) fn receiver_record(state: &State, tenant: &str, request: &NodeRequest) -> Option<Vec<u8>> {
    let id = match request.target.as_ref()? {
        Target::Start(start) => pb::WfRunId { id: start.request.as_ref()?.id.clone()?, parent_wf_run_id: None },
        Target::Run(id) => id.clone(),
        Target::Key(_) => return None,
    };
    let latest = key_runs::latest_id(state, tenant, &id);
    (latest != id).then(|| key::run(tenant, &latest))
}

/// Executes a request, and sends the answer.
pub(crate) fn on_request(state: &mut State, stamp: &Stamp, tenant: &str, request: &NodeRequest, effects: &mut Effects) {
    let refused = execute(state, stamp, tenant, request, effects).err();
    let Some(id) = request.sender.as_ref().and_then(|sender| sender.wf_run_id.as_ref()) else {
        return invariant_broken("the message has its ids");
    };
    let later_id = match &request.target {
        Some(Target::Start(start)) if MachineVersion::from_stamp(stamp).is_at_least(DISTINCT_KEYS_AND_IDS) => {
            start.request.as_ref().and_then(|start| later_id(state, tenant, start))
        }
        _ => None,
    };
    let delivery = Delivery {
        later_id: later_id.unwrap_or_default(),
        guid: request.guid.clone(),
        is_answered: true,
        is_missing: refused.as_ref().is_some_and(|it| it.code == RejectionCode::NotFound),
        refusal: refused.map(|it| it.message),
    };
    let message = Message::NodeAnswer(NodeAnswer { sender: request.sender.clone(), delivery: Some(delivery) });
    let target_shard = state.slots.route(tenant, key::root_id(id));
    effects.pending_messages.push(PendingMessage { target_shard, tenant: tenant.to_owned(), message });
}

/// Returns the id of the latest run with the run key that a start names, or `None` if that is its first run
/// (03/E-1808).
fn later_id(state: &State, tenant: &str, start: &pb::RunWfRequest) -> Option<String> {
    let first = pb::WfRunId { id: start.id.clone()?, parent_wf_run_id: None };
    Some(key_runs::latest_id(state, tenant, &first).id).filter(|latest| *latest != first.id)
}

fn execute(
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    request: &NodeRequest,
    effects: &mut Effects,
) -> Result<(), Rejection> {
    let (external_event_def_id, content) = (request.event.clone(), request.content.clone());
    match &request.target {
        Some(Target::Start(start)) => match start.request.as_ref().and_then(|it| existing(state, stamp, tenant, it)) {
            Some(outcome) => outcome,
            None => start.apply(state, stamp, tenant, effects).map(drop),
        },
        Some(Target::Run(id)) => {
            // An event for a run's id follows only the reruns of that run. An event for a key goes to the key's latest
            // run.
            let receiver = if request.is_by_id { key_runs::rerun_id } else { key_runs::latest_id };
            let id = &receiver(state, tenant, id);
            require_open(state.run(&key::run(tenant, id)), id, request.is_by_id)?;
            if let Some((run, event)) = state.run(&key::run(tenant, id)).zip(external_event_def_id.as_ref()) {
                super::closed_handlers::require_open(run, &event.name, MachineVersion::from_stamp(stamp))?;
            }
            let (wf_run_id, guid) = (Some(id.clone()), Some(request.guid.clone()));
            let put =
                pb::PutExternalEventRequest { wf_run_id, external_event_def_id, content, guid, ..Default::default() };
            put.apply(state, stamp, tenant, effects).map(drop)
        }
        Some(Target::Key(id)) => {
            let (key, event_id) = (id.key.clone(), request.guid.clone());
            let put = internal::PutCorrelatedEvent { key, external_event_def_id, content, event_id };
            put.apply(state, stamp, tenant, effects).map(drop)
        }
        None => Ok(()),
    }
}

/// Returns the answer to a start whose id already has a run, or `None` if it has none. The start counts as done if that
/// run has the same workflow and inputs, and is refused otherwise.
fn existing(state: &State, stamp: &Stamp, tenant: &str, start: &pb::RunWfRequest) -> Option<Result<(), Rejection>> {
    let id = pb::WfRunId { id: start.id.clone()?, parent_wf_run_id: None };
    let run = state
        .run(&key::run(tenant, &key_runs::latest_id(state, tenant, &id)))
        .filter(|run| !crate::limits::run_start::is_undecided(run))?;
    let refusal = || Rejection::invalid(format!("The key {} belongs to a run of {}.", id.id, run.spec.id.name));
    Some(match run.spec.id.name == start.wf_spec_name {
        true if start.requires_same_inputs => {
            same_inputs::require(state, run, start, MachineVersion::from_stamp(stamp))
        }
        true => Ok(()),
        false => Err(refusal()),
    })
}

/// Rejects an event for a run that can never take it. A run in ERROR can take the event after a rescue, unless the
/// event is addressed by id and a rerun has taken over from that run.
fn require_open(run: Option<&Run>, id: &pb::WfRunId, is_by_id: bool) -> Result<(), Rejection> {
    // A run that continues as new is deleted on the way, but its next generation will take the event.
    let reason = match run.filter(|run| !run.is_being_deleted() || run.history.renewal.is_some()) {
        None => "does not exist",
        Some(run) if has_ended_for_good(run) => "has ended",
        Some(run) if is_by_id && run.is_terminal() && history::taken_over_by(&run.history).is_some() => "has ended",
        Some(_) => return Ok(()),
    };
    Err(Rejection::not_found(format!("The event was not sent: run {} {reason}.", key::path(id).join("_"))))
}

/// Gives an answer to the NodeRun that has sent the request, unless that NodeRun has stopped waiting.
pub(crate) fn on_answer(state: &mut State, stamp: &Stamp, tenant: &str, answer: &NodeAnswer, effects: &mut Effects) {
    let (Some(sender), Some(delivery)) = (&answer.sender, &answer.delivery) else {
        return invariant_broken("the message has its ids");
    };
    let Some(id) = &sender.wf_run_id else { return invariant_broken("the message has its ids") };
    let (run_key, node_ref) = (key::run(tenant, id), NodeRunRef::new(sender.thread_run_number, sender.position));
    let is_waiting = state.run(&run_key).and_then(|run| run.nodes.get(&node_ref)).is_some_and(|record| {
        record.delivery.as_ref().is_some_and(|sent| sent.guid == delivery.guid)
            && record.node_run.as_ref().is_some_and(|node_run| !is_terminal(node_run.status()))
    });
    let Some(mut run) = is_waiting.then(|| state.take_run(&run_key)).flatten() else { return };
    if let Some(record) = run.nodes.get_mut(&node_ref) {
        record.delivery = Some(Box::new(delivery.clone()));
        if let Some(NodeType::RunChildWf(started)) = record.node_run.as_mut().and_then(|it| it.node_type.as_mut())
            && !delivery.later_id.is_empty()
        {
            started.child_wf_run_id = Some(pb::WfRunId { id: delivery.later_id.clone(), parent_wf_run_id: None });
        }
    }
    let mut context = state.context_with_ancestors(tenant, id, stamp, effects);
    let run = advance::advance(run, &mut context);
    let related_runs = context.related_runs;
    state.put_back(run, related_runs);
}
