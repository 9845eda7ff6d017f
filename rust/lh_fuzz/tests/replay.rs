//! Runs the fuzz targets with every stored input and a fixed set of random ones. No fuzzer is needed.

use std::path::{Path, PathBuf};

use lh_fuzz::TARGETS;

/// Number of random inputs per target. They take few seconds without optimisation.
const RANDOM_INPUTS: u64 = 300;

fn stored_inputs(target: &str) -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("inputs").join(target);
    let mut paths: Vec<PathBuf> = std::fs::read_dir(&folder)
        .unwrap_or_else(|error| panic!("{}: {error}", folder.display()))
        .map(|entry| entry.expect("a folder can be listed").path())
        .collect();
    paths.sort();
    paths
}

/// Returns pseudo-random bytes that depend on the seed only (xorshift).
fn random(seed: u64) -> Vec<u8> {
    let mut state = (seed + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        (state >> 32) as u8
    };
    let length = 16 << (seed % 7);
    (0..length).map(|_| next()).collect()
}

/// Runs the target; if it panics, the test fails with the name of the input.
fn run(target: fn(&[u8]), name: &str, bytes: &[u8]) {
    let outcome = std::panic::catch_unwind(|| target(bytes));
    assert!(outcome.is_ok(), "the input that made it panic: {name}");
}

/// Runs inputs that once revealed a bug, and inputs with a high coverage.
#[test]
fn stored_inputs_hold() {
    for (name, target) in TARGETS {
        let paths = stored_inputs(name);
        assert!(!paths.is_empty(), "there are stored inputs for {name}");
        for path in paths {
            run(target, &path.display().to_string(), &std::fs::read(&path).expect("a stored input can be read"));
        }
    }
}

/// Runs random inputs of fixed seeds. `FUZZ_TARGET=machine FUZZ_INPUTS=100000` runs more of them for one target.
#[test]
fn random_inputs_hold() {
    let only = std::env::var("FUZZ_TARGET").ok();
    let inputs = std::env::var("FUZZ_INPUTS").map_or(RANDOM_INPUTS, |text| text.parse().expect("it is a number"));
    for (name, target) in TARGETS.into_iter().filter(|(name, _)| only.as_ref().is_none_or(|only| only == name)) {
        for seed in 0..inputs {
            run(target, &format!("{name}, seed {seed}"), &random(seed));
        }
    }
}
