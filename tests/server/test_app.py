"""Tests a whole server process: start, serve, refuse to start, stop."""

from __future__ import annotations

import logging
import os
import queue
import signal
import socket
import subprocess
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import grpc
import pytest
from google.protobuf.empty_pb2 import Empty

from littlehorse._server.engine import stored_run_shards
from littlehorse._server.engine_values import Identity
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.job_thread import JobThread
from littlehorse._server.monitoring.log_format import LineFormatter
from littlehorse._server.monitoring.memory_watch import MemoryWatch
from littlehorse._server.monitoring.metric_samples import MetricSamples
from littlehorse._server.monitoring.problem_log import ProblemLog
from littlehorse._server.monitoring.server_status import ServerLifecycle
from littlehorse._server.settings.config import from_arguments
from littlehorse.model import (
    LittleHorseStub,
    PutTaskDefRequest,
    RegisterTaskWorkerRequest,
    SearchTaskDefRequest,
    SearchTenantRequest,
    TaskDefId,
    TenantId,
)
from tests.server.processes import Start, address_of, ended
from tests.support.driver import DEADLINE_SECONDS, eventually

pytest.importorskip("littlehorse._core", reason="the extension is not built")
app = pytest.importorskip("littlehorse._server.app")
composition = pytest.importorskip("littlehorse._server.server")


def test_serves_until_a_stop_signal(start: Start) -> None:
    """One line on standard output, exit code 0 after SIGTERM, and all data after a restart."""
    process = start("--shards", "2")
    with grpc.insecure_channel(address_of(process)) as channel:
        LittleHorseStub(channel).PutTaskDef(PutTaskDefRequest(name="greet"))
    process.send_signal(signal.SIGTERM)
    assert ended(process)[:2] == (0, "")
    restarted = start()
    with grpc.insecure_channel(address_of(restarted)) as channel:
        stub = LittleHorseStub(channel)
        assert list(stub.SearchTaskDef(SearchTaskDefRequest()).results) == [TaskDefId(name="greet")]
    restarted.send_signal(signal.SIGINT)
    assert ended(restarted)[:2] == (0, "")


def test_a_killed_server_comes_back(start: Start) -> None:
    """02/G-2: acknowledged writes survive the process."""
    process = start()
    with grpc.insecure_channel(address_of(process)) as channel:
        LittleHorseStub(channel).PutTaskDef(PutTaskDefRequest(name="greet"))
    process.kill()
    ended(process)
    with grpc.insecure_channel(address_of(start())) as channel:
        LittleHorseStub(channel).GetTaskDef(TaskDefId(name="greet"))


def test_a_hangup_ends_nothing(start: Start) -> None:
    """The server continues when its terminal is closed, and still stops in order."""
    process = start()
    address = address_of(process)
    process.send_signal(signal.SIGHUP)
    with grpc.insecure_channel(address) as channel:
        LittleHorseStub(channel).PutTaskDef(PutTaskDefRequest(name="greet"))
    process.send_signal(signal.SIGTERM)
    assert ended(process)[0] == 0


@pytest.mark.parametrize("reader", ["has gone", "has a full disk"])
def test_standard_output_is_optional(start: Start, reader: str) -> None:
    """An error on standard output prevents neither serving nor stopping."""
    if reader == "has gone":
        read_end, out = os.pipe()
        os.close(read_end)
    else:
        out = os.open("/dev/full", os.O_WRONLY)
    process = start(out=out)
    os.close(out)
    assert process.stderr is not None
    line = next(line for line in process.stderr if "print" in line)
    assert "cannot print 'ready " in line
    address = line.split("'ready ")[1].split("'")[0]
    with grpc.insecure_channel(address) as channel:
        LittleHorseStub(channel).PutTaskDef(PutTaskDefRequest(name="greet"))
    process.send_signal(signal.SIGTERM)
    assert ended(process)[0] == 0


