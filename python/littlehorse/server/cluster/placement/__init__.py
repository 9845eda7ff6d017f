"""Decides which servers of a cluster store which run shard, and gives a server the replicas that it shall have.

```text
placement.py         servers of each shard, in metadata     placement_planner.py  plans them, on one server
placement_delays.py  what moves wait for                    replica_keeper.py     fetches and deletes replicas
placed_group.py      changes that a group needs for moves   server_calls.py       calls between servers
replica_source.py    sends copies of single shards          server_report.py      state of groups and storage
shard_stores.py      the open stores of this server         remote_views.py       reads of stores on other servers
load_meter.py        how busy each replica is               copies.py             number of copies, in metadata
```

Without a plan, every server stores every shard.
"""
