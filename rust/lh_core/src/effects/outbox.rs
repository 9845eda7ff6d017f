//! Delivers messages between shards: in order per target, until the target has applied them (decision 013).
//!
//! All messages that wait for a target go there in one command, so that they share two log entries: the messages
//! themselves and their acknowledgement, which deletes them at the source. The target recognises repeated messages by
//! source and sequence, so a repetition after a restart is harmless.
//!
//! A new message waits neither for the command before it nor for an acknowledgement, because a permit is idle for as
//! long as it travels. Commands can overtake each other, so each of them repeats the messages that are still under way.
//!
//! ```text
//!   message 1 is queued     a sender proposes [1] to the target
//!   message 2 is queued     a second sender proposes [1, 2]
//!   [1, 2] is applied       both leave `waiting`, and the acknowledgement of 2 is proposed to the source
//!   [1] is applied          the target ignores the repetition, and nothing is left to remove
//! ```
//!
//! Each pair of source and target has a `TargetQueue`, several tokio tasks that send (`deliver`), and at most one that
//! acknowledges (`acknowledge`). These tasks end when they have no work, or when the leadership of the source ends.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use lh_machine::{
    Command, OutboxMessage,
    internal::{MessageGroup, OutboxAcknowledged, command},
    version::MESSAGE_GROUPS,
};
use prost::Message as _;
use tokio::{sync::Notify, time::sleep};

use crate::{
    effects::{leadership_epochs::LeadershipEpochs, shard_registry::ShardRegistry},
    ports::{ClusterMachineVersion, FailureHandler, ServerFailure, shard_name},
};

/// Delay before a message is sent again for the first time.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(20);

/// Upper limit of the delay, which doubles with each attempt.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(1);

/// Most messages in one command, which occupies the target for some milliseconds.
const GROUP_MESSAGES_MAX: usize = 256;

/// Size from which a command gets no further message. Other commands of the target wait while it is replicated.
const GROUP_BYTES_MAX: usize = 256 << 10;

/// Most commands that are under way from one source to one target.
const SENDERS_MAX: usize = 8;

/// Size up to which messages that are under way are repeated. If they are larger, new messages wait for their arrival.
const REPEATED_BYTES_MAX: usize = 2 << 10;

/// Source and target of messages.
type ShardPair = (u32, u32);

/// Undelivered messages of all shards of this server.
pub struct Outbox {
    shards: Arc<ShardRegistry>,
    on_undeliverable: FailureHandler,
    machine_version: ClusterMachineVersion,
    state: Mutex<OutboxState>,
    /// Notified when a message was delivered, or will not be delivered by this server any more.
    on_change: Notify,
}

#[derive(Default)]
struct OutboxState {
    queues: BTreeMap<ShardPair, TargetQueue>,
    epochs: LeadershipEpochs,
}

impl OutboxState {
    /// Returns the queue of a delivery; `None` if the leadership in which the delivery began has ended.
    fn queue_of(&mut self, delivery: MessageDelivery) -> Option<&mut TargetQueue> {
        let is_current = self.epochs.get(delivery.pair.0) == delivery.epoch;
        self.queues.get_mut(&delivery.pair).filter(|_| is_current)
    }
}

#[derive(Default)]
struct TargetQueue {
    /// Messages that the target may not have applied, oldest first.
    waiting: VecDeque<OutboxMessage>,
    /// Number of messages at the front of `waiting` that are under way.
    sent: usize,
    /// Number of tokio tasks that send messages.
    senders: usize,
    /// Sequence for the next acknowledgement, if the target has applied messages since the last acknowledgement.
    unacknowledged: Option<u64>,
    /// Whether a tokio task sends acknowledgements.
    is_acknowledging: bool,
}