@pytest.mark.parametrize("wrapper", [(), ("unshare", "--pid", "--fork", "--kill-child")])
def test_a_second_signal_ends_the_process_at_once(start: Start, wrapper: Sequence[str]) -> None:
    """Also as the first process of a container, for which no signal has a default action."""
    if wrapper and subprocess.run([*wrapper, "true"], capture_output=True).returncode != 0:
        pytest.skip("only root can create a process namespace, and not in every container")
    process = start("--drain-seconds", "3600", wrapper=wrapper)
    address = address_of(process)
    server = process.pid
    if wrapper:
        server = int(Path(f"/proc/{server}/task/{server}/children").read_text())
    never = threading.Event()
    with grpc.insecure_channel(address) as channel:
        # A call whose request never ends, so that the stop has to wait for it.
        endless = channel.stream_unary("/littlehorse.LittleHorse/RunWf", lambda message: message, bytes)
        call = endless.future(b"" for _ in iter(never.wait, True))
        stub = LittleHorseStub(channel)
        eventually(lambda: _is_served(stub), "the call has arrived, and those before it")
        os.kill(server, signal.SIGTERM)
        eventually(lambda: not _is_served(stub), "new calls are refused")
        assert process.poll() is None
        os.kill(server, signal.SIGTERM)
        assert ended(process)[0] != 0
        never.set()
        assert call.exception() is not None


def _is_served(stub: LittleHorseStub) -> bool:
    try:
        stub.GetServerVersion(Empty())
    except grpc.RpcError:
        return False
    return True


@pytest.mark.parametrize("listen", ["0.0.0.0:0", "[::]:0"])
def test_workers_get_the_address_that_they_called(start: Start, listen: str) -> None:
    """04/TW-29: a server that listens on all addresses cannot know which one a worker on another machine can reach."""
    port = int(address_of(start("--listen", listen, "--trusted-network")).rpartition(":")[2])
    request = RegisterTaskWorkerRequest(task_worker_id="w", task_def_id=TaskDefId(name="greet"))
    for host in ("127.0.0.1", "localhost"):
        with grpc.insecure_channel(f"{host}:{port}") as channel:
            hosts = LittleHorseStub(channel).RegisterTaskWorker(request).your_hosts
        assert [(host_info.host, host_info.port) for host_info in hosts] == [(host, port)]


def test_a_second_process_does_not_start(start: Start) -> None:
    """The error is one sentence with the remedy; the first process continues to serve. A supervisor tries again,
    because the first one may be about to stop."""
    first = start()
    address = address_of(first)
    code, out, err = ended(start())
    assert code == 1
    assert out == ""
    assert "choose another --data-dir" in err
    assert "Traceback" not in err
    with grpc.insecure_channel(address) as channel:
        LittleHorseStub(channel).SearchTaskDef(SearchTaskDefRequest())


def test_the_number_of_shards_can_only_grow(start: Start, tmp_path: Path) -> None:
    """A smaller number is no error, because another server of the cluster or a service file may still have it."""
    for requested, expected in (("2", 2), ("3", 3), ("1", 3)):
        process = start("--shards", requested)
        with grpc.insecure_channel(address_of(process)) as channel:
            LittleHorseStub(channel).SearchTaskDef(SearchTaskDefRequest())
        process.terminate()
        code, _, log = ended(process)
        assert code == 0, log
        assert stored_run_shards(str(tmp_path / "data")) == expected


def test_an_address_in_use_is_reported(start: Start) -> None:
    """The error names the address. A supervisor tries again, because the other program may stop."""
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        code, out, err = ended(start("--listen", address))
    assert code == 1
    assert out == ""
    assert address in err
    assert "Traceback" not in err


def test_an_unknown_time_zone_is_reported(start: Start) -> None:
    """07/SC-5: the error has an example; a known zone works with the same directory."""
    code, out, err = ended(start("--time-zone", "Europe/Nowhere"))
    assert (code, out) == (app.EXIT_CONFIG, "")
    assert "There is no time zone 'Europe/Nowhere'; one is Europe/Berlin." in err
    address_of(start("--time-zone", "Europe/Berlin"))


