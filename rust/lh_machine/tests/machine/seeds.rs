//! Chooses how many seeds the expensive random tests run, because the machine is not optimised for tests.

/// Returns a quarter of `all`, or all of them if `ALL_SEEDS` is set, as it is by `make test-rest`.
pub fn count(all: u64) -> u64 {
    if std::env::var_os("ALL_SEEDS").is_some() { all } else { all.div_ceil(4) }
}
