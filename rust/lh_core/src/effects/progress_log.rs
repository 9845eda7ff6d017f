//! Keeps what the followers of a run cannot read from its records: the progress of its tasks, and the steps that were
//! removed when it continued as new (11/E-5650 to E-5652).
//!
//! A language model reports each token, and the id of its task is much longer than a token. The messages of an attempt
//! therefore share a serialized header. Protobuf reads a header that is followed by a body as one message.
//!
//! A *follower* here is a client that calls `FollowWfRun`, not a replica. A run that *continues as new* starts again
//! under the same id, and loses its earlier steps.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use lh_machine::{
    admin::{RemovedStep, TaskProgress},
    pb::variable_value::Value,
};
use prost::{
    Message,
    encoding::{WireType, encode_key, encode_varint},
};

use crate::effects::limits;

/// Numbers of the fields `progress` and `removed_steps` of `FollowWfRunResponse`.
const PROGRESS_FIELD: u32 = 2;
const REMOVED_STEPS_FIELD: u32 = 4;

/// The latest entries of a run. A follower's place in the log is the number of entries before it, dropped ones
/// included.
#[derive(Default)]
pub struct ProgressLog {
    entries: VecDeque<ProgressEntry>,
    /// Number of entries that were dropped from the front.
    dropped: u64,
    bytes: usize,
    /// Place of the first text since the run last continued as new.
    first_text: Option<u64>,
    /// By task guid and attempt number.
    attempts: HashMap<(String, i32), AttemptProgress>,
}

struct AttemptProgress {
    header: Arc<[u8]>,
    /// Number of the latest message. It identifies the messages that a worker repeats after an uncertain delivery.
    last_number: i64,
}

enum ProgressEntry {
    Report { header: Arc<[u8]>, body: Box<[u8]> },
    Step(Box<[u8]>),
}

impl ProgressEntry {
    fn footprint(&self) -> usize {
        let (Self::Report { body, .. } | Self::Step(body)) = self;
        size_of::<Self>() + body.len()
    }
}

impl ProgressLog {
    /// Returns the memory that the entries take.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the place after the last entry.
    pub fn end(&self) -> u64 {
        self.dropped + self.entries.len() as u64
    }

    /// Adds a message unless it is a repetition.
    pub fn push_progress(&mut self, message: TaskProgress) {
        let TaskProgress { task_run_id, attempt_number, task_def_name, number, value, fraction, time, .. } = message;
        let guid = task_run_id.as_ref().map(|id| id.task_guid.clone()).unwrap_or_default();
        let attempt = self.attempts.entry((guid, attempt_number)).or_insert_with(|| {
            let header = TaskProgress { task_run_id, attempt_number, task_def_name, ..TaskProgress::default() };
            AttemptProgress { header: header.encode_to_vec().into(), last_number: 0 }
        });
        if number <= attempt.last_number {
            return;
        }
        attempt.last_number = number;
        let header = attempt.header.clone();
        if value.as_ref().is_some_and(|value| matches!(value.value, Some(Value::Str(_)))) {
            self.first_text = self.first_text.or(Some(self.end()));
        }
        let body = TaskProgress { number, value, fraction, time, ..TaskProgress::default() };
        self.push(ProgressEntry::Report { header, body: body.encode_to_vec().into() });
    }

    /// Adds a step that the run no longer has.
    pub fn push_step(&mut self, step: &RemovedStep) {
        self.first_text = None;
        self.push(ProgressEntry::Step(step.encode_to_vec().into()));
    }

    fn push(&mut self, entry: ProgressEntry) {
        self.bytes += entry.footprint();
        self.entries.push_back(entry);
        if self.bytes > limits::RUN_PROGRESS_BYTES {
            self.drop_older_half();
        }
    }

    /// Frees at least half of the memory.
    pub fn drop_older_half(&mut self) {
        let kept_bytes = self.bytes / 2;
        while self.bytes > kept_bytes
            && let Some(entry) = self.entries.pop_front()
        {
            self.bytes -= entry.footprint();
            self.dropped += 1;
        }
        self.entries.shrink_to_fit();
        // An attempt is forgotten when no entry shares its header any more.
        self.attempts.retain(|_, attempt| Arc::strong_count(&attempt.header) > 1);
    }

    /// Returns the place at which a new follower begins. It gets the recent entries, but begins no later than the first
    /// text, because text is only useful as a whole.
    pub fn start_of_new_follower(&self) -> u64 {
        let mut bytes = 0;
        let recent = self.entries.iter().rev().take_while(|entry| {
            bytes += entry.footprint();
            bytes <= limits::RECENT_PROGRESS_BYTES
        });
        let start = self.end() - recent.count() as u64;
        start.min(self.first_text.unwrap_or(start))
    }

    /// Returns a page of the entries from a place on, as a serialized `FollowWfRunResponse`, and the place after it.
    pub fn page(&self, start: u64) -> (Vec<u8>, u64) {
        let mut place = start.clamp(self.dropped, self.end());
        let mut page = Vec::new();
        let mut progress_before = 0;
        for entry in self.entries.range((place - self.dropped) as usize..) {
            if page.len() >= limits::PROGRESS_PAGE_BYTES {
                break;
            }
            match entry {
                ProgressEntry::Report { header, body } => {
                    append_field(&mut page, PROGRESS_FIELD, header, body);
                    progress_before += 1;
                }
                ProgressEntry::Step(body) => {
                    let header = RemovedStep { progress_before, ..RemovedStep::default() };
                    append_field(&mut page, REMOVED_STEPS_FIELD, &header.encode_to_vec(), body);
                }
            }
            place += 1;
        }
        (page, place)
    }
}

fn append_field(page: &mut Vec<u8>, field: u32, header: &[u8], body: &[u8]) {
    encode_key(field, WireType::LengthDelimited, page);
    encode_varint((header.len() + body.len()) as u64, page);
    page.extend_from_slice(header);
    page.extend_from_slice(body);
}
