//! Tests that a migration preserves what has happened, or is refused (02/M-17 to M-25).

mod order;
mod results;
mod waits;
mod world;
