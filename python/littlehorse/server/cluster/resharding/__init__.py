"""Gives runs more shards while they continue (decision 036).

```text
shard_needs.py      decides when more are needed                         shard_requests.py   an operator's request
shard_growth.py     adds empty shards to the data directory              shard_opener.py     opens them at run time
slot_plan.py        decides which hash slots move to which shard         slot_mover.py       moves their trees in parts
cluster_shards.py   what the servers have, and how busy they are         stored_state.py     progress of a shard
```
"""
