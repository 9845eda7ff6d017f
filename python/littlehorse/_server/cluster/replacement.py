"""Replaces a member whose data is damaged or outdated by a new member on the same machine (decision 028).

```text
damage is found ──► drain, send no copies ──► a sound majority ──► stop ─┐     `DamageWatch`
the engine fails, or cannot start ───────────────────────────────────────┴──► write DAMAGED ──► new process (app.py)
a sound majority ──► move the data to set-aside.unfinished ──► remove the old number, join ──► rename to set-aside
```

A server is sound if it has found no damage in its data. A damaged member gives up its data only once each of its shards
has a sound majority without it. The new member has a new number, so nothing that the old member has promised or
forgotten concerns it.

The first line of the diagram runs in the damaged server (`DamageWatch.step`), and the last line in the new process,
before its engine starts (`replace_if_damaged`). Both ask `ClusterSurvey.obstacle` whether the majority exists.
"""

from __future__ import annotations

import logging
import os
import random
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from littlehorse._connection.admin.admin_pb2 import (
    SERVER_LEAVING,
    ClusterStatusRequest,
    ClusterStatusResponse,
    CopyForMemberRequest,
)
from littlehorse._connection.admin.cluster_advice import last_resort
from littlehorse._connection.admin.cluster_view import ClusterView
from littlehorse._connection.rpc_table import RPC
from littlehorse._process.loggers import logger_of
from littlehorse._server import engine
from littlehorse._server.cluster.bootstrap import configured_servers, find_or_begin_cluster
from littlehorse._server.cluster.failure_report import report_failure
from littlehorse._server.cluster.local_member import Membership
from littlehorse._server.cluster.membership.client_access import lacking_settings, refusal
from littlehorse._server.cluster.transfer.copy_client import CopySource
from littlehorse._server.cluster.transfer.join import is_new
from littlehorse._server.errors import FailureKind, ServerFailure, StartError
from littlehorse._server.internal.cluster_pb2 import SERVER_MEMBER
from littlehorse._server.settings.config import ServerConfig
from littlehorse._server.settings.listeners import Listener, listeners_of
from littlehorse._server.storage import atomic_replace, damage
from littlehorse._server.storage.data_dir import DATA_PARTS, SETTING_ASIDE
from littlehorse.shard.durable import sync
from littlehorse.shard.store import Store

logger = logger_of(__name__)

CHECK_SECONDS = 1.0
ANSWER_TIMEOUT = 5.0
ASKED_MAX = 4
"""Addresses that are tried in one round, beside those that refuse this server."""
WAIT_SECONDS = 20.0
"""How long a start waits for a sound majority. Afterwards the server starts with the data that it has, because the
other servers may need it to form a majority. A server that has lost entries or has just failed to start keeps waiting
instead, and repeats its report at this interval."""
START_FAILED = "LITTLEHORSE_START_FAILED"
"""Environment variable by which a process tells its successor that the data cannot be opened. An operator's start tries
again, since the files may have been repaired. It is empty after any other restart for a replacement."""
START_OTHERS = "Start the other servers that are sound"
STATE_PARTS = (damage.MARKER, "PEERS", "SHARDS", "TABLES", "archive.json", "recovery", atomic_replace.READY)
"""What belongs to the data of a member, beside `DATA_PARTS`. Other files, such as an operator's, stay in place."""


def has_restarted_itself() -> bool:
    """Returns whether this process has started again in order to replace its data."""
    return START_FAILED in os.environ


def majority_obstacle(cluster: ClusterView, this: int) -> str | None:
    """Returns why the cluster may need the data of server `this`; None if all shards have a sound majority anyway."""
    sound = {server for server, report in cluster.reports.items() if report.shards and not report.is_damaged} - {this}
    stored = set(cluster.stored(this))
    for shard in cluster.shards:
        leader, voters = cluster.leaders[shard], cluster.voters[shard]
        if not leader:
            return f"shard {shard} has no leader"
        if shard not in stored:
            continue
        up_to_date = sum(cluster.is_up_to_date(shard, server) for server in voters & sound)
        if leader not in sound or cluster.groups[shard].is_changing or 2 * up_to_date <= len(voters):
            return f"shard {shard} lacks a leader and a majority that are sound and up to date without this server"
    return None