@pytest.mark.skipif(os.geteuid() == 0, reason="root may write anywhere")
def test_a_read_only_directory_is_reported(start: Start, tmp_path: Path) -> None:
    """The error names the directory."""
    tmp_path.chmod(0o500)
    code, _, err = ended(start(data_dir=tmp_path / "data"))
    assert code == app.EXIT_CONFIG
    assert str(tmp_path / "data") in err
    assert "Traceback" not in err


def test_a_file_in_place_of_the_directory_is_reported(start: Start, tmp_path: Path) -> None:
    """The error names the path."""
    (tmp_path / "data").write_text("")
    code, _, err = ended(start())
    assert code == app.EXIT_CONFIG
    assert str(tmp_path / "data") in err
    assert "Traceback" not in err


def test_invalid_flags_are_reported(start: Start) -> None:
    """Exit code 2, before anything is opened. `settings/test_config.py` has the kinds of mistakes."""
    code, out, err = ended(start("--listen", "nowhere"))
    assert code == 2
    assert out == ""
    assert "lh server start --help" in err
    assert "Traceback" not in err


def test_damaged_stores_are_reported(start: Start, tmp_path: Path) -> None:
    """The error names the directory of the store."""
    process = start("--shards", "1")
    address_of(process)
    process.terminate()
    ended(process)
    for manifest in (tmp_path / "data" / "meta").glob("MANIFEST-*"):
        manifest.write_bytes(b"\xff" * 200)
    code, out, err = ended(start())
    assert code == app.EXIT_CONFIG
    assert out == ""
    assert str(tmp_path / "data" / "meta") in err
    assert "is damaged" in err
    assert "Traceback" not in err


def test_the_default_tenant_exists(start: Start) -> None:
    """08/T-4: it is stored before the server reports that it is ready."""
    with grpc.insecure_channel(address_of(start())) as channel:
        assert TenantId(id="default") in LittleHorseStub(channel).SearchTenant(SearchTenantRequest()).results


class FailingEngine:
    """An engine that starts, and then fails beyond repair."""

    def __init__(self, fails: str = "while it runs") -> None:
        self.stopped = threading.Event()
        self._fails = fails

    def start(self) -> list[str]:
        if self._fails.startswith("at its start"):
            raise OSError("a shard stopped during recovery")
        return ["127.0.0.1:1"]

    def await_meta_delivery(self, timeout_ms: int) -> None:
        """Returns at once: no delivery is pending."""

    def routes(self) -> list[tuple[str, str]]:
        return []

    def meta_get(self, key: bytes) -> tuple[int, bytes]:
        return 1, b""

    def group_statuses(self) -> list[Any]:
        """Returns no groups."""
        return []

    def leader(self, shard: int) -> int | None:
        return None

    def known_metadata(self, prefix: bytes) -> list[bytes]:
        return []

    def stored_identity(self, _data_dir: str) -> Identity | None:
        """Returns the identity of a new directory."""
        return Identity(False, 1, 0, bytes(16), 1, None)

    def wall_ms(self) -> int:
        return 0

    def metrics(self) -> list[Any]:
        return []

    def reserve_for_compaction(self, size: int) -> None:
        """The disk is never full."""

    def applied_erasures(self) -> int:
        return 0

    def wait_failed(self, timeout_ms: int) -> tuple[str, str] | None:
        has_failed = self._fails == "while it runs" or self.stopped.wait(timeout_ms / 1000)
        return ("OTHER", "fsync failed") if has_failed else None

    def set_erasing(self, is_erasing: bool) -> None:
        """No client calls."""

    def stop_dispatching(self) -> None:
        """No worker polls."""

    def flush_all(self, shards: list[int], timeout_ms: int) -> list[int]:
        return shards

    def task_loads(self, timeout_ms: int) -> list[Any]:
        return []

    def prepare_stop(self, drain_ms: int) -> None:
        """No method waits for a reply."""

    def stop(self, drain_ms: int) -> None:
        self.stopped.set()


