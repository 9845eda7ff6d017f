"""Leads the recovery of all shards that have lost their majority.

```text
survey ──► candidates ──► links of all shards ──► repairs ──► preview, or: check the repaired copies
       ──► remove the silent servers of these shards, plan new ones ──► start each shard on one server
```

A candidate is a state from which a lost shard could continue: a surviving replica, or a store restored from a backup.
Links are the permits, waits and messages that a shard shares with other shards (`links.py`). A candidate may be out of
date, so repairs make its links agree with those shards again (`repairs.py`; they are unrelated to `lh repairs`).

The silent servers are removed before any shard starts, since they could otherwise form a second majority. An
interrupted recovery can be repeated.

`ask` sends each server a list with the name of a step and its arguments, and returns the answers by server.
`participant.py` executes these steps: "survey", "offer", "links", "definitions", "repair" and "install".
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from littlehorse._process.loggers import logger_of
from littlehorse._server.backup.conversations import Ask, Conversations
from littlehorse._server.backup.recovery import request as requests
from littlehorse._server.backup.recovery.links import Links
from littlehorse._server.backup.recovery.participant import PROCEDURE, REPLICA, CandidateChanges
from littlehorse._server.backup.recovery.repairs import Repair, plan_repairs
from littlehorse._server.backup.recovery.survey import Survey, require_same_slots
from littlehorse._server.cluster.local_member import Membership
from littlehorse._server.cluster.placement.slot_plan import owners_of
from littlehorse._server.definitions import CLUSTER_SCOPE, Definitions, Kind, MetadataChange
from littlehorse._server.engine import Engine
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.errors import CopyError, RpcError
from littlehorse._server.internal.cluster_pb2 import SERVER_REMOVED, ServerEntry
from littlehorse._server.internal.record_pb2 import AppliedRecord, OutboxEntry
from littlehorse._server.internal.server_calls_pb2 import Placement
from littlehorse._server.storage import stored_state
from littlehorse._server.storage.shard_stores import ShardStores
from littlehorse._server.storage.stored_state import OUTBOX, decode_changes, encode_changes, read_applied
from littlehorse.shard.scan import FORMAT

logger = logger_of(__name__)

POLL_SECONDS = 1.0
"""Interval at which the server looks for a request."""


@dataclass(frozen=True, slots=True)
class _Candidate:
    """A state of a lost shard. `kind` says whether `server` has it as a replica or as a restored store."""

    server: int
    kind: str
    applied: AppliedRecord
    run_shards: int


class Coordinator:
    """Executes the requests of `lh cluster recover-shards`: `step` is the work of a `JobThread`."""

    def __init__(
        self,
        stores: ShardStores,
        engine: Engine,
        definitions: Definitions,
        cluster: Membership,
        calls: Conversations,
        on_recovered: Callable[[], None],
    ) -> None:
        """Drops a request that an earlier process has not taken. `on_recovered` is called when shards have started."""
        self._on_recovered = on_recovered
        self._stores = stores
        self._engine = engine
        self._definitions = definitions
        self._cluster = cluster
        self._calls = calls
        self._data_dir: Path = stores.directory.path
        requests.take_request(self._data_dir)

    def step(self) -> float:
        """Answers a request, if there is one; returns the seconds to pause."""
        if request := requests.take_request(self._data_dir):
            response: dict[str, Any] = {"error": "The recovery failed unexpectedly; see the server's log."}
            try:
                response = {"answer": self._answer(request)}
            except CopyError as error:
                response = {"error": str(error)}
            except RpcError as error:
                response = {"error": f"The metadata is unavailable: {error.message}"}
            finally:
                requests.respond(self._data_dir, request, response)
        return POLL_SECONDS

    def _answer(self, request: dict[str, Any]) -> dict[str, Any]:
        """Executes a request as far as its fields allow.

        Without `with_restored`, it only names the lost shards. Without `confirmed`, it returns a preview and changes
        nothing.
        """
        if not self._engine.leader(METADATA_SHARD):
            raise CopyError(
                "This server cannot reach a majority of the cluster, and recovering single shards cannot fix that. "
                "Start other servers, restore a backup, or see `lh cluster recover --help`."
            )
        servers = self._cluster.responding_servers() | {self._cluster.this.number}
        if older := [server for server in sorted(servers) if not self._calls.is_available(server)]:
            raise CopyError(f"Server {older[0]} is starting, or has a release that cannot recover shards.")
        with self._calls.open(PROCEDURE) as ask:
            survey = self._survey(ask, servers)
            if not survey.lost or "with_restored" not in request:
                return {"lost": survey.lost}
            chosen = self._choose(ask, survey, request["with_restored"])
            links = self._read_links(ask, survey, chosen)
            repairs = plan_repairs(links, survey.lost, self._engine.wall_ms())
            renewed = self._renew_definitions(ask, survey, chosen, links, repairs)
            preview = _describe(survey, chosen, repairs)
            if "confirmed" in request:
                if request["confirmed"] != preview["decision"]:
                    raise CopyError(
                        "Nothing was changed, because the cluster changed in the meantime: repeat the command."
                    )
                self._repair(ask, chosen, repairs, renewed)
                has_parked = any(message.target not in links for shard in renewed for message in links[shard].messages)
                self._commit(ask, survey, chosen, resends_table=has_parked)
                self._on_recovered()
            return preview

    def _survey(self, ask: Ask, servers: set[int]) -> Survey:
        answers = ask({server: ["survey"] for server in servers})
        stored = (Placement.FromString(it.value) for it in self._definitions.all(Kind.PLACEMENT, CLUSTER_SCOPE))
        plan = {it.shard: list(it.servers) for it in stored if it.cluster in (b"", self._cluster.this.cluster)}
        members = {number for number, it in self._cluster.members.all().items() if it.state != SERVER_REMOVED}
        return Survey(answers, plan, members, self._cluster.slot_table())

    def _choose(self, ask: Ask, survey: Survey, with_restored: bool) -> dict[int, _Candidate]:
        """Returns the latest candidate of each lost shard."""
        this, found = self._cluster.this.number, {shard: list[_Candidate]() for shard in survey.lost}
        offers = ask({server: ["offer", survey.lost, with_restored and server == this] for server in survey.servers})
        for server, of_server in sorted(offers.items()):
            for shard, kind, applied, run_shards in of_server:
                found[shard].append(
                    _Candidate(server, kind, AppliedRecord.FromString(bytes.fromhex(applied)), run_shards)
                )
        if missing := ", ".join(str(shard) for shard in found if not found[shard]):
            remedy = "neither has the backup" if with_restored else "name a backup or the archive with --from"
            raise CopyError(f"No running server has a replica of shard {missing}: {remedy}.")
        chosen = {
            shard: max(candidates, key=lambda it: (it.applied.term, it.applied.index, it.kind == REPLICA))
            for shard, candidates in found.items()
        }
        for shard, it in chosen.items():
            require_same_slots(shard, it.applied, it.run_shards, survey.table)
        return chosen

    def _read_links(self, ask: Ask, survey: Survey, chosen: dict[int, _Candidate]) -> dict[int, Links]:
        shards: dict[int, list[tuple[int, str]]] = {}
        for shard in range(survey.table.shards):
            server, kind = _reader(shard, survey, chosen)
            shards.setdefault(server, []).append((shard, kind))
        owners = list(owners_of(survey.table))
        answers = ask({server: ["links", own, survey.lost, owners] for server, own in shards.items()})
        links = {
            shard: Links.from_fields(fields)
            for server, own in shards.items()
            for (shard, _), fields in zip(own, answers[server], strict=True)
        }
        if survey.table.HasField("move"):
            source, target = (
                links[it].progress.tree_move for it in (survey.table.move.source, survey.table.move.target)
            )
            # Both shards of a move must have been read at the same point of that move.
            is_even = (
                len({it.moved_until if it.number == survey.table.move.number else b"" for it in (source, target)}) == 1
            )
            if not is_even:
                raise CopyError("Runs were moving between two other shards while they were read: repeat the command.")
        return links

    def _renew_definitions(
        self,
        ask: Ask,
        survey: Survey,
        chosen: dict[int, _Candidate],
        links: dict[int, Links],
        repairs: dict[int, Repair],
    ) -> set[int]:
        """Adds another shard's definitions to the repairs of outdated candidates; returns the shards of these repairs.

        The metadata group drops a change from its outbox once a shard has confirmed it. So a candidate from before that
        confirmation would never get the change again.
        """
        confirmed = {shard: self._confirmed_definitions(shard) for shard in repairs}
        behind = {shard for shard, it in repairs.items() if it.applied.definitions_sequence < confirmed[shard]}
        if not behind:
            return behind
        donor = max(links, key=lambda shard: links[shard].progress.definitions_sequence)
        server, kind = _reader(donor, survey, chosen)
        progress, records = map(bytes.fromhex, ask({server: ["definitions", donor, kind]})[server])
        latest = AppliedRecord.FromString(progress)
        for shard in behind:
            if latest.definitions_sequence < confirmed[shard]:
                raise CopyError(f"No shard has the definitions that shard {shard} has lost: restore the whole cluster.")
            applied = repairs[shard].applied
            repairs[shard].changes |= decode_changes(records)
            applied.definitions_sequence = latest.definitions_sequence
            applied.machine_version = max(applied.machine_version, latest.machine_version)
            if latest.HasField("slot_table"):
                applied.slot_table.CopyFrom(latest.slot_table)
        return behind

    def _confirmed_definitions(self, shard: int) -> int:
        """Returns the last change that the metadata group will not send to a shard again."""
        self._engine.flush(METADATA_SHARD)
        with self._stores.view(METADATA_SHARD, math.inf) as view:
            assert view is not None, "every server has the metadata"
            for _, value in view.scan(OUTBOX + shard.to_bytes(4), OUTBOX + (shard + 1).to_bytes(4)):
                return OutboxEntry.FromString(value.removeprefix(FORMAT)).sequence - 1
            return read_applied(view).outbox_sequence

    def _repair(self, ask: Ask, chosen: dict[int, _Candidate], repairs: dict[int, Repair], renewed: set[int]) -> None:
        work: dict[int, list[CandidateChanges]] = {}
        for shard, repair in repairs.items():
            changes = encode_changes(repair.changes | {stored_state.KEY: FORMAT + repair.applied.SerializeToString()})
            work.setdefault(chosen[shard].server, []).append(
                CandidateChanges(shard, chosen[shard].kind, changes.hex(), replaces_definitions=shard in renewed)
            )
        ask({server: ["repair", own] for server, own in work.items()})

    def _commit(self, ask: Ask, survey: Survey, chosen: dict[int, _Candidate], *, resends_table: bool) -> None:
        """Removes the former servers, and starts the shards. `resends_table`: a shard has missed the change of the slot
        table that releases its parked messages."""
        now = self._survey(ask, survey.servers)
        if (now.lost, now.removed, now.table) != (survey.lost, survey.removed, survey.table):
            raise CopyError("Nothing was changed, because the cluster changed in the meantime: repeat the command.")
        planned = now.new_servers({shard: it.server for shard, it in chosen.items()})

        def evaluate() -> MetadataChange[None]:
            change: MetadataChange[None] = MetadataChange(None)
            for stored in self._definitions.all(Kind.SERVER, CLUSTER_SCOPE):
                if int(stored.name) in survey.removed:
                    entry = ServerEntry.FromString(stored.value)
                    entry.state = SERVER_REMOVED
                    change.put(stored.key, entry.SerializeToString(), stored)
            for stored in self._definitions.all(Kind.PLACEMENT, CLUSTER_SCOPE):
                if (shard := int(stored.name)) in planned:
                    placement = Placement(shard=shard, servers=planned[shard], cluster=self._cluster.this.cluster)
                    placement.planned_ms = self._engine.wall_ms()
                    change.put(stored.key, placement.SerializeToString(), stored)
            if resends_table and (table := self._definitions.get(Kind.SLOT_TABLE, CLUSTER_SCOPE, "")):
                change.put(table.key, table.value, table)
            return change

        logger.warning("recovering shards %s without servers %s", survey.lost, survey.removed)
        self._definitions.change_unread(evaluate)
        # A survey reads the latest metadata, so every server refuses the removed servers before a shard starts.
        ask({server: ["survey"] for server in survey.servers})
        hosts = {it.server for it in chosen.values()}
        ask({host: ["install", [shard for shard in chosen if chosen[shard].server == host], []] for host in hosts})
        stale = {
            server: [it for it in survey.replicas(server) if it in chosen and chosen[it].server != server]
            for server in survey.servers
        }
        ask({server: ["install", [], shards] for server, shards in stale.items()})


def _reader(shard: int, survey: Survey, chosen: dict[int, _Candidate]) -> tuple[int, str]:
    """Returns the server that reads a shard, and the kind of its candidate; "" for a shard that is not lost."""
    if shard in chosen:
        return chosen[shard].server, chosen[shard].kind
    if shard not in survey.leaders:
        raise CopyError(f"Shard {shard} is electing a leader: repeat the command.")
    return survey.leaders[shard], ""


def _describe(survey: Survey, chosen: dict[int, _Candidate], repairs: dict[int, Repair]) -> dict[str, Any]:
    """Returns what the operator confirms. `decision` is the part that must still hold then."""
    shards = [
        {
            "shard": shard,
            "server": it.server,
            "isReplica": it.kind == REPLICA,
            "entry": it.applied.index,
            "asOfMs": it.applied.last_stamp_ms,
            "hasLostMessages": repairs[shard].has_lost_messages,
            "schedules": repairs[shard].schedules,
        }
        for shard, it in chosen.items()
    ]
    decision = [survey.removed, [[shard, it.server, it.applied.index] for shard, it in chosen.items()]]
    return {"lost": survey.lost, "removed": survey.removed, "shards": shards, "decision": decision}
