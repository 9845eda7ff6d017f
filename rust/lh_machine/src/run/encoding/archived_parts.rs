//! Moves the data of a large run that no longer changes into separate records (decision 003).
//!
//! A flush writes the whole record of a changed run. If the run has 100,000 ended threads, each flush would write all
//! of them again. So archived ThreadRuns (completed threads that the public WfRun no longer lists) with their
//! Variables, claimed ExternalEvents and the counts of calls move to an *archived part*, which the glossary calls a
//! spilled part, once more than [`ARCHIVED_INLINE_MAX`] have gathered. A part is a record that is written once. If some
//! of its data does change, the record of the run has that data again, and takes precedence.
//!
//! In memory, the run has all of its data. [`read_records`] joins the parts with the record of their run, and
//! [`PrecedingParts`] does so while a store is read in the order of keys.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use prost::Message;

use super::{
    large_values::{SharingLevel, read_whole},
    record,
    value_fields::MessageKind,
};
use crate::{
    index, internal, key, pb,
    run::{Run, VariableRef, call_keys, waits::events::names},
    state::{CorruptRecord, Writes},
};

/// Maximum number of archived ThreadRuns and claimed ExternalEvents that stay in the record of a run. When there are
/// more, all of them move to a new part.
pub const ARCHIVED_INLINE_MAX: usize = 64;

/// Number of the counts of calls that weigh as much as one ThreadRun or ExternalEvent, because they are much smaller.
const CALLS_PER_ITEM: usize = 4;

/// First byte of the record of a run with archived parts. Their number follows (u32), then the record as in the format
/// [`key::FORMAT_SHORT`].
const FORMAT_SPLIT: u8 = 3;
/// First byte of a joined record: the record of the run, then its parts, each after its length (u32). It is never
/// stored.
const FORMAT_JOINED: u8 = 4;
/// Length of the header of [`FORMAT_SPLIT`]: the format byte and the number of parts.
const HEADER_BYTES: usize = 5;

/// The archived parts of a run, and the data that they contain.
#[derive(Clone, Debug, Default)]
pub struct ArchivedParts {
    count: u32,
    /// Size of the records, in bytes.
    pub bytes: usize,
    /// Numbers of the ThreadRuns.
    threads: NumberSet,
    /// Numbers of the ExternalEvents in the order of their arrival.
    events: NumberSet,
    /// Digests of the calls.
    calls: BTreeSet<u64>,
}

impl ArchivedParts {
    /// Returns whether a part has the data of this ThreadRun.
    pub fn has_thread(&self, number: i32) -> bool {
        u64::try_from(number).is_ok_and(|number| self.threads.contains(number))
    }

    /// Returns whether a part has the ExternalEvent with this sequence.
    pub fn has_event(&self, sequence: u64) -> bool {
        self.events.contains(sequence)
    }

    /// Returns whether a part has the present count of the call with this digest.
    pub fn has_call(&self, digest: u64) -> bool {
        self.calls.contains(&digest)
    }

    /// Moves the count of a call back to the record of the run, because it has changed.
    pub fn restore_call(&mut self, digest: u64) {
        self.calls.remove(&digest);
    }

    /// Returns the keys of the parts of the run with this key.
    pub fn keys(&self, run_key: &[u8]) -> impl Iterator<Item = Vec<u8>> {
        (0..self.count).map(move |number| key::archived_part(run_key, number))
    }

    /// Adds the format of the run's record, and the number of its parts if it has any.
    pub(super) fn encode_format(&self, is_short: bool, buffer: &mut Vec<u8>) {
        if self.is_empty() {
            return buffer.push(if is_short { key::FORMAT_SHORT } else { key::FORMAT });
        }
        buffer.push(FORMAT_SPLIT);
        buffer.extend_from_slice(&self.count.to_be_bytes());
    }

    /// Returns whether the run has no archived parts.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    fn add(&mut self, part: &internal::RunRecord, bytes: usize) {
        self.count += 1;
        self.bytes += bytes;
        part.archived.iter().for_each(|thread| self.threads.insert(thread.number as u64));
        part.external_events.iter().for_each(|posted| self.events.insert(posted.sequence));
        self.calls.extend(part.call_counts.iter().map(|call| call.digest));
    }
}

