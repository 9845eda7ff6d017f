"""Stores backups in S3 buckets: `bucket` reads and writes objects, `repository` defines the format."""
