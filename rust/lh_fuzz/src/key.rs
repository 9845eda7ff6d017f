//! Fuzzes the key layout: parsing reverses building, the order is kept, and no bytes make a parser panic.

use lh_machine::{key, pb, run::NodeRunRef};

use crate::{source::Source, values};

/// Builds keys from texts and parses them; parses arbitrary bytes.
pub fn key(bytes: &[u8]) {
    let mut source = Source::new(bytes);
    let (tenant, name) = (source.text(), source.text());
    let number = source.number();
    texts(&tenant, &name);
    let queue = key::queue(&tenant, &name, number);
    assert_eq!(key::parse_numbered(&queue), Some(key::NumberedKey { tenant: tenant.clone(), name, sequence: number }));
    let id = values::wf_run_id(&mut source);
    let due_ms = (number >> 1) as i64;
    let wake = key::timer(due_ms, &tenant, &id);
    assert_eq!(key::timer_due_ms(&wake), Some(due_ms));
    assert_eq!(key::parse_timer(&wake), Some(key::TimerKey { due_ms, tenant: tenant.clone(), wf_run_id: id.clone() }));
    runs(&tenant, &id);
    let raw = source.rest();
    drop((key::take_text(raw), key::parse_numbered(raw), key::parse_timer(raw), key::is_node(raw)));
}

fn texts(left: &str, right: &str) {
    let pushed = |text: &str| {
        let mut key = Vec::new();
        key::push_text(&mut key, text);
        key
    };
    assert_eq!(key::take_text(&pushed(left)), Some((left.to_owned(), &[][..])));
    assert_eq!(pushed(left).cmp(&pushed(right)), left.as_bytes().cmp(right.as_bytes()), "{left:?} {right:?}");
}

/// Checks that the keys of runs and NodeRuns are distinguishable for all ids that `RunWf` accepts.
fn runs(tenant: &str, id: &pb::WfRunId) {
    let run = key::run(tenant, id);
    assert!(run.starts_with(&key::tree_prefix(tenant, key::root_id(id))));
    if key::path(id).iter().all(|part| lh_machine::check::is_name(part)) {
        assert!(!key::is_node(&run));
        assert!(key::is_node(&key::node(tenant, id, NodeRunRef::new(1, 2))));
    }
}
