"""Serves members of older releases while a cluster is upgraded. A cluster without such members uses nothing here.

```text
whole_server.py   copies with all run shards, for releases that do not fetch them one by one
shard_limit.py    the number of shards that they can run
```
"""
