"""Brings the data of a running server under its key, and replaces that key (decision 226).

```text
job.py              reads the keys again, and converts the log and the stores of this server
masked_values.py    replaces the masked values in the indexes of all shards by digests
```

`storage/key_source.py` reads the keys, `littlehorse.shard` encrypts stores and files, and the extension the log.
"""
