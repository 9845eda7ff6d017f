"""Decides what a server without data does if it is configured with other servers (decision 030).

```text
one of them has data                         join its cluster
all are there, and none of them has data     the first one in --servers starts a cluster, and the others join it
any other case                               wait, because a server that does not answer may have the data
```

With `--join` instead of `--servers`, a server never starts a cluster.
"""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Callable, Mapping, Sequence

from littlehorse._connection.admin.admin_pb2 import JoinRequest
from littlehorse._process.loggers import logger_of
from littlehorse._process.own_version import version_with_commit
from littlehorse._server import engine
from littlehorse._server.cluster.membership.discovery import (
    ANSWER_TIMEOUT,
    Answer,
    EmptyServer,
    Member,
    NoAnswer,
    ask_all,
)
from littlehorse._server.cluster.membership.member_registry import PROTOCOL_VERSION
from littlehorse._server.cluster.membership.peer_address import local_host_towards, reachable
from littlehorse._server.cluster.membership.waiting_listener import WaitingListener
from littlehorse._server.cluster.transfer.copy_client import CopyInterrupted
from littlehorse._server.cluster.transfer.join import discard_unfinished, is_new, join
from littlehorse._server.settings.config import ServerConfig
from littlehorse._server.settings.listeners import Listener

logger = logger_of(__name__)

ASK_SECONDS = 1.0
"""Interval between two rounds of questions."""
ANSWER_TIMEOUT_MAX = 24.0
"""Limit of the time for an answer, which doubles from round to round. A server at full load can need some seconds."""
JOIN_ATTEMPTS = 5
"""The member that sends the copy may restart meanwhile, as all of them do for a new shard."""
LOG_SECONDS = 30.0
"""Interval between log lines about the same reason to wait."""


def configured_servers(config: ServerConfig) -> list[str]:
    """Returns the addresses in --servers and --join."""
    return list(dict.fromkeys(filter(None, f"{config.servers or ''},{config.join or ''}".split(","))))


def find_or_begin_cluster(
    config: ServerConfig,
    listeners: Sequence[Listener],
    sources: list[Callable[[], list[str]]],
    former: int | None = None,
) -> None:
    """Joins a cluster with a server that has no data, or returns if it begins one. Does nothing if it has data.

    While the server waits, the list `sources` has a function that returns why. `former` is the number of the member
    that this server replaces, if any. Raises StartError.
    """
    if not is_new(config.data_dir):
        return
    search = ClusterSearch(configured_servers(config), listeners, may_begin=config.servers is not None)
    source = lambda: search.problems  # noqa: E731
    numbers = [former] if former else []
    for attempt in range(1, JOIN_ATTEMPTS + 1):
        sources.append(source)
        member = search.find()
        sources.remove(source)
        if member is None:
            discard_unfinished(config.data_dir)
            return
        try:
            join(config.data_dir, _join_request(config, listeners, member), numbers)
            return
        except CopyInterrupted as error:
            if attempt == JOIN_ATTEMPTS:
                raise
            logger.warning("%s", error)
            time.sleep(ASK_SECONDS)


def _join_request(config: ServerConfig, listeners: Sequence[Listener], member: str) -> JoinRequest:
    # A server with port 0 has no address that it keeps.
    addresses = [listener.advertise or listener.address for listener in listeners if listener.address[-2:] != ":0"]
    return JoinRequest(
        contacted_address=member,
        release=version_with_commit(),
        machine_version=engine.machine_version(),
        protocol_version=PROTOCOL_VERSION,
        zone=config.zone,
        addresses=[reachable(address, local_host_towards(member)) for address in addresses],
    )


