"""Restores backups and archives shard by shard.

```text
sources.py    where the store and the log of each shard are      replay.py    applies logs to fetched stores
origins.py    finds the sources of a backup or a moment          cut.py       fits shards together, one at a time
plan.py       the file from which several servers are restored   members.py   plans and restores these servers
single.py     restores one server
```

Shards are numbers here, with `METADATA_SHARD` for the metadata.
"""
