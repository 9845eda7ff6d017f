"""Runs a server as a process, with its signals and exit codes.

`main` calls `_run_once`, which starts a `Server`, waits for its end and stops it. What follows depends on that end:

* After a requested stop, the process exits with 0.
* If the server has stopped to take a new copy of its data (`Resync`), another `Server` starts in the same process.
* After damage, a member of a cluster usually executes itself again, in order to replace its data (`_on_damage`).
* After any other failure, the process exits with 1, or with `EXIT_CONFIG` if a restart would not help.

SIGTERM and SIGINT end the process at once during the start. Later, they begin an orderly stop, and the same signal a
second time ends the process.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import signal
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path
from typing import NoReturn, TextIO

from littlehorse._process.loggers import logger_of
from littlehorse._server import engine
from littlehorse._server.cluster.bootstrap import configured_servers
from littlehorse._server.cluster.failure_report import report_failure
from littlehorse._server.cluster.replacement import START_FAILED
from littlehorse._server.cluster.resync import Resync
from littlehorse._server.errors import EngineFailed, FailureKind, ServerExpelled, ServerFailure, StartError
from littlehorse._server.monitoring.audit import AuditLog
from littlehorse._server.monitoring.health_port import default_address, serving
from littlehorse._server.monitoring.log import Log
from littlehorse._server.monitoring.metric_samples import MetricSamples
from littlehorse._server.monitoring.server_status import ServerLifecycle, State
from littlehorse._server.monitoring.stop_watchdog import watching_stop
from littlehorse._server.server import Server, describe_error, health_handlers
from littlehorse._server.settings.config import ServerConfig, resolve_settings
from littlehorse._server.settings.setting_sources import InvalidSetting
from littlehorse._server.storage import damage, file_permissions, panics
from littlehorse._server.web_supervisor import supervising

logger = logger_of(__name__)

# Exit code for supervisors: a restart does not help until the configuration or the environment changes (EX_CONFIG of
# sysexits.h).
EXIT_CONFIG = 78
# Process id of the first process of a container.
INIT_PID = 1
# How often the waiting main thread handles signals.
SIGNAL_INTERVAL = 0.2


def main(arguments: Sequence[str], program: str = "lh server start") -> int:
    """Runs a server until SIGTERM or SIGINT. Returns the exit code: 0 = stopped on request, 1 = failed, 2 = invalid
    settings, `EXIT_CONFIG` = cannot start, and a restart would fail again."""
    # The default action of SIGHUP would end the process.
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    file_permissions.hide_new_files()
    try:
        resolved = resolve_settings(arguments, program, os.environ)
    except InvalidSetting as error:
        _print_line(f"{program}: {error}", sys.stderr)
        return 2
    config = resolved.config
    try:
        log = Log(config.log_format, config.log_file)
    except OSError as error:
        _print_line(f"{program}: The log cannot be written: {describe_error(error)}", sys.stderr)
        return EXIT_CONFIG
    signal.signal(signal.SIGHUP, lambda _signal, _frame: _on_sighup(log))
    logger.info("process %d is starting; settings: %s", os.getpid(), resolved.summary)
    for warning in resolved.warnings:
        logger.warning("%s", warning)
    if sys.platform == "darwin":
        logger.warning("on macOS, a power cut during a compaction may damage the stores: use Linux in production")
    exit_code, has_started = 1, True
    try:
        resync = Resync(config.data_dir, configured_servers(config))
        failure, starts_again = _run_once(config, log, resync)
        while starts_again:
            failure, starts_again = _run_once(config, log, resync)
    except (EngineFailed, ServerExpelled) as error:
        failure = error.failure
        exit_code = EXIT_CONFIG if error.is_permanent else 1
        has_started = not isinstance(error, EngineFailed)
    except StartError as error:
        if error.failure.kind.is_damage:
            return _on_damage(config, log, program, error.failure, is_stopping=False, has_started=False)
        _report_full_disk(config.data_dir, error.failure)
        log.write_exit_reason(f"{program}: {error}")
        return EXIT_CONFIG if error.is_permanent else 1
    except Exception:  # a bug; threads of the engine would keep the process alive, which no supervisor could notice
        logger.exception("the server failed during its start and must be restarted")
        os._exit(1)
    if failure is not None and _is_lost(config.data_dir):
        _exit_now(log, f"{program}: The files in {config.data_dir} have disappeared. {damage.LOST}.", EXIT_CONFIG)
    if failure is not None and failure.kind is FailureKind.MACHINE_PANIC:
        cause = failure.cause.splitlines()[0].removesuffix(".")
        is_repeated = panics.record(config.data_dir, cause)
        sentence = f"{cause}. {panics.HOPELESS if is_repeated else panics.RESTART}"
        report_failure(config.data_dir, sentence)
        _exit_now(log, f"{program}: {sentence}.", EXIT_CONFIG if is_repeated else 1)
    if failure is not None and failure.kind.is_damage:
        os._exit(_on_damage(config, log, program, failure, is_stopping=resync.is_cancelled, has_started=has_started))
    if failure is not None:
        _report_full_disk(config.data_dir, failure)
        _exit_now(log, f"{program}: {failure}", exit_code)
    logger.info("stopped")
    return 0


def _report_full_disk(data_dir: Path, failure: ServerFailure) -> None:
    """Tells the other members if a full disk is why this server ends: a restart alone does not help then."""
    if failure.kind is FailureKind.DISK_FULL:
        report_failure(data_dir, f"the disk under {data_dir} is full: free some space, then start the server again")


def _is_lost(data_dir: Path) -> bool:
    """Returns whether the directory of a server that has run would count as new at the next start."""
    try:
        return engine.stored_identity(str(data_dir)) is None
    except OSError:  # the next start reports it
        return False


def _run_once(config: ServerConfig, log: Log, resync: Resync) -> tuple[ServerFailure | None, bool]:
    """Runs one server. Returns the reason of a failure, and whether to start again with a new data copy.

    Raises StartError.
    """
    lifecycle = ServerLifecycle(MetricSamples)
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda received, _frame: _end_start(received))
    # Probes are served first: a new server may have to wait for the others, and to copy their data.
    with (
        serving(config.health or default_address(config.listen), health_handlers(config, lifecycle)),
        watching_stop(config.drain_seconds, lambda: lifecycle.samples(), log.write_exit_reason) as begin_stop,
    ):
        server = Server(config, resync, lifecycle)
        signal.signal(signal.SIGHUP, lambda _signal, _frame: _on_sighup(log, server.audit))

        def stop(received: int, _frame: object) -> None:
            begin_stop()
            resync.cancel()
            _on_stop_signal(server, received)

        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, stop)
        failure = _serve(server, config)
        if failure is not None or not resync.is_due:
            return failure, False
        # From here on a signal ends the process at once. One that arrived just before has cancelled the restart.
        server.lifecycle.set_state(State.STARTING)
        if resync.is_cancelled:
            return None, False
        resync.finish()
    return None, True


def _serve(server: Server, config: ServerConfig) -> ServerFailure | None:
    """Runs a server from start to stop; returns the reason of a failure, or None. Raises StartError."""
    address = _start(server)
    _print_line(f"ready {address}", sys.stdout)
    with _dashboard(server, config):
        failure = server.wait()
    if failure is not None:
        return failure._replace(lead="The server failed and must be restarted: ")
    if server.expulsion is not None:
        # An orderly stop could wait for replies of the cluster for a minute, and these data are not used again.
        raise ServerExpelled(server.expulsion, is_permanent=True)
    failure = server.stop()
    if server.damage.is_due:
        return server.damage.known
    return None if failure is None else failure._replace(lead="The server did not shut down cleanly: ")


def _start(server: Server) -> str:
    """Starts the server in another thread: that may take minutes, and only the main thread handles signals."""
    executor = ThreadPoolExecutor(max_workers=1, thread_name_prefix="start")
    starting = executor.submit(server.start)
    executor.shutdown(wait=False)
    while not starting.done():
        wait([starting], timeout=SIGNAL_INTERVAL)
    return starting.result()


@contextlib.contextmanager
def _dashboard(server: Server, config: ServerConfig) -> Iterator[None]:
    """Runs the web process beside a server. Without a login it shows what the principal `anonymous` may see."""
    settings = server.web_settings
    if settings is None and config.dashboard != "off":
        logger.info(
            "There is no dashboard: the server identifies callers only by client certificates, which browsers cannot "
            "present to it"
        )
    with contextlib.nullcontext() if settings is None else supervising(settings) as supervisor:
        server.dashboard_address = supervisor.url if supervisor else ""
        yield


def _on_damage(
    config: ServerConfig, log: Log, program: str, failure: ServerFailure, *, is_stopping: bool, has_started: bool
) -> int:
    """Starts this process again if it can replace its data, because threads of a failed engine may be blocked.
    Otherwise logs what helps, and returns the exit code."""
    data_dir = config.data_dir
    cause = damage.without_advice(failure)
    try:
        if is_member := damage.is_member(data_dir):
            damage.record(data_dir, failure)
        can_replace = is_member and damage.replacement_obstacle(data_dir) is None
    except OSError as error:
        log.write_exit_reason(f"{program}: {cause}. That cannot be recorded: {describe_error(error)}")
        return EXIT_CONFIG
    if not can_replace:
        report_failure(data_dir, sentence := damage.with_advice(data_dir, failure))
        log.write_exit_reason(f"{program}: {sentence}.")
        return EXIT_CONFIG
    # OLDER_COPY gets no automatic restart: an operator has put that copy there, perhaps to restore all servers, and
    # decides whether it is discarded.
    if not is_stopping and failure.kind is not FailureKind.OLDER_COPY:
        if failure.kind is FailureKind.LOST_WRITES:
            logger.error("%s. After the restart, %s", cause, damage.last_copy(data_dir / damage.SET_ASIDE))
        logger.error("%s", sentence := f"{cause}: this server restarts to replace itself")
        report_failure(data_dir, f"{sentence}. If it does not return, its log says what it waits for")
        environment = os.environ | {START_FAILED: "" if has_started else "1"}
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], environment)
    sentence = f"{cause}. At its next start, this server sets this data aside and gets a new copy from the others"
    report_failure(data_dir, sentence)
    log.write_exit_reason(f"{program}: {sentence}.")
    return 0 if is_stopping else EXIT_CONFIG


def _exit_now(log: Log, sentence: str, exit_code: int) -> NoReturn:
    """Ends the process at once. An orderly exit would wait for threads of an engine that no longer responds, or take
    the interpreter away from them."""
    log.write_exit_reason(sentence)
    os._exit(exit_code)


def _print_line(line: str, stream: TextIO) -> None:
    """Prints a line. An error is only logged: a full disk or a closed pipe must not end the server."""
    try:
        print(line, file=stream, flush=True)
    except OSError as error:
        # Unwritten text in the buffer would fail again at the interpreter's exit and change the exit code.
        os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())
        logger.warning("cannot print %r: %s", line, error)


def _on_sighup(*logs: Log | AuditLog | None) -> None:
    """Reopens the log files on SIGHUP, the signal that log rotation sends."""
    for log in logs:
        if log is None:
            continue
        try:
            log.reopen()
            logger.info("SIGHUP: %s continues", log.name)
        except OSError as error:
            logger.warning("SIGHUP: %s continues in the old file: %s", log.name, error)


def _on_stop_signal(server: Server, received: int) -> None:
    """Stops the server in order on the first signal; a second one ends the process at once."""
    name = signal.Signals(received).name
    if server.lifecycle.status().state is State.STARTING:
        _end_start(received)
    logger.info("%s: stopping", name)
    signal.signal(received, signal.SIG_DFL)
    if os.getpid() == INIT_PID:
        # The first process of a container has no default action for signals. A Python handler would run only when the
        # main thread returns to the interpreter, which may be waiting for the engine.
        libc = ctypes.CDLL(None)
        libc.signal(received, libc._exit)
    server.request_stop()


def _end_start(received: int) -> None:
    """Ends the process during its start. No client has been served, and the data can be recovered as after a crash."""
    logger.info("%s: stopped during the start", signal.Signals(received).name)
    os._exit(0)
