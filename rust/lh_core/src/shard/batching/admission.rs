//! Limits how many commands a shard queues, and rejects the others.

use lh_machine::{AdmissionClass, Command, internal::command::Kind, properties};
use prost::Message;

use crate::ports::{DiskSpace, NewRunGate, ReplySender, ShardError};
use crate::shard::limits;

/// Reply to a command whose caller has disconnected. If later commands may overtake it, it is not applied: its effect
/// must not follow that of a command the caller sent afterwards.
pub const CALLER_DISCONNECTED: &str = "the caller has disconnected";

/// A command that waits for a batch.
pub struct PendingCommand {
    /// The command.
    pub command: Box<Command>,
    /// Receives the reply; `None` for commands without a caller.
    pub reply: Option<ReplySender>,
    /// Records that are pinned in memory for it.
    pub pins: Vec<Vec<u8>>,
    /// The replica's count of evictions when the records were last known to be in memory. While that count stays the
    /// same, they need no second check.
    pub evictions_seen: u64,
    /// Its encoded size.
    pub bytes: usize,
}

/// Returns the admission class of a command.
pub fn admission_class(command: &Command) -> AdmissionClass {
    command.kind.as_ref().map_or(AdmissionClass::ExistingWork, |kind| properties(kind).admission_class)
}

impl PendingCommand {
    /// Creates a pending command that has no pinned records yet.
    pub fn new(command: Box<Command>, reply: Option<ReplySender>) -> Self {
        let bytes = command.encoded_len();
        Self { command, reply, pins: Vec::new(), evictions_seen: 0, bytes }
    }

    /// Returns whether its caller has disconnected.
    pub fn is_abandoned(&self) -> bool {
        self.reply.as_ref().is_some_and(ReplySender::is_closed)
    }
}

/// Number and size of the commands that a shard has queued.
#[derive(Debug, Default)]
pub struct QueueLoad {
    commands: usize,
    bytes: usize,
}

impl QueueLoad {
    /// Returns the number of queued commands.
    pub fn commands(&self) -> usize {
        self.commands
    }

    /// Counts a command that was queued.
    pub fn add(&mut self, bytes: usize) {
        self.commands += 1;
        self.bytes += bytes;
    }

    /// Removes a command that joined a batch or was rejected.
    pub fn remove(&mut self, bytes: usize) {
        self.commands -= 1;
        self.bytes -= bytes;
    }

    /// Returns which commands are admitted if the queue grows by `bytes`. The queue may take a share of `memory_bytes`,
    /// the memory limit of runs. An overloaded shard admits no new runs.
    pub fn admission_level(&self, bytes: usize, memory_bytes: usize, is_overloaded: bool) -> AdmissionLevel {
        let is_below = |commands: usize, share: usize| {
            self.commands < commands && self.bytes + bytes <= (memory_bytes / share).max(limits::QUEUED_BYTES_MIN)
        };
        if !is_below(limits::QUEUED_COMMANDS_HARD_MAX, limits::QUEUED_MEMORY_HARD_DIVISOR) {
            AdmissionLevel::Nothing
        } else if is_overloaded || !is_below(limits::QUEUED_COMMANDS_SOFT_MAX, limits::QUEUED_MEMORY_SOFT_DIVISOR) {
            AdmissionLevel::ExistingWork
        } else {
            AdmissionLevel::All
        }
    }
}

/// Commands that a shard still admits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdmissionLevel {
    /// All commands.
    All,
    /// Commands for existing runs and definitions, but no new ones.
    ExistingWork,
    /// No command.
    Nothing,
}

/// Returns the error with which a command is rejected now; `None` if it is admitted.
pub fn check_admission(
    command: &Command,
    class: AdmissionClass,
    level: AdmissionLevel,
    disk_space: DiskSpace,
) -> Option<ShardError> {
    let is_new_work = matches!(class, AdmissionClass::Run | AdmissionClass::Definition);
    if disk_space == DiskSpace::Failed {
        return Some(disk_full(command, "the disk of the server is full; it accepts only reads"));
    }
    if disk_space == DiskSpace::Full && class != AdmissionClass::Removal {
        return Some(disk_full(command, "the disk of the server is full; it accepts only reads and deletions"));
    }
    if level == AdmissionLevel::Nothing {
        return Some(ShardError::Exhausted("the server is overloaded".to_owned()));
    }
    if class == AdmissionClass::Upload && disk_space == DiskSpace::Low {
        return Some(disk_full(command, "the disk of the server is nearly full; it refuses files"));
    }
    if is_new_work && disk_space == DiskSpace::Low {
        return Some(disk_full(command, "the disk of the server is nearly full; it refuses new runs and definitions"));
    }
    if is_new_work && level == AdmissionLevel::ExistingWork {
        return Some(ShardError::Exhausted(NewRunGate::CLOSED_MESSAGE.to_owned()));
    }
    None
}

/// Returns the error for a full disk. Only an operator can free space, so callers get a final error at once. Reports of
/// workers must not be lost: they get a status that clients retry by themselves.
fn disk_full(command: &Command, reason: &str) -> ShardError {
    let text = format!("{reason} until an operator frees space");
    if is_from_worker(command) { ShardError::Exhausted(text) } else { ShardError::DiskFull(text) }
}

/// Returns whether a command is the report of an attempt, or something that a worker must store before that report.
pub fn is_from_worker(command: &Command) -> bool {
    matches!(
        command.kind,
        Some(
            Kind::ReportTask(_)
                | Kind::DescribeFailure(_)
                | Kind::DeclineTask(_)
                | Kind::PutCheckpoint(_)
                | Kind::StageRows(_)
                | Kind::CompleteTaskInputs(_)
        )
    )
}

