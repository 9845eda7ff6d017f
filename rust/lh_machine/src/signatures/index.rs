//! Derives the entries by which an export finds the signatures of a period or of a tree (06/E-5772).
//!
//! An entry keeps its time and its id when its signature moves to a record of its own, so a bookmark stays valid. Its
//! prefix changes, because the old entry is deleted independently of the new one.

use crate::{
    index::entry,
    internal::{KeptSignature, NodeRecord, SignatureLocation, Signing},
    key::{self, IndexKind},
    pb,
    run::Run,
};

type Entries = Vec<(Vec<u8>, Vec<u8>)>;

/// Returns the entries of the signature in a NodeRun, if it has any.
pub(crate) fn of_form(run: &Run, record: &NodeRecord) -> Entries {
    let signing = record.signing.as_deref().filter(|signing| signing.is_indexed);
    entries(&run.tenant, record.user_task_run.as_deref(), signing, None).unwrap_or_default()
}

/// Returns the entries of the signature in a record of its own.
pub(crate) fn of_kept(record: &Run, kept: &KeptSignature) -> Entries {
    entries(&record.tenant, kept.task.as_ref(), kept.signing.as_ref(), Some(record.id())).unwrap_or_default()
}

fn entries(
    tenant: &str,
    task: Option<&pb::UserTaskRun>,
    signing: Option<&Signing>,
    kept: Option<pb::WfRunId>,
) -> Option<Entries> {
    let time_ms = signing?.signature.as_ref()?.time_ms;
    let form = task?.id.as_ref()?;
    let run = form.wf_run_id.as_ref()?;
    let id_text = format!("{}/{}", key::path(run).join("_"), form.user_task_guid);
    let place = if kept.is_some() { "kept" } else { "form" };
    let value = entry(&SignatureLocation { form: Some(form.clone()), kept }, time_ms, None);
    let key_in = |tree| key::index(tenant, IndexKind::Signature, &[place, tree], time_ms, &id_text);
    Some(vec![(key_in(""), value.clone()), (key_in(key::root_id(run)), value)])
}
