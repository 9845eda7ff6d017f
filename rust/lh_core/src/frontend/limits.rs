//! Defines every limit of the frontend with its reason. No limit of a connection is left to a library's default.

use std::time::Duration;

/// Maximum number of concurrent streams (calls) per connection. Each poller holds one; other clients rarely need more
/// than a few dozen.
pub const MAX_STREAMS_PER_CONNECTION: u32 = 1_000;

/// Decoded size of the headers of one request: enough for large tokens (08/X-9 requires 8 KiB), and still a bound for
/// floods.
pub const MAX_HEADER_LIST_BYTES: u32 = 16 * 1024;

/// Maximum size of the text and the details of an error in response headers. Java clients accept 8 KiB of headers and
/// close the whole connection beyond; others fail the call between 8 and 16 KiB. The rest is for other headers,
/// including those of proxies.
pub const MAX_STATUS_BYTES: usize = 6 * 1024;

/// Streams that a client resets before the server accepts them. More of them close the connection (rapid reset,
/// CVE-2023-44487). A client may give up all its calls while the server pauses.
pub const MAX_PENDING_ACCEPT_RESET_STREAMS: usize = MAX_STREAMS_PER_CONNECTION as usize;

/// Streams that the server resets because of a client's errors. More of them close the connection (MadeYouReset,
/// CVE-2025-8671).
pub const MAX_LOCAL_ERROR_RESET_STREAMS: usize = 1_024;

/// Time from accepting a connection to the HTTP/2 preface, so that half-open connections do not accumulate.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of concurrent TLS handshakes. Further connections are closed, and clients retry later. Half-open
/// handshakes end after [`HANDSHAKE_TIMEOUT`], so an attacker must open this many in that time to block others.
pub const MAX_TLS_HANDSHAKES: usize = 2_048;

/// TLS handshakes that start per [`CONNECTION_RATE_WINDOW`]. Each takes 0.1 to 0.6 ms of CPU time, and calls in
/// progress need some, too.
pub const TLS_HANDSHAKES_PER_WINDOW: u32 = 1;

/// Minimum interval between log lines about failed handshakes: a refused client retries at once.
pub const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Interval between checks of the certificate files. They have a few kilobytes, so it can be short, and new ones are
/// soon in use.
pub const CERTIFICATE_RELOAD_INTERVAL: Duration = Duration::from_secs(2);

/// Maximum number of tokens that are cached or being introspected, of some 200 bytes each. Further ones are refused
/// until some have expired.
pub const MAX_TOKENS: usize = 10_000;

/// Deadline of the identity provider for the introspection of a token.
pub const IDENTITY_PROVIDER_DEADLINE: Duration = Duration::from_secs(5);

/// How long an introspected token is accepted without asking the provider again. A revoked token still works for this
/// time (08/N-6).
pub const TOKEN_CACHE_TTL: Duration = Duration::from_secs(60);

/// Age at which a token in use is introspected again, well before [`TOKEN_CACHE_TTL`] ends.
pub const TOKEN_REFRESH_AFTER: Duration = Duration::from_secs(30);

/// Interval between checks of the token of a stream that gets tasks. With [`TOKEN_REFRESH_AFTER`], it is less than
/// [`TOKEN_CACHE_TTL`].
pub const STREAM_TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// A stream whose token has expired stays usable if its principal has used a newer one within this time. Workers call
/// the server at least once a minute.
pub const TOKEN_SUCCESSION_TIME: Duration = Duration::from_secs(90);

/// Replaces [`TOKEN_CACHE_TTL`] while the provider does not answer: payments must not stop because it restarts.
pub const TOKEN_CACHE_TTL_PROVIDER_DOWN: Duration = Duration::from_secs(10 * 60);

/// Connections that may wait to be accepted, if the system allows as many (Linux: `net.core.somaxconn`).
pub const ACCEPT_BACKLOG: i32 = 4_096;

/// Connections that are accepted per [`CONNECTION_RATE_WINDOW`]. A thousand workers that reconnect at once are served
/// in little more than a second, and ten thousand connections of an attacker leave most of the thread's time to other
/// connections.
pub const ACCEPTS_PER_WINDOW: u32 = 2;

