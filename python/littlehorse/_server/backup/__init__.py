"""Makes backups and the continuous archive, in directories and S3 buckets, and restores them.

```text
backup_runner.py      backs up a running server          backup_list.py      the backups that it has made
bucket.py             objects in a bucket                repository.py       format of backups in a bucket
bucket_copy.py        uploads and downloads backups      archive_service.py  the archive of a cluster
log_archiver.py       archives the log of this server    archive_files.py    format of an archive
archive_directory.py  an archive in a directory          archive_bucket.py   an archive in a bucket
archive_targets.py    opens either by its address        archive_moments.py  the moments that it has
archive_diff.py       compares two moments               definition_diff.py  compares their definitions
shard_backup.py       backs up each shard where it is    conversations.py    long calls between servers
bucket_listing.py     lists a bucket completely
restore/              fills one server or several        recovery/           restarts single lost shards
erasures/             keeps a restore from undoing an erasure
```
"""