/// A set of numbers that are assigned in ascending order from 0, so that a vector of flags stores it compactly.
#[derive(Clone, Debug, Default)]
struct NumberSet {
    is_member: Vec<bool>,
    members: usize,
}

impl NumberSet {
    fn contains(&self, number: u64) -> bool {
        self.is_member.get(number as usize).copied().unwrap_or_default()
    }

    fn insert(&mut self, number: u64) {
        let index = number as usize;
        if self.is_member.len() <= index {
            self.is_member.resize(index + 1, false);
        }
        self.members += usize::from(!std::mem::replace(&mut self.is_member[index], true));
    }

    fn remove(&mut self, number: u64) {
        if self.contains(number) {
            self.is_member[number as usize] = false;
            self.members -= 1;
        }
    }
}

/// Returns whether the next flush writes more than one record for the run.
pub fn is_split(run: &Run) -> bool {
    !run.stored.archived.is_empty() || waiting(run) > ARCHIVED_INLINE_MAX
}

/// Returns the number of archived ThreadRuns, claimed ExternalEvents and groups of calls that belong to no part.
fn waiting(run: &Run) -> usize {
    let threads = run.archived_threads.len() - run.stored.archived.threads.members;
    let calls = run.call_counts.len() - run.stored.archived.calls.len();
    threads + calls / CALLS_PER_ITEM + run.events.claimed_len().saturating_sub(run.stored.archived.events.members)
}

/// Returns the length of the header of a run's record, which precedes the serialized message.
pub(super) fn format_bytes(record: &[u8]) -> usize {
    if record.first() == Some(&FORMAT_SPLIT) { HEADER_BYTES } else { 1 }
}

/// Moves archived data to a new part if there is much of it. Adds the part and its index entries, which are final, to
/// `writes`, and returns its size in bytes.
pub fn archive(run: &mut Run, sharing: SharingLevel, writes: &mut Writes) -> usize {
    if run.is_auxiliary() || run.is_being_deleted() || waiting(run) <= ARCHIVED_INLINE_MAX {
        return 0;
    }
    let archived = &run.stored.archived;
    let threads: Vec<i32> =
        run.archived_threads.keys().copied().filter(|number| !archived.has_thread(*number)).collect();
    let is_new = |posted: &&internal::PostedEvent| {
        posted.event.as_ref().is_some_and(|event| event.claimed) && !archived.has_event(posted.sequence)
    };
    let external_events = run.events.external_events().filter(is_new).cloned().collect();
    let call_counts = call_keys::unarchived_counts(run).collect();
    let part = internal::RunRecord { external_events, call_counts, ..part_of_threads(run, &threads) };
    let value = record::with_format(&part);
    let key = key::archived_part(&run.key, run.stored.archived.count);
    let entries = index::of_part(run, &part);
    run.stored.index.retain(|stored| !entries.contains_key(stored));
    run.stored.archived.add(&part, value.len());
    let value = run.stored.large_values.extract(&run.key, (MessageKind::RunRecord, value), sharing, writes);
    let bytes = value.len();
    writes.extend(entries.into_iter().chain([(key, value)]).map(|(key, value)| (key, Some(value))));
    bytes
}

fn part_of_threads(run: &Run, threads: &[i32]) -> internal::RunRecord {
    let variables = |number: &i32| run.variables.range(VariableRef::new(*number, "")..VariableRef::new(number + 1, ""));
    internal::RunRecord {
        archived: threads.iter().filter_map(|number| run.archived_threads.get(number).cloned()).collect(),
        threads: threads.iter().filter_map(|number| run.threads.get(number).cloned()).collect(),
        variables: threads.iter().flat_map(variables).map(|(_, variable)| variable.clone()).collect(),
        ..Default::default()
    }
}

/// Moves the data of a ThreadRun from its part back to the record of the run, because one of its Variables is about to
/// change. The part itself is not rewritten.
pub fn restore_thread(run: &mut Run, number: i32) {
    if !run.stored.archived.has_thread(number) {
        return;
    }
    let part = part_of_threads(run, &[number]);
    run.stored.index.extend(index::of_part(run, &part).into_keys());
    run.stored.index.sort_unstable();
    run.stored.archived.threads.remove(number as u64);
}