/// Connections that are closed per [`CONNECTION_RATE_WINDOW`]. It must exceed [`ACCEPTS_PER_WINDOW`], or reconnecting
/// clients find no free permit.
pub const CLOSES_PER_WINDOW: u32 = 4;

/// Window of the rates at which connections are accepted, encrypted and closed.
pub const CONNECTION_RATE_WINDOW: Duration = Duration::from_millis(1);

/// Connections beyond the limit that are answered with an error at a time; further ones are closed without a response.
pub const MAX_REFUSED_CONNECTIONS: usize = 256;

/// Refused requests whose rest is received and discarded at a time; further ones are reset.
pub const MAX_REFUSED_REQUESTS: usize = 4_096;

/// A shutdown waits for outstanding tasks until no report has arrived for this time.
pub const REPORT_IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the rest of a refused request is received and discarded.
pub const REFUSED_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// How long calls on a refused connection are answered, and how long its client may then take to close it.
pub const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);

/// Memory of a call without its messages: stream, headers, future, and its command or read in a shard.
pub const CALL_BYTES: usize = 4 * 1024;

/// Buffer space that is reserved for a message before it arrives: the length that a client announces reserves no more.
pub const RECEIVE_BUFFER_BYTES: usize = 256 * 1024;

/// Space that may be reserved as a multiple of the bytes received so far, which are copied whenever the buffer grows.
pub const RECEIVE_BUFFER_GROWTH: usize = 4;

/// Tasks for a worker are sent in chunks of about this size, which an HTTP/2 frame can hold.
pub const TASK_FRAME_BYTES: usize = 16 * 1024;

/// An outgoing message of at least this size counts against the memory limit, and its client must read it in time.
pub const LARGE_MESSAGE_BYTES: usize = 64 * 1024;

/// How long a client may take to read a large message: the largest one at 70 KB/s.
pub const SLOW_READER_DEADLINE: Duration = Duration::from_secs(60);

/// Interval between checks for clients that do not read.
pub const SLOW_READER_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Maximum size of an inbound message (01/SIZ-4, 08/X-1).
pub const MAX_MESSAGE_BYTES: usize = 4 * 1024 * 1024;

/// Deadline of a unary RPC (03/E-002).
pub const RPC_DEADLINE_S: u64 = 60;

/// Deadline of a long-running administrative RPC: a backup of a terabyte at 20 MB/s.
pub const LONG_RPC_DEADLINE_S: u64 = 15 * 3600;

/// Interval between HTTP/2 pings of the server, which detect dead clients behind silent poll streams. Pings of clients
/// are always tolerated (04/TW-34j).
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);

/// A client that does not answer a ping within this time is disconnected.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);

/// Bytes that a connection may read before it yields to other tasks: some 0.05 ms.
pub const READ_BYTES_PER_YIELD: usize = 128 * 1024;

/// Receive window per stream: a small request fits without a round trip.
pub const STREAM_WINDOW_BYTES: u32 = 1024 * 1024;

/// Receive window per connection.
pub const CONNECTION_WINDOW_BYTES: u32 = 4 * 1024 * 1024;

/// Maximum number of unsent bytes per stream that a slow reader can occupy.
pub const MAX_SEND_BUFFER_BYTES: usize = 1024 * 1024;

/// Maximum size of a poll. It consists of ids and names, which the log repeats with each claim.
pub const MAX_POLL_BYTES: usize = 2 * 1024;

/// Maximum number of open poll streams of a worker session, as many as a connection can have.
pub const MAX_SESSION_STREAMS: usize = MAX_STREAMS_PER_CONNECTION as usize;

/// Maximum number of calls in progress in a worker session: a report and a watch for each poll of a full stream.
pub const MAX_SESSION_CALLS: usize = 20_000;

/// Maximum number of attempts for which the heartbeats of a worker session count, of some 200 bytes each.
pub const MAX_SESSION_ATTEMPTS: usize = 100_000;

