//! Converts the records of a store to a normal form, so that two stores can be compared.
//!
//! When data moves out of a run's record depends on the timing of flushes, so two replicas with the same contents may
//! have different records. The normal form has a separate record for every NodeRun and WorkflowEvent, no archived
//! parts, and no references to large values.

use std::collections::BTreeMap;

use crate::run::{
    NodeRunRef,
    encoding::{archived_parts::PrecedingParts, large_values::whole_entry, record},
};
use crate::{index, internal, key, state::CorruptRecord};

/// Returns the entries of a store in normal form. Stores with equal contents have equal normal forms.
///
/// # Errors
/// [`CorruptRecord`] if a record cannot be read.
pub fn split_records(store: &BTreeMap<Vec<u8>, Vec<u8>>) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, CorruptRecord> {
    let mut normalized = BTreeMap::new();
    let mut parts = PrecedingParts::default();
    for (key, value) in store {
        if key::parse_large_value(key).is_some() {
            continue;
        }
        let get_many =
            |keys: &[Vec<u8>]| Ok::<_, CorruptRecord>(keys.iter().map(|key| store.get(key).cloned()).collect());
        let value = whole_entry(key, value, get_many)?;
        let Some(value) = parts.join(key, &value) else { continue };
        if !key::is_run(key) {
            normalized.insert(key.clone(), index::normalized_value(key, &value).to_vec());
            continue;
        }
        let (tenant, _) = key::take_text(&key[1..]).unwrap_or_default();
        let mut record = record::decode(&value)?;
        record.large_values = None;
        for node in std::mem::take(&mut record.nodes) {
            let id = node.node_run.as_ref().and_then(|node_run| node_run.id.clone()).unwrap_or_default();
            let node_ref = NodeRunRef::new(id.thread_run_number, id.position);
            let key = key::node(&tenant, &id.wf_run_id.unwrap_or_default(), node_ref);
            normalized.insert(key, record::with_format(&node));
        }
        let mut counts: BTreeMap<String, i32> =
            record.workflow_event_counts.drain(..).map(|count| (count.workflow_event_def, count.count)).collect();
        for event in std::mem::take(&mut record.workflow_events) {
            let id = event.id.clone().unwrap_or_default();
            let name = id.workflow_event_def_id.unwrap_or_default().name;
            let key = key::workflow_event(&tenant, &id.wf_run_id.unwrap_or_default(), &name, id.number);
            normalized.insert(key, record::with_format(&event));
            let count = counts.entry(name).or_default();
            *count = (*count).max(id.number + 1);
        }
        let count = |(workflow_event_def, count)| internal::WorkflowEventCount { workflow_event_def, count };
        record.workflow_event_counts = counts.into_iter().map(count).collect();
        normalized.insert(key.clone(), record::with_format(&record));
    }
    Ok(normalized)
}