def server_threads() -> set[threading.Thread]:
    """Returns the threads of this process that run code of a server."""
    targets = {thread: getattr(thread, "_target", None) for thread in threading.enumerate()}
    modules = {thread: getattr(it, "__module__", None) or "" for thread, it in targets.items()}
    return {thread for thread, module in modules.items() if module.startswith("littlehorse._server.")}


@pytest.fixture
def in_process(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Lets a server run in the process of the test, where an exit raises SystemExit. Afterwards it does what the end
    of a process does: no thread of the server remains, nor its umask or its log."""
    running: list[Any] = []
    start, stop = app.Server.start, app.Server.stop

    def start_and_record(server: Any) -> str:
        address: str = start(server)
        running.append(server)
        return address

    def exit_(exit_code: int) -> None:
        raise SystemExit(exit_code)

    monkeypatch.setattr(app.Server, "start", start_and_record)
    monkeypatch.setattr(app.signal, "signal", lambda *_handler: None)
    monkeypatch.setattr(app.os, "_exit", exit_)
    root, umask = logging.getLogger(), os.umask(0o077)
    level, before = root.level, server_threads()
    yield
    for server in running:
        if not server._stopping.is_set():
            stop(server)
    os.umask(umask)
    root.setLevel(level)
    for handler in [handler for handler in root.handlers if isinstance(handler.formatter, LineFormatter)]:
        root.removeHandler(handler)
    eventually(lambda: server_threads() <= before, "all threads of the server have ended")


def flags(folder: Path) -> list[str]:
    """Returns the flags of a server without ports of its own."""
    return ["--data-dir", str(folder / "data"), "--health", "off", "--dashboard", "off", "--drain-seconds", "0"]


@pytest.mark.parametrize(
    ("fails", "out", "err", "is_stopped"),
    [
        (
            "at its start",
            "",
            "lh server start: The server failed during its start and must be restarted: fsync failed\n",
            True,
        ),
        ("at its start, by damage", "", "lh server start: The server failed during its start: fsync failed\n", True),
        ("while it runs", "ready 127.0.0.1:1\n", "must be restarted: fsync failed", False),
        ("while it stops", "ready 127.0.0.1:1\n", "did not shut down cleanly: fsync failed", True),
    ],
)
@pytest.mark.usefixtures("in_process")
def test_a_failed_engine_ends_the_process(
    fails: str,
    out: str,
    err: str,
    is_stopped: bool,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """Exit code 1 (78 if another start does not help) and the reason, without an orderly exit: threads of a failed
    engine may block for ever, or wait for the interpreter as it ends."""
    failing = FailingEngine(fails)
    monkeypatch.setattr(composition.engine, "create", lambda *_settings, **_parts: failing)
    monkeypatch.setattr(composition.engine, "stored_identity", failing.stored_identity)
    if fails == "at its start, by damage":
        monkeypatch.setattr(composition.Store, "damage", "a table is damaged")
    if fails == "while it stops":
        monkeypatch.setattr(app.Server, "wait", lambda _server: None)
    with pytest.raises(SystemExit) as left:
        app.main(flags(tmp_path), "lh server start")
    assert left.value.code == (app.EXIT_CONFIG if "damage" in fails else 1)
    output = capsys.readouterr()
    assert output.out == out
    assert err in output.err
    assert failing.stopped.is_set() == is_stopped


@pytest.fixture
def short_lived(in_process: None, monkeypatch: pytest.MonkeyPatch) -> None:
    """Makes a server stop as soon as it is ready, with an engine that never fails."""
    engine = FailingEngine("never")
    wait = engine.wait_failed
    monkeypatch.setattr(engine, "wait_failed", lambda timeout_ms: wait(timeout_ms) and None)
    monkeypatch.setattr(composition.engine, "create", lambda *_settings, **_parts: engine)
    monkeypatch.setattr(composition.engine, "stored_identity", engine.stored_identity)
    monkeypatch.setattr(app.Server, "wait", lambda _server: None)


@pytest.mark.usefixtures("short_lived")
def test_a_store_that_cannot_be_closed_fails_the_stop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The other stores are closed all the same."""
    close, closed = composition.Store.close, []

    def close_and_fail(store: Any) -> None:
        close(store)
        closed.append(store)
        raise OSError(f"store {len(closed)} was not flushed")

    monkeypatch.setattr(composition.Store, "close", close_and_fail)
    with pytest.raises(SystemExit) as left:
        app.main([*flags(tmp_path), "--shards", "2"], "lh server start")
    assert (left.value.code, len(closed)) == (1, 3)
    assert "did not shut down cleanly: Store 1 was not flushed" in capsys.readouterr().err


@pytest.mark.parametrize("platform", ["darwin", "linux"])
@pytest.mark.usefixtures("short_lived")
def test_only_a_server_on_macos_warns_of_power_cuts(
    platform: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(app, "sys", SimpleNamespace(**vars(app.sys) | {"platform": platform}))
    assert app.main(flags(tmp_path), "lh server start") == 0
    assert ("use Linux in production" in capsys.readouterr().err) == (platform == "darwin")


@pytest.mark.parametrize(("scrub", "is_started"), [((), True), (("--scrub", "off"), False)])
@pytest.mark.usefixtures("short_lived")
def test_the_scrub_can_be_switched_off(
    scrub: tuple[str, ...], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, is_started: bool
) -> None:
    """03/E-1491."""
    started: list[object] = []
    monkeypatch.setattr(composition.StoreScrubber, "start", lambda scrubber: started.append(scrubber))
    assert app.main([*flags(tmp_path), *scrub], "lh server start") == 0
    assert bool(started) == is_started


@pytest.mark.usefixtures("in_process")
def test_an_expelled_server_ends_at_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Its threads may wait for replies of the cluster, which goes on without it."""
    engine = FailingEngine("while it stops")
    monkeypatch.setattr(composition.engine, "create", lambda *_settings, **_parts: engine)
    monkeypatch.setattr(composition.engine, "stored_identity", engine.stored_identity)
    monkeypatch.setattr(app.Server, "wait", lambda server: server._expel("This server was removed."))
    with pytest.raises(SystemExit) as left:
        app.main(flags(tmp_path), "lh server start")
    assert left.value.code == app.EXIT_CONFIG
    assert "lh server start: This server was removed.\n" in capsys.readouterr().err
    assert not engine.stopped.is_set(), "nothing is awaited"


@pytest.mark.usefixtures("in_process")
def test_a_busy_engine_delays_no_start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """What the log says about access is only a hint."""
    failing = FailingEngine("while it stops")

    def known_metadata(_prefix: bytes) -> list[bytes]:
        raise RpcError(Code.DEADLINE_EXCEEDED, "the engine did not answer in time")

    monkeypatch.setattr(composition.engine, "create", lambda *_settings, **_parts: failing)
    monkeypatch.setattr(composition.engine, "stored_identity", failing.stored_identity)
    server = app.Server(from_arguments(flags(tmp_path), "lh"))
    monkeypatch.setattr(failing, "known_metadata", known_metadata)
    server.start()
    assert server.lifecycle.status().is_ready
    server.stop()


@pytest.mark.usefixtures("in_process")
def test_an_unexpected_error_of_the_start_ends_the_process(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The engine's threads would keep it alive, without probes, so that no supervisor could restart it."""

    def start(_server: app.Server) -> str:
        raise KeyError("a fault of ours")

    monkeypatch.setattr(app.Server, "start", start)
    with pytest.raises(SystemExit) as left:
        app.main(flags(tmp_path), "lh server start")
    assert left.value.code == 1


@pytest.mark.usefixtures("in_process")
def test_a_stop_ends_searches(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """When the drain time is over, searches end, too, which may otherwise take a minute."""
    failing = FailingEngine("while it stops")
    settings: dict[str, Any] = {}

    def search(_drain_ms: int) -> None:
        with settings["stores"][0].view() as view, pytest.raises(TimeoutError):
            view.get(b"")
        failing.stopped.set()

    monkeypatch.setattr(failing, "stop", search)
    monkeypatch.setattr(composition.engine, "create", lambda _settings, **given: settings.update(given) or failing)
    monkeypatch.setattr(composition.engine, "stored_identity", failing.stored_identity)
    server = app.Server(from_arguments(flags(tmp_path), "lh"))
    server.start()
    server.stop()
    assert failing.stopped.is_set()


@pytest.mark.usefixtures("in_process")
def test_jobs_that_wait_for_a_leader_do_not_hold_up_a_stop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Without a majority each step waits for ten seconds or more, so the waits are shortened and do not add up."""
    failing = FailingEngine("while it stops")
    waits, is_shortened = threading.Event(), threading.Event()
    seen: list[bool] = []

    def wait_for_a_leader() -> float:
        waits.set()
        seen.extend([is_shortened.wait(DEADLINE_SECONDS), later._stopping.wait(DEADLINE_SECONDS)])
        return 0.0

    first, later = JobThread("first", wait_for_a_leader, lambda: True), JobThread("later", lambda: None, lambda: True)
    monkeypatch.setattr(failing, "prepare_stop", lambda _drain_ms: is_shortened.set())
    monkeypatch.setattr(composition, "create_jobs", lambda *_parts: [first, later])
    monkeypatch.setattr(composition.engine, "create", lambda *_settings, **_parts: failing)
    monkeypatch.setattr(composition.engine, "stored_identity", failing.stored_identity)
    server = app.Server(from_arguments(flags(tmp_path), "lh"))
    server.start()
    assert waits.wait(DEADLINE_SECONDS)
    server.stop()
    assert seen[:2] == [True, True]


def test_a_stop_does_not_wait_for_a_long_recovery(monkeypatch: pytest.MonkeyPatch) -> None:
    """A supervisor kills after some seconds, and recovery may take minutes; an exit loses no data."""
    ends: list[int] = []
    stopped = threading.Event()

    class Recovering:
        lifecycle = ServerLifecycle(MetricSamples)

        def start(self) -> str:
            os.kill(os.getpid(), signal.SIGUSR1)
            assert stopped.wait(DEADLINE_SECONDS), "only the main thread hears signals, and it must not be this one"
            return "never served"

        def request_stop(self) -> None:
            """Does nothing: a real exit would not return."""

    server = Recovering()
    monkeypatch.setattr(app.os, "_exit", lambda code: (ends.append(code), stopped.set()))
    former = signal.signal(signal.SIGUSR1, lambda received, _frame: app._on_stop_signal(server, received))
    try:
        app._start(server)
    finally:
        signal.signal(signal.SIGUSR1, former)
    assert ends == [0]


def test_an_engine_failure_is_detected_despite_other_errors(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise a server that has failed would never be restarted."""

    def fail(_report: ProblemLog, _now: float) -> None:
        raise KeyError("a fault of ours")

    monkeypatch.setattr(ProblemLog, "check", fail)
    reasons = [None, ("OTHER", "the disk is gone")]
    server = object.__new__(app.Server)
    server.lifecycle = ServerLifecycle(MetricSamples)
    server._stopping, server._events = threading.Event(), queue.SimpleQueue()
    server._engine = SimpleNamespace(wait_failed=lambda _timeout_ms: reasons.pop(0))
    server._memory_watch = MemoryWatch(1 << 30, lambda: 0)
    server._monitor()
    assert str(server.wait()) == "the disk is gone"
    assert not server.lifecycle.status().state.is_alive
