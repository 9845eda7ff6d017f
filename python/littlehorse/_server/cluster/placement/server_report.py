"""Collects the state of all groups and the storage of all servers: each server knows only what it has itself."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterable

from google.protobuf.message import Message

from littlehorse._server.cluster.membership.groups import GroupEngine, GroupStatus, PeerProgress
from littlehorse._server.cluster.membership.server_calls import FanOutEngine, Response, call_each
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.internal.server_calls_pb2 import LedGroup, ServerReport, ServerReportRequest
from littlehorse._server.storage.data_copy import size_of
from littlehorse._server.storage.shard_stores import ShardStores

REPORT_TIMEOUT_MS = 4_000
"""A server at full load may need seconds. Without its report, no replica moves."""


def own_report(engine: GroupEngine, stores: ShardStores, this: int) -> ServerReport:
    """Returns the groups that this server leads, and its storage."""
    report = ServerReport(free_bytes=shutil.disk_usage(stores.directory.path).free)
    for shard, store in enumerate(stores.in_order()[:-1]):
        if store is not None:
            report.store_bytes[shard] = size_of(store.path)
    for group in engine.group_statuses():
        if group.leader == this:
            report.groups.append(_encode(group))
    return report


def reports_of(engine: FanOutEngine, servers: Iterable[int]) -> dict[int, ServerReport]:
    """Returns the reports of those servers that respond."""
    return responses_of(engine, servers, ServerReportRequest(), ServerReport)


def responses_of(
    engine: FanOutEngine, servers: Iterable[int], request: Message, response: type[Response]
) -> dict[int, Response]:
    """Calls a procedure of several servers at once; returns the responses of those that respond."""
    return call_each(engine, dict.fromkeys(servers, request), response, REPORT_TIMEOUT_MS)


def all_groups(engine: GroupEngine, ask: Callable[[set[int]], dict[int, ServerReport]]) -> list[GroupStatus]:
    """Returns the groups of all shards. For a shard that this server does not store, its leader is asked."""
    groups = engine.group_statuses()
    remote = {group.shard: group.leader for group in groups if not group.members}
    reports = ask({leader for leader in remote.values() if leader})
    led = {group.shard: _decode(server, group) for server, report in reports.items() for group in report.groups}
    return [led.get(group.shard, group) if group.shard in remote else group for group in groups]


def _encode(group: GroupStatus) -> LedGroup:
    return LedGroup(
        shard=group.shard,
        term=group.term,
        voters=sorted(group.voters),
        learners=sorted(group.learners),
        is_changing=group.is_changing,
        applied_index=group.applied_index,
        last_index=group.last_index,
        peers=[
            LedGroup.Peer(server=server, matched=it.matched, is_active=it.is_active, needs_data_copy=it.needs_data_copy)
            for server, it in sorted(group.progress.items())
        ],
    )


def _decode(leader: int, group: LedGroup) -> GroupStatus:
    return GroupStatus(
        shard=group.shard,
        leader=leader,
        term=group.term,
        voters=frozenset(group.voters),
        learners=frozenset(group.learners),
        is_changing=group.is_changing,
        applied_index=group.applied_index,
        last_index=group.last_index,
        progress={it.server: PeerProgress(it.matched, it.is_active, it.needs_data_copy) for it in group.peers},
    )


def run_groups(groups: Iterable[GroupStatus]) -> list[GroupStatus]:
    """Returns the groups of the run shards."""
    return [group for group in groups if group.shard != METADATA_SHARD]
