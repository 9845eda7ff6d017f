//! Defines deliberate bugs that tests switch on, to prove that their checkers find them.
//!
//! Builds without debug assertions, such as wheels and `make release`, contain none of them.

/// A deliberate bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// The log acknowledges entries that it has not synced.
    AckBeforeSync,
    /// A failed sync is treated as a successful one.
    FailedSyncIgnored,
    /// A record whose payload does not match its checksum is accepted from the log.
    TornTailAccepted,
    /// The log is compacted up to what the store has applied, not up to what it has persisted.
    LogCutTooEarly,
    /// Armed timers are lost at a restart.
    TimersLostAtRestart,
    /// A page of timers has only what the store has.
    UnflushedTimerMissed,
    /// Timers that leave a full window are never read again.
    EvictedTimerForgotten,
    /// Timeouts run while a full disk refuses reports.
    FullDiskCharged,
    /// Timeouts run while the frontend refuses reports.
    RefusalCharged,
    /// A clock that jumps forwards times out running attempts.
    ClockStepCharged,
    /// Undelivered messages between shards are lost at a restart.
    OutboxLostAtRestart,
    /// Queued attempts in the store are lost at a restart.
    QueueLostAtRestart,
    /// Batches of the log are applied twice during replay.
    AppliedTwiceAfterRestart,
    /// A flush does not record its last applied entry.
    FlushWithoutApplied,
    /// Obsolete index entries are not deleted.
    IndexEntryKept,
    /// A batch is stamped with a clock that was set back.
    StampGoesBack,
    /// A claim leaves the attempt in its queue and does not check whether it is claimed already.
    DoubleClaim,
    /// A limit admits one more task than it allows.
    PermitBeyondLimit,
    /// The permit of an attempt that times out never returns.
    PermitLostWithHolder,
    /// A pool of permits loses those that were granted at a restart.
    PermitForgottenAtRestart,
    /// A start counts from its permit on, not from the claim of a worker.
    StartCountedByGrant,
    /// A report is accepted although an earlier one was accepted.
    ReportTwice,
    /// A claim sets no deadline.
    TimeoutForgotten,
    /// A heartbeat is confirmed, but does not postpone the timeout of its attempt.
    HeartbeatIgnored,
    /// The claims in the store are lost at a restart, so that their workers cannot reconcile them.
    ClaimsLostAtRestart,
    /// A delayed reconciliation of a claim applies to the next claim of its attempt.
    LaterClaimReconciled,
    /// A late result is taken for a report that its attempt never began.
    LateResultTakenForNeverBegun,
    /// The task that a rescue creates does not get the late result of the task that it replaces.
    LateResultLostByRescue,
    /// A late result ends a retry that another worker has begun.
    LateResultEndsRunningRetry,
    /// A retry does not wait for its backoff.
    BackoffSkipped,
    /// Runs are evicted although the store lacks their last change.
    DirtyRunEvicted,
    /// A start does not check whether the run exists.
    StartTwice,
    /// Claimed events can be claimed again after a restart.
    EventClaimedAgain,
    /// A flush omits claimed events, by which duplicate posts are recognized.
    ClaimedEventLostAtFlush,
    /// A start discards the events that were posted to the run's id in advance.
    EventPostedAheadLost,
    /// A message from another shard is applied again when it is sent again.
    MessageTakenTwice,
    /// A failure gets two handlers.
    HandlerTwice,
    /// A parent that was read from the store is not notified of the end of its child.
    ChildEndUntold,
    /// The index entries of a deleted run are not deleted.
    IndexLeftByDelete,
    /// The record of a deleted run stays in the store.
    DeletedRunKeptInStore,
    /// The end of a run starts no retention period.
    RetentionForgotten,
    /// Deadlines of user tasks are lost at a restart.
    UserTaskDeadlineLostAtRestart,
    /// The manual halt of a thread is lost at a restart.
    StopLostAtRestart,
    /// A completed user task can be completed again.
    CompletedAgain,
    /// A record is read from the store although a newer version of it waits to be written.
    StoreBeforeUnwritten,
    /// A server votes, and acknowledges entries, before either is synced.
    VoteBeforeSync,
    /// A leader continues although another one leads.
    StepDownIgnored,
    /// A leader treats entries as committed that only its own log has.
    CommitWithoutQuorum,
    /// A server delivers tasks that another server has claimed to its own polls,
    /// because both number their polls from 1.
    PollsMixedUp,
    /// A server that lost its disk returns under its old number.
    WipedServerReturns,
    /// A follower applies commands although it has not fetched their records.
    RecordsNotAwaited,
    /// A follower forwards nothing to the leader.
    NothingHandedOn,
    /// Reads and searches are answered without a read index.
    ReadWithoutBarrier,
    /// Only the leader of the metadata group receives new tenants.
    MetadataToldByLeader,
    /// The data copy for a new server lacks a table.
    CopyLacksTable,
    /// A server trusts its own clock although it differs from those of all other servers.
    ClockNotCompared,
    /// A new replica continues with the log of the former one on its server.
    FormerLogKept,
    /// The replaced member of a group leaves before the new one can vote.
    OldMemberOutFirst,
    /// A server deletes its replica when the leader does not confirm that it is still a member.
    DeletedOnSilence,
    /// A search reads shards that disagree about the owner of a tree.
    SearchMixesTables,
    /// A shard checks whether it has the tree of a command when the command arrives, not when it is applied.
    OwnerCheckedOnArrival,
    /// Messages to moving trees go to their new shard before older ones have arrived.
    OldAddressKept,
    /// Messages that wait for a moving tree are lost.
    ParkedMessageLost,
    /// The timer of a run does not move with it.
    TimerLostByMove,
    /// A task that waits for a worker is not queued at the new shard of its run.
    QueueLostByMove,
    /// An attempt that waits for a worker stays in its queue when its thread is stopped.
    QueuedAttemptSurvivesStop,
    /// A stopped thread schedules the retry of its task.
    RetrySurvivesStop,
    /// The queued attempt of a thread that has lost a race stays in its queue.
    RaceLoserContinues,
    /// The task and the retries of a replaced run continue.
    ReplacedRunContinues,
    /// The child runs of a cancelled or replaced run continue.
    ChildOutlivesCancel,
    /// An attempt that is scheduled again after a stop has the inputs from before a correction.
    StaleInputAfterCorrection,
    /// A migration finds the result of a step by its name, not by the pairs of the plan.
    OutputsByNodeName,
    /// A run migrates although it then repeats a finished step or skips an open one.
    ReorderedStepsMigrated,
    /// A migration starts a sleep or the timeout of a wait again.
    SleepRestartedByMigration,
    /// A migration drops the owner and the draft of a user task.
    FormResetByMigration,
    /// A run that waits for a permit accepts a migration, and starts on the old version.
    WaitingRunLeftBehind,
    /// All lists and maps are one key of a limit.
    CompoundKeysShared,
    /// All missing values are one key of a limit.
    MissingKeyShared,
    /// A priority loses its fraction.
    PriorityTruncated,
    /// A new limit does not count the work that began before it.
    RunningWorkNotCounted,
    /// A run that is rescued through its child needs no permit.
    ParentRescuedWithoutPermit,
    /// A limit refuses a run that callers have already seen.
    VisibleRunRefused,
    /// A limit keeps the key of an erased run.
    LimitKeyOutlivesErasure,
    /// A value that is computed from a masked result is not masked.
    MaskLostWithResult,
    /// An early activation is taken although its worker has assumed another request.
    EarlyActivationUnchecked,
    /// An activation removes the outcomes that have arrived while a worker had it.
    LateOutcomeDropped,
    /// An activation that has got several outcomes leaves the last one in the inbox.
    OutcomeDeliveredAgain,
    /// The rows of an activation count as a whole state although they continue another one.
    RowsLoseTheirBase,
    /// The result of an activation is committed although a client has corrected the run since its claim.
    OutdatedResultCommitted,
    /// A rescue delivers the outcomes since its savepoint again, but to the latest state.
    RescueKeepsLaterState,
    /// A rescue returns to its savepoint although an operation has begun since.
    RescueForgetsEffect,
}

