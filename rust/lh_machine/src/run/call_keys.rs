//! Derives the idempotency keys of tasks, and the identities of the runs that a run starts (04/E-7000, decision 170).
//!
//! A *call* is a name with the values of arguments. Its key is a digest of the identity of its run, the call, and the
//! number of equal calls that the run has made before. None of these depends on the order in which branches finish, or
//! on the seed of a later batch, so a run that is restored from a backup gives the same call the same key.

use prost::Message;
use xxhash_rust::xxh3::Xxh3;

use super::{Run, milliseconds};
use crate::{
    MachineVersion, admin::ScheduledTime, blobs::name::without_keys, internal::CallCount, pb, version::CALL_KEYS,
};

/// The digest of a name and of the values of arguments.
#[derive(Clone, Copy)]
pub(crate) struct CallDigest(u128);

impl CallDigest {
    /// Returns the digest of a call. Type notes do not count, because they also say who has sent a value. Nor do the
    /// keys of blobs, because a task that is repeated after a restore uploads its file under another key.
    pub(crate) fn new<'a>(name: &str, values: impl Iterator<Item = &'a pb::VariableValue>) -> Self {
        let mut hasher = Xxh3::new();
        add(&mut hasher, name.as_bytes());
        for value in values {
            use pb::variable_value::Value::{Bytes, JsonArr, JsonObj, Str};
            match &value.value {
                Some(Str(text)) => add_tagged(&mut hasher, b's', text.as_bytes()),
                Some(JsonObj(text) | JsonArr(text)) => add_tagged(&mut hasher, b'j', &without_keys(text.as_bytes())),
                Some(Bytes(bytes)) => add_tagged(&mut hasher, b'b', bytes),
                other => {
                    let plain = pb::VariableValue { value: other.clone(), type_notes: Vec::new() };
                    add_tagged(&mut hasher, b'v', &without_keys(&plain.encode_to_vec()));
                }
            }
        }
        Self(hasher.digest128())
    }

    /// Returns the digest of the call that a TaskRun makes.
    pub(crate) fn of_task(task_run: &pb::TaskRun) -> Self {
        let values = task_run.input_variables.iter().filter_map(|input| input.value.as_ref());
        Self::new(crate::node::task::task_def_name(task_run), values)
    }

    /// Returns the part under which a run counts the call. Calls that share it still get different keys.
    fn short(self) -> u64 {
        self.0 as u64
    }
}

fn add(hasher: &mut Xxh3, bytes: &[u8]) {
    hasher.update(&(bytes.len() as u64).to_be_bytes());
    hasher.update(bytes);
}

fn add_tagged(hasher: &mut Xxh3, tag: u8, bytes: &[u8]) {
    hasher.update(&[tag]);
    add(hasher, bytes);
}

fn digest_of(parts: &[&[u8]]) -> Vec<u8> {
    let mut hasher = Xxh3::new();
    parts.iter().for_each(|part| add(&mut hasher, part));
    hasher.digest128().to_be_bytes().to_vec()
}

/// Counts a call of a run, and returns its key. It is empty in old logs.
pub(crate) fn next_key(run: &mut Run, call: CallDigest, version: MachineVersion) -> Vec<u8> {
    if version.is_before(CALL_KEYS) {
        return Vec::new();
    }
    let count = count_of(run, call);
    set_count(run, call, count.wrapping_add(1));
    key_at(run, call, count)
}

/// Undoes the [`next_key`] that has returned `key`, because the call has turned out to repeat an earlier one. Later
/// calls then get the keys that they would have had without the repetition.
pub(crate) fn return_key(run: &mut Run, call: CallDigest, key: &[u8]) {
    if let Some(count) = count_of(run, call).checked_sub(1).filter(|count| key_at(run, call, *count) == key) {
        set_count(run, call, count);
    }
}

fn count_of(run: &Run, call: CallDigest) -> u32 {
    run.call_counts.get(&call.short()).copied().unwrap_or_default()
}

fn set_count(run: &mut Run, call: CallDigest, count: u32) {
    run.call_counts.insert(call.short(), count);
    run.stored.archived.restore_call(call.short());
}

fn key_at(run: &Run, call: CallDigest, count: u32) -> Vec<u8> {
    let (call, count, round) = (call.0.to_be_bytes(), count.to_be_bytes(), run.history.generation.to_be_bytes());
    if !run.history.identity.is_empty() {
        return digest_of(&[&run.history.identity, &round, &call, &count]);
    }
    // The incarnation tells apart two runs that have had the same id within one millisecond.
    let start = run.wf_run.start_time.as_ref().map_or(0, milliseconds).to_be_bytes();
    digest_of(&[&run.key, &start, &run.history.incarnation.to_be_bytes(), &round, &call, &count])
}

/// Returns the identity of a run that a task has started with this key of its own (04/E-7002).
pub(crate) fn identity_of_call(tenant: &str, call_key: &str) -> Vec<u8> {
    digest_of(&[tenant.as_bytes(), call_key.as_bytes()])
}

/// Returns the identity of the run for a time of a schedule, which a restored server starts under another id.
pub(crate) fn identity_of_time(tenant: &str, time: &ScheduledTime) -> Vec<u8> {
    digest_of(&[tenant.as_bytes(), time.schedule_id.as_bytes(), &time.time_ms.to_be_bytes()])
}

/// Returns the counts of a run that belong to none of its archived parts.
pub(crate) fn unarchived_counts(run: &Run) -> impl Iterator<Item = CallCount> {
    let counts = run.call_counts.iter().filter(|(digest, _)| !run.stored.archived.has_call(**digest));
    counts.map(|(digest, count)| CallCount { digest: *digest, count: *count })
}