/// Moves claimed ExternalEvents from their parts back to the record of the run, because they are about to be unclaimed.
pub fn restore_events(run: &mut Run, events: &[internal::PostedEvent]) {
    let archived = events.iter().filter(|posted| run.stored.archived.has_event(posted.sequence));
    let part = internal::RunRecord { external_events: archived.cloned().collect(), ..Default::default() };
    run.stored.index.extend(index::of_part(run, &part).into_keys());
    run.stored.index.sort_unstable();
    part.external_events.iter().for_each(|posted| run.stored.archived.events.remove(posted.sequence));
}

/// Reads records of a store with `get_many`, and returns them complete: large values are inserted, and the record of a
/// run is joined with its archived parts.
///
/// # Errors
/// Those of `get_many`.
pub fn read_records<E>(
    keys: &[Vec<u8>],
    get_many: impl Fn(&[Vec<u8>]) -> Result<Vec<Option<Vec<u8>>>, E>,
) -> Result<Vec<Option<Vec<u8>>>, E> {
    let get_many = |keys: &[Vec<u8>]| read_whole(keys, &get_many);
    let mut values = get_many(keys)?;
    for (key, value) in keys.iter().zip(&mut values) {
        while let Some(stored) = value.take_if(|value| !part_keys(key, value).is_empty()) {
            // The run is read again with its parts, because a flush may have added one in the meantime.
            let mut wanted = part_keys(key, &stored);
            wanted.push(key.clone());
            let mut parts = get_many(&wanted)?;
            *value = parts.pop().flatten();
            // An equal header means the same number of parts. Otherwise, the loop tries again with the new record.
            if let Some(current) = value.as_mut().filter(|current| current.starts_with(&stored[..HEADER_BYTES])) {
                *current = join(current, parts.iter().flatten().map(Vec::as_slice));
            }
        }
    }
    Ok(values)
}

/// Returns the keys of the archived parts that belong to the stored value of this key.
pub fn part_keys(key: &[u8], value: &[u8]) -> Vec<Vec<u8>> {
    let count = part_count(value).filter(|_| key::is_run(key)).unwrap_or_default();
    (0..count).map(|number| key::archived_part(key, number)).collect()
}

fn part_count(value: &[u8]) -> Option<u32> {
    let (format, rest) = value.split_first()?;
    (*format == FORMAT_SPLIT).then(|| rest.first_chunk().map(|count| u32::from_be_bytes(*count))).flatten()
}

/// Joins the record of a run with its archived parts. [`decode`] reads the result.
pub fn join<'a>(record: &'a [u8], parts: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut joined = vec![FORMAT_JOINED];
    for value in std::iter::once(record).chain(parts) {
        joined.extend_from_slice(&(value.len() as u32).to_be_bytes());
        joined.extend_from_slice(value);
    }
    joined
}

/// Decodes a joined record, or that of a run with archived parts; `None` if the value has another format.
///
/// # Errors
/// [`CorruptRecord`] if it cannot be read, or if a part is missing.
pub(super) fn decode(value: &[u8]) -> Option<Result<(internal::RunRecord, ArchivedParts), CorruptRecord>> {
    match value.first() {
        Some(&FORMAT_SPLIT) => Some(decode_parts(&[value])),
        Some(&FORMAT_JOINED) => Some(split(&value[1..]).and_then(|values| decode_parts(&values))),
        _ => None,
    }
}

fn split(mut rest: &[u8]) -> Result<Vec<&[u8]>, CorruptRecord> {
    let mut values = Vec::new();
    while let Some((length, after)) = rest.split_first_chunk() {
        let length = u32::from_be_bytes(*length) as usize;
        let (value, next) =
            after.split_at_checked(length).ok_or_else(|| CorruptRecord("truncated joined record".to_owned()))?;
        values.push(value);
        rest = next;
    }
    Ok(values)
}

