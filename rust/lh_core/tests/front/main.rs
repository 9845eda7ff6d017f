//! Tests the frontend over a real port, with fake shards and a real dispatcher.
#![allow(clippy::unwrap_used)]

mod bench;
mod connections;
mod events;
mod frames;
mod overload;
mod polls;
mod shutdown;
mod unary;