/// A response of a worker session takes no more tasks from this size on, so that acknowledgements never wait long.
pub const SESSION_RESPONSE_BYTES: usize = 48 * 1024;

/// Time without a heartbeat after which the polls of a session are withdrawn: less than any heartbeat timeout, so that
/// no retry goes to the same silent worker. If it was only slow, it polls again.
pub const SESSION_SILENCE: Duration = Duration::from_millis(1_500);

/// Time without a ping after which the polls of a session are withdrawn too, because the worker's event loop is
/// blocked. That loop sends a ping every second.
pub const SESSION_PING_TIMEOUT: Duration = Duration::from_millis(2_500);

/// Silence after which the end of a session says nothing about its worker: the server or a proxy may have closed the
/// connection because of that silence. It is far below [`KEEPALIVE_INTERVAL`].
pub const SESSION_EVIDENCE_SILENCE_MAX: Duration = Duration::from_secs(10);

/// Heartbeats of an attempt that are passed to its shard in each heartbeat timeout. The others cost nothing.
pub const HEARTBEATS_PER_TIMEOUT: u32 = 5;

/// How long a heartbeat waits for its shard before a later one replaces it.
pub const HEARTBEAT_DEADLINE: Duration = Duration::from_secs(2);

/// Maximum time that a call which watches a run or an attempt waits before it returns: less than [`RPC_DEADLINE_S`],
/// and than the minute after which proxies often close a silent request.
pub const MAX_WATCH_TIME: Duration = Duration::from_secs(50);

/// How long progress waits for a shard without a leader before its worker repeats it.
pub const PROGRESS_DEADLINE: Duration = Duration::from_secs(5);

/// Number of runs above its own that a progress message may reach. Each keeps a copy in memory.
pub const PROGRESS_ANCESTORS_MAX: usize = 4;

/// Maximum size of a progress message: a client that begins to follow a run gets as much recent progress.
pub const MAX_PROGRESS_BYTES: usize = 64 * 1024;

/// Attempts whose TaskDef is cached because they report progress, of some 300 bytes each.
pub const MAX_REPORTING_ATTEMPTS: usize = 10_000;

/// Requests that may wait for a Python handler; further ones are refused with RetryInfo instead of accumulating.
pub const MAX_QUEUED_COLD_REQUESTS: usize = 1_024;

/// Administrative changes that may wait for the audit log, in 16 MB at most. Further ones are lost while the disk
/// hangs.
pub const MAX_PENDING_AUDIT_CHANGES: usize = 1_000;

/// Different refusals that may wait for the audit log, which is written once a second: 100 lines each time are 3 GB a
/// day.
pub const MAX_PENDING_AUDIT_REFUSALS: usize = 100;

/// Maximum length of a name in the audit log that a client has chosen, in characters.
pub const MAX_AUDIT_NAME_CHARS: usize = 200;

/// Maximum size of a request in the audit log.
pub const MAX_AUDIT_REQUEST_BYTES: usize = 16 * 1024;

/// Delay after which clients of an overloaded server should repeat a call (08/Q-8).
pub const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Interval at which the free disk space and the state of the shards are reported to health checks.
pub const HEALTH_UPDATE_INTERVAL: Duration = Duration::from_millis(500);

/// Interval at which a waiting call looks again for an event of a run that only other servers store. Such calls are
/// few, and people or other services wait for them.
pub const REMOTE_EVENT_INTERVAL: Duration = Duration::from_millis(200);

/// Number of claims that one request reconciles, each with a command.
pub const MAX_CLAIM_SETTLEMENTS: usize = 1_000;

/// Time in which a shard must list the claims of a worker. A shard without a leader must not delay the lists of the
/// other shards.
pub const CLAIM_LIST_DEADLINE: Duration = Duration::from_millis(1_500);

/// Time between the end of a session and the marking of its worker's claims. Most attempts of a worker that is alive
/// have ended by then.
pub const DISCONNECTION_DELAY: Duration = Duration::from_millis(500);

/// Time after which marks that a shard has refused are proposed again: little beside the wait for the worker's return.
pub const REFUSED_MARKS_DELAY: Duration = Duration::from_secs(2);
