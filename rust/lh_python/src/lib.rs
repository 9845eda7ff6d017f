//! Provides the extension module `littlehorse._core`, the only crate that uses pyo3.
//!
//! `engine` = the classes of the extension · `store` = a shard's store, owned by Python · `cold_threads` = threads for
//! cold handlers · `checks` = static checks of definitions · `doctor` = examines a stopped server's directory ·
//! `log_copy` = locks and log copies for backups · `keys` = the key layout as functions · `errors` = exceptions and
//! statuses · `logging` = the format of log lines · `groups` = status and members of shard groups · `worker_client` = a
//! worker's connection · `identity_provider` = finds the owners of tokens ·
//! `certificates` = properties of certificate files · `tracer` = the spans that Python exports ·
//! `heap` = the objects of a Python workflow's run · `schemas` = the checks of values, for the worlds of tests ·
//! `named_tuples` = results with more than two values · `encryption` = keys and ciphers
#![allow(unsafe_code, reason = "the macros of pyo3 expand to unsafe code; only `heap/` has its own")]

mod certificates;
mod checks;
mod cold_threads;
mod doctor;
mod encryption;
mod engine;
mod errors;
mod groups;
mod heap;
mod identity_provider;
mod keys;
mod log_copy;
mod logging;
mod named_tuples;
mod schemas;
mod store;
mod tracer;
mod worker_client;

/// The module that Python imports.
#[pyo3::pymodule]
mod _core {
    #[pymodule_export]
    use crate::{
        certificates::certificate_valid_until,
        doctor::examine,
        encryption::{ValueCipher, decrypt, encrypt, encryption_key_id, keyed_digest, set_encryption_keys},
        engine::{Engine, EngineConfig, available_processors, resident_bytes},
        groups::machine_version,
        heap::{
            HeapRules, NativeHeap,
            recorder::{WhileRecording, recorded_ids, set_recording},
        },
        keys::{
            archived_part_keys, blob_holder, change_key, change_retention_key, counts_prefix, current_minute_key,
            index_prefix, index_value, insert_large_values, is_masked_in, join_run_record, large_value_keys,
            message_in, meta_key, meta_prefix, metrics_prefix, node_key, node_runs_in, parse_counts_key,
            parse_meta_key, present_values, rerun_links, routes, run_excerpt, run_key, run_path_of, run_row,
            schedule_key, schedule_row, shard_of, stored_run_shards, trees_prefix, variable_in, wf_spec_prefixes,
            write_run_shards,
        },
        log_copy::{
            DirectoryLock, LogPin, carry_over_votes, copied_ms, copy_log, inspect_stopped, is_copied_in_use,
            logged_shards, restore_until, salvage, stored_identity, stored_member, write_member_identity,
        },
        logging::{flush_log, init_logging},
        schemas::SchemaChecks,
        tracer::Tracer,
        worker_client::{SessionClient, UnaryClient},
    };

    #[pymodule_init]
    fn init(module: &pyo3::Bound<'_, pyo3::types::PyModule>) -> pyo3::PyResult<()> {
        crate::heap::recorder::add_functions(module)
    }
}
