//! Verifies the records of a store, optionally with pending writes applied.

use std::{borrow::Cow, convert::Infallible, io, sync::Arc};

use lh_machine::{
    State, Writes,
    run::encoding::large_values,
    verify::{StoreCounts, StoreVerifier},
};

use super::Finding;
use crate::{ports::Store, shard::limits};

/// Result of a verification.
pub struct VerificationReport {
    counts: StoreCounts,
    problems: Vec<String>,
}

impl VerificationReport {
    /// Returns one finding per problem, or one that confirms success. `position` describes what was verified.
    pub fn findings(self, part: &str, position: &str) -> Vec<Finding> {
        if !self.problems.is_empty() {
            let problem = |text: String| Finding::problem(part, format!("{position}: {text}"));
            return self.problems.into_iter().map(problem).collect();
        }
        let StoreCounts { runs, live_runs, nodes, index_entries, queued, timers: wakes } = self.counts;
        let text = format!(
            "{position}: {runs} runs ({live_runs} live), counters that equal a recount of them, {nodes} NodeRuns \
             of their own, {index_entries} index entries, {queued} queued tasks, {wakes} wake-ups, all in agreement"
        );
        vec![Finding::sound(part, text)]
    }
}

/// Verifies the content that the store will have after `writes`.
pub fn verify(
    state: &State,
    store: &Arc<dyn Store>,
    writes: &Writes,
    owns: &dyn Fn(&str, &str) -> bool,
) -> VerificationReport {
    let mut first = StoreVerifier::new(state, owns);
    if let Err(error) =
        stream(store, writes, &mut |key, value| first.entry(key, &whole_entry(store, writes, key, value)))
    {
        return VerificationReport {
            counts: first.counts(),
            problems: vec![format!("it cannot be read to its end: {error}")],
        };
    }
    let unmatched = first.unmatched();
    let counts = first.counts();
    let mut problems = first.into_problems();
    // A second pass over the store finds out which records cause the mismatches.
    if !unmatched.is_empty() {
        let mut second = StoreVerifier::second_pass(state, owns, unmatched);
        match stream(store, writes, &mut |key, value| second.entry(key, &whole_entry(store, writes, key, value))) {
            Ok(()) => problems.extend(second.into_problems()),
            Err(error) => problems.push(format!("it cannot be read a second time: {error}")),
        }
    }
    VerificationReport { counts, problems }
}

/// Returns an entry with its large values, which have records of their own. If one of them cannot be read, the entry
/// cannot be decoded.
pub fn whole_entry<'a>(store: &Arc<dyn Store>, writes: &Writes, key: &[u8], value: &'a [u8]) -> Cow<'a, [u8]> {
    let get = |key: &Vec<u8>| match writes.get(key) {
        Some(pending) => pending.clone(),
        None => store.get_many(std::slice::from_ref(key)).ok()?.pop()?,
    };
    let get_many = |keys: &[Vec<u8>]| Ok::<_, Infallible>(keys.iter().map(get).collect());
    let Ok(whole) = large_values::whole_entry(key, value, get_many);
    whole
}

/// Visits every entry in the order of keys. Reading a whole store also checks all its checksums.
pub fn stream(store: &Arc<dyn Store>, writes: &Writes, visit: &mut dyn FnMut(&[u8], &[u8])) -> io::Result<()> {
    let mut pending = writes.iter().peekable();
    // No key starts with this byte or a larger one.
    let (mut start, end) = (Vec::new(), [0xFF]);
    loop {
        let page = store.scan(&start, &end, limits::SCAN_ENTRIES)?;
        for (key, value) in &page {
            while let Some((new, value)) = pending.next_if(|(new, _)| *new < key) {
                value.iter().for_each(|value| visit(new, value));
            }
            match pending.next_if(|(new, _)| *new == key) {
                Some((_, value)) => value.iter().for_each(|value| visit(key, value)),
                None => visit(key, value),
            }
        }
        let Some((mut last, _)) = page.into_iter().next_back() else { break };
        // The smallest key after the last one.
        last.push(0);
        start = last;
    }
    for (new, value) in pending {
        value.iter().for_each(|value| visit(new, value));
    }
    Ok(())
}
