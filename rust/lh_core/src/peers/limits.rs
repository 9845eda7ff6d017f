//! Defines the limits of the network between servers, each with its reason.

use std::time::Duration;

/// The longest message in bytes: the largest requests and responses of clients fit, and so does an entry of the log.
pub const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// The longest handshake message in bytes: numbers, an address, a reason.
pub const HANDSHAKE_BYTES_MAX: usize = 4 << 10;

/// Bytes that may wait for a server that reads slowly. Messages beyond that are dropped, and Raft sends them again. A
/// group has no more than half of this in flight before it waits itself.
pub const SEND_QUEUE_BYTES_MAX: usize = 64 << 20;

/// Bytes that are written at once: many small messages of many shards cost one call.
pub const WRITE_BYTES: usize = 256 << 10;

/// Messages that are taken from a queue at once.
pub const MESSAGES_PER_READ: usize = 256;

/// How long a connection attempt may take, with its handshake: if a server is silent for longer, the others start an
/// election.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Delay before a server that could not be reached is tried again: well below an election timeout.
pub const RECONNECT_DELAY: Duration = Duration::from_millis(100);

/// Interval of pings on a stream without other messages: a little longer than [`STATUS_INTERVAL`], so that a request
/// stream needs none.
pub const PING_INTERVAL: Duration = Duration::from_millis(1_100);

/// A stream that receives nothing for this time is dead, even if it was not closed: the other server has stopped, or
/// the network drops what is sent. This is longer than a loaded machine delays a process; the longest message needs a
/// network of 130 Mbit/s.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

/// Number of refusals after which a server gives up because another process is connected under its number. With
/// [`RECONNECT_DELAY`] they take twice as long as [`IDLE_TIMEOUT`], after which the streams of a former process have
/// ended.
pub const DUPLICATE_REFUSALS_MAX: u32 = 80;

/// Minimum interval between log lines about refused connections: a refused server retries ten times a second.
pub const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Maximum number of connections whose handshake is not complete. Clients that only connect keep servers out for no
/// longer than [`CONNECT_TIMEOUT`].
pub const PENDING_HANDSHAKES_MAX: usize = 64;

/// Interval of status requests: a disk fills in minutes, and clocks drift even more slowly.
pub const STATUS_INTERVAL: Duration = Duration::from_secs(1);

/// Number of servers to which a server stays connected besides the leader of the metadata group: enough to outvote a
/// wrong clock, and all others in the usual clusters of up to seven servers.
pub const NEIGHBOURS: usize = 6;

/// Number of [`STATUS_INTERVAL`]s after which an unused connection closes. A handshake costs about as much as its pings
/// in this time.
pub const UNUSED_ROUNDS_MAX: u32 = 20;

/// Time in ns without a summary of all servers' statuses (see `on_demand.rs`) after which a server connects to all
/// others: longer than the election of another leader of the metadata group, which would otherwise open every
/// connection of the cluster.
pub const SUMMARY_TTL_NS: u64 = 5_000_000_000;

/// Time in ns within which a server must have responded to be available. It is shorter than the election of another
/// leader in place of one that is silent, so that no request waits for the silent one.
pub const RESPONSIVE_NS: u64 = 2_000_000_000;

/// Difference between clocks in µs above which not all of them are right: `lh cluster status` reports them.
pub const CLOCK_SKEW_WARNING_US: u64 = 1_000_000;

/// Round trip in ns above which a response says too little about a clock.
pub const CLOCK_SAMPLE_ROUND_TRIP_MAX_NS: u64 = 500_000_000;

/// How long the offset of a clock is valid, in ns: monotonic clocks drift by a fifth of a second in that time.
pub const CLOCK_SAMPLE_TTL_NS: u64 = 3_600_000_000_000;
