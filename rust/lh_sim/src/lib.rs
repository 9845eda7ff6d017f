//! Simulates one server or several in one process, by seed: the engine's shards, log, effects and machine on simulated
//! devices.
//!
//! ```text
//!   plan.rs (parameters of a seed) ──► run.rs ──► simulated_server.rs: one process after the other on devices/
//!                                       │           (process faults, clock, disk, store, background jobs)
//!                                       │  load/clients, workers, event_awaiters: define, start, read, report, await;
//!                                       │           some crash, are late or report falsely
//!                                       │  load/scripts: executes the activations of scripted workflows
//!                                       │  load/user_task_users, run_operators: do user tasks; stop, resume, delete
//!                                       │  load/schedules: start runs by the clock;  events.rs: sends events
//!                                       │  unblock.rs: after the faults, gives waiting runs what they wait for
//!                                       ▼
//!          history.rs (JSON lines) ──► checker/ ──► violations ◄── final_state.rs: stores and logs of all servers
//!
//!   several servers: network.rs delivers Raft messages and requests to leaders, and loses some; membership.rs adds and
//!   removes servers; replicas/ moves replicas between them; slot_moves.rs moves runs between shards; resync.rs copies
//!   data to lagging servers; liveness.rs checks that all respond after the faults
//! ```
//!
//! A simulation has one thread, one random generator and a clock that advances when all tasks are idle. So a seed
//! always gives the same history, which its trace hash shows. `history` and `checker` do not depend on the simulation:
//! tests with real processes may write the same lines.

pub mod checker;
mod clock_skew;
mod devices;
mod events;
pub mod fault_counts;
mod final_state;
pub mod history;
mod liveness;
mod load;
mod membership;
mod network;
pub mod plan;
mod random;
mod replay;
mod replicas;
mod resync;
pub mod run;
mod server;
mod simulated_cluster;
mod simulated_server;
mod simulation;
mod slot_moves;
mod specs;
mod step_limit;
mod unblock;
mod view;
