//! Provides the generated messages: `littlehorse` is the public contract, `internal` has log entries and private
//! records.
#![forbid(unsafe_code)]
#![allow(missing_docs, clippy::all)]

pub use lh_codec::{Codec, Writer};

/// The public contract, gRPC package `littlehorse`.
pub mod littlehorse {
    include!(concat!(env!("OUT_DIR"), "/littlehorse.rs"));
}

/// Administrative RPCs, which are no part of the contract.
pub mod admin {
    include!(concat!(env!("OUT_DIR"), "/lhadmin.rs"));
}

// Generated code refers to the packages by these names.
use admin as lhadmin;
use internal as lhinternal;

/// Commands, log entries and private records. They are never sent to clients.
pub mod internal {
    include!(concat!(env!("OUT_DIR"), "/lhinternal.rs"));
}

include!(concat!(env!("OUT_DIR"), "/codecs.rs"));

/// The serialized `FileDescriptorSet` of all proto files.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