class ClusterSurvey:
    """Asks the other members about the cluster, as a client and like a server that joins."""

    def __init__(self, config: ServerConfig, cluster: bytes, this: int) -> None:
        self._config = config
        self._cluster = cluster.hex()
        self._this = this
        self._patient_until = time.monotonic() + WAIT_SECONDS / 2
        self.refusal: StartError | None = None
        """The error to exit with, if the latest round has failed because of the `LHC_` settings."""

    def ask(self) -> tuple[str, ClusterView]:
        """Returns the address of a sound member, and the status that it has collected. Raises StartError."""
        known = [address for line in damage.stored_members(self._config.data_dir) for address in line.split(",")]
        addresses = list({*known, *configured_servers(self._config)})
        reasons, refusals, self.refusal = list[str](), list[str](), None
        for address in random.sample(addresses, len(addresses)):
            if len(reasons) == ASKED_MAX:
                break
            try:
                return address, self._ask_at(address)
            except (StartError, OSError, ValueError) as error:  # OSError and ValueError: from invalid LHC_ settings
                if refused := refusal(address, error, listeners_of(self._config)):
                    refusals.append(refused)
                else:
                    reasons.append(str(error).removesuffix("."))
        if refusals:
            text = f"it cannot call the other servers, because {min(refusals)}: start it with the right settings"
            # This error is not marked as damage, which would make the process start again.
            self.refusal = StartError(f"This server must replace its data, but {text}.", is_permanent=True)
            raise StartError(text)
        raise StartError(f"no sound server answers ({'; '.join(sorted(reasons)) or 'no other server is known'})")

    def _ask_at(self, address: str) -> ClusterView:
        with CopySource(address, is_awaited=False, timeout=ANSWER_TIMEOUT) as member:
            status: ClusterStatusResponse = member.call(RPC.ClusterStatus, ClusterStatusRequest(with_others=True))
            if status.cluster != self._cluster:
                raise StartError(
                    f"{address} belongs to another cluster now: if `lh cluster recover` or a restore has made that, "
                    "start this server with an empty --data-dir and --join"
                )
            if status.server == self._this or status.is_damaged:
                raise StartError(f"{address} is not another sound server of this cluster")
            # This call has no effect. It only tests whether this server has the rights that a join needs.
            member.call(RPC.CopyForMember, CopyForMemberRequest(server=self._this, is_done=True))
        return ClusterView(status, status.others)

    def obstacle(self, *, is_stopped: bool) -> str | None:
        """Returns why this server must keep its data for now; None if it need not. One that has stopped also gets
        advice, unless waiting is enough. Raises StartError if it has stopped and was removed."""
        try:
            _, cluster = self.ask()
        except StartError as error:
            if is_stopped and not self.refusal:
                return f"{error}. {START_OTHERS}, and check the network. If there is none, restore a backup"
            return str(error)
        entry = cluster.servers.get(self._this)
        if entry is None or entry.state == SERVER_LEAVING:
            if is_stopped:
                text = "This server was removed from the cluster. Its machine can join again with an empty --data-dir."
                raise StartError(text, is_permanent=True)
            return "it is being removed from the cluster"
        if is_stopped and not cluster.is_silent(self._this):
            if time.monotonic() < self._patient_until:
                return f"the others have not noticed yet that server {self._this} has stopped"
            return f"server {self._this} still answers: if that lasts, this directory is a duplicate of that server's"
        obstacle = majority_obstacle(cluster, self._this)
        if obstacle and is_stopped and cluster.stopped_shards:
            return f"{obstacle}. {START_OTHERS}. If most are damaged or lost, and only then, {last_resort(cluster)}"
        return obstacle


class DamageWatch:
    """Reports the damage of a running server, and stops a member as soon as its cluster can do without it."""

    def __init__(self, config: ServerConfig, stores: Iterable[Store], stop_server: Callable[[], None]) -> None:
        self._config = config
        self._stores = stores
        self._stop_server = stop_server
        self._recorded = damage.recorded(config.data_dir)
        self._problem: str | None = None
        self._lacking = lacking_settings(listeners_of(config))
        self.is_due = False
        """Whether the server was stopped to be replaced."""

    @property
    def known(self) -> ServerFailure | None:
        """The damage that this server knows of; None = none."""
        of_stores = (ServerFailure(FailureKind.DAMAGE, store.damage) for store in self._stores if store.damage)
        return next(of_stores, self._recorded)

    def problems(self) -> list[str]:
        """Returns the damage with what happens next, or else what would prevent a replacement."""
        if known := self.known:
            return [self._problem or known.cause]
        reminder = damage.set_aside_problem(self._config.data_dir)
        found = [reminder] if reminder else []
        if self._lacking and len(damage.stored_members(self._config.data_dir)) >= damage.OTHERS_MIN:
            found.append(f"this server could not replace itself if its data were damaged, because {self._lacking}")
        return found

    def step(self, member: Membership) -> float | None:
        """Advances the replacement; returns the seconds to pause. Raises RpcError, OSError."""
        data_dir = self._config.data_dir
        known = self.known
        if known is None or self.is_due:
            return CHECK_SECONDS if member.has_peers else None
        if damage.is_member(data_dir):
            self._withdraw(member, known)
        if not damage.is_member(data_dir) or damage.replacement_obstacle(data_dir):
            self._report(damage.with_advice(data_dir, known), logging.ERROR)
            return None
        survey = ClusterSurvey(self._config, member.this.cluster, member.this.number)
        if obstacle := survey.obstacle(is_stopped=False):
            self._report(_waiting(known.cause, obstacle), logging.WARNING)
        else:
            self.is_due = True
            self._stop_server()
        return CHECK_SECONDS

    def _withdraw(self, member: Membership, known: ServerFailure) -> None:
        """Records the damage, and has the others lead the shards."""
        if self._recorded is None:
            damage.record(self._config.data_dir, known)
            self._recorded = known
        entry = member.known_servers().get(member.this.number)
        if entry is not None and entry.state == SERVER_MEMBER:
            member.drain(entry.number, ends=False)

    def _report(self, problem: str, level: int) -> None:
        if problem != self._problem:
            logger.log(level, "%s", problem)
        self._problem = problem


