//! Checks that every run shard has the definitions of the metadata group, or that they are on the way.

use std::collections::BTreeSet;

use lh_machine::verify;

use super::{ExaminedShard, Finding};

/// Compares the run shards with the metadata group, which is the last item of `examined`.
pub fn compare(examined: &[ExaminedShard]) -> Vec<Finding> {
    let Some((meta, shards)) = examined.split_last() else { return Vec::new() };
    let published = meta.state.applied().outbox_sequence;
    let mut findings = Vec::new();
    for shard in shards {
        let number = shard.state.config.shard;
        let received = shard.state.applied().definitions_sequence;
        let messages = meta.state.outbox();
        let undelivered: BTreeSet<u64> =
            messages.iter().filter(|message| message.target_shard == number).map(|message| message.sequence).collect();
        if received > published {
            let text = format!("it has change {received} of the definitions, but metadata made only {published}");
            findings.push(Finding::problem(&shard.part, text));
        } else if let Some(lost) = (received + 1..=published).find(|sequence| !undelivered.contains(sequence)) {
            let text = format!("change {lost} of the definitions never arrived, and no message with it is waiting");
            findings.push(Finding::problem(&shard.part, text));
        } else if received == published {
            let meta = meta.state.meta();
            let unknown = meta.iter().filter(|(key, entry)| !verify::has_definition(&shard.state, key, &entry.value));
            findings.extend(unknown.map(|(key, _)| {
                Finding::problem(
                    &shard.part,
                    format!("{} differs from metadata or is missing", verify::describe_meta_key(key)),
                )
            }));
        }
    }
    if findings.is_empty() {
        findings
            .push(Finding::sound("definitions", format!("{} entries, known to every shard", meta.state.meta().len())));
    }
    findings
}
