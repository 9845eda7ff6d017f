//! Implements a server without its Python half, and the client that Python task workers use.
//!
//! ```text
//!   frontend/      listeners, checks, routes, hot RPCs ──ShardMessage──► shard/ batches, log, machine
//!   effects/       timers, task dispatch and outbox, after the commit ◄──EffectExecutor──┘
//!   peers/         connections to the other servers of the cluster
//!   ports/         interfaces between these folders   environment.rs    the operating system behind them
//!   logging.rs     lines in the server's log          movable_clock.rs  a clock that tests move
//!   traces/        samples runs, and queues their spans for the export
//!   encryption/    the keys of this process, and the encryption of what it writes to files
//!   engine/        assembles one server; the crate lh_python exposes it to Python
//!   worker_client/ the connections of Python workers and clients: needs no server in its process
//! ```
#![deny(unsafe_code)]

pub mod allocator;
pub mod effects;
pub mod encryption;
pub mod engine;
pub mod environment;
pub mod frontend;
pub mod logging;
pub mod movable_clock;
pub mod peers;
pub mod ports;
pub mod shard;
pub mod traces;
pub mod worker_client;