def _waiting(cause: str, obstacle: str) -> str:
    return f"{cause}: this server will replace itself, but {obstacle}"


def replace_if_damaged(
    config: ServerConfig, listeners: Sequence[Listener], sources: list[Callable[[], list[str]]]
) -> None:
    """Replaces the data of a stopped server that has recorded damage, or continues that after a crash.

    If the cluster may still need the data, it returns without a change; for a server that has lost entries or cannot
    start it waits instead. `sources` gets a function that returns why it waits. Raises StartError, OSError.
    """
    data_dir = config.data_dir
    aside = data_dir / SETTING_ASIDE
    if not aside.exists() and not _await_majority(config, sources):
        return
    if not (aside / "IDENTITY").exists():
        _set_aside(data_dir, aside)
    if is_new(data_dir):
        former = engine.stored_member(str(aside))
        assert former is not None, "it was moved there"
        cluster, number = former
        # The configured addresses are replaced by a sound member's: the settings of a cluster's first server name no
        # other server, or would let it begin a new cluster.
        address = _await_member(ClusterSurvey(config, cluster, number))
        find_or_begin_cluster(replace(config, join=address, servers=None), listeners, sources, number)
    aside.rename(data_dir / damage.SET_ASIDE)
    sync(data_dir)
    logger.warning("this server has replaced itself; its former data is in %s", data_dir / damage.SET_ASIDE)


def _await_majority(config: ServerConfig, sources: list[Callable[[], list[str]]]) -> bool:
    """Returns whether the server has recorded damage and can be replaced. Raises StartError if it cannot start."""
    recorded = damage.recorded(config.data_dir)
    # The variable is emptied instead of deleted, because `has_restarted_itself` tests for its presence.
    has_failed = bool(os.environ.get(START_FAILED))
    if has_failed:
        os.environ[START_FAILED] = ""
    if recorded is None:
        return False
    has_lost_entries = recorded.kind.has_left_history
    if damage.replacement_obstacle(config.data_dir):
        if has_lost_entries:
            raise StartError(recorded.cause, is_permanent=True, kind=recorded.kind)
        return False
    identity = engine.stored_member(str(config.data_dir))
    assert identity is not None, "that would be an obstacle"
    survey, problems = ClusterSurvey(config, *identity), list[str]()
    deadline, logged = time.monotonic() + WAIT_SECONDS, set[str]()
    sources.append(source := lambda: problems)
    while obstacle := survey.obstacle(is_stopped=True):
        problems[:] = [problem := _waiting(recorded.cause, obstacle)]
        if problem not in logged:
            logger.warning("%s", problem)
            logged.add(problem)
        if time.monotonic() >= deadline:
            if not (has_lost_entries or has_failed):
                break
            if survey.refusal:
                raise survey.refusal
            report_failure(config.data_dir, problem)
            deadline = time.monotonic() + WAIT_SECONDS
        time.sleep(CHECK_SECONDS)
    sources.remove(source)
    return obstacle is None


def _set_aside(data_dir: Path, aside: Path) -> None:
    lock = engine.lock(str(data_dir))
    try:
        aside.mkdir(exist_ok=True)
        sync(data_dir)
        # IDENTITY is moved last, so its presence in `aside` shows that all parts have moved.
        for part in (*STATE_PARTS, *DATA_PARTS):
            if (data_dir / part).exists():
                (data_dir / part).rename(aside / part)
                sync(aside)
                sync(data_dir)
    finally:
        lock.release()


def _await_member(survey: ClusterSurvey) -> str:
    logged, deadline = "", time.monotonic() + WAIT_SECONDS
    while True:
        try:
            return survey.ask()[0]
        except StartError as error:
            if survey.refusal and time.monotonic() >= deadline:
                raise survey.refusal from error
            if str(error) != logged:
                logger.warning("this server has set its data aside and waits, because %s", error)
            logged = str(error)
            time.sleep(CHECK_SECONDS)