impl TargetQueue {
    /// Returns a command with at most `most` messages, unless it would have no new message or repeat too much.
    fn next_group(&mut self, most: usize) -> Option<OutboxGroup> {
        if self.sent >= self.waiting.len().min(most) {
            return None;
        }
        let mut repeated_bytes = 0;
        for message in self.waiting.iter().take(self.sent) {
            repeated_bytes += message.command.encoded_len();
            if repeated_bytes > REPEATED_BYTES_MAX {
                return None;
            }
        }
        let group = OutboxGroup::first_of(&self.waiting, most)?;
        self.sent = group.count;
        Some(group)
    }

    /// Removes the messages up to a sequence, which the target has applied. A later command may have brought them
    /// first.
    fn remove_applied(&mut self, sequence: u64) {
        let applied = self.waiting.iter().take(self.sent).take_while(|message| message.sequence <= sequence).count();
        if applied > 0 {
            self.waiting.drain(..applied);
            self.sent -= applied;
            self.unacknowledged = Some(sequence);
        }
    }
}

/// The delivery of a pair's messages, as long as this server leads their source.
#[derive(Clone, Copy)]
struct MessageDelivery {
    pair: ShardPair,
    epoch: u64,
}

/// The oldest messages of a queue as one command.
struct OutboxGroup {
    count: usize,
    last_sequence: u64,
    command: Command,
}

impl OutboxGroup {
    /// Joins at most `most` messages. A single message is sent as it is, without a group around it.
    fn first_of(waiting: &VecDeque<OutboxMessage>, most: usize) -> Option<Self> {
        let mut bytes = 0;
        let has_space = |message: &&OutboxMessage| {
            let fits = bytes < GROUP_BYTES_MAX;
            bytes += message.command.encoded_len();
            fits
        };
        let messages: Vec<_> = waiting.iter().take(most).take_while(has_space).collect();
        let last_sequence = messages.last()?.sequence;
        let command = match messages[..] {
            [message] => message.command.clone(),
            _ => {
                let messages = messages.iter().map(|message| message.command.clone()).collect();
                Command { tenant: String::new(), kind: Some(command::Kind::MessageGroup(MessageGroup { messages })) }
            }
        };
        Some(Self { count: messages.len(), last_sequence, command })
    }
}

impl Outbox {
    /// Creates an empty outbox. `on_undeliverable` is called with the reason if a message can never be delivered.
    pub fn new(
        shards: Arc<ShardRegistry>,
        on_undeliverable: FailureHandler,
        machine_version: ClusterMachineVersion,
    ) -> Self {
        Self { shards, on_undeliverable, machine_version, state: Mutex::default(), on_change: Notify::new() }
    }

    fn lock(&self) -> MutexGuard<'_, OutboxState> {
        self.state.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    /// Queues messages of shard `source`. Delivery starts at once, or when the shard handles are set. Must be called
    /// within the runtime.
    pub fn send(self: &Arc<Self>, source: u32, messages: Vec<OutboxMessage>) {
        let mut state = self.lock();
        let epoch = state.epochs.get(source);
        for message in messages {
            let pair = (source, message.target_shard);
            let queue = state.queues.entry(pair).or_default();
            queue.waiting.push_back(message);
            // Only the first unsent message starts a sender, whose command takes the later messages along.
            if queue.waiting.len() == queue.sent + 1 && queue.senders < SENDERS_MAX {
                queue.senders += 1;
                tokio::spawn(self.clone().deliver(MessageDelivery { pair, epoch }));
            }
        }
    }

    /// Returns whether a message is being delivered, or its source has not applied the acknowledgement yet.
    pub fn is_busy(&self) -> bool {
        self.lock().queues.values().any(|queue| queue.senders > 0 || queue.is_acknowledging)
    }

    /// Drops the messages of a shard, because another peer leads it and sends them.
    pub fn on_leadership_lost(&self, source: u32) {
        let mut state = self.lock();
        state.epochs.advance(source);
        state.queues.retain(|pair, _| pair.0 != source);
        drop(state);
        self.on_change.notify_waiters();
    }

