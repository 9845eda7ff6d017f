//! Identifies callers, checks their rights and quotas, and records administrative calls.

pub mod acting_user;
pub mod applications;
pub mod audit;
pub mod authorization;
pub mod groups;
pub mod identity;
pub mod identity_update;
pub mod on_call;
pub mod people;
pub mod profile;
pub mod quota_reporter;
pub mod quotas;
pub mod request_names;
pub mod stray_workers;
pub mod stream_token;
pub mod token_cache;
