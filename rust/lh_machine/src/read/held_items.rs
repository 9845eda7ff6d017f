//! Converts the history that only a legal hold keeps to its public form, which needs no WfSpec later (07/E-8173).

use prost::Message;

use super::{
    events::{public_external_event, spec_of},
    get::public_variable,
    node_run::public_node_run,
    view::ReadView,
};
use crate::{
    State,
    admin::{HeldItem, UserTaskPrefill},
    internal::NodeRecord,
    pb,
    run::{Run, scope::masking::public_user_task},
};

fn empty(run: &Run) -> HeldItem {
    HeldItem { wf_run_id: Some(run.id()), generation: run.history.generation, ..Default::default() }
}

/// Returns the items of NodeRuns that were taken out of a run. Activations are no steps, and are left out.
pub(crate) fn of_nodes(state: &State, run: &Run, records: Vec<NodeRecord>) -> Vec<HeldItem> {
    let view = ReadView::of_run(state, run);
    let steps = records.into_iter().filter(|record| record.activation.is_none());
    let items = steps.map(|record| HeldItem {
        task_run: record.task_run.as_ref().map(|task_run| view.public_task_run(task_run)),
        user_task_run: record.user_task_run.clone().map(|task| public_user_task(*task, record.has_masked_answer)),
        shown_files: shown_files(&record).collect(),
        node_run: Some(public_node_run(&view, record)),
        ..empty(run)
    });
    items.collect()
}

fn shown_files(record: &NodeRecord) -> impl Iterator<Item = (String, Vec<u8>)> {
    let shown = record.signing.iter().flat_map(|signing| &signing.shown).flat_map(|shown| &shown.values);
    let is_public = move |sha256: &str| {
        let mut values = shown.clone().filter_map(|it| it.value.as_ref()?.value.as_ref());
        values.any(|value| match value {
            pb::variable_value::Value::JsonObj(text) | pb::variable_value::Value::JsonArr(text) => {
                text.contains(sha256)
            }
            _ => false,
        })
    };
    let step = record.step.as_deref().filter(|_| record.signing.is_some());
    let prefill = step.and_then(|step| UserTaskPrefill::decode(step.arguments.as_slice()).ok()).unwrap_or_default();
    prefill.shows.into_iter().flat_map(|value| value.files).filter(move |(sha256, _)| is_public(sha256))
}

/// Returns the items of a run itself, its variables and its events.
pub(crate) fn of_generation(state: &State, run: &Run) -> Vec<HeldItem> {
    let wf_run = HeldItem { wf_run: Some(ReadView::of_run(state, run).public_wf_run()), ..empty(run) };
    let variables =
        run.variables.values().map(|it| HeldItem { variable: Some(public_variable(it.clone())), ..empty(run) });
    let events = run.events.external_events().filter_map(|posted| Some(of_event(state, run, posted.event.as_ref()?)));
    [wf_run].into_iter().chain(variables).chain(events).collect()
}

/// Returns the item of an event in a record.
pub(crate) fn of_event(state: &State, record: &Run, event: &pb::ExternalEvent) -> HeldItem {
    let event = public_external_event(&state.definitions, &record.tenant, spec_of(record), event.clone());
    HeldItem { external_event: Some(event), ..empty(record) }
}
