"""Decides which servers store which shard: a pure function, whose moves the leaders of the shards carry out.

A move gives a shard a new replica, removes a replica, or replaces one server by another. Each server gets and gives up
only one replica at a time, so the moves are planned in the order of their urgency:

1. Replicas leave servers that are lost or removed; those of shards with the fewest other copies leave first.
2. Shards get the right number of copies: as many as are set, or the next lower odd number that the servers allow. Two
   servers both store everything, although only one of them votes then.
3. Replicas leave full disks.
4. Copies of a shard spread over zones.
5. Data and load become even. Only a clear improvement justifies a move: each one reduces the sum of squared
   differences by a minimum, hence the cluster comes to rest.

No move leaves fewer than a majority of copies on servers that respond, and the last three kinds wait until all copies
of the shard respond.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from littlehorse._server.cluster.placement.server_loads import Move, Placement, ServerCapacity, ServerState, ShardLoad

DATA_DIFFERENCE_MIN = 0.15
"""Smallest difference of data between two servers, relative to their shares, that justifies a move."""
LOAD_DIFFERENCE_MIN = 0.3
"""Smallest such difference of load. It is larger because the load of a shard changes from minute to minute."""


def plan_moves(
    servers: Mapping[int, ServerCapacity], shards: Mapping[int, ShardLoad], copies: int, moving: Mapping[int, Move]
) -> list[Move]:
    """Returns the moves to begin now, at most one for each shard. `moving` has the moves under way, by shard.

    `servers` has every member of the cluster. Replicas of other servers must leave as if these were removed, and
    count towards no majority.
    A move is under way until the new replica is up to date and the old replica has left. A move also counts as complete
    if its replica only waits to become a voter together with another replica, because the plan adds copies one by one.
    If the server that gets a replica is lost, removed or full, the move is planned again: the new move changes
    `ShardLoad.servers` and replaces the old move.
    """
    placement = Placement(servers, shards, moving)
    return [
        *_correct_copies(placement, copies),
        *_empty_full_disks(placement),
        *_spread_over_zones(placement),
        *_balance(placement),
    ]


def first_servers(servers: Mapping[int, ServerCapacity], shards: Mapping[int, ShardLoad], copies: int) -> list[int]:
    """Returns the servers for a new, empty shard: in different zones, and with the least data and load.

    Empty = too few servers accept replicas.
    """
    new = max(shards, default=0) + 1
    placement = Placement(servers, {**shards, new: ShardLoad(frozenset(), 0, 0.0)}, {})
    for _ in range(copies_wanted(copies, sum(usage.state.is_staying for usage in placement.usage.values()))):
        target = _best_target(placement, new, placement.replicas[new])
        if target is None:
            return []
        placement.begin(Move(new, target, None))
    return sorted(placement.replicas[new])


def copies_wanted(copies: int, servers: int) -> int:
    """Returns how many of these servers shall store a shard: an even number tolerates no more failures than the next
    lower odd one. Two copies are better than one, since a lost disk then loses no data."""
    possible = min(copies, servers)
    return possible if possible <= 2 or possible % 2 else possible - 1


def _correct_copies(placement: Placement, copies: int) -> Iterator[Move]:
    """Replaces the replicas that must leave, and corrects the number of copies."""
    wanted = copies_wanted(copies, sum(usage.state is not ServerState.REMOVED for usage in placement.usage.values()))
    urgent = []
    for shard, replicas in placement.replicas.items():
        leaving = placement.leaving(shard)
        if leaving or (len(replicas) != wanted and shard not in placement.moving):
            urgent.append((not leaving, placement.responding(replicas), shard, leaving))
    for _, responding, shard, leaving in sorted(urgent):
        # Without a majority, a group cannot change its members. Of two copies, one may have no vote.
        if responding and 2 * responding >= len(placement.replicas[shard]):
            if leaving:
                move = _replace(placement, shard, leaving, wanted)
            else:
                move = _add_or_remove(placement, shard, wanted, copies)
            if move:
                yield placement.begin(move)


def _replace(placement: Placement, shard: int, leaving: Collection[int], wanted: int) -> Move | None:
    """Returns the move of a replica that must leave; replicas on silent servers leave first."""
    replicas, usage = placement.replicas[shard], placement.usage
    if (under_way := placement.moving.get(shard)) and under_way.replaces is not None:
        origin = usage.get(under_way.replaces)
        if origin and origin.state.is_staying and not origin.is_full:
            # The move under way is reversed: its source still has its replica, which simply stays.
            return Move(shard, under_way.replaces, under_way.to)
    movable = [server for server in leaving if not usage[server].is_sending]
    if not movable:
        return None
    server = min(movable, key=lambda server: (usage[server].responds, server))
    is_removed = usage[server].state is ServerState.REMOVED
    # Copies on lost servers count, as these may return: they only leave if there are too many.
    remaining = sum(usage[other].state is not ServerState.REMOVED for other in replicas)
    if remaining >= wanted if is_removed else remaining > wanted:
        return Move(shard, None, server) if _keeps_majority(placement, replicas - {server}) else None
    target = _best_target(placement, shard, replicas - {server})
    return None if target is None else Move(shard, target, server)


def _add_or_remove(placement: Placement, shard: int, wanted: int, copies: int) -> Move | None:
    """Returns the move that brings a shard closer to the right number of copies.

    A shard with too few copies can lose one too: if it has four of five and no fifth can follow, it goes back to three.
    """
    replicas = placement.replicas[shard]
    count = len(replicas)
    if count < wanted:
        target = _best_target(placement, shard, replicas)
        if target is None and count % 2:
            return None
        possible = [
            usage.state
            for server, usage in placement.usage.items()
            if usage.state.is_staying and server not in replicas and placement.has_space(server, shard)
        ]
        if target is not None and copies_wanted(copies, count + possible.count(ServerState.OPEN)) > count:
            return Move(shard, target, None)
        # The last copy of an even number is worth its space only as long as another one may follow.
        if copies_wanted(copies, count + len(possible)) >= count:
            return None
    removable = [
        server
        for server in replicas
        if not placement.usage[server].is_sending and _keeps_majority(placement, replicas - {server})
    ]
    return Move(shard, None, _most_dispensable(placement, replicas, removable)) if removable else None


def _empty_full_disks(placement: Placement) -> Iterator[Move]:
    """Moves a large replica away from each server with a full disk, to another zone only if its own has no space."""
    for server, usage in placement.usage.items():
        if not usage.is_full or usage.is_sending:
            continue
        best: tuple[int, Move] | None = None
        shards = usage.shards & placement.after_move
        for shard in sorted(shards, key=lambda shard: (-placement.shards[shard].bytes, shard)):
            others = placement.replicas[shard] - {server}
            target = _best_target(placement, shard, others)
            if target is not None:
                copies = placement.copies_in_zone(others, placement.usage[target].zone)
                if best is None or copies < best[0]:
                    best = copies, Move(shard, target, server)
                if copies <= placement.copies_in_zone(others, usage.zone):
                    break
        if best:
            yield placement.begin(best[1])


def _spread_over_zones(placement: Placement) -> Iterator[Move]:
    """Moves copies from zones that have at least two more of a shard than another one with space."""
    zones = {server: usage.zone for server, usage in placement.usage.items()}
    for shard in sorted(placement.after_move):
        replicas = placement.replicas[shard]
        if len(set(map(zones.get, replicas))) == len(replicas):
            continue
        sizes = placement.zone_sizes(replicas)
        most = max(sizes.values())
        if not placement.has_zone_below(sizes, most - 1):
            continue
        crowded = [
            server
            for server in replicas
            if sizes[placement.usage[server].zone] == most and not placement.usage[server].is_sending
        ]
        if not crowded:
            continue
        server = _most_dispensable(placement, replicas, crowded)
        target = _best_target(placement, shard, replicas - {server})
        if target is not None and sizes[placement.usage[target].zone] < most - 1:
            yield placement.begin(Move(shard, target, server))


def _balance(placement: Placement) -> Iterator[Move]:
    """Moves replicas from servers with much data or load to those with little."""
    usage = placement.usage
    ranked = sorted(usage, key=lambda server: -usage[server].pressure)
    sources = {
        server: (usage[server].relative_data, usage[server].relative_load)
        for server in ranked
        if usage[server].state.is_staying and not usage[server].is_sending
    }
    data_max = max((data for data, _ in sources.values()), default=0.0)
    load_max = max((load for _, load in sources.values()), default=0.0)
    for target in sorted(placement.receivers, key=lambda server: (usage[server].pressure, server)):
        data_min = usage[target].relative_data + DATA_DIFFERENCE_MIN
        load_min = usage[target].relative_load + LOAD_DIFFERENCE_MIN
        if data_max <= data_min and load_max <= load_min:
            continue
        for source in [server for server, (data, load) in sources.items() if data > data_min or load > load_min]:
            if move := _best_exchange(placement, source, target):
                yield placement.begin(move)
                del sources[source]
                if target in sources:
                    sources[target] = usage[target].relative_data, usage[target].relative_load
                break


def _best_exchange(placement: Placement, source: int, target: int) -> Move | None:
    """Returns the move between two servers that reduces their differences most, if any reduces them clearly."""
    origin, destination = placement.usage[source], placement.usage[target]
    data_difference = origin.relative_data - destination.relative_data
    load_difference = origin.relative_load - destination.relative_load
    # A replica's cost times this factor is half of the amount by which its move narrows the difference.
    data_factor = (1 / origin.data_share + 1 / destination.data_share) / 2
    load_factor = (1 / origin.load_share + 1 / destination.load_share) / 2
    # Most pairs of a large cluster are too similar for the smallest replica.
    data, load = placement.smallest_cost
    has_data_gap = data_difference - data * data_factor > DATA_DIFFERENCE_MIN
    if not has_data_gap and load_difference - load * load_factor <= LOAD_DIFFERENCE_MIN:
        return None
    best, best_gain = None, 0.0
    for shard in sorted(placement.movable(source, target)):
        # A move gains by the differences that it narrows, and loses by those that it widens. Each is weighted by the
        # replica's cost, so a large idle shard is chosen for its data, and a small busy shard for its load.
        data, load = placement.cost(shard)
        gain = data / placement.mean_data * _clear_part(data_difference - data * data_factor, DATA_DIFFERENCE_MIN)
        gain += load / placement.mean_load * _clear_part(load_difference - load * load_factor, LOAD_DIFFERENCE_MIN)
        if gain > best_gain and placement.has_space(target, shard):
            best, best_gain = Move(shard, target, source), gain
    return best


def _clear_part(difference: float, minimum: float) -> float:
    """Returns how far a difference exceeds the minimum. A negative difference counts in full, as a loss."""
    return difference - minimum if difference > minimum else min(difference, 0.0)


def _best_target(placement: Placement, shard: int, others: frozenset[int]) -> int | None:
    """Returns the server that should get a replica beside `others`: in the zone with the fewest of them, and there the
    one with the least data and load.

    Returns None if the disks have no space, or if that zone has servers with space but all are getting a replica.
    """
    if not placement.receivers:
        return None
    sizes = placement.zone_sizes(others)
    possible = [
        (sizes[placement.usage[server].zone], server)
        for server in placement.open_servers
        if server not in placement.replicas[shard] and placement.has_space(server, shard)
    ]
    fewest = min(possible, default=(0, 0))[0]
    free = [server for size, server in possible if size == fewest and server in placement.receivers]
    return min(free, key=lambda server: (placement.pressure_with(server, shard), server), default=None)


def _most_dispensable(placement: Placement, replicas: frozenset[int], servers: Collection[int]) -> int:
    """Returns which of these servers should give up its replica."""
    sizes = placement.zone_sizes(replicas)

    def key(server: int) -> tuple[bool, int, float, int]:
        usage = placement.usage[server]
        return not usage.responds, sizes[usage.zone], usage.pressure, server

    return max(servers, key=key)


def _keeps_majority(placement: Placement, replicas: frozenset[int]) -> bool:
    """Returns whether a majority of these replicas responds."""
    return 2 * placement.responding(replicas) > len(replicas)
