//! Compiles `proto/` with protox (no protoc needed). Maps become `BTreeMap`s, so that the iteration order is fixed.
use std::{env, fs, io, path::PathBuf};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let root = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("../../proto");
    let includes = [root.join("littlehorse"), root.join("internal"), root.join("admin")];
    // A relative path, so that a copy of the checkout can reuse the result.
    println!("cargo:rerun-if-changed=../../proto");
    let mut files = Vec::new();
    for include in &includes {
        for entry in fs::read_dir(include)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "proto") {
                files.push(path);
            }
        }
    }
    files.sort();
    let descriptors = protox::compile(&files, &includes)?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out.join("descriptors.bin"), prost::Message::encode_to_vec(&descriptors))?;
    let mut config = prost_build::Config::new();
    // The field is large, and few NodeRuns have it.
    config.btree_map(["."]).boxed(".lhinternal.NodeRecord.user_task_run");
    // So are these, and there may be very many tasks.
    config.boxed(".lhinternal.TaskState.limits").boxed(".lhinternal.QueueEntry.order");
    config.boxed(".lhinternal.TaskState.corrected");
    config.boxed(".lhinternal.ThreadState.limits").boxed(".lhinternal.RunHistory.start");
    config.boxed(".lhinternal.TaskState.described").boxed(".lhinternal.ChildRun.cause");
    config.boxed(".lhinternal.ThreadState.cause").boxed(".lhinternal.ThreadState.origin");
    config.boxed(".lhinternal.RunHistory.cancellation");
    config.compile_fds(descriptors).map_err(io::Error::other)?;
    Ok(())
}
