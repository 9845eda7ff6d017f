"""Restores backups and moments, erases runs, and recovers lost shards with `lh`, while the load continues."""

from __future__ import annotations

import contextlib
import itertools
import json
import random
import secrets
import shutil
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Collection
from pathlib import Path

from littlehorse._connection.admin.cluster_view import ClusterView
from littlehorse._server.backup.archive_moments import last_moment_ms, listed_copies
from littlehorse._server.backup.archive_periods import complete_periods
from littlehorse._server.backup.conversations import SILENCE_SECONDS
from littlehorse._server.backup.restore.origins import find_origin
from littlehorse._server.backup.restore.replay import Replay
from littlehorse._server.cluster.placement.slot_plan import owners_of
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.errors import CopyError
from littlehorse._server.internal.record_pb2 import SlotTable
from littlehorse._server.storage.stored_state import load_applied
from tests.faults.backups import lh
from tests.faults.disks import contains
from tests.server.cluster.live.growth.changes import LOSS, METADATA, POLL_SECONDS, STUCK_SECONDS, Changes
from tests.server.cluster.live.growth.checks import restored
from tests.server.cluster.live.growth.history import Loss, Span, now_ms
from tests.server.cluster.live.growth.load import NEVER_MS, Load
from tests.server.cluster.live.growth.servers import COPIES, ChangingCluster
from tests.server.cluster.live.servers import JOIN_SECONDS
from tests.support.driver import ServerProcess

RUNS_OF_CUSTOMER = 8
COMPACTION_SECONDS = 20.0
"""Time after which a server that has not removed erased data is taken to pause, as it does after an earlier erasure."""
PASSING_REFUSALS = ("repeat the command", "still answers", "reaches no majority", "nothing was changed")
"""What a recovery says until the servers have noticed the loss, and have elected leaders."""


