//! Opens shards and their replicas, at the start of a server and while it runs.

pub(super) mod open;
pub(super) mod replica_opener;
pub(super) mod shard_adder;
