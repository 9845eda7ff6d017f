"""Keeps a restore from bringing back what was erased after the backup (10/E-9300).

```text
record.py      what one erasure has deleted, as digests
search_key.py  encrypts what it has searched for
places.py      the folders that have these records: beside backups, and in a data directory that is yet to apply them
publisher.py   copies the records from the metadata to the places of this server's backups
```

`rpc/runs/erasure/` writes the records, and repeats the erasures on a restored server.
"""