impl Mutant {
    /// All mutants that the simulator finds.
    pub const ALL: [Self; 70] = [
        Self::AckBeforeSync,
        Self::FailedSyncIgnored,
        Self::TornTailAccepted,
        Self::LogCutTooEarly,
        Self::TimersLostAtRestart,
        Self::UnflushedTimerMissed,
        Self::EvictedTimerForgotten,
        Self::FullDiskCharged,
        Self::RefusalCharged,
        Self::ClockStepCharged,
        Self::OutboxLostAtRestart,
        Self::QueueLostAtRestart,
        Self::AppliedTwiceAfterRestart,
        Self::FlushWithoutApplied,
        Self::IndexEntryKept,
        Self::StampGoesBack,
        Self::DoubleClaim,
        Self::PermitBeyondLimit,
        Self::PermitLostWithHolder,
        Self::PermitForgottenAtRestart,
        Self::StartCountedByGrant,
        Self::ReportTwice,
        Self::TimeoutForgotten,
        Self::HeartbeatIgnored,
        Self::ClaimsLostAtRestart,
        Self::LaterClaimReconciled,
        Self::LateResultTakenForNeverBegun,
        Self::LateResultLostByRescue,
        Self::LateResultEndsRunningRetry,
        Self::BackoffSkipped,
        Self::DirtyRunEvicted,
        Self::StartTwice,
        Self::EventClaimedAgain,
        Self::ClaimedEventLostAtFlush,
        Self::EventPostedAheadLost,
        Self::MessageTakenTwice,
        Self::HandlerTwice,
        Self::ChildEndUntold,
        Self::IndexLeftByDelete,
        Self::DeletedRunKeptInStore,
        Self::RetentionForgotten,
        Self::UserTaskDeadlineLostAtRestart,
        Self::StopLostAtRestart,
        Self::CompletedAgain,
        Self::StoreBeforeUnwritten,
        Self::VoteBeforeSync,
        Self::StepDownIgnored,
        Self::CommitWithoutQuorum,
        Self::PollsMixedUp,
        Self::WipedServerReturns,
        Self::RecordsNotAwaited,
        Self::NothingHandedOn,
        Self::ReadWithoutBarrier,
        Self::MetadataToldByLeader,
        Self::CopyLacksTable,
        Self::ClockNotCompared,
        Self::FormerLogKept,
        Self::OldMemberOutFirst,
        Self::DeletedOnSilence,
        Self::SearchMixesTables,
        Self::OwnerCheckedOnArrival,
        Self::OldAddressKept,
        Self::ParkedMessageLost,
        Self::TimerLostByMove,
        Self::QueueLostByMove,
        Self::EarlyActivationUnchecked,
        Self::LateOutcomeDropped,
        Self::OutcomeDeliveredAgain,
        Self::RowsLoseTheirBase,
        Self::RescueKeepsLaterState,
    ];