#[cfg(test)]
mod tests {
    use lh_machine::{internal, key::MetaKind};

    use super::*;

    fn command(kind: Kind) -> Command {
        Command { tenant: "default".to_owned(), kind: Some(kind) }
    }

    /// Below the reserve new runs, schedules and definitions are refused while existing runs continue; a full
    /// disk refuses everything except deletions.
    #[test]
    fn new_runs_are_refused_first() {
        let run = command(Kind::RunWf(internal::RunWf::default()));
        let report = command(Kind::ReportTask(lh_machine::pb::ReportTaskRun::default()));
        let removal = command(Kind::DeleteWfRun(lh_machine::pb::DeleteWfRunRequest::default()));
        let check = |command: &Command, level, disk_space| {
            check_admission(command, admission_class(command), level, disk_space)
        };
        for disk_space in [DiskSpace::Ample, DiskSpace::Tight] {
            assert_eq!(check(&run, AdmissionLevel::All, disk_space), None);
            assert!(matches!(check(&run, AdmissionLevel::ExistingWork, disk_space), Some(ShardError::Exhausted(_))));
            assert_eq!(check(&report, AdmissionLevel::ExistingWork, disk_space), None);
            assert!(matches!(check(&report, AdmissionLevel::Nothing, disk_space), Some(ShardError::Exhausted(_))));
        }
        assert!(matches!(check(&run, AdmissionLevel::All, DiskSpace::Low), Some(ShardError::DiskFull(_))));
        assert_eq!(check(&report, AdmissionLevel::All, DiskSpace::Low), None);
        assert!(
            matches!(check(&report, AdmissionLevel::All, DiskSpace::Full), Some(ShardError::Exhausted(_))),
            "the client retries it"
        );
        assert_eq!(check(&removal, AdmissionLevel::All, DiskSpace::Full), None);
        assert!(matches!(check(&removal, AdmissionLevel::All, DiskSpace::Failed), Some(ShardError::DiskFull(_))));
    }

    /// Scheduling a run and firing a schedule's timer count as new runs; firing the timer of a run does not.
    #[test]
    fn schedules_count_as_new_runs() {
        let fire_timer = |id: &str| {
            let wf_run_id = Some(lh_machine::pb::WfRunId { id: id.to_owned(), parent_wf_run_id: None });
            admission_class(&command(Kind::FireTimer(internal::FireTimer {
                wf_run_id,
                due_ms: 1,
                was_missed: false,
                ..Default::default()
            })))
        };
        assert_eq!(fire_timer(&lh_machine::placement::schedule_root("nightly")), AdmissionClass::Run);
        assert_eq!(fire_timer("order-1"), AdmissionClass::ExistingWork);
        assert_eq!(admission_class(&command(Kind::ScheduleWf(internal::ScheduleWf::default()))), AdmissionClass::Run);
        let write = |value| {
            let writes = vec![internal::meta_write::Write { key: Vec::new(), value }];
            admission_class(&command(Kind::MetaWrite(internal::MetaWrite { writes, ..Default::default() })))
        };
        assert_eq!(write(Some(Vec::new())), AdmissionClass::Definition);
        assert_eq!(write(None), AdmissionClass::Removal);
    }

    /// 08/E-6710: the purpose of a write decides, although each of these stores a value.
    #[test]
    fn a_full_disk_admits_the_writes_that_delete_and_revoke() {
        let is_admitted = |kinds: &[MetaKind], disk_space| {
            let write = |kind: &MetaKind| internal::meta_write::Write { key: vec![*kind as u8], value: Some(vec![1]) };
            let writes = kinds.iter().map(write).collect();
            let command = command(Kind::MetaWrite(internal::MetaWrite { writes, ..Default::default() }));
            check_admission(&command, admission_class(&command), AdmissionLevel::All, disk_space).is_none()
        };
        assert!(is_admitted(&[MetaKind::BulkJob], DiskSpace::Full));
        assert!(is_admitted(&[MetaKind::Principal], DiskSpace::Full));
        assert!(is_admitted(&[MetaKind::Repair], DiskSpace::Low));
        assert!(!is_admitted(&[MetaKind::WfSpec], DiskSpace::Low));
        assert!(!is_admitted(&[MetaKind::Application, MetaKind::WfSpec], DiskSpace::Low));
    }

    /// Both the number and the size of queued commands are limited. Commands that joined a batch no longer count.
    #[test]
    fn queue_is_limited_by_number_and_by_size() {
        let memory = 1 << 30;
        let mut load = QueueLoad::default();
        assert_eq!(load.admission_level(1, memory, false), AdmissionLevel::All);
        assert_eq!(load.admission_level(1, memory, true), AdmissionLevel::ExistingWork);
        assert_eq!(load.admission_level((memory >> 2) + 1, memory, false), AdmissionLevel::ExistingWork);
        assert_eq!(load.admission_level((memory >> 1) + 1, memory, false), AdmissionLevel::Nothing);
        load.add(memory >> 1);
        assert_eq!(load.admission_level(1, memory, false), AdmissionLevel::Nothing);
        load.remove(memory >> 1);
        assert_eq!(
            load.admission_level(limits::QUEUED_BYTES_MIN, 0, false),
            AdmissionLevel::All,
            "a few commands always fit"
        );
        for _ in 0..limits::QUEUED_COMMANDS_SOFT_MAX {
            load.add(1);
        }
        assert_eq!(load.admission_level(1, memory, false), AdmissionLevel::ExistingWork);
        for _ in limits::QUEUED_COMMANDS_SOFT_MAX..limits::QUEUED_COMMANDS_HARD_MAX {
            load.add(1);
        }
        assert_eq!(load.admission_level(1, memory, false), AdmissionLevel::Nothing);
    }
}
