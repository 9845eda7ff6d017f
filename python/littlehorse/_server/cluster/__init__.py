"""Runs a cluster of servers: its members, and which of them store and lead each shard.

Each part imports only from the rows below its own:

```text
stopped_shards.py    shards without a majority          replacement.py       replaces a damaged member
resharding/          gives runs more shards             cluster_status.py    describes servers and shards
bootstrap.py         joins or begins a cluster          resync.py            replaces outdated metadata by a copy
unsafe_recovery.py   continues without a majority       failure_report.py    says why this server stops
local_member.py      this server as a member
placement/           which servers store and lead each shard
transfer/            copies and reads between servers
membership/          the members and their Raft groups
```

There is no central controller: the leader of each shard reconciles its own group with metadata.
"""
