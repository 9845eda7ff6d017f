"""Runs a whole cluster on this machine, for `bench.goals`, the suites and Locust.

```text
local.py    starts the servers and spreads the leaders      restore.py      fills their data directories
delays.py   imitates a network and separate disks           paused_sync.c   the imitation of a disk
workers.py  runs `lh work` against the servers
```
"""
