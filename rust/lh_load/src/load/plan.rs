//! Defines the settings of a drive.

use std::time::Duration;

use super::tls::TlsFiles;

/// Policy for starting runs.
#[derive(Clone, Copy, Debug)]
pub enum StartPolicy {
    /// Keeps this number of runs in flight: a new run starts when one finishes (closed loop).
    InFlight(usize),
    /// Starts runs at this rate whatever the server does (open loop), so that a slow server does not reduce the load.
    PerSecond(f64),
}

/// All settings of a drive. `USAGE` in `main.rs` describes them.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Name of the subcommand, which the output repeats.
    pub case: &'static str,
    /// When runs start.
    pub pace: StartPolicy,
    /// `HOST:PORT` of each server.
    pub servers: Vec<String>,
    /// Name of an existing WfSpec and of its TaskDef; `None` = the drive registers its own.
    pub name: Option<String>,
    /// Certificates; `None` = connections are not encrypted.
    pub tls: Option<TlsFiles>,
    /// Process id of the server, if its CPU time is to be measured.
    pub server_process: Option<u32>,
    /// TASK nodes per run.
    pub length: u32,
    /// Whether a run has two TASK nodes that lead to each other and are visited `length` times together, instead of a
    /// chain.
    pub is_loop: bool,
    /// NOP nodes that a run passes between two TASK nodes.
    pub nops: u32,
    /// Number of tasks of each run that may execute at a time; `None` = there is no limit.
    pub running: Option<u32>,
    /// Timeout of a task's attempt, in seconds. The deadline outlives the task: what a server does about deadlines of
    /// finished tasks is visible only in drives that are longer than this.
    pub task_timeout_s: i32,
    /// Length of the measured window; the longest one if `window_tasks` is set.
    pub window: Duration,
    /// Length of the load before the window; the longest one if `warmup_tasks` is set.
    pub warmup: Duration,
    /// Number of reported tasks after which the window starts.
    pub warmup_tasks: Option<u64>,
    /// Number of tasks reported in the window after which it ends.
    pub window_tasks: Option<u64>,
    /// HTTP/2 connections, over all servers.
    pub connections: usize,
    /// Poll streams per connection.
    pub streams: usize,
    /// Whether each stream is a worker session, which carries its reports, too.
    pub uses_session: bool,
    /// Number of waiting polls, over all streams.
    pub polls: usize,
    /// Length of the STR that each run, task input and task output carries.
    pub payload_bytes: usize,
    /// Time in which the runs in flight may finish after the window.
    pub drain: Duration,
    /// Number of finished runs that are read back.
    pub verify: usize,
}

impl Plan {
    /// Returns the number of NodeRuns from one task of a run to the next.
    pub fn spacing(&self) -> u32 {
        self.nops + 1
    }

    /// Returns the last position of a finished run: its EXIT node follows the last task.
    pub fn last_position(&self) -> u32 {
        (self.length - 1) * self.spacing() + 2
    }
}