class Disasters:
    """Executes one disaster at a time. A failed check raises AssertionError."""

    def __init__(self, folder: Path, servers: ChangingCluster, changes: Changes, load: Load) -> None:
        kinds = ("backups", "moments", "erasures", "shards from replicas", "shards from the archive")
        self.counts = Counter(dict.fromkeys(kinds, 0))
        self._folder = folder
        self._archive = folder / "archive"
        self._servers = servers
        self._changes = changes
        self._load = load
        self._erased: dict[str, Span] = {}
        self._gaps: list[Span] = []
        # Moments up to this one are not restored: they precede the archive, or the previous restore.
        self._restored_ms = 0
        self._known_to_worker: list[ServerProcess] = []

    def begin_archive(self) -> None:
        """Makes all servers archive their logs."""
        self._known_to_worker = self._servers.members
        self._run_lh("backups", "create", self._archive, "--follow")
        self._restored_ms = self._await_archive()

    def restore(self, choices: random.Random) -> None:
        """Restores a new backup, and a random moment since the previous call."""
        backup, began_ms = self._folder / "backup", now_ms()
        self._run_lh("backups", "create", backup)
        self._check_restore(Span(began_ms, now_ms()), backup)
        shutil.rmtree(backup)
        self.counts["backups"] += 1
        last_ms = self._await_archive()
        while True:
            moment = Span(*[choices.randint(self._restored_ms, last_ms)] * 2)
            if all(moment.is_before(gap) or gap.is_before(moment) for gap in self._gaps):
                break
        self._check_periods(moment.first_ms, last_ms)
        self._check_restore(moment, self._archive)
        self._restored_ms = last_ms
        self.counts["moments"] += 1

    def _check_periods(self, moment_ms: int, last_ms: int) -> None:
        """The archive lists a moment that it has, and has all shards at both ends of every period that it lists."""
        periods = complete_periods(listed_copies(self._archive))
        assert any(first <= moment_ms <= last for first, last in periods), f"{moment_ms} is not listed"
        for end_ms in itertools.chain(*periods):
            with tempfile.TemporaryDirectory(dir=self._folder) as scratch:
                find_origin(self._archive, min(end_ms, last_ms), Path(scratch))

    def _check_restore(self, cut: Span, source: Path) -> None:
        erased = [value for value, span in self._erased.items() if span.is_before(cut)]
        with restored(self._load, source, cut) as data_dir:
            _await(lambda: not contains(data_dir, erased), f"erased values leave the restored {source.name}")

    def erase(self) -> None:
        """Starts runs for two customers, and erases those of one."""
        erased, kept = secrets.token_urlsafe(24), secrets.token_urlsafe(24)
        runs = {f"account-{len(self._erased)}-{it}": (erased, kept)[it % 2] for it in range(2 * RUNS_OF_CUSTOMER)}
        for id, customer in runs.items():
            self._load.start("account", id, customer=customer)
        assert self._holders([erased]), "the value can be found in files"
        doomed, began_ms = [id for id, customer in runs.items() if customer == erased], now_ms()
        self._load.erasures |= dict.fromkeys(doomed, Span(began_ms, NEVER_MS))
        self._run_lh("erase", "--where", f"customer={erased}")
        self._erased[erased] = Span(began_ms, now_ms())
        self._load.erasures |= dict.fromkeys(doomed, self._erased[erased])
        if len(self._erased) == 1:
            _await(lambda: not self._holders([erased]), "the erased value leaves the files of all servers")
        self.counts["erasures"] += 1

    def check_erased_files(self) -> None:
        """Checks that no erased value has stayed or come back. A restart ends the pause between two compactions."""
        until = time.monotonic() + COMPACTION_SECONDS
        _await(lambda: not self._holders(self._erased) or time.monotonic() > until, "servers compact their files")
        for server in self._holders(self._erased):
            self._changes.restart(server)
        _await(lambda: not self._holders(self._erased), "erased values leave the files of all servers")

    def _holders(self, values: Collection[str]) -> list[ServerProcess]:
        return [server for server in self._servers.members if contains(server.data_dir, values)]

    def prove_progress(self) -> None:
        """Starts runs, of which most shards get some."""
        for number in range(len(self._load.starts), len(self._load.starts) + 2 * RUNS_OF_CUSTOMER):
            self._load.start("account", f"meanwhile-{number}")

    def lose_shard(self, choices: random.Random, count: int) -> None:
        """Kills so many servers of a shard for good, and recovers what has stopped."""
        while not (groups := self._victims(self._changes.wait_until_settled(), count)):
            self._changes.add()
        owners, victims = self._slot_owners(), choices.choice(groups)
        options = ("--from", self._archive) if count == COPIES else ()
        with self._load.recovering, self._changes.period(LOSS):
            self._servers.lose(victims)
            # The worker may still execute what it has received.
            self._changes.wait_for(lambda view: bool(view.stopped_shards), "the status shows a stopped shard")
            failed_ms = now_ms()
            shards = self._recover(choices.choice(self._servers.members), *options)
            losses = [
                Loss(frozenset(s for s, owner in enumerate(owners) if owner == shard), Span(as_of_ms, failed_ms))
                for shard, as_of_ms in shards.items()
            ]
            self._load.resend(losses)
            self._changes.wait_until_settled()
        self._gaps.append(Span(min(shards.values()), self._await_archive()))

    def _victims(self, view: ClusterView, count: int) -> list[list[ServerProcess]]:
        """Returns the sets of a shard's servers without which the metadata keep their majority, each shard gets its
        copies again, and the worker still reaches the cluster."""
        members = {self._changes.number(server): server for server in self._servers.members}
        shards = [shard for shard in view.shards if shard != METADATA]
        sets = sorted({it for shard in shards for it in itertools.combinations(sorted(view.voters[shard]), count)})
        voters = view.voters[METADATA]
        return [
            [members[number] for number in lost]
            for lost in sets
            if 2 * len(voters.difference(lost)) > len(voters)
            and len(members) - count >= COPIES
            and any(server in self._known_to_worker for number, server in members.items() if number not in lost)
        ]

    def _recover(self, server: ServerProcess, *options: str | Path) -> dict[int, int]:
        """Returns the announced time of each recovered shard."""
        deadline = time.monotonic() + STUCK_SECONDS
        while True:
            outcome = lh("cluster", "recover-shards", server.data_dir, *options, "--unsafe", "--yes", "-o", "json")
            if outcome.returncode == 0 and (shards := json.loads(outcome.stdout)["shards"]):
                break
            may_pass = outcome.returncode == 0 or any(text in outcome.stderr for text in PASSING_REFUSALS)
            assert may_pass and time.monotonic() < deadline, f"the recovery fails: {outcome.stderr}"  # noqa: PT018
            time.sleep(POLL_SECONDS)
        self.counts.update("shards from replicas" if it["isReplica"] else "shards from the archive" for it in shards)
        return {int(it["shard"]): int(it["asOfMs"]) for it in shards}

    def _slot_owners(self) -> list[int]:
        """Returns the shard of each slot, which only the stored metadata have."""
        moment_ms = self._await_archive()
        with tempfile.TemporaryDirectory(dir=self._folder) as scratch:
            replay = Replay(find_origin(self._archive, moment_ms, Path(scratch)), Path(scratch))
            with replay.fetched({METADATA_SHARD: Path(scratch) / "store"}) as stores:
                replay.apply(stores, moment_ms)
                table = load_applied(stores[METADATA_SHARD]).slot_table
        return owners_of(table if table.shards else SlotTable(shards=1))

    def _await_archive(self) -> int:
        """Returns a moment from now on, once it can be restored."""
        moment_ms = 0

        def has_moment() -> bool:
            nonlocal moment_ms
            with contextlib.suppress(CopyError), tempfile.TemporaryDirectory(dir=self._folder) as scratch:
                if (moment_ms := last_moment_ms(self._archive)) >= began_ms:
                    return bool(find_origin(self._archive, moment_ms, Path(scratch)))
            return False

        began_ms = now_ms()
        _await(has_moment, "the archive has all shards")
        return moment_ms

    def _run_lh(self, *arguments: str | Path) -> None:
        """Calls any server. The command may fail, and is repeated, only if a server was stopped meanwhile, or if
        the machine is too busy for its time limit. After such a failure, the other servers may be busy with their
        pieces of the backup until they notice it."""
        deadline, busy_until = time.monotonic() + STUCK_SECONDS, 0.0
        while True:
            stops, was_whole = self._servers.stops, self._servers.is_whole
            outcome = lh(*arguments, address=random.choice(self._servers.addresses))
            if outcome.returncode == 0:
                return
            is_excused = not was_whole or stops != self._servers.stops or "did not answer in time" in outcome.stderr
            if "already making a backup" in outcome.stderr:
                is_excused = time.monotonic() < busy_until
            else:
                busy_until = time.monotonic() + 2 * SILENCE_SECONDS
            is_excused &= "damage" not in outcome.stderr and time.monotonic() < deadline
            assert is_excused, f"lh {arguments[0]} fails: {outcome.stderr}"
            print(time.strftime("%X"), f"lh {arguments[0]} is repeated after: {outcome.stderr.strip()}", flush=True)
            # A killed server leaves this behind, and the next backup asks the operator to delete it.
            shutil.rmtree(self._folder / "backup.unfinished", ignore_errors=True)
            time.sleep(POLL_SECONDS)


def _await(is_done: Callable[[], bool], what: str) -> None:
    """Polls less often than `eventually`, for conditions that read many files."""
    deadline = time.monotonic() + JOIN_SECONDS
    while not is_done():
        assert time.monotonic() < deadline, f"after {JOIN_SECONDS:.0f} s still not: {what}"
        time.sleep(POLL_SECONDS)