    /// Waits until every target has applied all messages of `source` up to `sequence`; returns false if another peer
    /// delivers them now.
    pub async fn wait_delivered(&self, source: u32, sequence: u64) -> bool {
        let epoch = self.lock().epochs.get(source);
        loop {
            let change = self.on_change.notified();
            {
                let state = self.lock();
                if state.epochs.get(source) != epoch {
                    return false;
                }
                let mut queues = state.queues.range((source, 0)..=(source, u32::MAX));
                if !queues.any(|(_, queue)| queue.waiting.front().is_some_and(|message| message.sequence <= sequence)) {
                    return true;
                }
            }
            change.await;
        }
    }

    /// Delivers the messages of a pair until none is left, or the rest must wait for another task's command.
    async fn deliver(self: Arc<Self>, delivery: MessageDelivery) {
        self.shards.wait_ready().await;
        while let Some(group) = self.next_group(delivery) {
            if !self.send_until_applied(delivery, delivery.pair.1, group.command).await {
                return;
            }
            if let Some(queue) = self.lock().queue_of(delivery) {
                queue.remove_applied(group.last_sequence);
                if !queue.is_acknowledging {
                    queue.is_acknowledging = true;
                    tokio::spawn(self.clone().acknowledge(delivery));
                }
            }
            self.on_change.notify_waiters();
        }
    }

    /// Tells the source of a pair which messages its target has applied, until it knows of all of them.
    async fn acknowledge(self: Arc<Self>, delivery: MessageDelivery) {
        let (source, target_shard) = delivery.pair;
        while let Some(sequence) = self.next_acknowledgement(delivery) {
            let kind = Some(command::Kind::OutboxAcknowledged(OutboxAcknowledged { target_shard, sequence }));
            if !self.send_until_applied(delivery, source, Command { tenant: String::new(), kind }).await {
                return;
            }
        }
    }

    fn is_obsolete(&self, delivery: MessageDelivery) -> bool {
        self.lock().queue_of(delivery).is_none()
    }

    /// Returns the messages to deliver now; `None` ends the task.
    fn next_group(&self, delivery: MessageDelivery) -> Option<OutboxGroup> {
        let mut state = self.lock();
        let queue = state.queue_of(delivery)?;
        let most = if self.machine_version.get().is_at_least(MESSAGE_GROUPS) { GROUP_MESSAGES_MAX } else { 1 };
        let group = queue.next_group(most);
        queue.senders -= usize::from(group.is_none());
        group
    }

    /// Returns the sequence to acknowledge now; `None` ends the task.
    fn next_acknowledgement(&self, delivery: MessageDelivery) -> Option<u64> {
        let mut state = self.lock();
        let queue = state.queue_of(delivery)?;
        queue.is_acknowledging = queue.unacknowledged.is_some();
        queue.unacknowledged.take()
    }

    /// Proposes a command until the shard has applied it. Returns false if this server will never succeed: the shard
    /// has stopped, another peer leads the source, or the shard rejects the message, which is a bug and stops the
    /// server with an error.
    async fn send_until_applied(&self, delivery: MessageDelivery, shard: u32, command: Command) -> bool {
        let mut delay = RETRY_DELAY_MIN;
        while !self.is_obsolete(delivery) {
            match self.shards.propose(shard, command.clone()).await {
                Ok(Ok(_)) => return true,
                Ok(Err(error)) if error.is_retryable() => {}
                Ok(Err(error)) => {
                    let shard = shard_name(shard);
                    (self.on_undeliverable)(ServerFailure::other(format!(
                        "shard {shard} refused a message from another shard: {error}"
                    )));
                    return false;
                }
                // The shard has stopped. The source keeps the message and sends it again after a restart.
                Err(_) => return false,
            }
            sleep(delay).await;
            delay = (delay * 2).min(RETRY_DELAY_MAX);
        }
        false
    }
}

#[cfg(test)]
#[path = "tests/outbox.rs"]
mod tests;
