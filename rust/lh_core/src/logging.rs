//! Writes the engine's lines to the server's log: standard error, in the format of the lines from Python.
//!
//! A write to standard error can block, because its disk hangs or nobody reads its pipe. So a server queues its lines,
//! and only one dedicated thread writes them (03/E-1901).

use std::{
    fmt::Arguments,
    io::{self, Write},
    panic,
    sync::{
        OnceLock,
        atomic::{AtomicBool, AtomicUsize, Ordering},
        mpsc::{self, Receiver, SyncSender},
    },
    thread,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use jiff::Timestamp;
use lh_machine::invariants::{self, InvariantViolation};

/// Name of the engine among the loggers of Python.
const LOGGER: &str = "littlehorse.engine";

/// Lines that may wait for standard error. Further ones are dropped and counted.
const QUEUED_LINES_MAX: usize = 1024;

/// Number of broken invariants that each get a line, which is enough to show how a fault has begun.
const VIOLATIONS_LOGGED_IN_FULL: u64 = 16;

/// Longest wait for the queued lines. A log that takes longer hangs, and must not keep a dying server alive.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Queue of the writing thread. Without that thread, as in programs other than the server, callers write themselves.
static QUEUE: OnceLock<Option<SyncSender<String>>> = OnceLock::new();

/// Number of lines that are queued or being written.
static UNWRITTEN: AtomicUsize = AtomicUsize::new(0);

/// Number of dropped lines that the log does not mention yet.
static DROPPED: AtomicUsize = AtomicUsize::new(0);

/// Whether lines are JSON. The setting is global because a process has one log.
static AS_JSON: AtomicBool = AtomicBool::new(false);

/// Starts the writing thread, and sets the format of all further lines. Panics are logged in this format, too.
pub fn init(as_json: bool) {
    AS_JSON.store(as_json, Ordering::Relaxed);
    QUEUE.get_or_init(|| {
        let (queue, lines) = mpsc::sync_channel(QUEUED_LINES_MAX);
        thread::Builder::new().name("lh-stderr".to_owned()).spawn(|| write_queued(lines)).ok().map(|_| queue)
    });
    panic::set_hook(Box::new(|panic| {
        write("CRITICAL", format_args!("{panic}"));
        flush();
    }));
    invariants::set_reporter(log_violation);
}

/// Logs the first violations, and then ever fewer, because each command of a damaged run may cause one.
fn log_violation(violation: &InvariantViolation) {
    let count = violation.count;
    if count <= VIOLATIONS_LOGGED_IN_FULL || count.is_power_of_two() {
        write("ERROR", format_args!("{violation}, and skipped a step (violation {count}). Please report this bug."));
    }
}

/// Waits until the queued lines are written, at most for a second.
pub fn flush() {
    let start = Instant::now();
    while UNWRITTEN.load(Ordering::SeqCst) > 0 && start.elapsed() < FLUSH_TIMEOUT {
        thread::sleep(Duration::from_millis(1));
    }
}

/// Logs a warning for the operator. A failed write (standard error is closed, its disk is full) is no reason to stop.
pub fn warn(line: Arguments<'_>) {
    write("WARNING", line);
}

fn write(level: &str, message: Arguments<'_>) {
    let line = line_of(level, message);
    let Some(Some(queue)) = QUEUE.get() else { return write_now(&line) };
    UNWRITTEN.fetch_add(1, Ordering::SeqCst);
    if queue.try_send(line).is_err() {
        DROPPED.fetch_add(1, Ordering::SeqCst);
        UNWRITTEN.fetch_sub(1, Ordering::SeqCst);
    }
}

fn write_queued(lines: Receiver<String>) {
    for line in lines {
        write_now(&line);
        let dropped = DROPPED.swap(0, Ordering::SeqCst);
        if dropped > 0 {
            write_now(&line_of("WARNING", format_args!("the log was too slow, so {dropped} lines were dropped")));
        }
        UNWRITTEN.fetch_sub(1, Ordering::SeqCst);
    }
}

fn line_of(level: &str, message: Arguments<'_>) -> String {
    format(SystemTime::now(), level, &message.to_string(), AS_JSON.load(Ordering::Relaxed))
}

fn write_now(line: &str) {
    // A single write, because other writers append to the same file.
    let _ = io::stderr().write_all(line.as_bytes());
}

fn format(now: SystemTime, level: &str, message: &str, as_json: bool) -> String {
    // A clock before 1970 belongs to a machine whose time was never set.
    let since_ms = now.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis());
    let time = i64::try_from(since_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or_default();
    if as_json {
        let message = serde_json::Value::from(message);
        format!(r#"{{"time":"{time:.3}","level":"{level}","logger":"{LOGGER}","message":{message}}}"#) + "\n"
    } else {
        format!("{time:.3} {level} {LOGGER}: {message}\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Both forms are those of `littlehorse._server.monitoring.log` in Python.
    #[test]
    fn a_line_has_time_level_and_logger() {
        let now = UNIX_EPOCH + Duration::from_millis(1_800_000_000_042);
        let text = format(now, "WARNING", "the disk is slow", false);
        assert_eq!(text, "2027-01-15T08:00:00.042Z WARNING littlehorse.engine: the disk is slow\n");
        let json = format(now, "CRITICAL", "two\nlines, a \"quote\"", true);
        let expected = r#"{"time":"2027-01-15T08:00:00.042Z","level":"CRITICAL","logger":"littlehorse.engine","message":"two\nlines, a \"quote\""}"#;
        assert_eq!(json, format!("{expected}\n"));
    }
}
