"""Gives runs more shards while they continue (decision 036).

```text
shard_needs.py      decides when more are needed                    shard_requests.py   an operator's request
shard_growth.py     adds empty shards to the data directory         shard_opener.py     opens them at run time
cluster_shards.py   what the servers have, and how busy they are    slot_mover.py       moves trees, part by part
```
"""