    /// Mutants that are tested with several servers, most of them because they have no effect on a single one.
    pub const OF_CLUSTERS: [Self; 11] = [
        Self::VoteBeforeSync,
        Self::StepDownIgnored,
        Self::CommitWithoutQuorum,
        Self::PollsMixedUp,
        Self::WipedServerReturns,
        Self::RecordsNotAwaited,
        Self::NothingHandedOn,
        Self::ReadWithoutBarrier,
        Self::MetadataToldByLeader,
        Self::CopyLacksTable,
        Self::ClockNotCompared,
    ];

    /// Mutants that are tested with workers that lose contact.
    pub const OF_LATE_REPORTS: [Self; 3] =
        [Self::LateResultTakenForNeverBegun, Self::LateResultLostByRescue, Self::LateResultEndsRunningRetry];

    /// The bugs that need long outages.
    pub const OF_OUTAGES: [Self; 3] = [Self::FullDiskCharged, Self::RefusalCharged, Self::ClockStepCharged];

    /// Mutants that are tested with replicas that move between servers.
    pub const OF_MOVES: [Self; 3] = [Self::FormerLogKept, Self::OldMemberOutFirst, Self::DeletedOnSilence];

    /// Mutants that are tested with runs that move between shards.
    pub const OF_SLOT_MOVES: [Self; 6] = [
        Self::SearchMixesTables,
        Self::OwnerCheckedOnArrival,
        Self::OldAddressKept,
        Self::ParkedMessageLost,
        Self::TimerLostByMove,
        Self::QueueLostByMove,
    ];

    /// Mutants in `run/activation/`, which are tested with scripted workflows. `tests/machine/control/activations`
    /// finds them all.
    pub const OF_ACTIVATIONS: [Self; 7] = [
        Self::EarlyActivationUnchecked,
        Self::LateOutcomeDropped,
        Self::OutcomeDeliveredAgain,
        Self::RowsLoseTheirBase,
        Self::OutdatedResultCommitted,
        Self::RescueKeepsLaterState,
        Self::RescueForgetsEffect,
    ];

    /// Mutants that the generator of operations on runs finds (`tests/machine/control`). They are not in [`Self::ALL`].
    pub const OF_CONTROL: [Self; 19] = [
        Self::QueuedAttemptSurvivesStop,
        Self::RetrySurvivesStop,
        Self::RaceLoserContinues,
        Self::ReplacedRunContinues,
        Self::ChildOutlivesCancel,
        Self::StaleInputAfterCorrection,
        Self::OutputsByNodeName,
        Self::ReorderedStepsMigrated,
        Self::SleepRestartedByMigration,
        Self::FormResetByMigration,
        Self::WaitingRunLeftBehind,
        Self::CompoundKeysShared,
        Self::MissingKeyShared,
        Self::PriorityTruncated,
        Self::RunningWorkNotCounted,
        Self::ParentRescuedWithoutPermit,
        Self::VisibleRunRefused,
        Self::LimitKeyOutlivesErasure,
        Self::MaskLostWithResult,
    ];
}

thread_local! {
    static PRESENT: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
}

/// Returns whether this bug is switched on for the current thread.
#[inline(always)]
pub fn is_on(mutant: Mutant) -> bool {
    cfg!(debug_assertions) && PRESENT.get() == Some(mutant)
}

/// Switches one bug on for the current thread and all others off.
pub fn switch(mutant: Option<Mutant>) {
    PRESENT.set(mutant);
}
