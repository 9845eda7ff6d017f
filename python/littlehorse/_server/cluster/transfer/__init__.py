"""Brings data from one server to another.

```text
copy_provider.py   sends a copy of the metadata       copy_client.py    fetches it
join.py            joins a cluster with such a copy   file_chunks.py    reads the files of any copy
replica_source.py  sends copies of single shards      remote_views.py   reads stores on other servers
view_sets.py       reads many of them at once
```
"""
