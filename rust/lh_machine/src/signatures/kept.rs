//! Builds the record of a signature whose NodeRun is being deleted. The record needs neither the run nor its WfSpec.

use std::collections::BTreeMap;

use prost::Message;

use crate::{
    admin::{ForcedChange, UserTaskPrefill},
    internal::{KeptSignature, NodeRecord, Signing},
    node::user_task::parse_guid,
    pb,
    read::public_variable,
    run::{Run, VariableRef, history::shown_values},
    schema,
    value::types,
};

fn prefill(record: &NodeRecord) -> UserTaskPrefill {
    record.step.as_deref().and_then(|step| UserTaskPrefill::decode(step.arguments.as_slice()).ok()).unwrap_or_default()
}

/// Returns the guid of the form whose refused answer this signed form repeats.
pub(crate) fn refused_guid(record: &NodeRecord) -> Option<String> {
    record.signing.as_ref().and_then(|_| prefill(record).refused).map(|author| author.task_guid)
}

fn guid_of(record: &NodeRecord) -> Option<&str> {
    Some(&record.user_task_run.as_deref()?.id.as_ref()?.user_task_guid)
}

/// Returns the records for the signatures among `forms`, which are the signed forms of `run` that a command deletes.
pub(super) fn of_forms(run: &Run, forms: &[NodeRecord], now_ms: i64) -> Vec<KeptSignature> {
    // A rerun may give its forms another generation, which `parse_guid` ignores.
    let by_place: BTreeMap<_, _> = forms.iter().filter_map(|it| Some((parse_guid(guid_of(it)?)?, it))).collect();
    // The run lists the refusals only from machine version 22 on.
    let listed = run.history.signed_values.iter().flat_map(|signed| signed.refused_forms.iter().cloned());
    let refused: Vec<_> =
        listed.chain(forms.iter().filter_map(refused_guid)).filter_map(|it| parse_guid(&it)).collect();
    let mut first_prefills = BTreeMap::new();
    let mut signatures = Vec::new();
    for (place, record) in by_place {
        // A repeated form begins with the refused answer, so only the first form has the workflow's prefill.
        let UserTaskPrefill { results, refused: repeated, .. } = prefill(record);
        let first_prefill = match repeated {
            Some(author) => parse_guid(&author.task_guid).and_then(|it| first_prefills.remove(&it)).unwrap_or_default(),
            None => results,
        };
        let is_refused = refused.contains(&place);
        if is_refused {
            first_prefills.insert(place, first_prefill.clone());
        }
        let kept = of_form(run, record, now_ms);
        signatures.extend(kept.map(|kept| KeptSignature { prefill: first_prefill, is_refused, ..kept }));
    }
    signatures
}

fn of_form(run: &Run, record: &NodeRecord, now_ms: i64) -> Option<KeptSignature> {
    let signing = record.signing.as_deref().filter(|signing| signing.signature.is_some())?;
    let task = record.user_task_run.as_deref()?;
    let variable_named = |name: &str| run.variables.get(&VariableRef::new(0, name));
    let shown_variables = signing.shown.iter().flat_map(|shown| &shown.values).map(|it| &it.variable);
    let compared = signing.shown.clone().filter(|shown| shown.watch_id.is_empty());
    // A worker has masked the values of a watched form, so only a declaration can mask them later (06/E-8106).
    let is_watched = signing.shown.is_some() && compared.is_none();
    let masked_variables = shown_variables.filter(|name| {
        variable_named(name).is_some_and(|it| it.masked) && (!is_watched || is_declared_masked(run, name))
    });
    Some(KeptSignature {
        task: Some(pb::UserTaskRun { events: Vec::new(), ..task.clone() }),
        // The rules name other people, and no export has them.
        signing: Some(Signing {
            signature: signing.signature.clone(),
            shown: signing.shown.clone(),
            ..Signing::default()
        }),
        has_masked_answer: record.has_masked_answer,
        form_schema: schema::form_text(&run.spec.wf_spec, &task.user_task_def_id.as_ref()?.name).unwrap_or_default(),
        last_values: compared.map(|shown| shown_values::read(shown, variable_named)),
        masked_variables: masked_variables.cloned().collect(),
        own_changes: own_changes(run, signing),
        wf_spec_name: run.spec.id.name.clone(),
        starter: run.history.starter.as_deref().cloned(),
        rerun_of: run.history.origin.as_ref().and_then(|origin| origin.wf_run_id.clone()),
        kept_ms: now_ms,
        ..KeptSignature::default()
    })
}

fn is_declared_masked(run: &Run, name: &str) -> bool {
    let thread = run.spec.thread(&run.spec.wf_spec.entrypoint_thread_name);
    let mut declared = thread.into_iter().flat_map(|it| &it.variable_defs).filter_map(|it| it.var_def.as_ref());
    declared.any(|variable| variable.name == name && types::var_def_type(variable).masked)
}

/// Returns the early changes of a run with their values, which its ancestors lack. For a form from before machine version
/// 21, it adds the corrections, which were not recorded as changes then.
fn own_changes(run: &Run, signing: &Signing) -> Vec<ForcedChange> {
    let corrections = run.history.changes.iter().filter(|it| it.value.is_some() && signing.shown.is_none());
    let corrections = corrections.map(|correction| ForcedChange {
        time_ms: correction.time_ms,
        principal: correction.principal.clone(),
        wf_run_id: Some(run.id()),
        name: correction.name.clone(),
        before: correction.before.clone(),
        value: correction.value.clone(),
        ..ForcedChange::default()
    });
    let early = run.history.early_changes.iter().filter(|change| change.wf_run_id == run.wf_run.id).cloned();
    early.chain(corrections).map(|change| with_present_masks(run, change)).collect()
}

/// Masks the values of a change whose variable has become masked since.
pub(super) fn with_present_masks(run: &Run, change: ForcedChange) -> ForcedChange {
    let masked = run.variables.get(&VariableRef::new(0, &change.name)).is_some_and(|variable| variable.masked);
    let public = |value| public_variable(pb::Variable { value, masked, ..Default::default() }).value;
    ForcedChange { before: public(change.before), value: public(change.value), ..change }
}