class ClusterSearch:
    """Looks for the cluster of a server without data."""

    def __init__(self, addresses: Sequence[str], listeners: Sequence[Listener], *, may_begin: bool) -> None:
        """`addresses` are HOST:PORT of servers, as clients reach them. `may_begin`: they are all servers of the
        cluster, including this one."""
        self._addresses = addresses
        self._listeners = listeners
        self._may_begin = may_begin
        self._logged_at = -LOG_SECONDS
        self.problems: list[str] = []
        """Why this server waits, for `littlehorse._server.monitoring.server_status`."""

    def find(self) -> str | None:
        """Returns HOST:PORT of a member to join, or None if this server starts a cluster. Waits as long as necessary.

        Raises StartError if this server cannot listen.
        """
        answers = ask_all(self._addresses)
        if (member := self._member(answers)) is not None:
            return member
        timeout = ANSWER_TIMEOUT
        with WaitingListener(self._listeners) as own:
            while True:
                # An overloaded cluster needs a new server most, and is slow to answer, so the timeout grows.
                timeout = min(2 * timeout, ANSWER_TIMEOUT_MAX)
                answers = ask_all(self._addresses, timeout)
                if (member := self._member(answers)) is not None:
                    return member
                if self._is_first(answers, own.process) and self._claims(own):
                    logger.info(
                        "no server of %s has data: this one is starting a new cluster", ", ".join(self._addresses)
                    )
                    return None
                self._report(answers, own.process)
                threading.Event().wait(ASK_SECONDS * random.uniform(0.5, 1.5))

    def _member(self, answers: Mapping[str, Answer]) -> str | None:
        """Returns the first server that has data, undamaged if possible, unless several clusters answer."""
        members = {address: answer for address, answer in answers.items() if isinstance(answer, Member)}
        clusters = {answer.cluster for answer in members.values() if answer.cluster}
        return min(members, key=lambda it: members[it].is_damaged, default=None) if len(clusters) <= 1 else None

    def _is_first(self, answers: Mapping[str, Answer], process: str) -> bool:
        """Returns whether all servers wait, none of them starts a cluster, and this one is the first in the list."""
        waiting = [answer for answer in answers.values() if isinstance(answer, EmptyServer)]
        is_whole = len(waiting) == len(answers) and not any(
            answer.is_beginning and answer.process != process for answer in waiting
        )
        return self._may_begin and is_whole and waiting[0].process == process

    def _claims(self, own: WaitingListener) -> bool:
        """Announces that this server starts a cluster, then asks again: of two servers that do this at the same time,
        because their lists differ, at least one sees the announcement of the other and withdraws its own."""
        own.is_beginning = True
        own.is_beginning = self._is_first(ask_all(self._addresses), own.process)
        return own.is_beginning

    def _report(self, answers: Mapping[str, Answer], process: str) -> None:
        """Sets `problems`, and logs them from time to time."""
        reason = self._reason(answers, process)
        is_new = reason not in self.problems
        self.problems = [reason]
        if is_new or time.monotonic() - self._logged_at >= LOG_SECONDS:
            self._logged_at = time.monotonic()
            logger.warning("%s", reason)

    def _reason(self, answers: Mapping[str, Answer], process: str) -> str:
        members = {address: answer for address, answer in answers.items() if isinstance(answer, Member)}
        if members:
            return (
                f"this server has no data, and {' and '.join(members)} belong to different clusters: correct the list "
                "of servers"
            )
        silent = {address: answer.reason for address, answer in answers.items() if isinstance(answer, NoAnswer)}
        if silent:
            address, reason = next(iter(silent.items()))
            return (
                f"this server has no data, and waits for {', '.join(silent)}, which may have some ({address}: {reason})"
            )
        if not self._may_begin:
            return (
                f"this server has no data, and neither has {', '.join(answers)}: --join only finds a cluster that "
                "exists; start one of the servers without it, or all of them with --servers"
            )
        processes = [answer.process for answer in answers.values() if isinstance(answer, EmptyServer)]
        if process not in processes:
            return "this server has no data, and none of the addresses in --servers leads to it: correct the list"
        return f"this server has no data, and waits until {next(iter(answers))} starts a cluster"