fn decode_parts(values: &[&[u8]]) -> Result<(internal::RunRecord, ArchivedParts), CorruptRecord> {
    let (main, parts) = values.split_first().ok_or_else(|| CorruptRecord("empty joined record".to_owned()))?;
    let count = part_count(main).unwrap_or_default() as usize;
    if parts.len() != count {
        let text = format!("a run has {count} archived parts, of which {} were found", parts.len());
        return Err(CorruptRecord(text));
    }
    let mut run = decode_without_parts(main)?;
    let mut archived = ArchivedParts::default();
    let mut data = internal::RunRecord::default();
    for value in parts {
        let part = internal::RunRecord::decode(record::payload(value)?)
            .map_err(|error| CorruptRecord(format!("archived part of a run: {error}")))?;
        archived.add(&part, value.len());
        data.archived.extend(part.archived);
        data.threads.extend(part.threads);
        data.variables.extend(part.variables);
        data.external_events.extend(part.external_events);
        data.call_counts.extend(part.call_counts);
    }
    // If the record of the run and a part both have an item, the record has the newer copy.
    run.archived.iter().for_each(|thread| archived.threads.remove(thread.number as u64));
    run.external_events.iter().for_each(|posted| archived.events.remove(posted.sequence));
    run.call_counts.iter().for_each(|call| archived.restore_call(call.digest));
    run.call_counts = merge(data.call_counts, run.call_counts, |call| call.digest);
    run.archived = merge(data.archived, run.archived, |thread| thread.number);
    run.threads = merge(data.threads, run.threads, |thread| thread.number);
    run.variables = merge(data.variables, run.variables, |variable| {
        variable.id.as_ref().map(|id| VariableRef::new(id.thread_run_number, &*id.name))
    });
    run.external_events = merge(data.external_events, run.external_events, |posted| {
        posted.event.as_ref().and_then(|event| event.id.as_ref()).map(names)
    });
    Ok((run, archived))
}

/// Returns the items of both lists by key; `newer` has precedence.
fn merge<T, K: Ord>(older: Vec<T>, newer: Vec<T>, key: impl Fn(&T) -> K) -> Vec<T> {
    let items = older.into_iter().chain(newer).map(|item| (key(&item), item));
    items.collect::<BTreeMap<_, _>>().into_values().collect()
}

/// Decodes the stored record of a run without its archived parts.
///
/// # Errors
/// [`CorruptRecord`] if it cannot be read.
pub fn decode_without_parts(value: &[u8]) -> Result<internal::RunRecord, CorruptRecord> {
    match part_count(value) {
        Some(_) => record::decode_payload(&value[HEADER_BYTES..], true),
        None => record::decode(value),
    }
}

/// Collects archived parts while a store is read in the order of keys, in which they precede the record of their run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PrecedingParts(Vec<(Vec<u8>, Vec<u8>)>);

impl PrecedingParts {
    /// Returns the value of the next entry, joined with the parts before it; `None` if the entry is such a part.
    pub fn join<'a>(&mut self, key: &[u8], value: &'a [u8]) -> Option<Cow<'a, [u8]>> {
        if key::is_archived_part(key) {
            self.0.push((key.to_vec(), value.to_vec()));
            return None;
        }
        let own = self.take(key);
        let is_split = part_count(value).is_some() && key::is_run(key);
        Some(if is_split {
            Cow::Owned(join(value, own.iter().map(|(_, part)| part.as_slice())))
        } else {
            Cow::Borrowed(value)
        })
    }

    /// Removes the collected parts that do not belong to the entry with this key, and returns their keys. Parts
    /// directly precede their run, so the run of these parts does not exist.
    pub fn take_orphans(&mut self, key: &[u8]) -> Vec<Vec<u8>> {
        if self.0.is_empty() || key::is_archived_part(key) {
            return Vec::new();
        }
        let is_orphan = |part: &mut (Vec<u8>, Vec<u8>)| !key::is_run(key) || !key::belongs_to_run(&part.0, key);
        self.0.extract_if(.., is_orphan).map(|(part, _)| part).collect()
    }

    /// Returns the parts of the run with this key, and forgets all others.
    pub fn take(&mut self, run_key: &[u8]) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut parts = std::mem::take(&mut self.0);
        parts.retain(|(part, _)| key::belongs_to_run(part, run_key));
        parts
    }
}

/// Returns the variables in the stored record of a run. The remaining fields are skipped, not parsed.
///
/// # Errors
/// [`CorruptRecord`] if the record cannot be read.
pub fn decode_variables(value: &[u8]) -> Result<Vec<pb::Variable>, CorruptRecord> {
    if let Some(joined) = decode(value) {
        return joined.map(|(record, _)| record.variables);
    }
    internal::RunVariables::decode(record::run_payload(value)?)
        .map(|record| record.variables)
        .map_err(|error| CorruptRecord(format!("variables of a run record: {error}")))
}
