"""Defines the options of RocksDB for a store, each with its reason."""

from __future__ import annotations

import math

from rocksdict import BlockBasedOptions, Cache, DBCompressionType, Env, Options

# A bloom filter of this size has about one per cent false positives.
BLOOM_BITS_PER_KEY = 10
# Size of a block before its compression, which is as far as LZ4 looks back. Runs of a Python workflow have most of
# their 10 KiB or more in common, so blocks of 8 KiB need twice the disk space. In return, a read that misses the cache
# decompresses a whole block.
BLOCK_BYTES = 64 << 10
# Eight flushed tables at a time are compacted into a first level of this size. RocksDB's defaults of four tables and
# 256 MiB rewrite the whole level for every 24 MiB of new data, which costs up to 22 µs of processor time per task
# instead of 5.
TABLES_PER_MERGE = 8
FIRST_LEVEL_BYTES = 64 << 20
TABLE_BYTES = 16 << 20
# Input of a compaction below the first level at most: RocksDB's default of 25 tables.
COMPACTION_BYTES_MAX = 25 * TABLE_BYTES
# Size and number of RocksDB's own text logs. Without a limit they grow by about 0.1 to 0.7 GB a day.
TEXT_LOG_BYTES = 8 << 20
TEXT_LOGS = 2
# RocksDB compacts a table as soon as DELETIONS_MIN of WINDOW_ENTRIES entries in a row are deletions. Otherwise each
# search that passes a finished queue reads its deleted entries again, which cost 190 ms after 600,000 deletions.
WINDOW_ENTRIES = 10_000
DELETIONS_MIN = 2_000
# RocksDB also compacts a small table if this share of all its entries are deletions.
DELETIONS_SHARE = 0.5
# Size and share of a store's tables that deletions in the write buffer may keep on the disk. Flushes for less would
# cost more compactions than the space is worth.
DELETED_BYTES_MIN = 4 << 20
DELETED_SHARE_MIN = 0.1
# Shortest interval between two flushes of the write buffer for deletions, since small tables cost more compactions.
EARLY_FLUSH_SECONDS = 10.0
# A larger store waits longer, as if each such flush rewrote all tables at this rate: the deleted entries may be small.
REWRITE_BYTES_PER_SECOND = 8 << 20
# Each store runs one compaction and one flush at a time, in thread pools that all stores of the process share.
BACKGROUND_JOBS = 2
# In a large store, compacting a run takes up to half as long as executing it.
ENGINE_THREADS_PER_BACKGROUND_THREAD = 2
# A compaction has buffers for each of its tables, so a small container on a large host must not run many at a time.
MEMORY_BYTES_PER_BACKGROUND_THREAD = 256 << 20


def background_threads(engine_threads: int, memory_limit: int) -> int:
    """Returns the number of threads that a server needs for compactions, and also for flushes."""
    wanted = math.ceil(engine_threads / ENGINE_THREADS_PER_BACKGROUND_THREAD)
    affordable = memory_limit // MEMORY_BYTES_PER_BACKGROUND_THREAD
    return max(min(wanted, affordable), 1)


def set_flush_threads(count: int) -> None:
    """Sets how many stores of this process can write their write buffers to the disk at a time."""
    Env().set_high_priority_background_threads(count)


def set_compaction_threads(count: int) -> None:
    """Sets how many stores of this process can compact at a time. Compactions that have begun continue."""
    Env().set_background_threads(count)


def is_flush_due(seconds: float, deletions: int, entries: int, table_bytes: int, *, delay_reads: bool) -> bool:
    """Returns whether so many deletions in a write buffer are worth a flush, `seconds` after the last such flush.

    `entries` remain, and those that were deleted count as equally large.
    """
    if seconds < EARLY_FLUSH_SECONDS:
        return False
    share = deletions / max(deletions + entries, 1)
    frees_space = share >= DELETED_SHARE_MIN and share * table_bytes >= DELETED_BYTES_MIN
    is_affordable = table_bytes <= seconds * REWRITE_BYTES_PER_SECOND
    return (frees_space and is_affordable) or (delay_reads and deletions >= DELETIONS_MIN)


def store_options(cache: Cache, write_buffer_bytes: int, open_files: int) -> Options:
    """Returns the options of a store with this share of memory and files."""
    blocks = BlockBasedOptions()
    blocks.set_block_cache(cache)
    blocks.set_bloom_filter(BLOOM_BITS_PER_KEY, False)
    blocks.set_block_size(BLOCK_BYTES)
    blocks.set_cache_index_and_filter_blocks(True)
    blocks.set_pin_l0_filter_and_index_blocks_in_cache(True)
    options = Options(raw_mode=True)
    options.create_if_missing(True)
    options.set_block_based_table_factory(blocks)
    options.set_write_buffer_size(write_buffer_bytes)
    options.set_max_write_buffer_number(2)
    options.set_level_zero_file_num_compaction_trigger(TABLES_PER_MERGE)
    options.set_max_bytes_for_level_base(FIRST_LEVEL_BYTES)
    options.set_target_file_size_base(TABLE_BYTES)
    options.set_max_open_files(open_files)
    options.set_max_background_jobs(BACKGROUND_JOBS)
    options.set_level_compaction_dynamic_level_bytes(True)
    options.add_compact_on_deletion_collector_factory(WINDOW_ENTRIES, DELETIONS_MIN, DELETIONS_SHARE)
    options.set_compression_type(DBCompressionType.lz4())
    options.set_keep_log_file_num(TEXT_LOGS)
    options.set_max_log_file_size(TEXT_LOG_BYTES)
    options.set_paranoid_checks(True)
    return options
