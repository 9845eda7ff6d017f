"""Recovers the shards that have lost most of their servers, while the other shards keep working.

```text
request.py      the files by which `lh cluster recover-shards` calls the server on its machine
restored.py     restores single shards for it       coordinator.py   the steps, on that server
participant.py  the steps on every server           links.py         what a shard shares with others
repairs.py      makes the shards agree again        survey.py        finds the lost shards
```
"""
